"""What a cluster takes is what `larder up` takes: the schemas and rules of deploy/crds/ against the parser, value by value.

No API server runs here: defaults, list types and unknown names are judged as it does, and rules are read as Python, which is enough
for the few forms of CEL that they are written in.
"""

import json
import pathlib
import re
import subprocess
import tempfile
from fractions import Fraction

import jsonschema
import pytest
import yaml

from harness import ROOT, build_dir, file_dataset, s3_dataset
from web import web_dataset


class KubectlLoader(yaml.CSafeLoader):
    """YAML 1.1 as kubectl reads it: 1e3 is a number, dates are strings."""


KubectlLoader.yaml_implicit_resolvers = {
    first: [(tag, pattern) for tag, pattern in resolvers if not tag.endswith("timestamp")]
    for first, resolvers in yaml.SafeLoader.yaml_implicit_resolvers.items()}
KubectlLoader.add_implicit_resolver("tag:yaml.org,2002:float", re.compile("^[0-9]+[eE][0-9]+$"), list("0123456789"))

CRDS = {crd["spec"]["names"]["kind"]: crd["spec"] for crd in
        (yaml.safe_load(path.read_text()) for path in sorted((ROOT / "deploy/crds").glob("*.yaml")))}


def schema_of(kind):
    return CRDS[kind]["versions"][0]["schema"]["openAPIV3Schema"]


# ---- the API server -------------------------------------------------------------------------------------------


class Self(dict):
    """A map as a rule sees it."""

    def __getattr__(self, name):
        value = self[name]
        if isinstance(value, list):
            return [Self(item) if isinstance(item, dict) else item for item in value]
        return Self(value) if isinstance(value, dict) else value


class Quantity:
    units = {"k": 10**3, "M": 10**6, "G": 10**9, "T": 10**12, "P": 10**15, "Ki": 2**10, "Mi": 2**20, "Gi": 2**30, "Ti": 2**40, "Pi": 2**50}

    def __init__(self, text):
        number, unit = re.fullmatch("([0-9.]+(?:e[0-9]+)?)([A-Za-z]*)", text).groups()
        self.value = Fraction(number) * self.units.get(unit, 1)

    def compareTo(self, other):  # pylint: disable=invalid-name  # CEL's
        return (self.value > other.value) - (self.value < other.value)


def is_quantity(text):
    return re.fullmatch("[0-9]+([.][0-9]+)?(e[0-9]+|[numkMGTP]|[KMGTP]i)?", text)


def holds(rule, value):
    """A rule about an object that is new: what compares it with the old one holds."""
    if "oldSelf" in rule:
        return True
    text = re.sub(r"has\(self((?:\.\w+|\[0\])*)\.(\w+)\)", r"('\2' in self\1)", rule)
    text = re.sub(r"self\.matches\(", "matches(self, ", text)
    for cel, python in (("&&", " and "), ("||", " or "), (".filter(x, x == true).size()", ".count(True)"), (".endsWith(", ".endswith("),
                        (".startsWith(", ".startswith(")):
        text = text.replace(cel, python)
    this = Self(value) if isinstance(value, dict) else value
    names = {"__builtins__": {}, "self": this, "quantity": Quantity, "isQuantity": is_quantity, "size": len, "int": int, "double": float,
             "string": lambda found: str(int(found) if isinstance(found, float) else found),
             "type": lambda found: int if isinstance(found, float) else type(found),  # kubectl sends 1e3 as 1000
             "matches": lambda found, pattern: re.search(pattern, found)}
    return eval(re.sub("!(?!=)", " not ", text).strip(), names)  # pylint: disable=eval-used  # our own rules


def rules_keyword(_validator, rules, value, _schema):
    for rule in rules:
        if not holds(rule["rule"], value):
            yield jsonschema.ValidationError(rule["message"])


def properties_keyword(validator, properties, value, schema):
    yield from jsonschema.Draft7Validator.VALIDATORS["properties"](validator, properties, value, schema)
    for name in value if isinstance(value, dict) else ():
        if name not in properties:
            yield jsonschema.ValidationError(f"unknown field {name}")


