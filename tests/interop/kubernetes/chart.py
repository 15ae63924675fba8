"""The Helm chart in kubernetes/chart, as Helm's own engine renders it, for tests/interop/kubernetes/manifests.py.

The chart is the source: with its default values, its templates are the plain manifests, comments and all.
"""

import http.server
import json
import shutil
import subprocess
import tempfile
import threading
from pathlib import Path

import yaml

try:
    import helm_python  # PyPI's helm-python-sdk: Helm's library, without its program
except ImportError:
    helm_python = None

KUBERNETES = Path(__file__).resolve().parents[3] / "kubernetes"
CHART = KUBERNETES / "chart"

# Each plain manifest that is a template's text. Those of components need the values that switch them on.
BASE = ["account", "clients", "disruption", "network", "service", "statefulset"]
COMPONENTS = {
    "backup/backup": "backup",
    "backup/claim": "backup-claim",
    "cert-manager/certificates": "certificates",
    "client/client": "client",
    "leader/leader": "leader",
    "prometheus/scrape": "scrape",
    "tls/client": "tls",
}
EVERYTHING = {
    "client": True,
    "leader": True,
    "tls": {"enabled": True, "certManager": True},
    "clusterSecret": {"enabled": True, "generate": False},
    "prometheus": {"podMonitor": True, "alerts": True, "dashboard": True},
    "backup": {"enabled": True},
}
PLAIN = {"leader": False}  # kubernetes/base has no more than the nodes

UPLOAD = {"name": "upload", "image": "rclone/rclone", "args": ["copy", "/backups", "s3:bucket/raftkv"]}
UPLOAD["volumeMounts"] = [{"name": "backups", "mountPath": "/backups", "readOnly": True}]
# Values that no plain manifest has. Their objects have to be valid, too.
OTHERS = {
    "one replica": {"replicas": 1, "client": True},
    "everything elsewhere": EVERYTHING
    | {
        "replicas": 5,
        "image": {"server": "registry.example/server:1", "pullSecrets": [{"name": "registry"}]},
        "storage": {"size": "20Gi", "className": "fast"},
        "env": [{"name": "RAFTKV_AUDIT", "value": "stderr"}],
        "clusterSecret": {"enabled": True, "generate": True},
        "nodeSelector": {"disk": "ssd"},
        "tolerations": [{"key": "store", "operator": "Exists"}],
        "affinity": {"podAntiAffinity": {}},
        "priorityClassName": "important",
        "prometheus": EVERYTHING["prometheus"] | {"labels": {"release": "prometheus"}},
        "backup": {"enabled": True, "className": "slow", "upload": UPLOAD},
        "startFrom": {"file": "raftkv-20270131T030000Z.backup"},
    },
    "nothing optional": PLAIN | {"networkPolicy": False},
}
WRONG = [{"replica": 3}, {"replicas": 0}, {"replicas": "3"}, {"storage": {"size": 1}}, {"tls": True}]


def documents(text):
    """Those of a YAML text, read by the fast library if there is one."""
    return list(yaml.load_all(text, getattr(yaml, "CSafeLoader", yaml.SafeLoader)))


def texts(values, namespace="default"):
    """What each template says with these values."""
    with helm_python.Chart.load(CHART) as chart:
        chart.validate_schema(values)
        rendered = chart.render(values, name="raft", namespace=namespace)
    return {Path(name).stem: text.strip() + "\n" for name, text in rendered.items()}


def things(values, namespace="default"):
    every = [text for name, text in texts(values, namespace).items() if name != "NOTES"]
    return [thing for text in every for thing in documents(text) if thing]


def plain():
    """The files that are templates with certain values, and their text."""
    base, components = texts(PLAIN), texts(EVERYTHING)
    files = {f"base/{name}.yaml": base[name] for name in BASE}
    files |= {f"components/{file}.yaml": components[name] for file, name in COMPONENTS.items()}
    return {KUBERNETES / file: text for file, text in files.items()}


def write_plain():
    for path, text in plain().items():
        path.write_text(text)


def old_plain():
    return [path.relative_to(KUBERNETES.parent) for path, text in plain().items() if path.read_text() != text]


def lint():
    """Yields what Helm finds wrong, and wrong values that the schema lets through."""
    severe = 2  # a warning
    for values in [{}, EVERYTHING, *OTHERS.values()]:
        for message in helm_python.lint(CHART, values, strict=True)["messages"]:
            if message["severity"] >= severe:
                yield f"{message['path']}: {message['error']}"
    for values in WRONG:
        try:
            texts(values)
            yield f"values.schema.json allows {values}"
        except helm_python.HelmValuesError:
            pass


# What an upgrade finds: the cluster was scaled by hand, and has the secret of its first day. Somebody has made the
# claim of the backups.
THERE = {
    "/apis/apps/v1": {"resources": [{"name": "statefulsets", "namespaced": True, "kind": "StatefulSet"}]},
    "/apis/apps/v1/namespaces/store/statefulsets/raft": {
        "apiVersion": "apps/v1",
        "kind": "StatefulSet",
        "spec": {"replicas": 5},
    },
    "/api/v1": {
        "resources": [
            {"name": "persistentvolumeclaims", "namespaced": True, "kind": "PersistentVolumeClaim"},
            {"name": "secrets", "namespaced": True, "kind": "Secret"},
        ]
    },
    "/api/v1/namespaces/store/persistentvolumeclaims/raft-backups": {
        "apiVersion": "v1",
        "kind": "PersistentVolumeClaim",
        "metadata": {"name": "raft-backups"},
    },
    "/api/v1/namespaces/store/secrets/raft-cluster": {
        "apiVersion": "v1",
        "kind": "Secret",
        "metadata": {"labels": {"app.kubernetes.io/managed-by": "Helm"}},
        "data": {"secret": "Zmlyc3Q="},
    },
}


class Kubernetes(http.server.BaseHTTPRequestHandler):
    """A stand-in for its API."""

    def do_GET(self):
        found = THERE.get(self.path.partition("?")[0])
        self.send_response(200 if found else 404)
        self.send_header("Content-Type", "application/json")
        self.end_headers()
        self.wfile.write(json.dumps(found or {"kind": "Status", "code": 404}).encode())

    def log_message(self, *_):
        pass


def upgrade():
    """What the chart makes of a cluster that is there already."""
    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), Kubernetes) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        cluster = {"kube_apiserver": f"http://127.0.0.1:{server.server_port}", "kubeconfig_content": "{}"}
        with helm_python.Config(**cluster) as config, helm_python.Chart.load(CHART) as chart:
            values = {"clusterSecret": {"enabled": True}, "backup": {"enabled": True}}
            rendered = config.render(chart, values, name="raft", namespace="store")
        server.shutdown()
    return {name.removeprefix("raftkv/templates/"): text for name, text in rendered.items()}


def program():
    """Yields what the program `helm` says against the chart, if it is there."""
    if shutil.which("helm") is None:
        print("SKIPPED: no program helm; its library has rendered and linted the chart")
        return
    with tempfile.NamedTemporaryFile("w", suffix=".yaml") as values:
        yaml.safe_dump(EVERYTHING, values)
        values.flush()
        for command in (["lint", "--strict"], ["template", "raft"]):
            line = ["helm", *command, str(CHART), "--values", values.name]
            result = subprocess.run(line, capture_output=True, text=True)
            if result.returncode != 0:
                yield f"helm {command[0]}: {result.stdout}{result.stderr}"
