#!/usr/bin/env python3
"""Makes deploy/crds/, docs/reference.md and docs/reasons.md from the tables in api/, and what chart.py and manual.py make: `make crds`.
With --check it only says what is out of date.

The parser of `larder up` reads the same tables, so a cluster takes what `larder up` takes. The C preprocessor expands them into
one Python literal; this file knows how a row becomes a schema (structural, as Kubernetes wants it) and a line of the page.
"""
import argparse
import copy
import json
import os
import re
import subprocess
import sys

import chart
import manual

GROUP, VERSION = "larder.dev", "v1alpha1"
SPECS = {"Dataset": "DATASET_FIELDS", "CacheQuota": "QUOTA_FIELDS", "DataLoad": "LOAD_FIELDS", "DataEvict": "EVICT_FIELDS",
         "DatasetGrant": "GRANT_FIELDS"}
DESTINATION_FIELDS = ("s3", "gcs", "azure", "hdfs", "file", "secretRef", "serviceAccountName", "anonymous", "timeout", "bandwidth",
                      "requestsPerSecond")
TABLES = """
#include <stdint.h>
#include "api/grant_fields.h"
#include "api/kinds.h"
#include "api/operation_fields.h"
#include "api/quota_fields.h"
#include "api/reasons.h"
#include "api/status_fields.h"
#include "api/switches.h"
#include "api/text_forms.h"
#include "cli/kubectl/table.h"
#define NULL None
#define FIELD(id, path, type, fallback, min, max, words, state, sentence) \\
	(path, #type, fallback, min, max, words, #state, sentence),
#define STATUS(kind, path, type, words, sentence) (#kind, (path, #type, None, 0, 0, words, "TOLD", sentence)),
#define NAMED(name, ...) (#name, __VA_ARGS__),
#define OPTION(id, letter, name, value, commands, offer, help, ...) (#id, letter, name, value, commands, offer, help),
=====
{"forms": [TEXT_FORMS(NAMED)], "kinds": [KINDS(NAMED)], "columns": [COLUMNS(NAMED)], "selectable": [SELECTABLE(NAMED)],
 "commands": [PLUGIN_COMMANDS(NAMED)], "options": [PLUGIN_OPTIONS(OPTION)], "exits": [PLUGIN_EXITS(NAMED)], "about": PLUGIN_ABOUT,
 "switches": [SWITCHES(NAMED)], "reasons": [REASONS(NAMED)], "rules": [RULES(NAMED)], "conditions": [CONDITIONS(NAMED)], "status": [STATUS_FIELDS(STATUS)],
""" + "".join(f'"{kind}": [{table}(FIELD)],\n' for kind, table in SPECS.items()) + "}\n"


def read_tables():
    compiler = os.environ.get("CC", "cc")
    text = subprocess.run([compiler, "-E", "-P", "-I.", "-xc", "-"], input=TABLES, capture_output=True, text=True, check=True).stdout
    literal = re.sub(r'("(?:\\.|[^"\\])*")|\b(0?)(\d+)[uUlL]*\b', lambda m: m[1] or ("0o" if m[2] else "") + m[3], text.split("=====")[1])
    return eval(" ".join(literal.split("\n")), {"__builtins__": {}})  # pylint: disable=eval-used  # our own tables


# ---- fields as schemas ----------------------------------------------------------------------------------------

QUANTITY = "^([0-9]+|[0-9]+([.][0-9]{1,3})?(k|M|G|T|P|Ki|Mi|Gi|Ti|Pi|e3|e6|e9|e12))$"
UNITS = ("k", "M", "G", "T", "P", "Ki", "Mi", "Gi", "Ti", "Pi")
# The message of a pattern is its regular expression, so a wrong unit (10MB, 10K, 500m) passes it and is refused by a rule.
WRONG_UNIT = "[^0-9kMGTPi]$|[^KMGTP]i$"
INT_OR_STRING = {"x-kubernetes-int-or-string": True, "anyOf": [{"type": "integer"}, {"type": "string"}]}

