"""The chart's values.schema.json and README.md, made of its values.yaml and the comments there; for mk/crds.py."""
import json
import re

CHART = "charts/larder"
TYPES = {bool: "boolean", int: "integer", str: "string", list: "array", dict: "object"}
README = """# The chart of Larder

How to install it, and what it makes: `docs/kubernetes.md`. This page is made by `make crds` of the comments in `values.yaml`; a key that is not here is refused.

| value | default | |
|---|---|---|"""


def values(switches):
    """(section, key, default, sentence, more of its schema) of each."""
    section, sentence, more = "", "", {}
    with open(f"{CHART}/values.yaml", encoding="utf-8") as f:
        for number, line in enumerate(f, 1):
            if match := re.fullmatch(r"(\w+):\n", line):
                section = match[1]
            elif match := re.fullmatch(r"  # = (.*)\n", line):
                more = json.loads(match[1].replace("@switches", json.dumps(switches)))
            elif match := re.fullmatch(r"  # (.*)\n", line):
                sentence = match[1]
            elif (match := re.fullmatch(r"  (\w+): (.*)\n", line)) and sentence:
                yield section, match[1], json.loads(match[2]), sentence, more
                sentence, more = "", {}
            elif line.strip() and not line.startswith("#"):
                raise SystemExit(f"{CHART}/values.yaml:{number}: this is no section, no comment, and no key behind its comment")


def closed(properties):
    return {"type": "object", "additionalProperties": False, "properties": properties}


def made(switches):
    """Path -> text. Helm gives every chart that is part of another one `global`."""
    sections, rows = {"global": {"type": "object"}}, []
    for section, key, default, sentence, more in values(switches):
        sections.setdefault(section, closed({}))["properties"][key] = {"description": sentence, "type": TYPES[type(default)], **more}
        rows.append(f"| `{section}.{key}` | `{json.dumps(default)}` | {sentence} |")
    schema = {"$schema": "http://json-schema.org/draft-07/schema#", **closed(sections)}
    return {f"{CHART}/values.schema.json": json.dumps(schema, indent=1) + "\n", f"{CHART}/README.md": "\n".join([README, *rows, ""])}