def list_type_keyword(_validator, kind, value, schema):
    keys = schema.get("x-kubernetes-list-map-keys")
    items = [json.dumps([item.get(key) for key in keys] if kind == "map" else item) for item in value
             if kind != "map" or isinstance(item, dict)] if isinstance(value, list) else []
    if kind != "atomic" and len(set(items)) < len(items):
        yield jsonschema.ValidationError("an item is listed twice")


Validator = jsonschema.validators.extend(jsonschema.Draft7Validator, {
    "properties": properties_keyword, "x-kubernetes-list-type": list_type_keyword})
RulesValidator = jsonschema.validators.extend(Validator, {"x-kubernetes-validations": rules_keyword})


def with_defaults(value, schema):
    if isinstance(value, list) and "items" in schema:
        return [with_defaults(item, schema["items"]) for item in value]
    if not isinstance(value, dict) or "properties" not in schema:
        return value
    defaults = {name: field["default"] for name, field in schema["properties"].items() if "default" in field}
    return {name: with_defaults(item, schema["properties"].get(name, {})) for name, item in {**defaults, **value}.items()}


def mistake(document):
    """Why an API server would refuse the object; None: it takes it."""
    schema = schema_of(document["kind"])
    document = {**document, "metadata": {"name": document["metadata"]["name"]}}  # all else there is Kubernetes' own
    document = with_defaults(document, schema)
    for validator in (Validator, RulesValidator):  # no rule is asked about what does not fit the schema
        for error in validator(schema).iter_errors(document):
            return error.message
    return None


# ---- the parser -----------------------------------------------------------------------------------------------


def refused(documents):
    """{index: words} of the documents that the parser of `larder up` refuses."""
    with tempfile.TemporaryDirectory(dir="/dev/shm") as folder:  # thousands of files, gone at once
        paths = [f"{folder}/{number}.yaml" for number in range(len(documents))]
        for path, text in zip(paths, documents):
            pathlib.Path(path).write_text(text)
        done = subprocess.run([build_dir() / "libexec/larder/larder-operator", "--check", *paths], capture_output=True, text=True,
                              timeout=300, check=False)
    words = {}
    for line in done.stderr.splitlines():
        found = re.match(r".*/(\d+)\.yaml[:,]", line)
        assert found, line
        words[int(found[1])] = line
    return words


# ---- tests ----------------------------------------------------------------------------------------------------

VALUES = """"" a b-1 "A&b" "1" 1 0 -1 010 7 65 100000000000 1.5 "1.5" "1.5k" 1e3 "1e3" true "true" 1k 1Ki 10MB 10K 5000000u 500Gi 9000Pi 0k 10m 1h30m 10y 100000h 0s
 "0444" "0888" 0444 "10000" "00444" "000444" Latest "Latest1" "12" "012" Auto Local Replicate Zone LargeFiles NVMe Nginx List Single Follow Path / /a/b /a/ /../a
 /a//b a/b a//b a/ "[a" https://h https://h/ https://h/a https://u@h/ https://h:1 ftp://h/ http://h/#a a.b a..b {} {a:&b} {name:&a} {name:&a.b} {name:&A}
 {name:&1} {bucket:&data} {bucket:&a} {path:&/a} {path:&a} {url:&"https://h/"} {url:&1} [] [a] [a,&a] [1] [""] [NVMe,&DRAM] [NVMe,&NVMe]
 [a/**,&b] [/a] [{}] [A]""".replace("\n", "").split(" ")

# What the parser alone can say: limits of most that is written with a unit, what is wrong inside the brackets of a pattern, and that a
# number is written as kubectl would read another one from it, or none here.
UNSAID = {"9000Pi", "0k", "100000h", "0s", "1h30m", '"[a"', "010", "0444", "1e3"}


def fields_of(schema, path=""):
    """The paths of all fields below a schema, "[]" for each item of a list, with their own."""
    for name, field in schema.get("properties", {}).items():
        yield f"{path}{name}", field
        yield from fields_of(field, f"{path}{name}.")
        yield from fields_of(field.get("items", {}), f"{path}{name}[].")


def different_fields(kind):
    """One field of each schema: what is a duration here is one there."""
    fields = {}
    for path, field in fields_of(schema_of(kind)["properties"]["spec"]):
        fields.setdefault(json.dumps({**field, "description": "", "default": ""}, sort_keys=True), path)
    return fields.values()