# Type: its schema, and what is right where the schema alone does not say it to people.
SCHEMAS = {
    "MAP": ({"type": "object"}, ""),
    "MAPS": ({"type": "array"}, ""),
    "FREE": ({"type": "object", "additionalProperties": {"type": "string"}}, ""),
    "TEXT": ({"type": "string"}, ""),
    "TEXTS": ({"type": "array"}, ""),
    "ENUM": ({"type": "string"}, ""),
    "ENUMS": ({"type": "array"}, ""),
    "BOOL": ({"type": "boolean"}, ""),
    "NUMBER": ({"type": "integer", "format": "int64"}, ""),
    "TIME": ({"type": "string", "format": "date-time"}, ""),
    "QUANTITY": ({**INT_OR_STRING, "minimum": 1, "pattern": QUANTITY}, "an amount of bytes like 500Gi or 2G"),
    "VERSION": ({**INT_OR_STRING, "minimum": 1, "maxLength": 63, "pattern": "^(Latest|[a-z0-9]+([-.][a-z0-9]+)*)$", "x-kubernetes-validations": [{
        "rule": "type(self) == int || !self.matches('^(v[0-9]+|0[0-9]*|[0-9]{20,}|[0-9]*[.][0-9.]*)$')",
        "message": "must be Latest, the number of a version or a tag"}]}, "Latest, the number of a version or a tag"),
    "DURATION": ({"type": "string", "pattern": "^(0|([0-9]+(ms|s|m|h|d))+)$"}, "a duration like 30s, 10m or 1h30m"),
    "MODE": ({"type": "string", "pattern": "^0*[1-7][0-7]{0,3}$", "maxLength": 5}, 'an octal mode like "0444"'),
}


def binary_size(count):
    for unit in ("", "Ki", "Mi", "Gi", "Ti"):
        if count % 1024:
            return f"{count}{unit}"
        count //= 1024
    return f"{count}Pi"


def quantity_checks(least, most, is_in_list):
    """The pattern and the rule of a size in a spec.

    The API server estimates an int-or-string at 3 MB, so within a list quantity(), matches() and even "type(self) == int" exceed its
    cost budget. There, the rule finds only the usual values that have a unit and are out of range, and the operator
    reports the rest. A size that may be 1 gets no rule for its range: earlier releases have stored values like "0Gi", and
    Kubernetes 1.29 would refuse every update of such an object, also the removal of its finalizer.
    """
    has_unit, has_digit = (" || ".join(f"self.endsWith('{end}')" for end in ends) for ends in (UNITS, "0123456789"))
    if least == 1:
        rule = f"type(self) in [int] || {has_digit} || {has_unit}"
    elif is_in_list:
        too_small = [f"self in {[f'0{unit}' for unit in UNITS]}", "self == '1k'",
                     "self.startsWith('0') && (self.endsWith('k') || self.endsWith('Ki'))"]
        rule = (f"(type(self) in [int] || {has_digit}) && double(self) >= {least}.0 && double(self) <= {most}.0 || "
                f"!(type(self) in [int]) && ({has_unit}) && !({' || '.join(too_small)})")
    else:
        compare = "quantity(string(self)).compareTo(quantity('{}'))".format
        rule = (f"(type(self) == int || {has_digit} || {has_unit}) && isQuantity(string(self)) && "
                f"{compare(binary_size(least))} >= 0 && {compare(binary_size(most))} <= 0")
    message = f"must be from {binary_size(least)} to {binary_size(most)}, as a number of bytes or with a unit like k, M, G, Ki, Mi or Gi"
    checks = {"pattern": f"{QUANTITY}|{WRONG_UNIT}", "x-kubernetes-validations": [{"rule": rule, "message": message}]}
    return {"minimum": 1, **checks} if least == 1 else checks


