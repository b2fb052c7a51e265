"""The checks of `make tidy` that other programs make: each PART takes (files, build folder, findings), returns notes.

A program that is missing is a note, counted as skipped, with what to install. Results that depend on nothing but the bytes
of the files are remembered by content in the user's cache directory, so that a second run looks only at what changed.
"""
import concurrent.futures
import hashlib
import os
import re
import shlex
import shutil
import subprocess
import sys

PKGS = "libcurl libcjson fuse3 openssl yaml-0.1 expat libprotobuf-c libmicrohttpd".split()
CLANG, CLANG_FORMAT, CLANG_TIDY = "clang-22", "clang-format-22", "clang-tidy-22"
CPPCHECK_VERSION = "2.10"  # Debian 12's. Other versions report other findings.
JOBS = os.cpu_count() or 2
FINDING = re.compile(r"^((?:[\w.-]+/)*[\w.-]+\.[ch]):(\d+):(?:\d+:)? (?:warning|error|style|performance|portability"
                     r"|information|fatal error): (.*)$", re.M)


def run(command, **options):
    return subprocess.run(command, capture_output=True, text=True, check=False, **options)


def missing(program, package=None):
    if shutil.which(program):
        return None
    return f"no {program}: not checked; apt-get install {package or program}"


def c_files(files):
    return [f for f in files if f.endswith((".c", ".h"))]


def compile_flags(build):
    """What rules.mk gives the compiler, as far as a reader of the code needs it."""
    pkg = run(["pkg-config", "--cflags"] + PKGS).stdout
    return (["-std=c23", "-pthread", "-D_GNU_SOURCE", "-I.", "-isystem", f"{build}/gen"]
            + shlex.split(pkg))


def parallel(work, items):
    with concurrent.futures.ThreadPoolExecutor(JOBS) as pool:
        return list(pool.map(work, items))


class Memory:
    """Remembers which contents were found clean: one empty file a digest, shared by all clones."""

    def __init__(self, *what, exempt=()):
        """@exempt: pairs of a file and a check whose findings there do not count."""
        self.folder = os.path.join(os.environ.get("XDG_CACHE_HOME") or os.path.expanduser("~/.cache"), "larder/tidy")
        os.makedirs(self.folder, exist_ok=True)
        self.what = "\0".join(what)
        self.digests = {}
        self.exempt = sorted(exempt)

    def file_digest(self, path):
        if path not in self.digests:
            with open(path, "rb") as f:
                self.digests[path] = hashlib.sha256(f.read()).hexdigest()
        return self.digests[path]

    def key(self, path, others):
        """By the file and all that it includes from us, and what was asked of it."""
        parts = [self.what, path] + [f"{p} {self.file_digest(p)}" for p in sorted(others | {path})]
        parts += [f"{p} {check}" for p, check in self.exempt if p == path or p in others]
        return os.path.join(self.folder, hashlib.sha256("\0".join(parts).encode()).hexdigest())


def included(path, build, known):
    """The files of ours (and generated ones) that @path includes, directly or not."""
    if path not in known:
        known[path] = set()
        with open(path, encoding="utf-8", errors="replace") as f:
            names = re.findall(r'^[ \t]*#[ \t]*include[ \t]+"([^"]+)"', f.read(), re.M)
        for name in names:
            for where in (name, f"{build}/gen/{name}"):
                if os.path.isfile(where):
                    known[path] |= {where} | included(where, build, known)
    return known[path]


def once(memory, build, paths, work):
    """Runs work(path) -> [lines] for all paths not known to be clean; remembers the clean ones."""
    known = {}
    keys = {p: memory.key(p, included(p, build, known)) for p in paths}
    todo = [p for p in paths if not os.path.exists(keys[p])]
    # The long ones first, so that no processor waits at the end.
    todo.sort(key=os.path.getsize, reverse=True)

    def work_and_remember(path):
        lines = work(path)
        if not lines:
            with open(keys[path], "w", encoding="utf-8"):
                pass
        return lines

    return [line for lines in parallel(work_and_remember, todo) for line in lines]