def example(kind, path, number):
    """An object that is right but for "@", which stands at the path."""
    store = re.match(r"sources\[]\.(s3|http|file)\b", path)
    stores = {"s3": {"bucket": "data"}, "http": {"url": "https://h/a"}, "file": {"path": "/a"}}
    name = store[1] if store else "s3" if "serviceAccount" in path or path.startswith(("write.", "sync.events")) else "file"
    spec = {"sources": [{name: stores[name]}]} if kind == "Dataset" else {"namespaces": [f"n{number}"], "limit": "1Gi"}
    at = spec
    *parents, last = path.split(".")
    for parent in parents:
        at = at.setdefault(parent.removesuffix("[]"), [{}])[0] if parent.endswith("[]") else at.setdefault(parent, {})
    at[last] = "@"
    return json.dumps({"apiVersion": "larder.dev/v1alpha1", "kind": kind, "metadata": {"name": f"x{number}"}, "spec": spec})


@pytest.mark.parametrize("kind", ["Dataset", "CacheQuota"])
def test_a_cluster_takes_the_values_that_larder_up_takes(kind):
    documents, what = [], []
    for path in different_fields(kind):
        for value in VALUES:
            if path == "namespaces" and value.startswith("["):  # of their own in each, as those of one file are held against each other
                value = value.replace("a", f"a{len(documents)}")
            value = value.replace("&", " ")
            documents.append(example(kind, path, len(documents)).replace('"@"', value))
            what.append((path, value))
    words = refused(documents)
    assert len(what) / 50 < len(words) < len(what)
    differences = []
    for number, text in enumerate(documents):
        wrong = mistake(yaml.load(text, KubectlLoader))
        if (wrong is None) == (number in words) and (wrong or what[number][1] not in UNSAID):
            differences.append((what[number], f"the cluster: {wrong}", f"larder up: {words.get(number)}"))
    assert not differences


SOURCE = "apiVersion: larder.dev/v1alpha1\nkind: Dataset\nmetadata: {name: d}\nspec:\n  sources:\n  - "
QUOTA = "apiVersion: larder.dev/v1alpha1\nkind: CacheQuota\nmetadata: {name: q}\nspec: "
MISTAKES = [
    (SOURCE + "{mountPath: /}", "exactly one store"),
    (SOURCE + "{file: {path: /a}, s3: {bucket: data}}", "exactly one store"),
    (SOURCE + "{s3: {bucket: data}, anonymous: true, secretRef: {name: a}}", "secretRef or anonymous"),
    (SOURCE + "{s3: {bucket: data, profile: a}, anonymous: true}", "s3.profile or one of"),
    (SOURCE + "{s3: {bucket: data, profile: a}, secretRef: {name: a}}", "s3.profile or one of"),
    *((SOURCE + f"{{serviceAccountName: a, {rest}}}", "serviceAccountName requires s3") for rest in (
        "file: {path: /a}", "s3: {bucket: data, profile: a}", "s3: {bucket: data}, anonymous: true", "s3: {bucket: data}, secretRef: {name: a}")),
    (SOURCE + "{http: {url: 'https://h/a', index: Nginx}}", "ends in a slash"),
    (SOURCE + "{http: {url: 'https://h/a/', index: Single}}", "does not end in a slash"),
    (SOURCE + "{file: {path: /a}}\n  - {file: {path: /b}, mountPath: /}", "twice"),
    (SOURCE + "{file: {path: /a}}\n  cache: {floor: 1Ti, quota: 1023Gi}", "the floor must not exceed"),
    (SOURCE + "{pvc: {claimName: a}}\n  write: {}", "pvc sources are read-only"),
    (SOURCE + "{file: {path: /a}}\n  write: {}\n  cache: {placement: Zone}", "Zone is for read-only Datasets"),
    (SOURCE + "{pvc: {claimName: a}, secretRef: {name: a}}", "takes no secretRef"),
    (SOURCE + "{s3: {bucket: data, externalId: ab}}", "externalId requires roleArn"),
    (SOURCE + "{s3: {bucket: data, roleArn: 'arn:aws:iam::123456789012:role/a'}, anonymous: true}", "roleArn cannot be combined"),
    (SOURCE + "{file: {path: /a}}\n  sync: {events: {webhook: true}}", "sync.events needs exactly one source"),
    (SOURCE + "{s3: {bucket: data}}\n  write: {encryption: rot13}", "encryption must be"),
    (SOURCE + "{s3: {bucket: data}}\n  write: {acl: everyone}", "acl must be"),
    (SOURCE + "{huggingFace: {repo: a/b, repos: [a/b]}}", "exactly one of repo and repos"),
    (SOURCE + "{huggingFace: {repos: [a/b], revision: v1}}", "repos cannot be combined"),
    (SOURCE + "{huggingFace: {repos: [a/b]}}\n  - {file: {path: /b}, mountPath: /b}", "the only source"),
    (SOURCE + "{file: {path: /a}, bandwidth: 1}", "must be from 1Ki to 8191Pi"),
    (SOURCE + "{s3: {bucket: data}}\n  write: {bandwidth: 512}", "must be from 1Ki to 8191Pi"),
    (SOURCE + "{s3: {bucket: data, bandwidth: 10MB}}", "must be from 1 to 8191Pi, as a number of bytes"),
    (SOURCE + "{file: {path: /a}}\n  cache: {span: 1Mi}", "must be from 16Mi to 64Gi"),
    (SOURCE + "{file: {path: /a}}\n  write: {}\n  snapshots: [{name: a, method: Copy, maxBytes: 1Gi, destination: {s3: {bucket: data, bandwidth: 1}}}]",
     "must be from 1Ki"),
    (QUOTA + "{namespaces: [a], limit: 500m}", "must be from 1 to 8191Pi"),
    (SOURCE + "{hf: {}}", "unknown field hf"),
    (QUOTA + "{namespaces: [a]}", "a floor or a limit"),
    (QUOTA + "{namespaces: [a], floor: 1001, limit: 1k}", "the floor must not exceed"),
]