class Field:
    """A row of a table, with the rows below it."""

    def __init__(self, row, forms):
        self.path, self.type, self.fallback, self.min, self.max, self.words, self.state, self.sentence = row
        self.name = self.path.rsplit(".", 1)[-1]
        self.form = forms.get(self.words) if self.type in ("TEXT", "TEXTS") else None
        self.children = []
        if self.type in ("TEXT", "TEXTS") and self.words and not self.form:
            raise SystemExit(f"api: {self.path}: there is no form {self.words}")
        if not self.sentence.endswith("."):
            raise SystemExit(f"api: {self.path}: its sentence does not end")
        if self.state == "ACCEPTED" and self.fallback is not None:
            raise SystemExit(f"api: {self.path}: an API server would give its default to all, and nothing acts on it")

    def right(self):
        return self.form[2] if self.form else SCHEMAS[self.type][1]

    def description(self):
        each = "Each is" if self.type == "TEXTS" else "It is"
        return self.sentence + (f" {each} {self.right()}." if self.right() else "")

    def default(self):
        if self.type == "BOOL":
            return self.fallback == "true"
        return int(self.fallback) if self.type == "NUMBER" else self.fallback

    def values(self):
        """What a text, or an item of a list of texts, may be."""
        if self.type in ("ENUM", "ENUMS"):
            return {"type": "string", "enum": self.words.split("|")}
        return {"type": "string", **({"maxLength": self.form[0], "pattern": self.form[1]} if self.form else {})}

    def list_schema(self):
        """Names and keyed maps are sets, so that several people may each apply some; patterns keep their order."""
        schema = {"maxItems": self.max or 256}
        if self.min:
            schema["minItems"] = self.min
        if self.type != "MAPS":
            name = self.type == "ENUMS" or self.words in ("label", "subdomain")
            return {**schema, "items": self.values(), "x-kubernetes-list-type": "set" if name else "atomic"}
        schema["items"] = object_schema(self.children, [self.words])
        if not self.words:
            return {**schema, "x-kubernetes-list-type": "atomic"}
        return {**schema, "x-kubernetes-list-type": "map", "x-kubernetes-list-map-keys": [self.words]}

    def schema(self):
        schema = {"description": self.description(), **SCHEMAS[self.type][0]}
        if self.type in ("MAPS", "TEXTS", "ENUMS"):
            schema.update(self.list_schema())
        elif self.type == "MAP":
            schema.update(object_schema(self.children))
        elif self.type in ("TEXT", "ENUM"):
            schema.update(self.values())
        elif self.path == "spec.cache.nodeSelector":  # as common/base/label.h
            schema.update(maxProperties=32, additionalProperties={"type": "string", "pattern": "^[-A-Za-z0-9_.]{0,63}$"})
        elif self.type == "NUMBER" and self.state != "TOLD":
            schema.update(minimum=self.min, maximum=self.max)
        elif self.type == "QUANTITY" and self.state != "TOLD":
            del schema["minimum"]
            schema.update(quantity_checks(self.min, self.max, "[]" in self.path))
        if self.fallback is not None:
            schema["default"] = self.default()
        return schema


def object_schema(fields, keys=()):
    required = [f.name for f in fields if f.state == "NEEDED" or (f.name in keys and f.fallback is None)]
    return {"type": "object", **({"required": required} if required else {}), "properties": {f.name: f.schema() for f in fields}}


def conditions_schema(conditions):
    """metav1.Condition; @conditions: (type, meaning)."""
    words = "; ".join(f"{name}: {meaning}" for name, meaning in conditions)
    text = {"type": "string"}
    return {
        "description": f"Conditions, for kubectl wait. {words}.", "type": "array", "maxItems": 16,
        "x-kubernetes-list-type": "map", "x-kubernetes-list-map-keys": ["type"],
        "items": {"type": "object", "required": ["type", "status", "lastTransitionTime", "reason", "message"], "properties": {
            "type": {"description": "Type of the condition.", **text, "maxLength": 316},
            "status": {"description": "Status of the condition.", **text, "enum": ["True", "False", "Unknown"]},
            "observedGeneration": {"description": "Generation of the spec that the condition refers to.", "type": "integer",
                                   "format": "int64", "minimum": 0},
            "lastTransitionTime": {"description": "When the status last changed.", **text, "format": "date-time"},
            "reason": {"description": "Why, in one word for programs.", **text, "maxLength": 1024, "minLength": 1,
                       "pattern": "^[A-Za-z]([A-Za-z0-9_,:]*[A-Za-z0-9_])?$"},
            "message": {"description": "Why, in words for people.", **text, "maxLength": 32768},
        }}}


# ---- kinds ----------------------------------------------------------------------------------------------------