def relative(output):
    here = re.escape(os.getcwd() + "/")
    return re.sub(rf"^(?:{here})?(?:\./)?", "", output, flags=re.M)


def add_findings(output, found, right):
    """Takes compiler-like lines; words other than those (a crash) count as a finding too."""
    seen = False
    for m in FINDING.finditer(relative(output)):
        found.add(m.group(1), m.group(2), m.group(3), right)
        seen = True
    return seen


def check_headers(files, build, found):
    """Each header compiles alone, by both compilers."""
    notes = []
    flags = compile_flags(build) + ["-Wall", "-Wextra", "-Werror", "-Wno-unused-function", "-Wno-unused-parameter", "-fsyntax-only", "-x", "c"]
    for compiler in sorted({os.environ.get("CC", "gcc"), CLANG}):
        note = missing(compiler)
        if note:
            notes.append(note)
            continue
        memory = Memory("header", compiler, " ".join(flags))

        def work(path, compiler=compiler):
            # Included, not compiled itself: a main file's pragmas and unused functions are judged otherwise.
            result = run([compiler] + flags + ["-"], input=f'#include "{path}"\n')
            return [] if result.returncode == 0 else [(path, result.stderr)]

        for path, words in once(memory, build, [f for f in files if f.endswith(".h")], work):
            m = FINDING.search(words.replace("./", ""))
            where = (m.group(1), m.group(2), m.group(3)) if m else (path, 1, words.strip()[:200])
            found.add(where[0], where[1], f"{path} does not compile alone ({compiler}): {where[2]}", "include what it uses")
    return notes


def check_format(files, _build, found):
    note = missing(CLANG_FORMAT)
    if note:
        return [note]
    if not c_files(files):
        return []
    result = run([CLANG_FORMAT, "--dry-run", "-Werror"] + c_files(files))
    seen = add_findings(result.stderr, found, f"{CLANG_FORMAT} -i")
    if result.returncode != 0 and not seen:
        found.add(".clang-format", 1, result.stderr.strip()[:200], "a style that clang-format reads")
    return []


def check_spelling(files, _build, found):
    note = missing("codespell")
    if note:
        return [note]
    result = run(["codespell", "--ignore-words", "mk/spelling.txt"]
                 + [f for f in files if not f.endswith(("go.sum", ".lock"))])
    for line in result.stdout.splitlines():
        m = re.match(r"(?:\./)?([^:]+):(\d+): (\S+) ==> (.*)", line)
        if m:
            found.add(m.group(1), m.group(2), f'"{m.group(3)}" is misspelled', f"{m.group(4)} (or add it to mk/spelling.txt)")
    return []


def is_shell(path):
    if path.endswith(".sh"):
        return True
    if "." in os.path.basename(path) or not os.access(path, os.X_OK):
        return False
    with open(path, "rb") as f:
        return re.match(rb"#!.*\b(ba|da)?sh\b", f.readline()) is not None


def check_shell(files, _build, found):
    note = missing("shellcheck")
    if note:
        return [note]
    scripts = [f for f in files if is_shell(f)]
    if not scripts:
        return []
    result = run(["shellcheck", "--external-sources", "--format=gcc"] + scripts)
    for m in re.finditer(r"^([^:\n]+):(\d+):\d+: \w+: (.*) \[(SC\d+)\]$", result.stdout, re.M):
        found.add(m.group(1), m.group(2), m.group(3), m.group(4))
    if result.returncode > 1:
        found.add(scripts[0], 1, f"shellcheck: {result.stderr.strip()[:200]}", "scripts it can read")
    return []


