#!/usr/bin/env python3
"""Runs every command of docs/kubernetes.md, in its order, and checks what the text promises.

    python3 tests/interop/kubernetes/kubernetes_commands.py      (needs kubectl, unshare, PyYAML, and the programs in target/debug)

There is no Kubernetes: tests/interop/kubernetes/kubernetes_stand_in.py does its work. Everything here has a network, process ids and
mounts of its own. So it meets nothing of this machine, and nothing of it is left.
"""

import json
import os
import re
import shutil
import signal
import subprocess
import sys
import threading
import time
from pathlib import Path

from kubectl_stand_in import Kubectl
from kubernetes_stand_in import Cluster, await_condition

ROOT = Path(__file__).resolve().parents[3]
PROGRAMS = Path(os.environ.get("RAFTKV_BIN", ROOT / "target/debug")).resolve()
DOCUMENT = (ROOT / "docs/kubernetes.md").read_text()
SECONDS_MAX = 300

INSTALL = "kubectl apply -k store"
BEFORE_INSTALL = "Keep strangers out"  # the text says so

# What does not run here: why, and what checks it instead.
ELSEWHERE = {
    "./run.sh kind": "makes a cluster in Docker: tests/e2e/cli/run_sh.sh",
    "./run.sh k8s": "needs a cluster and a registry: tests/e2e/cli/run_sh.sh",
    "helm install": "tests/interop/kubernetes/api_server.rs installs the chart",
    "helm upgrade": "tests/interop/kubernetes/api_server.rs upgrades it",
    "kubectl run redis": "needs an image from outside: tests/e2e/redis/commands.rs sends what redis-cli sends",
    "kubectl port-forward": "for a browser: tests/e2e/http/page.rs reads the page",
    "kubectl drain": "there is one machine: tests/interop/kubernetes/manifests.py checks the PodDisruptionBudget",
    "kubectl delete node": "there is one machine",
    "kubectl logs job/raft-restore": "only for a job that has failed",
    "cltraft member remove": "only for a pod that died before it could leave: tests/e2e/cluster/members.rs",
}
MENTIONED = ["kubectl apply", "kubectl apply -k"]  # not as a whole command
ENDLESS = "kubectl logs client --follow"
PARTS = r"^## ([^\n]+)|^```(\w*)\n(.*?)^```|`((?:kubectl|helm|cltraft|srvraft|\./run\.sh) [^`]+)`"


def documented():
    """The commands of the document in their order, each with its section."""
    section, found = None, []
    for part in re.finditer(PARTS, DOCUMENT.replace("\\\n", ""), re.MULTILINE | re.DOTALL):
        heading, language, block, inline = part.groups()
        section = heading or section
        lines = [inline.replace("\n", " ")] if inline else (block or "").splitlines()
        if heading or language or inline in MENTIONED:
            continue
        if lines[0].startswith("$ "):  # the others are output
            lines = [line[2:] for line in lines if line.startswith("$ ")]
        found += [(section, re.sub(r"\s+#.*", "", line)) for line in lines]
    early = [step for step in found if step[0] == BEFORE_INSTALL]
    found = [step for step in found if step not in early]
    install = found.index(("Install", INSTALL))
    return found[:install] + early + found[install:]