class Kind:
    """All that the tables say of one kind."""

    def __init__(self, tables, name, plural, short, scope, sentence):
        self.name, self.plural, self.short, self.scope, self.sentence = name, plural, short, scope, sentence
        forms = {form[0]: form[1:] for form in tables["forms"]}
        for what in ("columns", "selectable", "rules", "conditions"):
            setattr(self, what, [row[1:] for row in tables[what] if row[0] == name])
        self.fields = [Field(row, forms) for row in tables.get(name, []) if row[6] != "REFUSED"]
        self.status = [Field(row, forms) for kind, row in tables["status"] if kind == name]
        known = {field.path.removesuffix("[]"): field for field in self.fields}
        for field in self.fields + self.status:
            known[field.path] = field
            parent = field.path.rpartition(".")[0].removesuffix("[]")
            if parent not in ("", "status"):
                known[parent].children.append(field)
        if "spec.snapshots[].destination" in known:  # as common/dataset/snapshot_policy.c
            fields = {f.name: copy.deepcopy(f) for f in known["spec.sources"].children if f.name in DESTINATION_FIELDS}
            next(f for f in fields["s3"].children if f.name == "bandwidth").min = known["spec.write.bandwidth"].min
            known["spec.snapshots[].destination"].children = list(fields.values())
        self.known = known

    def schema(self):
        properties = {
            "apiVersion": {"description": f"{GROUP}/{VERSION}.", "type": "string"},
            "kind": {"description": f"{self.name}.", "type": "string"},
            "metadata": {"type": "object"},
        }
        name = self.known.get("metadata.name")
        if name:  # the API server takes no other words about metadata, and no description of it
            properties["metadata"]["properties"] = {"name": {"description": name.description(), **name.values()}}
        if "spec" in self.known:
            properties["spec"] = self.known["spec"].schema()
        top = [field for field in self.status if field.path.count(".") == 1]
        unseen = {"observedGeneration": 0}  # to kstatus an object without any is done
        properties["status"] = {"description": "Status, as reported by Larder.", "type": "object", "default": unseen, "properties": {
            "observedGeneration": {"description": "Generation of the spec that this status is about.", "type": "integer",
                                   "format": "int64"},
            "conditions": conditions_schema(self.conditions), **{field.name: field.schema() for field in top}}}
        schema = {"description": self.sentence, "type": "object", **({"required": ["spec"]} if "spec" in self.known else {}),
                  "properties": properties}
        for path, rule, message in self.rules:
            at(schema, path).setdefault("x-kubernetes-validations", []).append({"rule": rule, "message": message})
        for title, _, path, _ in self.columns:
            if "type" not in at(schema, path) and "x-kubernetes-int-or-string" not in at(schema, path):
                raise SystemExit(f"api: column {title} of {self.name} shows no value")
        return schema

    def crd(self):
        columns = [{"name": title, "type": kind, "jsonPath": path, **({"priority": priority} if priority else {})}
                   for title, kind, path, priority in self.columns]
        columns.append({"name": "Age", "type": "date", "jsonPath": ".metadata.creationTimestamp"})
        version = {"name": VERSION, "served": True, "storage": True, "additionalPrinterColumns": columns}
        if self.selectable:
            version["selectableFields"] = [{"jsonPath": path} for path, in self.selectable]
        version.update(subresources={"status": {}}, schema={"openAPIV3Schema": self.schema()})
        return {
            "apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition",
            "metadata": {"name": f"{self.plural}.{GROUP}"},
            "spec": {"group": GROUP, "scope": self.scope, "versions": [version], "names": {
                "kind": self.name, "listKind": f"{self.name}List", "plural": self.plural, "singular": self.name.lower(),
                "shortNames": [self.short], "categories": ["larder"]}}}


def at(schema, path):
    """The schema of a path of a table, or of a JSONPath of a column."""
    for name in re.sub(r"\[\?[^]]*\]", "[]", path).strip(".").split("."):
        try:
            schema = schema["properties"][name.removesuffix("[]")]
            schema = schema["items"] if name.endswith("[]") else schema
        except KeyError:
            raise SystemExit(f"api: {path}: there is no {name}") from None
    return schema


# ---- writing --------------------------------------------------------------------------------------------------

PLAIN = re.compile(r"[A-Za-z][\w.,;/()+-]*( [\w.,;/()'+-]+)*")


def scalar(value):
    """A YAML scalar; quoted as JSON wherever plain text might be read as something else."""
    plain = isinstance(value, str) and PLAIN.fullmatch(value) and value.lower() not in ("true", "false", "null", "yes", "no", "on", "off")
    return value if plain else json.dumps(value, ensure_ascii=False)


def yaml_lines(value, indent=""):
    """The lines of a map or list of any depth."""
    if isinstance(value, dict):
        pairs = [(f"{key}:", item) for key, item in value.items()]
    else:
        pairs = [("-", item) for item in value]
    for head, item in pairs:
        if not isinstance(item, (dict, list)) or not item:
            yield f"{indent}{head} {scalar(item)}"
        elif head == "-":
            first, *rest = yaml_lines(item, indent + "  ")
            yield from [f"{indent}- {first.lstrip()}"] + rest
        else:
            yield f"{indent}{head}"
            yield from yaml_lines(item, indent + "  ")


