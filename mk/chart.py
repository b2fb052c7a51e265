"""Generates the chart's values.schema.json and README.md from values.yaml and its comments, for mk/crds.py."""

import json
import re
from collections.abc import Iterator
from typing import Any

Schema = dict[str, Any]

CHART = "charts/larder"
TYPES = {bool: "boolean", int: "integer", str: "string", list: "array", dict: "object"}
SHORTHANDS: Schema = {
    "size": {"type": "string", "pattern": "^[0-9]+([.][0-9]+)?[MGT]i?$"},
    "path": {"type": "string", "pattern": "^(/[^/:]+)+$"},
    "strings": {"additionalProperties": {"type": "string"}},
    "auto": {"type": ["string", "boolean"], "enum": ["auto", True, False]},
}
POOL_KEYS = (
    "disks",
    "localDisks",
    "localDiskSize",
    "retiredDisks",
    "keepFree",
    "dram",
    "memory",
    "buffers",
    "cpu",
    "resources",
    "hostNetwork",
    "without",
)
README = """# The Larder Helm chart

`docs/guides/kubernetes-install.md` explains how to install it, and `examples/` has values for common platforms.
`make crds` generates this page from `values.yaml`. Helm rejects any key that is not listed here.

| Value | Default | Description |
|---|---|---|"""


def values(shorthands: Schema) -> Iterator[tuple[str, str, Any, Schema]]:
    """Yields (section, key, default, schema) for each value. Top-level keys have the section ""."""
    section, description, constraints = "", "", {}
    with open(f"{CHART}/values.yaml", encoding="utf-8") as f:
        for number, line in enumerate(f, 1):
            if not line.strip():
                section, description = "", ""
            elif match := re.fullmatch(r"(\w+):\n", line):
                section = match[1]
            elif match := re.fullmatch(r" *# = (.*)\n", line):
                constraints = json.loads(re.sub(r"@(\w+)", lambda name: json.dumps(shorthands[name[1]]), match[1]))
            elif match := re.fullmatch(r" *# (.*)\n", line):
                description = f"{description} {match[1]}".strip()
            elif (match := re.fullmatch(r"(  )?(\w+): (.*)\n", line)) and description and bool(match[1]) == bool(section):
                default = json.loads(match[3])
                yield section, match[2], default, {"description": description, "type": TYPES[type(default)], **constraints}
                description, constraints = "", {}
            else:
                raise SystemExit(f"{CHART}/values.yaml:{number}: expected a section, a comment, or a key below its comment")


def closed(properties: Schema) -> Schema:
    return {"type": "object", "additionalProperties": False, "properties": properties}


def pools(node: Schema) -> Schema:
    """A pool takes some of the keys of `node`. Its name becomes part of a DaemonSet's name."""
    label_values = {"type": "array", "minItems": 1, "items": {"type": "string"}}
    pool = closed({"label": {"type": "string"}, "values": label_values, **{key: node[key] for key in POOL_KEYS}})
    return {
        "propertyNames": {"pattern": "^[a-z0-9]([-a-z0-9]{0,30}[a-z0-9])?$"},
        "additionalProperties": {**pool, "required": ["values"]},
    }


def names_and_choices(field: Schema) -> Schema:
    """What Helm can check of a field of a Dataset. Other values may have placeholders, like ${pv.name}."""
    result = {"enum": field["enum"]} if "enum" in field else {}
    if "properties" in field:
        result |= closed({name: names_and_choices(child) for name, child in field["properties"].items()})
    if "items" in field:
        result |= {"type": "array", "items": names_and_choices(field["items"])}
    return result


def made(switches: list[str], dataset_spec: Schema) -> dict[str, str]:
    """Returns the text of each generated file by its path."""
    spec = names_and_choices(dataset_spec)
    policy = spec["properties"]["snapshots"]["items"]
    top: Schema = {"global": {"type": "object"}}  # Helm passes it to every subchart
    rows = []
    for section, key, default, schema in values({**SHORTHANDS, "switches": switches, "spec": spec, "policy": policy}):
        (top.setdefault(section, closed({}))["properties"] if section else top)[key] = schema
        rows.append(f"| `{section}{'.' if section else ''}{key}` | `{json.dumps(default)}` | {schema['description']} |")
    node = top["node"]["properties"]
    node["pools"].update(pools(node))
    whole = {"$schema": "http://json-schema.org/draft-07/schema#", **closed(top)}
    return {
        f"{CHART}/values.schema.json": json.dumps(whole, indent=1) + "\n",
        f"{CHART}/README.md": "\n".join([README, *rows, ""]),
    }
