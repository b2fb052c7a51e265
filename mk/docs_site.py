#!/usr/bin/env python3
"""docs_site.py BUILD: builds the manual as a site in BUILD/site, by MkDocs. It fails for a broken link, a page that the index lacks,
or too many words.

The pages are written for the repository, so they are copied with its layout, together with the files that they link to. The sidebar
is the list in docs/README.md.
"""
import json
import os
import pathlib
import re
import shutil
import subprocess
import sys
from typing import Any

ROOT = pathlib.Path(__file__).resolve().parent.parent
INDEX = "docs/README.md"
INTERNALS = {"Overview": ["CONTRIBUTING.md", "docs/architecture.md", "docs/testing.md", "bench/README.md"],
             "Designs": ["docs/design/*.md"], "Stored formats": ["docs/formats/*.md"]}
DESIGN_FOLDERS = ("docs/design/", "docs/formats/")
# Words as `wc -w` counts them. The first limit is for all other pages below docs/, including the generated ones.
USER_WORDS_MAX = 45_000
DESIGN_WORDS_MAX = 28_000
REDIRECT = "Moved to "  # starts a page that stays only because a released program names its address
LINK = re.compile(r"(!?)\[([^\]]*)\]\(([^\s:#)]+)(#[^\s)]*)?\)")
CODE = re.compile(r"(^ *```.*?^ *```)", re.M | re.S)
# No font, script or statistic is fetched from the network.
CONFIG = """
site_name: Larder
docs_dir: site-source
site_dir: site
strict: true
use_directory_urls: false
validation: {anchors: warn, unrecognized_links: warn, omitted_files: ignore}
theme:
  name: material
  font: false
  palette: {primary: teal}
  features: [navigation.tabs, navigation.sections, navigation.footer, content.code.copy, search.highlight]
extra: {generator: false}
plugins: [search]
markdown_extensions:
  - tables
  - pymdownx.superfences
  - toc: {permalink: true, slugify: !!python/object/apply:pymdownx.slugs.slugify {kwds: {case: lower}}}
"""

Sections = dict[str, dict[str, dict[str, str]]]  # part, group, title: path


def resolve(page: str, target: str) -> str:
    return os.path.normpath(os.path.join(os.path.dirname(page), target))


def read_index() -> Sections:
    parts: Sections = {}
    part: dict[str, dict[str, str]] = {}
    group: dict[str, str] = {}
    for line in (ROOT / INDEX).read_text(encoding="utf-8").splitlines():
        if line.startswith("## "):
            part = parts.setdefault(line[3:], {})
        elif line.startswith("- "):
            group = part.setdefault(line[2:], {})
        elif line.startswith("    - ") and (link := LINK.search(line)):
            group[link[2]] = resolve(INDEX, link[3])
    for name, patterns in INTERNALS.items():
        paths = [path for pattern in patterns for path in sorted(ROOT.glob(pattern))]
        parts["Internals"][name] = {title_of(path): str(path.relative_to(ROOT)) for path in paths}
    return parts


def title_of(path: pathlib.Path) -> str:
    return path.read_text(encoding="utf-8").partition("\n")[0].removeprefix("# ")


def pages_of(part: dict[str, dict[str, str]]) -> list[str]:
    return [path for group in part.values() for path in group.values()]


def convert(page: str, linked: list[str]) -> str:
    """Adds the files that @page links to. A link to a directory goes to its README, or becomes text."""
    def replace(link: re.Match[str]) -> str:
        target = link[3]
        if (ROOT / resolve(page, target)).is_dir():
            target = os.path.join(target, "README.md")
            if not (ROOT / resolve(page, target)).exists():
                return link[2]
        if not (ROOT / resolve(page, target)).exists():  # such as an example of a link; MkDocs reports a real one
            return link[0]
        linked.append(resolve(page, target))
        return f"{link[1]}[{link[2]}]({target}{link[4] or ''})"

    pieces = CODE.split((ROOT / page).read_text(encoding="utf-8"))
    return "".join(piece if index % 2 else LINK.sub(replace, piece) for index, piece in enumerate(pieces))


def copy_pages(source: pathlib.Path, pages: list[str], unsearched: list[str]) -> None:
    while pages:
        page = pages.pop()
        copy = source / page
        if copy.exists():
            continue
        copy.parent.mkdir(parents=True, exist_ok=True)
        if page.endswith(".md"):
            copy.write_text("---\nsearch: {exclude: true}\n---\n" * (page in unsearched) + convert(page, pages), encoding="utf-8")
        else:
            shutil.copyfile(ROOT / page, copy)


def sizes_of(texts: dict[str, str]) -> list[tuple[str, int, int]]:
    """The name, words and limit of both halves of the manual."""
    words = {page: len(text.split()) for page, text in texts.items()}
    design = sum(count for page, count in words.items() if page.startswith(DESIGN_FOLDERS))
    return [("the user pages", sum(words.values()) - design, USER_WORDS_MAX), ("design and formats", design, DESIGN_WORDS_MAX)]


def redirects_of(texts: dict[str, str]) -> list[str]:
    return [page for page, text in texts.items() if text.startswith(REDIRECT)]


def problems_of(parts: Sections, texts: dict[str, str]) -> list[str]:
    listed = {INDEX, *redirects_of(texts), *(page for part in parts.values() for page in pages_of(part))}
    return [f"{INDEX} does not list {page}" for page in texts if page not in listed] + [
        f"{name} have {words} words, but may have {limit}; shorten a page" for name, words, limit in sizes_of(texts) if words > limit]


def main() -> int:
    build, parts = pathlib.Path(sys.argv[1]), read_index()
    texts = {str(path.relative_to(ROOT)): path.read_text(encoding="utf-8") for path in sorted(ROOT.glob("docs/**/*.md"))}
    if problems := problems_of(parts, texts):
        print(*problems, sep="\n", file=sys.stderr)
        return 1
    nav: list[Any] = [{"Home": [{"Larder": "README.md"}, {"All pages": INDEX}]}]
    nav += [{name: [{group: [{title: path} for title, path in pages.items()]} for group, pages in part.items()]}
            for name, part in parts.items()]
    shutil.rmtree(build / "site-source", ignore_errors=True)
    copy_pages(build / "site-source", ["README.md", *texts, *(page for part in parts.values() for page in pages_of(part))],
               pages_of(parts["Internals"]) + redirects_of(texts))
    (build / "mkdocs.yml").write_text(f"{CONFIG}nav: {json.dumps(nav)}\n", encoding="utf-8")
    done = subprocess.run([build / "docs-tools/bin/mkdocs", "build", "-f", build / "mkdocs.yml"], capture_output=True, text=True,
                          check=False)
    if done.returncode:
        print(done.stdout + done.stderr, file=sys.stderr)
    else:
        print("docs:", "; ".join(f"{name} have {words} of {limit} words" for name, words, limit in sizes_of(texts)))
        print(f"docs: to read and search the site, run: python3 -m http.server -b 127.0.0.1 -d {build}/site")
    return done.returncode


if __name__ == "__main__":
    sys.exit(main())