def check_clang_tidy(files, build, found):
    note = missing(CLANG_TIDY)
    if note:
        return [note]
    flags = compile_flags(build)
    with open(".clang-tidy", encoding="utf-8") as f:
        checks = f.read()
    with open("mk/clang-tidy-exempt.txt", encoding="utf-8") as f:
        exempt = {tuple(line.split()) for line in f if not line.startswith("#")}
    memory = Memory("clang-tidy", run([CLANG_TIDY, "--version"]).stdout, checks, " ".join(flags), exempt=exempt)

    def work(path):
        result = run([CLANG_TIDY, "--quiet", path, "--"] + flags)
        findings = list(FINDING.finditer(relative(result.stdout)))
        left = [m[0] for m in findings if (m[1], m[3].rpartition("[")[2].partition(",")[0]) not in exempt]
        bad = left if findings else result.returncode != 0
        return [(path, "\n".join(left), result.stderr)] if bad else []

    for path, out, words in once(memory, build, [f for f in files if f.endswith(".c")], work):
        if not add_findings(out, found, "see .clang-tidy"):
            found.add(path, 1, f"clang-tidy: {words.strip()[:300]}", "a file it can read")
    return []


def check_cppcheck(files, build, found):
    note = missing("cppcheck")
    if note:
        return [note]
    version = run(["cppcheck", "--version"]).stdout.strip()
    if f"Cppcheck {CPPCHECK_VERSION}" not in version:
        print(f"  (cppcheck did not run: the check needs version {CPPCHECK_VERSION}, and this is {version[:60]})")
        return []
    command = ["cppcheck", "--quiet", "--std=c11", "--enable=warning,performance,portability", "--inline-suppr",
               "--suppressions-list=mk/cppcheck.txt", "-D_GNU_SOURCE", "-I.", "--error-exitcode=3",
               "--template={file}:{line}: {severity}: {message} [{id}]"]
    with open("mk/cppcheck.txt", encoding="utf-8") as f:
        memory = Memory(*command, f.read())

    def work(path):
        result = run(command + [path])
        return [(path, result.stderr + result.stdout)] if result.returncode != 0 else []

    for path, output in once(memory, build, [f for f in files if f.endswith(".c")], work):
        if not add_findings(output, found, "see mk/cppcheck.txt"):
            found.add(path, 1, f"cppcheck: {output.strip()[:300]}", "a file it can read")
    return []


def check_python(files, build, found):
    """ruff on every Python file that is not exempt, and mypy on those that are not tests."""
    with open("mk/python-exempt.txt", encoding="utf-8") as f:
        exempt = f.read().splitlines()
    paths = [f for f in files if f.endswith(".py") and f not in exempt]
    if not paths:
        return []
    installed = run(["sh", "mk/venv.sh", build, "lint", "mk/lint-requirements.txt"])
    if installed.returncode != 0:
        return [f"ruff and mypy cannot be installed: {installed.stderr.strip()[-200:]}"]
    commands = [["ruff", "check", "--no-cache", "--output-format=concise", *paths]]
    typed = [p for p in paths if not p.startswith("e2e/") and not p.endswith("_test.py")]
    # One run for each directory: scripts in different directories may share a module name.
    for directory in sorted({os.path.dirname(p) for p in typed}):
        commands.append(["mypy", f"--cache-dir={build}/mypy", *(p for p in typed if os.path.dirname(p) == directory)])
    for tool, *arguments in commands:
        result = run([f"{build}/lint/bin/{tool}", *arguments])
        if result.returncode != 0:
            lines = re.findall(r"^(\S+\.py):(\d+):(?:\d+:)? (?!note:)(.*)$", result.stdout, re.M)
            for path, line, message in lines or [(arguments[-1], 1, (result.stderr + result.stdout).strip()[:300])]:
                found.add(path, line, message, f"see {tool} in pyproject.toml")
    return []


def check_crds(_files, _build, found):
    """What `make crds` makes from the tables is in the tree as it would be made now."""
    note = missing("cc", "gcc")
    if note:
        return [note]
    result = run([sys.executable, "mk/crds.py", "--check"])
    for m in re.finditer(r"^(\S+):1: (.*); (.*)$", result.stdout, re.M):
        found.add(m.group(1), 1, m.group(2), m.group(3))
    if result.returncode != 0 and not result.stdout:
        found.add("mk/crds.py", 1, result.stderr.strip()[-300:], "tables in api/ that it can read")
    return []


PARTS = [("crds", check_crds), ("headers", check_headers), ("format", check_format), ("spelling", check_spelling), ("shell", check_shell),
         ("python", check_python), ("cppcheck", check_cppcheck), ("clang-tidy", check_clang_tidy)]
