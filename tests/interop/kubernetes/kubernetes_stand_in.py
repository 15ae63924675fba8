"""A stand-in for Kubernetes, for tests/interop/kubernetes/kubernetes_commands.py.

It does what the API, the controllers and the kubelet would. The containers of the manifests run here as processes,
each with its own files. All pods have the same network, in which each node has its own address.
"""

import contextlib
import functools
import http.server
import json
import re
import shutil
import ssl
import subprocess
import tempfile
import threading
import time
import urllib.parse
import urllib.request
from pathlib import Path

PATIENCE_SECONDS = 60

# Gives a container the folders of its volumes, and the programs as its only image.
CONTAINER = """
set -e
root=$1 image=$2
shift 2
mount -t tmpfs container "$root"
for folder in /lib /lib64 /usr /etc /proc /dev; do
    [ ! -e $folder ] || { mkdir "$root$folder" && mount --rbind $folder "$root$folder"; }
done
mkdir "$root/bin"
mount --bind "$image" "$root/bin"
while [ "$1" != -- ]; do
    mkdir -p "$root$2"
    mount --bind "$1" "$root$2"
    shift 2
done
shift
exec chroot "$root" /usr/bin/env -i "$@"
"""


def await_condition(what, holds, seconds=PATIENCE_SECONDS):
    deadline = time.monotonic() + seconds
    while not holds():
        if time.monotonic() > deadline:
            raise TimeoutError(f"it took too long for {what}")
        time.sleep(0.05)


class Pod:
    """One that the kubelet runs, with its only container."""

    def __init__(self, cluster, namespace, name, template, volumes):
        self.cluster, self.namespace, self.name, self.template = cluster, namespace, name, template
        self.owner = None  # the key of the object that wants it
        self.labels = dict(template["metadata"].get("labels", {}))
        self.spec = template["spec"] | {"volumes": [*template["spec"].get("volumes", []), *volumes]}
        self.container = self.spec["containers"][0]
        self.folder = Path(tempfile.mkdtemp(prefix=f"{self.name}-", dir=cluster.folder))
        self.log = self.folder / "log"
        self.process = self.kill_at = self.status = None
        number = re.search(r"^raft-(\d+)$", self.name)
        self.address = f"127.0.0.{10 + int(number[1])}" if number else "127.0.0.1"

    def find(self, kind, name):
        return self.cluster.objects.get((self.namespace, kind, name), {})

    def value(self, variable, known):
        if source := variable.get("valueFrom"):
            if "resourceFieldRef" in source:
                size = self.container["resources"]["limits"]["memory"]
                return str(int(size[:-2]) << {"Mi": 20, "Gi": 30}[size[-2:]])
            fields = {"metadata.name": self.name, "metadata.namespace": self.namespace}
            return fields[source["fieldRef"]["fieldPath"]]
        return expanded(variable["value"], known).replace("0.0.0.0", self.address)

    def environment(self):
        """That of the manifest. Only addresses differ, because here all pods have the same network."""
        known = {"PATH": "/bin", "KUBERNETES_SERVICE_HOST": "127.0.0.1", "KUBERNETES_SERVICE_PORT": "443"}
        for source in self.container.get("envFrom", []):
            [(kind, reference)] = source.items()
            kind = {"configMapRef": "ConfigMap", "secretRef": "Secret"}[kind]
            known |= self.find(kind, reference["name"]).get("data", {})
        for variable in self.container.get("env", []):
            known[variable["name"]] = self.value(variable, known)
        if self.address != "127.0.0.1":
            known["RAFTKV_LISTEN"] = f"{self.address}:6000"
        return [f"{name}={value}" for name, value in known.items()]

    def volume(self, name):
        """Its folder, or None as long as something is missing."""
        volume = next(volume for volume in self.spec["volumes"] if volume["name"] == name)
        if claim := volume.get("persistentVolumeClaim"):
            return self.find("PersistentVolumeClaim", claim["claimName"]).get("folder")
        if "projected" in volume:
            files = {
                "token": f"{self.namespace}/{self.spec['serviceAccountName']}",
                "ca.crt": (self.cluster.folder / "api/ca.pem").read_text(),
                "namespace": self.namespace,
            }
        else:
            secret = self.find("Secret", volume["secret"]["secretName"])
            if not secret and not volume["secret"].get("optional"):
                return None
            files = secret.get("data", {})
        folder = self.folder / name
        folder.mkdir(exist_ok=True)
        for file, text in files.items():
            (folder / file).write_text(text)
        return folder

    def start(self):
        """Does nothing as long as a volume or the image is missing."""
        mounts = self.container.get("volumeMounts", [])
        mounts = [(self.volume(mount["name"]), mount["mountPath"]) for mount in mounts]
        has_image = self.container["image"].startswith(self.cluster.registry)
        if not has_image or not all(folder for folder, _ in mounts):
            return
        root = self.folder / "root"
        root.mkdir(exist_ok=True)
        environment = self.environment()
        known = dict(variable.split("=", 1) for variable in environment)
        command = [expanded(word, known) for word in self.container["command"]]
        arguments = [
            root,
            self.cluster.programs,
            *(part for mount in mounts for part in mount),
            "--",
            *environment,
            *command,
        ]
        stdin = subprocess.PIPE if self.container.get("stdin") else subprocess.DEVNULL
        with self.log.open("ab") as log:
            self.process = subprocess.Popen(
                ["unshare", "--mount", "sh", "-c", CONTAINER, "sh", *arguments],
                stdin=stdin,
                stdout=log,
                stderr=log,
            )

    def run(self, command, **files):
        """kubectl exec, and hooks."""
        inside = ["nsenter", f"--mount=/proc/{self.process.pid}/ns/mnt", f"--root=/proc/{self.process.pid}/root"]
        return subprocess.run([*inside, "/usr/bin/env", "-i", *self.environment(), *command], **files).returncode

    def runs(self):
        return self.process is not None and self.process.poll() is None

    def is_ready(self):
        probe = self.container.get("readinessProbe")
        if not self.runs() or self.kill_at or not probe:
            return self.runs() and not self.kill_at
        ports = {port["name"]: port["containerPort"] for port in self.container["ports"]}
        url = f"http://{self.address}:{ports[probe['httpGet']['port']]}{probe['httpGet']['path']}"
        try:
            return urllib.request.urlopen(url, timeout=2).status == 200
        except OSError:
            return False

    def delete(self):
        if self.kill_at:
            return
        self.kill_at = time.monotonic() + self.spec.get("terminationGracePeriodSeconds", 30)
        if self.runs():
            if hook := self.container.get("lifecycle", {}).get("preStop"):
                with self.log.open("ab") as log:
                    self.run(hook["exec"]["command"], stdout=log, stderr=log)
            self.process.terminate()

    def is_gone(self):
        """Goes on with it, as the kubelet does."""
        if self.runs():
            if self.kill_at and time.monotonic() > self.kill_at:
                self.process.kill()
        elif self.kill_at:
            return True
        elif self.status is None:
            policy = self.spec.get("restartPolicy", "Always")
            status = self.process and self.process.returncode
            if status is None or policy == "Always" or (policy == "OnFailure" and status):
                self.start()
            else:
                self.status = status
        return False


