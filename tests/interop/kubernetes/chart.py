"""The Helm chart in kubernetes/chart, as `helm` renders it, for tests/interop/kubernetes/manifests.py.

The chart is the source: with the values of `SEED`, its templates are the plain manifests, comments and all.
api_server.rs installs and upgrades it.
"""

import json
import shutil
import subprocess
import tempfile
from pathlib import Path

import yaml

KUBERNETES = Path(__file__).resolve().parents[3] / "kubernetes"
CHART = KUBERNETES / "chart"

# Each plain manifest that is a template's text. Those of components need the values that switch them on.
BASE = ["account", "clients", "disruption", "network", "service", "statefulset"]
COMPONENTS = {
    "backup/backup": "backup",
    "backup/claim": "backup-claim",
    "cert-manager/certificates": "certificates",
    "client/client": "client",
    "prometheus/scrape": "scrape",
    "tls/client": "tls",
}
# `kubectl apply` cannot change the size of a StatefulSet's volumes. Without a pull policy, Kubernetes always pulls
# the tag `latest`, which run.sh pushes, and pulls any other tag once. Plain manifests cannot ask whether
# Kubernetes knows a field.
SEED = {"storage": {"size": "1Gi"}, "image": {"pullPolicy": ""}, "service": {"trafficDistribution": ""}}
SEED |= {"auth": {"enabled": False}}  # the component password adds one
EVERYTHING = SEED | {
    "client": True,
    "leader": True,
    "tls": {"enabled": True, "certManager": True, "optional": True},
    "clusterSecret": {"enabled": True, "generate": False},
    "prometheus": {"podMonitor": True, "login": True, "alerts": True, "dashboard": True},
    "backup": {"enabled": True},
}
PLAIN = SEED | {"leader": False}  # kubernetes/base has no more than the nodes

UPLOAD = {"name": "upload", "image": "rclone/rclone", "args": ["copy", "/backups", "s3:bucket/raftkv"]}
UPLOAD["volumeMounts"] = [{"name": "backups", "mountPath": "/backups", "readOnly": True}]
S3 = {"url": "s3://bucket/raftkv", "existingSecret": "s3", "region": "north", "endpoint": "https://s3.example"}
BALANCER = {"type": "LoadBalancer", "externalTrafficPolicy": "Local", "loadBalancerSourceRanges": ["192.0.2.0/24"]}
# Values that no plain manifest has. Their objects have to be valid, too.
OTHERS = {
    "one replica": {"replicas": 1, "client": True},
    "everything elsewhere": EVERYTHING
    | {
        "enabled": True,
        "auth": {"existingSecret": "login"},
        "replicas": 5,
        "image": {"server": "registry.example/server:1", "pullSecrets": [{"name": "registry"}]},
        "storage": {"size": "20Gi", "className": "fast"},
        "env": [{"name": "RAFTKV_AUDIT", "value": "stderr"}, {"name": "RAFTKV_CLUSTER", "value": "store"}],
        "clusterSecret": {"enabled": True, "generate": True},
        "nodeSelector": {"disk": "ssd"},
        "tolerations": [{"key": "store", "operator": "Exists"}],
        "affinity": {"podAntiAffinity": {}},
        "priorityClassName": "important",
        "prometheus": EVERYTHING["prometheus"] | {"labels": {"release": "prometheus"}},
        "backup": {"enabled": True, "className": "slow", "upload": UPLOAD},
        "startFrom": {"file": "raftkv-20270131T030000Z.backup"},
    },
    "production values": yaml.safe_load((CHART / "values-production.yaml").read_text()),
    "an archive in S3": {"tls": {"enabled": True}, "auth": {"password": "given"}, "archive": {"enabled": True, "s3": S3}},
    "a balancer, an account and a volume": {
        "image": {"tag": "1.2"},
        "service": BALANCER | {"nodePort": 30379, "annotations": {"internal": "true"}, "labels": {"team": "a"}},
        "serviceAccount": {"name": "store", "annotations": {"role": "reader"}},
        "extraVolumes": [{"name": "audit", "emptyDir": {}}],
        "extraVolumeMounts": [{"name": "audit", "mountPath": "/audit"}],
    },
    "open to all": {"auth": {"enabled": False}, "protectedMode": False},
    "nothing optional": PLAIN | {"networkPolicy": False},
}
WRONG = [{"replica": 3}, {"replicas": 0}, {"replicas": "3"}, {"storage": {"size": 1}}, {"tls": True}]
WRONG += [{"podLabels": {"app": "shop"}}, {"archive": {"s3": {"url": "bucket"}}}, {"archive": {"directory": ".."}}]
WRONG += [{"image": {"tag": 1.5}}, {"image": {"tag": "a:b"}}, {"service": {"type": "ExternalName"}}]
WRONG += [{"leaseReads": "yes"}, {"leaderPriority": {"raft-0": 256}}]


