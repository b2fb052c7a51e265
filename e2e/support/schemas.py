"""What the API servers of several versions take, without one: schemas out of the OpenAPI file of Kubernetes' Go module."""

import functools
import json
import os
import re

import jsonschema
import yaml

from installed import CACHE
from test_crds import CRDS

import programs  # of bench/, which basics has put on the path

KUBERNETES = {"1.29": "1.29.6", "1.33": "1.33.13", "1.36": "1.36.3", "1.37": "1.37.3"}
MONITORING = "github.com/prometheus-operator/prometheus-operator@v0.96.0"
MONITORS = "servicemonitors", "podmonitors", "prometheusrules"


def kept(module, path):
    """The text of that file of a Go module, which is fetched once."""
    copy = CACHE / "schemas" / module / path
    if not copy.exists():
        copy.parent.mkdir(parents=True, exist_ok=True)
        part = copy.with_suffix(f".{os.getpid()}")
        part.write_bytes((programs.go_module(module) / path).read_bytes())
        part.rename(copy)
    return copy.read_text()


def strict(schema):
    """The same as JSON Schema, in which no other fields may stand than those that it names."""
    if schema.get("format") == "int-or-string":
        return {"type": ["integer", "string"]}
    made = {**schema, **{key: strict(schema[key]) for key in ("items", "additionalProperties") if isinstance(schema.get(key), dict)}}
    if "properties" in schema:
        made.update(properties={name: strict(field) for name, field in schema["properties"].items()}, additionalProperties=False)
    return made


@functools.cache
def monitoring_crds():
    return [yaml.load(kept(MONITORING, f"example/prometheus-operator-crd/monitoring.coreos.com_{plural}.yaml"), yaml.CSafeLoader)["spec"]
            for plural in MONITORS]


class Schemas:
    """Of a cluster that has the CRDs of Larder and of prometheus-operator, and no API of alpha or beta switched on."""

    def __init__(self, minor):
        self.version = KUBERNETES[minor]
        definitions = json.loads(kept(f"k8s.io/kubernetes@v{self.version}", "api/openapi-spec/swagger.json"))["definitions"]
        self.definitions = {name: strict(schema) for name, schema in definitions.items()}
        self.definitions["io.k8s.apimachinery.pkg.api.resource.Quantity"] = {"type": ["number", "string"]}  # it says text, and takes both
        self.kinds = {"{group}/{version}/{kind}".format(**kind).lstrip("/"): schema for schema in self.definitions.values()
                      for kind in schema.get("x-kubernetes-group-version-kind", []) if re.fullmatch(r"v\d+", kind["version"])}
        for crd in *monitoring_crds(), *CRDS.values():
            for version in crd["versions"]:
                schema = self.kinds[f"{crd['group']}/{version['name']}/{crd['names']['kind']}"] = strict(version["schema"]["openAPIV3Schema"])
                schema["properties"]["metadata"] = {"$ref": "#/definitions/io.k8s.apimachinery.pkg.apis.meta.v1.ObjectMeta"}

    def helm_words(self):
        """With which helm renders as for that cluster."""
        return "--kube-version", self.version, "--api-versions", ",".join(self.kinds)

    def mistakes(self, found):
        kind = f"{found['apiVersion']}/{found['kind']}"
        if kind not in self.kinds:
            return [f"there is no {kind}"]
        validator = jsonschema.Draft4Validator({**self.kinds[kind], "definitions": self.definitions})
        return [f"{found['kind']} {found['metadata']['name']}: {error.json_path}: {error.message[:200]}" for error in validator.iter_errors(found)]