def expanded(text, known):
    return re.sub(r"\$\((\w+)\)", lambda match: known.get(match[1], match[0]), text)


class Refused(Exception):
    """What Kubernetes or kubectl does not do."""


class Cluster:
    """The objects of Kubernetes, and its controllers."""

    def __init__(self, folder, programs):
        self.folder, self.programs = folder, programs
        self.namespaces, self.registry = {"default"}, "localhost:5001/"  # which has all images
        self.objects, self.pods = {}, {}  # by namespace, kind and name; by namespace and name
        self.lock = threading.RLock()
        subprocess.run([programs / "cltraft", "certs", folder / "api"], check=True, stdout=subprocess.DEVNULL)
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.load_cert_chain(folder / "api/raft-0.pem", folder / "api/raft-0-key.pem")
        api = http.server.ThreadingHTTPServer(("127.0.0.1", 443), functools.partial(Api, self))
        api.socket = context.wrap_socket(api.socket, server_side=True)
        threading.Thread(target=api.serve_forever, daemon=True).start()
        threading.Thread(target=self.control, daemon=True).start()

    def control(self):
        """All controllers, and the kubelet, again and again."""
        while True:
            with self.lock:
                for key, thing in list(self.objects.items()):
                    self.control_one(key, thing)
                for key, pod in list(self.pods.items()):
                    if pod.owner and pod.owner not in self.objects:
                        pod.delete()
                    if pod.is_gone():
                        del self.pods[key]
            time.sleep(0.05)

    def control_one(self, key, thing):
        namespace, kind, name = key
        if thing.get("owner", key) not in self.objects:
            del self.objects[key]
        elif kind == "StatefulSet":
            self.control_nodes(key, thing["spec"])
        elif kind in ("Deployment", "Job"):
            self.want(key, f"{name}-pod", thing["spec"]["template"])
        elif kind == "Pod":
            self.want(key, name, thing)
        elif kind == "PersistentVolumeClaim" and thing.get("deleted"):
            volumes = [volume for pod in self.pods.values() for volume in pod.spec["volumes"]]
            if {"claimName": name} not in [volume.get("persistentVolumeClaim") for volume in volumes]:
                shutil.rmtree(thing["folder"])
                del self.objects[key]

    def want(self, owner, name, template, volumes=()):
        if (owner[0], name) not in self.pods:
            self.pods[owner[0], name] = Pod(self, owner[0], name, template, volumes)
        self.pods[owner[0], name].owner = owner

    def control_nodes(self, key, spec):
        namespace, _, name = key
        wanted = [f"{name}-{number}" for number in range(spec["replicas"])]
        for pod in wanted:
            volumes = []
            for template in spec["volumeClaimTemplates"]:
                claim = {"kind": "PersistentVolumeClaim", "spec": template["spec"]}
                claim["metadata"] = {"name": f"{template['metadata']['name']}-{pod}"}
                claim["metadata"]["labels"] = spec["selector"]["matchLabels"]
                if (namespace, claim["kind"], claim["metadata"]["name"]) not in self.objects:
                    self.put(namespace, claim)
                source = {"claimName": claim["metadata"]["name"]}
                volumes.append({"name": template["metadata"]["name"], "persistentVolumeClaim": source})
            self.want(key, pod, spec["template"], volumes)
        for pod in self.pods.values():
            if pod.owner == key and pod.name not in wanted:
                pod.delete()
        for pod in [self.pods[namespace, pod] for pod in reversed(wanted)]:
            if pod.template != spec["template"]:
                pod.delete()
            if not pod.is_ready():
                return

    def put(self, namespace, thing, is_new=False):
        """Creates or changes an object."""
        kind, name = thing["kind"], thing["metadata"]["name"]
        key = (thing["metadata"].get("namespace", namespace), kind, name)
        old = self.objects.get(key)
        if key[0] not in self.namespaces:
            raise Refused(f'namespaces "{key[0]}" not found')
        if old and is_new:
            raise Refused(f'{kind} "{name}" already exists')
        if kind == "PersistentVolumeClaim":
            thing["folder"] = old["folder"] if old else Path(tempfile.mkdtemp(prefix=name, dir=self.folder))
        if kind == "StatefulSet" and old:
            if old["spec"]["volumeClaimTemplates"] != thing["spec"]["volumeClaimTemplates"]:
                raise Refused("updates to statefulset spec for volumeClaimTemplates are forbidden")
            template = thing["spec"]["template"]
            template["metadata"] = old["spec"]["template"]["metadata"] | template["metadata"]
            thing["previous"] = old["spec"]["template"]
        self.objects[key] = thing

    def is_rolled_out(self, key):
        spec, pods = self.objects[key]["spec"], [pod for pod in list(self.pods.values()) if pod.owner == key]
        is_new = all(pod.template == spec["template"] and pod.is_ready() for pod in pods)
        return is_new and len(pods) == spec["replicas"]

    def may(self, account, verb, group, resource, name):
        """Whether a role allows it. An account is its namespace and name."""
        namespace, account = account.split("/")
        for (where, kind, _), binding in list(self.objects.items()):
            if (where, kind) == (namespace, "RoleBinding") and binding["subjects"][0]["name"] == account:
                for rule in self.objects[namespace, "Role", binding["roleRef"]["name"]]["rules"]:
                    fits = verb in rule["verbs"] and group in rule["apiGroups"] and resource in rule["resources"]
                    if fits and name in rule.get("resourceNames", [name]):
                        return True
        return False


