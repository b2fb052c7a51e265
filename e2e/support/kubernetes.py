"""A real API server (e2e/cluster) with a folder and ports of its own, and what tests make there, as its administrator."""

import base64
import contextlib
import http.client
import json
import os
import pathlib
import signal
import ssl
import subprocess

from basics import ROOT, free_port, wait_for

RBAC = "/apis/rbac.authorization.k8s.io/v1"


def unpadded(data):
    return base64.urlsafe_b64encode(data).decode().rstrip("=")


def stands(pid):
    with contextlib.suppress(OSError):  # a thread that has just ended
        return all("\nState:\tT" in path.read_text() for path in pathlib.Path(f"/proc/{pid}/task").glob("*/status"))
    return False


class Kubernetes:
    host = "127.0.0.1"

    def __init__(self, folder):
        self.run = folder / "cluster"
        self.pki = self.run / "pki"
        self.port = free_port()
        self.url = f"https://{self.host}:{self.port}"
        self.environment = {**os.environ, "KRUN": str(self.run), "KPORTS": f"{self.port} {free_port()} {free_port()}"}

    def script(self, name, *words):
        done = subprocess.run([ROOT / "e2e/cluster" / name, *words], env=self.environment, capture_output=True, text=True, check=False)
        assert done.returncode == 0, done.stdout + done.stderr

    @contextlib.contextmanager
    def frozen(self):
        """The API server takes connections, and answers nothing."""
        pid = int((self.run / "kube-apiserver.pid").read_text())
        os.kill(pid, signal.SIGSTOP)
        try:
            wait_for("all its threads to stand", lambda: stands(pid), 120)
            yield
        finally:
            os.kill(pid, signal.SIGCONT)

    def ask(self, method, path, body=None):
        return self.ask_all([(method, path, body)])[0]

    def ask_all(self, requests):
        """On one connection."""
        answers = []
        context = ssl.create_default_context(cafile=self.pki / "ca.crt")
        context.load_cert_chain(self.pki / "admin.crt", self.pki / "admin.key")
        with contextlib.closing(http.client.HTTPSConnection(self.host, self.port, timeout=120, context=context)) as connection:
            for method, path, body in requests:
                kind = "application/merge-patch+json" if method == "PATCH" else "application/json"
                connection.request(method, path, body and json.dumps(body), {"Content-Type": kind})
                response = connection.getresponse()
                answers.append(json.loads(response.read()))
                assert response.status < 300, (method, path, answers[-1])
        return answers

    def make(self, path, name, **rest):
        metadata = {"name": name, "labels": rest.pop("labels", {}), "annotations": rest.pop("annotations", {})}
        return self.ask("POST", path, {"metadata": metadata, **rest})

    def account(self, namespace, name):
        self.make(f"/api/v1/namespaces/{namespace}/serviceaccounts", name)

    def token(self, namespace, account, **spec):
        path = f"/api/v1/namespaces/{namespace}/serviceaccounts/{account}/token"
        return self.ask("POST", path, {"spec": {"expirationSeconds": 7200, **spec}})["status"]["token"]

    def pod_token(self, namespace, account, pod, audience="larder", annotations=None, **spec):
        """Makes the pod, and the token that a kubelet would ask for."""
        self.make(f"/api/v1/namespaces/{namespace}/pods", pod, annotations=annotations or {},
                  spec={"serviceAccountName": account, "containers": [{"name": "c", "image": "localhost/none:1"}], **spec})
        return self.token(namespace, account, audiences=[audience], boundObjectRef={"apiVersion": "v1", "kind": "Pod", "name": pod})

    def signed_anew(self, token, key=None, **claims):
        """@token with other claims, signed by the cluster's own key: it gives out none that ends in less than ten minutes."""
        head, body, _ = token.split(".")
        text = f"{head}.{unpadded(json.dumps({**json.loads(base64.urlsafe_b64decode(body + '==')), **claims}).encode())}"
        signature = subprocess.run(["openssl", "dgst", "-sha256", "-sign", key or self.pki / "sa.key"], input=text.encode(),
                                   capture_output=True, check=True).stdout
        return f"{text}.{unpadded(signature)}"

    def account_folder(self, path, namespace, account):
        """As a pod has it. Again: another token, in the way of a kubelet."""
        path.mkdir(exist_ok=True)
        for name, text in ("ca.crt", (self.pki / "ca.crt").read_text()), ("token", self.token(namespace, account)):
            (path / "new").write_text(text)
            (path / "new").rename(path / name)
        return path

    def allow(self, account, verb, group, resource, namespace=None):
        """Gives @account (namespace, name) that one right, in @namespace or else in the cluster. The path of the binding."""
        where, kind = (f"{RBAC}/namespaces/{namespace}/", "Role") if namespace else (f"{RBAC}/cluster", "ClusterRole")
        name = f"{account[1]}-{verb}-{resource}"
        self.make(f"{where}roles", name, rules=[{"apiGroups": [group], "resources": [resource], "verbs": [verb]}])
        self.make(f"{where}rolebindings", name, roleRef={"apiGroup": "rbac.authorization.k8s.io", "kind": kind, "name": name},
                  subjects=[{"kind": "ServiceAccount", "namespace": account[0], "name": account[1]}])
        return f"{where}rolebindings/{name}"