@pytest.mark.parametrize("text, words", MISTAKES)
def test_what_no_single_field_tells_is_refused_by_both(text, words):
    assert refused([text])
    assert words in mistake(yaml.load(text, KubectlLoader))


def written_documents():
    """The documents of README, docs, tests and of the fuzzer's corpus, as far as they are YAML."""
    texts = [s3_dataset("http://127.0.0.1:9000"), file_dataset("/a"), web_dataset("https://h/", index="Nginx")]
    for page in [ROOT / "README.md", *(ROOT / "docs").glob("**/*.md")]:
        texts += re.findall(r"^```yaml\n(.*?)^```$", page.read_text(), re.M | re.S)
    paths = [ROOT / "e2e/run/dataset.yaml", *(ROOT / "common/dataset/corpus/dataset").iterdir()]
    texts += [path.read_text(errors="replace").replace("@PORT@", "9000") for path in paths]
    return texts


def kubectl_documents(text):
    """kubectl reads a stream of JSON objects as JSON, which has escapes that YAML lacks."""
    documents, rest = [], text.strip()
    try:
        while rest:
            document, end = json.JSONDecoder().raw_decode(rest)
            documents.append(document)
            rest = rest[end:].lstrip()
    except json.JSONDecodeError:
        return yaml.load_all(text, KubectlLoader)
    return documents


def test_a_cluster_takes_the_documents_that_larder_up_takes():
    texts = written_documents()
    words = refused(texts)
    taken = 0
    for number, text in enumerate(texts):
        if number not in words:
            for document in kubectl_documents(text):
                if document and document["kind"] in CRDS:
                    assert mistake(document) is None, text
                    taken += 1
    assert taken > 10


@pytest.mark.parametrize("kind", CRDS)
def test_schemas_are_as_kubernetes_wants_them(kind):
    for path, field in fields_of(schema_of(kind)):
        assert (path == "metadata") != ("description" in field), path
        assert ("type" in field) != ("x-kubernetes-int-or-string" in field), path
        if "default" in field:
            assert Validator(field).is_valid(field["default"]), path
        if field.get("type") == "array":
            items = field["items"]
            assert "maxItems" in field and "x-kubernetes-list-type" in field, path
            for key in field.get("x-kubernetes-list-map-keys", []):
                assert key in items.get("required", []) or "default" in items["properties"][key], path