class Check:
    """Runs the document. Each promise of it runs until its `yield` before the command, and goes on after it."""

    def __init__(self, folder, kubectl):
        self.folder = folder / "work"
        shutil.copytree(ROOT / "kubernetes", self.folder / "kubernetes")
        (self.folder / "store").mkdir()
        [overlay] = re.findall(r"```yaml\n(.*?)```", DOCUMENT, re.DOTALL)
        (self.folder / "store/kustomization.yaml").write_text(overlay)
        self.cluster = Cluster(folder, PROGRAMS)
        Kubectl(self.cluster, kubectl)
        (folder / "bin/cltraft").symlink_to(PROGRAMS / "cltraft")
        self.environment = os.environ | {"PATH": f"{folder}/bin:{os.environ['PATH']}"}
        self.aliases, self.failures, self.saved = [], 0, None

    def shell(self, command):
        script = "\n".join(["shopt -s expand_aliases", *self.aliases, command])
        files = {"stdin": subprocess.DEVNULL, "capture_output": True, "text": True}
        bash = ["bash", "-o", "pipefail", "-c", script]
        done = subprocess.run(bash, cwd=self.folder, env=self.environment, **files)
        if done.returncode:
            said = (done.stderr.strip() or done.stdout.strip()).splitlines()
            raise AssertionError(f"status {done.returncode}: {' / '.join(said[-3:])[:500]}")
        return done.stdout

    def run(self):
        steps = documented()
        for start in ELSEWHERE:
            if not any(command.startswith(start) for _, command in steps):
                self.fail(start, "docs/kubernetes.md no longer has it")
        for section, command in PROMISES.keys() - set(steps):
            self.fail(command, f"docs/kubernetes.md no longer has it in {section!r}")
        for section, command in steps:
            if reason := next((why for start, why in ELSEWHERE.items() if command.startswith(start)), None):
                print(f"elsewhere  {command}  ({reason})")
            elif command.startswith("alias "):
                self.aliases.append(command)
            elif not self.run_one(section, command):
                return  # the others build on it

    def run_one(self, section, command):
        began = time.monotonic()
        promise = PROMISES.get((section, command), lambda _: iter([None]))(self)
        try:
            next(promise)
            if command != ENDLESS:
                self.shell(command)
            next(promise, None)
        except (AssertionError, TimeoutError) as error:
            self.fail(command, error)
            return False
        print(f"{time.monotonic() - began:4.1f} s  {command}", flush=True)
        return True

    def fail(self, command, why):
        self.failures += 1
        print(f"FAIL  {command}: {why}", flush=True)

    def pods(self):
        return {pod.name: pod for pod in list(self.cluster.pods.values())}

    def keys(self):
        return self.shell("cltraft --output json scan")

    def await_members(self, names, leader=None):
        """Until these are all members, and the cluster is healthy."""

        def holds():
            try:
                members = json.loads(self.shell("cltraft --timeout 1s --output json member list"))["members"]
                self.shell("cltraft status")
            except AssertionError:
                return False
            voters = [member["node"] for member in members if member["counts_as"] == "voter"]
            leaders = [member["node"] for member in members if member["leads"]]
            return len(members) == len(voters) and voters == names and leader in (None, *leaders)

        await_condition(f"{', '.join(names)} to be the members", holds)

    def await_no_pods(self):
        await_condition("the end of all pods", lambda: not self.pods())

    def follow(self, file):
        """Runs the commands that a manifest in kubernetes/restore has in its comment."""
        [backup] = self.cluster.objects["store", "PersistentVolumeClaim", "raft-backups"]["folder"].iterdir()
        text = (self.folder / f"kubernetes/restore/{file}.yaml").read_text()
        for command in re.findall(r"^#   (.+)", text, re.MULTILINE):
            self.shell(re.sub(r"raftkv-\w+\.backup", backup.name, command))

    # The promises.

    def practical(self):
        yield
        self.shell("kubectl rollout status statefulset/raft")

    def client_log(self):
        yield
        await_condition("a line of the client", lambda: "demo/" in self.shell("kubectl logs client"))
        self.shell("kubectl delete -k kubernetes/ && kubectl delete pvc --selector app=rep")
        self.await_no_pods()
        self.cluster.registry = "registry.example/"  # that of the overlay
        for file in (self.folder / "kubernetes/restore").iterdir():  # the text says to change them
            text = file.read_text().replace("localhost:5001/cliente:latest", "registry.example/client:1")
            file.write_text(text.replace("localhost:5001/servidor:latest", "registry.example/server:1"))

    def install(self):
        yield
        self.shell("kubectl rollout status statefulset/raft")
        await_condition("the pod for commands", lambda: self.pods()["raft-leader-pod"].is_ready())
        self.await_members(NODES)
        for number in range(5):
            self.shell(f"cltraft put key-{number} {number}")

    def backup_job(self):
        yield
        self.shell("kubectl wait job/raft-backup-now --for condition=Complete --timeout 60s")
        [folder] = [thing["folder"] for key, thing in self.cluster.objects.items() if key[2] == "raft-backups"]
        [backup] = folder.glob("raftkv-*.backup")
        self.shell(f"command cltraft check {backup}")

    def backup(self):
        def labelled():
            return [name for name, pod in self.pods().items() if pod.labels.get("raftkv/role") == "leader"]

        await_condition("the label of the leader", lambda: len(labelled()) == 1)
        self.await_members(NODES, *labelled())
        self.saved = self.keys()
        yield
        self.shell("command cltraft check store.backup")
        self.shell("cltraft put key-0 changed; cltraft put later 1; cltraft del key-1")

    def restore(self):
        yield
        assert self.keys() == self.saved, "the keys differ from those of the backup"
        self.shell("cltraft del key-2")
        self.follow("from-claim")
        assert self.keys() == self.saved, "the keys differ from those of the job's backup"

    def undo(self):
        yield
        self.shell("kubectl rollout status statefulset/raft")
        image = self.pods()["raft-0"].container["image"]
        assert image == "registry.example/server:1", image
        # An image that cannot be pulled stops one pod, and undo is enough.
        before = self.pods()
        self.shell("kubectl set image statefulset/raft servidor=nowhere.example/server:3")
        await_condition(
            "a pod without an image", lambda: self.pods().get("raft-2") not in (None, before["raft-2"])
        )
        self.shell("kubectl rollout undo statefulset/raft && kubectl rollout status statefulset/raft")
        assert {**self.pods(), "raft-2": 0} == {**before, "raft-2": 0}, "other pods were restarted"

    def grown(self):
        self.shell("kubectl rollout status statefulset/raft")
        self.await_members(NODES)
        yield
        self.await_members([*NODES, "raft-3", "raft-4"])

    def shrunk(self):
        yield
        self.await_members(NODES)
        await_condition("the end of two pods", lambda: not {"raft-3", "raft-4"} & set(self.pods()))

    def larger(self):
        self.resize("20Gi", "40Gi")
        yield

    def resize(self, old, new):
        overlay = self.folder / "store/kustomization.yaml"
        overlay.write_text(overlay.read_text().replace(f"value: {old}", f"value: {new}"))

    def volumes(self):
        yield
        self.shell("kubectl rollout status statefulset/raft")
        self.await_members(NODES)
        # Now the pods are as the overlay says, so nothing has to restart.
        before = self.pods()
        self.resize("40Gi", "60Gi")
        for section, command in documented():
            if section == "Grow the volumes" and command.startswith("kubectl"):
                self.shell(command.replace("40Gi", "60Gi"))
        self.shell("kubectl rollout status statefulset/raft")
        assert self.pods() == before, "pods were restarted"
        claims = [thing for key, thing in self.cluster.objects.items() if key[2].startswith("data-raft-")]
        sizes = {claim["spec"]["resources"]["requests"]["storage"] for claim in claims}
        assert sizes == {"60Gi"}, sizes

    def volume_lost(self):
        yield
        self.await_members(NODES)
        assert self.keys() == self.saved, "keys are missing"

    def majority_lost(self):
        self.shell("kubectl delete pvc data-raft-0 data-raft-1 --wait=false; kubectl delete pod raft-0 raft-1")
        yield
        self.await_members(NODES, "raft-2")
        assert self.keys() == self.saved, "keys are missing"

        self.follow("recover")
        self.await_members(NODES, "raft-2")
        assert self.keys() == self.saved, "keys are missing after recover.yaml"

    def removed(self):
        yield
        self.await_no_pods()

    def begun_again(self):
        yield
        self.follow("new-cluster")
        self.shell(INSTALL)
        self.await_members(NODES)
        assert self.keys() == self.saved, "the new cluster does not begin with the backup"