class Api(http.server.BaseHTTPRequestHandler):
    """What pods ask it for: the size of a StatefulSet, and labels of pods."""

    PATH = re.compile(
        r"/apis?(?:/(apps))?/v1/namespaces/([^/]+)/([a-z]+)(?:/([^/?]+))?(/scale)?(?:\?labelSelector=(.+))?"
    )

    def __init__(self, cluster, *arguments):
        self.cluster = cluster
        super().__init__(*arguments)

    def answer(self, verb):
        group, namespace, resource, name, scale, selector = self.PATH.fullmatch(self.path).groups()
        account = self.headers["Authorization"].removeprefix("Bearer ")
        change = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        pods = {pod.name: pod for pod in list(self.cluster.pods.values()) if pod.namespace == namespace}
        status, answer = 200, {}
        if not self.cluster.may(account, verb, group or "", resource + (scale or ""), name):
            status, answer = 403, {"message": f"{account} may not {verb} {self.path}"}
        elif scale:
            thing = self.cluster.objects.get((namespace, "StatefulSet", name))
            status, answer = (200, {"spec": {"replicas": thing["spec"]["replicas"]}}) if thing else (404, {})
        elif name:
            pods[name].labels |= json.loads(change)["metadata"]["labels"]
        else:
            label, value = urllib.parse.unquote(selector).split("=")
            found = [pod for pod in pods.values() if pod.labels.get(label) == value]
            answer = {"items": [{"metadata": {"name": pod.name, "labels": pod.labels}} for pod in found]}
        self.send_response(status)
        self.end_headers()
        self.wfile.write(json.dumps(answer).encode())
        with contextlib.suppress(OSError):
            self.connection.unwrap()  # TLS says that this was all

    def do_GET(self):
        self.answer("get" if self.PATH.fullmatch(self.path)[4] else "list")

    def do_PATCH(self):
        self.answer("patch")

    def log_message(self, *_):
        pass