def limits(field):
    """What the page says a value may be."""
    if field.type in ("ENUM", "ENUMS"):
        return ("any of " if field.type == "ENUMS" else "") + ", ".join(f"`{word}`" for word in field.words.split("|"))
    if field.type in ("TEXTS", "MAPS"):
        return f"{field.min or 0} to {field.max} items" if field.max else "list"
    if field.type == "NUMBER" and field.state != "TOLD":
        return f"{field.min} to {field.max}"
    words = {"BOOL": "boolean", "NUMBER": "number", "TIME": "time", "FREE": "map", "DURATION": "duration", "QUANTITY": "size"}
    return words.get(field.type, "string" if field.type == "TEXT" else field.right() or "")


def page_lines(kind):
    """The chapter of one kind."""
    yield from ["", f"## {kind.name}", "", f"{kind.sentence} `kubectl get {kind.short}`"
                + (" (cluster-scoped)." if kind.scope == "Cluster" else "."), ""]
    rows = [field for field in kind.fields if field.path.startswith("spec.")]
    if rows:
        yield from ["| Field | Values | Default | Description |", "|---|---|---|---|"]
    for field in rows:
        default = "**required**" if field.state == "NEEDED" else f"`{field.fallback}`" if field.fallback else ""
        words = field.sentence + (" Not acted on yet." if field.state == "ACCEPTED" else "")
        yield f"| `{field.path.removeprefix('spec.')}` | {limits(field)} | {default} | {words} |"
    if kind.rules:
        yield from ["", "Validation rules:", "", *[f"- {message}" for _, _, message in kind.rules]]
    yield from [""] * bool(rows) + ["| Status | Description |", "|---|---|"]
    for name, meaning in kind.conditions:
        yield f"| condition `{name}` | {meaning[0].upper() + meaning[1:]}. |"
    for field in kind.status:
        yield f"| `{field.path.removeprefix('status.')}` | {field.sentence} |"


PAGE = f"""# Field reference

The objects of `{GROUP}/{VERSION}`, generated from `api/` by `make crds`. `larder up` accepts the same Datasets and
CacheQuotas. Write a size like `500Gi` or `2G`, and a duration like `30s` or `1h30m`. See also the [patterns](quick-start.md#paths-and-patterns).

`kubectl get larder` lists all objects, and `kubectl explain dataset.spec` shows these descriptions. See also the
[condition reasons](reasons.md)."""

REASONS = """# Reasons

The stable `reason` values of conditions and events, generated from `api/reasons.h` by `make crds`. Warnings are in bold.

| Reason | Meaning | What to do |
|---|---|---|"""


def made():
    """Path -> text of all that is made."""
    tables = read_tables()
    kinds = [Kind(tables, *row) for row in tables["kinds"]]
    files = chart.made([name for _, name, _ in tables["switches"]], at(kinds[0].schema(), "spec"))
    for kind in kinds:
        files[f"deploy/crds/{kind.plural}.yaml"] = "\n".join(["# Made by `make crds` from the tables in api/.", *yaml_lines(kind.crd()), ""])
    rows = [f"| {'**' * warns}`{name}`{'**' * warns} | {meaning} | {remedy} |" for name, warns, meaning, remedy in tables["reasons"]]
    files["docs/man/kubectl-larder.1"] = manual.page(tables)
    files["docs/reasons.md"] = "\n".join([REASONS, *rows, ""])
    files["docs/reference.md"] = "\n".join([PAGE, *[line for kind in kinds for line in page_lines(kind)], ""])
    return files


def out_of_date(files):
    """Those that are not in the tree as they would be made now, and those that nothing makes any more."""
    stale = []
    for path, text in files.items():
        try:
            with open(path, encoding="utf-8") as f:
                stale += [path] if f.read() != text else []
        except FileNotFoundError:
            stale.append(path)
    folder = os.listdir("deploy/crds") if os.path.isdir("deploy/crds") else []
    return stale + [f"deploy/crds/{name}" for name in folder if f"deploy/crds/{name}" not in files]


def main():
    parser = argparse.ArgumentParser(description="Makes the CRDs and their reference page.")
    parser.add_argument("--check", action="store_true", help="only name the files that are out of date")
    options = parser.parse_args()
    files = made()
    stale = out_of_date(files)
    for path in stale:
        if options.check:
            print(f"{path}:1: out of date; make crds")
        elif path in files:
            os.makedirs(os.path.dirname(path), exist_ok=True)
            with open(path, "w", encoding="utf-8") as f:
                f.write(files[path])
        else:
            os.remove(path)
    return 1 if stale and options.check else 0


if __name__ == "__main__":
    sys.exit(main())