def documents(text):
    """Those of a YAML text, read by the fast library if there is one."""
    return list(yaml.load_all(text, getattr(yaml, "CSafeLoader", yaml.SafeLoader)))


def helm(values, *words):
    """Runs a command of Helm that needs no cluster."""
    command = ["helm", *words, "--values", "-"]
    return subprocess.run(command, input=json.dumps(values), capture_output=True, text=True)


def template(chart, values, *flags):
    done = helm(values, "template", "raft", chart, *flags)
    if done.returncode != 0:
        raise RuntimeError(f"helm template with {values}: {done.stderr}")
    return [thing for thing in documents(done.stdout) if thing]


def things(values, namespace="default", version="1.29.0"):
    return template(CHART, values, "--namespace", namespace, "--kube-version", version)


def texts(values):
    """The text of each template with these values.

    `helm template` splits files and sorts their objects. So a copy of the chart gets one more template, which
    quotes the others.
    """
    lines = ["apiVersion: v1", "kind: ConfigMap", "metadata: {name: texts}", "data:"]
    for path in (CHART / "templates").glob("*.yaml"):
        lines.append(f'  {path.stem}: {{{{ include "raftkv/templates/{path.name}" . | toJson }}}}')
    with tempfile.TemporaryDirectory() as folder:
        copy = shutil.copytree(CHART, Path(folder, "chart"))
        (copy / "templates/texts.yaml").write_text("\n".join(lines))
        (quoted,) = template(copy, values, "--namespace", "default", "--show-only", "templates/texts.yaml")
    return {name: text.strip() + "\n" for name, text in quoted["data"].items()}


def plain():
    """The files that are templates with certain values, and their text."""
    without_login = {"prometheus": {"podMonitor": True}}  # the component prometheus-login adds it
    base, components = texts(SEED), texts(EVERYTHING | without_login)
    files = {f"base/{name}.yaml": base[name] for name in BASE}
    files |= {f"components/{file}.yaml": components[name] for file, name in COMPONENTS.items()}
    files["components/leader/leader.yaml"] = base["leader"]  # the component tls patches it
    return {KUBERNETES / file: text for file, text in files.items()}


def write_plain():
    for path, text in plain().items():
        path.write_text(text)


def old_plain():
    return [path.relative_to(KUBERNETES.parent) for path, text in plain().items() if path.read_text() != text]


def lint():
    """Yields what Helm finds wrong, and wrong values that the schema lets through."""
    for values in [{}, EVERYTHING, *OTHERS.values()]:
        done = helm(values, "lint", "--strict", CHART)
        if done.returncode != 0:
            yield f"helm lint: {done.stdout}{done.stderr}"
    for values in WRONG:
        done = helm(values, "template", "raft", CHART)
        if done.returncode == 0 or "specifications of the schema" not in done.stderr:
            yield f"values.schema.json allows {values}: {done.stderr}"
    for version, expected in [("1.30.9", None), ("1.31.0-eks-1", "PreferClose")]:
        (service,) = [it for it in things({}, version=version) if it["metadata"]["name"] == "raft-clients"]
        if service["spec"].get("trafficDistribution") != expected:
            yield f"on Kubernetes {version}, trafficDistribution is not {expected}"