RECOVER = "kubectl exec raft-2 -- srvraft recover --accept-loss-of raft-0,raft-1"
NODES = ["raft-0", "raft-1", "raft-2"]
PROMISES = {
    ("Install", "kubectl apply -k kubernetes/"): Check.practical,
    ("Install", ENDLESS): Check.client_log,
    ("Install", INSTALL): Check.install,
    ("Back up and restore", "kubectl create job raft-backup-now --from cronjob/raft-backup"): Check.backup_job,
    (
        "Back up and restore",
        "kubectl exec deployment/raft-leader -- cltraft backup - > store.backup",
    ): Check.backup,
    ("Back up and restore", "kubectl delete job raft-restore"): Check.restore,
    ("Restart and upgrade", "kubectl rollout undo statefulset/raft"): Check.undo,
    ("Scale", "kubectl scale statefulset raft --replicas 5"): Check.grown,
    ("Scale", "kubectl scale statefulset raft --replicas 3"): Check.shrunk,
    ("Grow the volumes", "kubectl delete statefulset raft --cascade=orphan"): Check.larger,
    ("Grow the volumes", INSTALL): Check.volumes,
    ("Replace what is lost", "kubectl delete pod raft-2"): Check.volume_lost,
    ("Replace what is lost", RECOVER): Check.majority_lost,
    ("Remove it", "kubectl delete -k store"): Check.removed,
    ("Remove it", "kubectl delete pvc --selector app=rep"): Check.begun_again,
}


def give_up():
    print(f"FAIL  it takes longer than {SECONDS_MAX} s", flush=True)
    os._exit(1)  # as the first process of its own world, it takes the others with it


def main():
    kubectl = shutil.which("kubectl")
    if "--inside" not in sys.argv:
        own = ["--user", "--map-root-user", "--mount", "--net", "--pid", "--fork", "--mount-proc", "--kill-child"]
        # Then Python kills the command below, and with it ends everything inside.
        signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))
        sys.exit(subprocess.run(["unshare", *own, sys.executable, __file__, "--inside"]).returncode)
    clock = threading.Timer(SECONDS_MAX, give_up)
    clock.daemon = True
    clock.start()
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
    folder = Path("/media")  # of which the machine sees nothing
    subprocess.run(["mount", "-t", "tmpfs", "check", folder], check=True)
    names = "raft-{0}.raft-service raft-{0}.raft-service.{1}.svc.cluster.local"
    places = [(node, place) for node in range(7) for place in ("default", "store")]
    lines = [f"127.0.0.{10 + node} {names.format(node, place)}" for node, place in places]
    (folder / "hosts").write_text("\n".join(["127.0.0.1 localhost", *lines, ""]))
    subprocess.run(["mount", "--bind", folder / "hosts", "/etc/hosts"], check=True)
    check = Check(folder, kubectl)
    check.run()
    sys.exit(check.failures > 0)


if __name__ == "__main__":
    main()
