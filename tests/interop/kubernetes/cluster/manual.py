"""Runs the commands of docs/guides/kubernetes.md in their order, and checks what its text promises.

    manual.py demo                          the section "Try it out"
    manual.py helm|kustomize [SECTION...]   the other sections, or "Install" and these

With kustomize, the commands under a heading of kustomize.md replace those under the same heading.
Blocks that name a language do not run.
"""

import contextlib
import itertools
import json
import os
import re
import shutil
import sys
import time
import urllib.error
import urllib.request
from collections.abc import Callable, Iterator
from typing import Any, NamedTuple

from cluster import DIRECTORY, ROOT, Failed, await_condition, shell

DOCUMENT = (ROOT / "docs/guides/kubernetes.md").read_text()
KUSTOMIZE = (ROOT / "docs/guides/kustomize.md").read_text()
DEMO = "Try it out"
# These need Docker and a registry outside the cluster. tests/e2e/cli/run_sh.sh checks what they call.
NOT_RUN = ("./run.sh kind", "./run.sh k8s")
SAMPLE_BACKUP = "raftkv-20270131T030000Z.backup"
SAMPLE_TIME = "2027-01-31T15:05:00Z"

COMPONENT = "  - ../kubernetes/components/"
# What the comments tell the user of kustomize to change in the overlay.
EDITS = {
    "append the components tls and tls-optional": ("images:", f"{COMPONENT}tls\n{COMPONENT}tls-optional\nimages:"),
    "remove the component tls-optional": (f"{COMPONENT}tls-optional\n", ""),
    "append the component backup": ("images:", f"{COMPONENT}backup\nimages:"),
    'set both newTag to "2"': ('newTag: "1"', 'newTag: "2"'),
    "set the storage to 40Gi": ("20Gi", "40Gi"),
}


class Step(NamedTuple):
    section: str
    command: str


def steps_by_heading(page: str) -> dict[str, list[Step]]:
    found: dict[str, list[Step]] = {}
    section = heading = ""
    parts = r"^(###?) ([^\n]+)|^```(\w*)\n(.*?)^```"
    for level, title, language, block in re.findall(parts, page.replace("\\\n", ""), re.MULTILINE | re.DOTALL):
        if level == "##":
            section = title
        heading = title or heading
        steps = found.setdefault(heading, [])
        if not language:
            steps += [Step(section, line) for line in block.splitlines() if line and not line.startswith(NOT_RUN)]
    return found


def documented(tool: str) -> Iterator[Step]:
    steps = steps_by_heading(DOCUMENT)
    if tool == "kustomize":
        for heading, own in steps_by_heading(KUSTOMIZE).items():
            section = steps[heading][0].section
            steps[heading] = [Step(section, step.command) for step in own]
    return (step for step in itertools.chain(*steps.values()) if (step.section == DEMO) == (tool == "demo"))


class Manual:
    """A user who follows the document, in a directory and a namespace of their own."""

    def __init__(self, tool: str) -> None:
        self.tool, self.alias = tool, ""
        self.namespace = f"store-{tool}-{os.getpid()}"
        self.directory = DIRECTORY / self.namespace
        shutil.copytree(ROOT / "kubernetes", self.directory / "kubernetes")
        shutil.copy(DIRECTORY / "admin.conf", self.directory / "kubeconfig")
        [overlay] = re.findall(r"```yaml\n(apiVersion: kustomize.*?)```", KUSTOMIZE, re.DOTALL)
        self.overlay = self.directory / "store/kustomization.yaml"
        self.overlay.parent.mkdir()
        self.overlay.write_text(overlay.replace("namespace: store", f"namespace: {self.namespace}"))
        self.placeholders = {
            "namespace store": f"namespace {self.namespace}",
            ".store.svc": f".{self.namespace}.svc",
        }
        self.keys = ""
        self.output = ""

    def run(self, command: str) -> str:
        for placeholder, value in self.placeholders.items():
            command = command.replace(placeholder, value)
        prelude = f"export KUBECONFIG=$PWD/kubeconfig; shopt -s expand_aliases; {self.alias}\n"
        return shell(prelude + command, directory=self.directory)

    def follow(self, step: Step) -> None:
        began = time.monotonic()
        if step.command.startswith("alias "):
            self.alias = step.command
        elif step.command.startswith("# overlay: "):
            old, new = EDITS[step.command.removeprefix("# overlay: ")]
            self.overlay.write_text(self.overlay.read_text().replace(old, new))
        elif not step.command.startswith("#"):
            with contextlib.ExitStack() as promises:
                for (section, start), promise in PROMISES.items():
                    if step.section == section and step.command.startswith(start):
                        promises.enter_context(contextlib.contextmanager(promise)(self))
                self.output = self.run(step.command)
        print(f"{time.monotonic() - began:4.0f} s  {step.command}")

    def follow_comment(self, name: str) -> None:
        """Runs the commands that a file in kubernetes/restore has in its comment."""
        file = self.directory / f"kubernetes/restore/{name}.yaml"
        for command in re.findall(r"^#   (.+)", file.read_text(), re.MULTILINE):
            self.run(command)

    def get(self, what: str) -> list[dict[str, Any]]:
        return json.loads(self.run(f"kubectl get {what} --output json"))["items"]

    def pods(self) -> dict[str, dict[str, Any]]:
        return {pod["metadata"]["name"]: pod for pod in self.get("pods --selector app=rep")}

    def pod_ids(self) -> dict[str, str]:
        return {name: pod["metadata"]["uid"] for name, pod in self.pods().items()}

    def leader(self) -> str:
        """As the first node that knows one says."""
        for address in filter(None, (pod["status"].get("podIP") for pod in self.pods().values())):
            try:
                body = urllib.request.urlopen(f"http://{address}:6100/leader", timeout=5).read()
            except urllib.error.HTTPError as follower:
                body = follower.read()
            if body:
                return body.decode().strip()
        raise Failed("no node knows a leader")

    def await_leader_service(self) -> None:
        def leads_to_the_leader() -> bool:
            slices = self.get("endpointslices --selector kubernetes.io/service-name=raft-leader")
            ends = [end for one in slices for end in one["endpoints"] or [] if end["conditions"]["ready"]]
            return [end["targetRef"]["name"] for end in ends] == [self.leader()]

        await_condition("the Service raft-leader to lead to the leader", leads_to_the_leader)

    def await_healthy(self, size: int = 3) -> None:
        """Until there is a pod for each voter and no other, and then checks the keys."""
        names = [f"raft-{number}" for number in range(size)]

        def is_healthy() -> bool:
            members = json.loads(self.run("cltraft --output json member list"))["members"]
            voters = sorted(member["node"] for member in members if member["counts_as"] == "voter")
            return len(members) == size and voters == names == sorted(self.pods()) and bool(self.run("cltraft status"))

        self.run("kubectl rollout status statefulset/raft; kubectl rollout status deployment/raft-leader")
        await_condition(f"{size} healthy voters", is_healthy)
        self.await_leader_service()
        assert self.run("cltraft scan") == self.keys, "the keys have changed"

    # What the text promises. A generator runs up to its `yield` before a command, and the rest after it.

    def demo_logs(self) -> Iterator[None]:
        yield
        assert "demo/" in self.output, self.output

    def demo_answers(self) -> Iterator[None]:
        yield
        assert "blue" in self.output, self.output
        stranger = "kubectl run stranger --rm -i --restart Never --image redis --labels raftkv-access=true"
        assert "DENIED" in self.run(f"{stranger} -- redis-cli -h raft-clients get colour 2>&1 || true")

    def demo_returns_with_five(self) -> Iterator[None]:
        self.run("kubectl scale statefulset raft --replicas 5")
        await_condition("five voters", lambda: self.run("cltraft member list").count(" voter ") == 5)
        self.run(f"{ROOT}/run.sh k8s --context test down")
        await_condition("the pods to exit", lambda: not self.pods())
        self.run(f"{ROOT}/run.sh k8s --context test deploy")
        assert len(self.pods()) == 5, "there is no pod for each voter"
        assert "blue" in self.run("cltraft get colour")
        yield

    def installed(self) -> Iterator[None]:
        yield
        self.run("for number in 1 2 3; do cltraft put key-$number $number; done")
        self.keys = self.run("cltraft scan")
        assert "key-3" in self.keys, self.keys

    def redis_answers(self) -> Iterator[None]:
        yield
        assert "PONG" in self.output, self.output

    def tls_is_required(self) -> None:
        plain = "kubectl exec deployment/raft-leader -- sh -c 'RAFTKV_TLS_CA= cltraft digest || echo refused'"
        assert "refused" in self.run(plain), "the nodes accept a client without TLS"

    def label_needs_no_password(self) -> None:
        replace_pod = "kubectl delete pod --selector app=raft-leader"
        self.run(f"kubectl get secret raft-user --output json > user.json; kubectl delete -f user.json; {replace_pod}")
        self.run(f"kubectl delete pod {self.leader()}")
        self.await_leader_service()
        for pod in self.get("pods --selector app=raft-leader"):
            assert not pod["status"]["containerStatuses"][0]["ready"], "a pod is ready without a password"
        self.run(f"kubectl create -f user.json; {replace_pod}")

    def password_follows_its_secret(self) -> Iterator[None]:
        yield
        if self.tool == "kustomize":
            self.label_needs_no_password()
            return
        upgrade = "helm upgrade raft kubernetes/chart --reuse-values --server-side=true --force-conflicts --set"
        assert "would keep its password" in self.run(f"{upgrade} auth.enabled=false 2>&1 || true")
        before = self.pod_ids()
        self.run(f"{upgrade} auth.password=another-password-that-is-long")
        works = "sh -c 'echo $RAFTKV_PASSWORD; cltraft digest'"

        def all_have_it() -> bool:
            pods = self.run("kubectl get pods --selector 'app in (raft-leader, raft-archive)' --output name").split()
            return all("another-password" in self.run(f"kubectl exec {pod} -- {works}") for pod in pods)

        await_condition("the chart's pods to log in with the new password", all_have_it)
        assert self.pod_ids() == before, "nodes were replaced"

    def volumes_need_their_password(self) -> Iterator[None]:
        if self.tool == "helm":
            without = "helm install raft kubernetes/chart --set auth.enabled=false 2>&1 || true"
            assert "a cluster with a password" in self.run(without)
        yield
        if self.tool == "helm":
            again = "helm install raft kubernetes/chart --values store.yaml 2>&1 || true"
            assert "the archive of an earlier cluster" in self.run(again)

    def mistake_is_undone(self) -> Iterator[None]:
        """The section's last check finds the keys again."""
        self.run("kubectl rollout status deployment/raft-archive")
        self.placeholders[SAMPLE_TIME] = self.run("date --utc +%FT%TZ").strip()
        # The archive is at most five seconds behind.
        self.run("sleep 2; cltraft del key-1; cltraft put mistake 1; sleep 10")
        yield

    def key_is_deleted(self) -> Iterator[None]:
        """The section's last check finds the key again."""
        yield
        self.placeholders[SAMPLE_TIME] = self.run("date --utc +%FT%T.%3NZ").strip()
        self.run("cltraft del key-1")

    def backup_is_named(self) -> Iterator[None]:
        yield
        self.placeholders[SAMPLE_BACKUP] = re.findall(r"raftkv-\w+\.backup", self.output)[0]

    def backup_is_whole(self) -> Iterator[None]:
        yield
        self.run("command cltraft check store.backup; cltraft put key-1 changed; cltraft put later 1")

    def restored(self) -> Iterator[None]:
        yield
        self.await_healthy()
        self.run("cltraft del key-3")
        self.follow_comment("from-stdin")
        self.await_healthy()
        self.run("cltraft del key-2")
        self.follow_comment("from-claim")

    def wrong_image_stops_one_pod(self) -> Iterator[None]:
        before = self.pod_ids()
        self.run("kubectl set image statefulset/raft servidor=registry.example/server:missing")
        await_condition("a pod without an image", lambda: "Pull" in self.run("kubectl get pod raft-2"))
        assert self.run("cltraft scan") == self.keys
        self.run("kubectl rollout undo statefulset/raft")
        self.await_healthy()
        assert self.pod_ids() | {"raft-2": ""} == before | {"raft-2": ""}, "other pods were replaced"
        yield

    def upgraded(self) -> None:
        images = {pod["spec"]["containers"][0]["image"] for pod in self.pods().values()}
        assert images == {"registry.example/server:2"}, images

    def drained(self) -> Iterator[None]:
        self.placeholders["MACHINE"] = self.pods()[self.leader()]["spec"]["nodeName"]
        yield
        await_condition("two nodes to serve", lambda: self.run("cltraft scan") == self.keys)

    def scaled_up(self) -> Iterator[None]:
        yield
        self.await_healthy(5)
        self.run("cltraft transfer raft-4")
        self.await_leader_service()
        if self.tool == "helm":
            self.run("helm get values raft --output yaml > five.yaml; helm uninstall raft")
            await_condition("the pods to exit", lambda: not self.pods())
            self.run("helm install raft kubernetes/chart --values five.yaml")
            self.await_healthy(5)

    def scaled_down(self) -> Iterator[None]:
        yield
        self.await_healthy()

    def pods_stay(self) -> Iterator[None]:
        before = self.pod_ids()
        yield
        self.await_healthy()
        assert self.pod_ids() == before, "pods were replaced"

    def majority_recovered(self) -> Iterator[None]:
        self.await_healthy()
        self.run("kubectl delete pvc data-raft-0 data-raft-1 --wait=false; kubectl delete pod raft-0 raft-1")
        waits = "waits for the data of raft-0 and raft-1"
        await_condition("the survivor to wait", lambda: waits in self.run("kubectl logs raft-2"))
        since = self.run("kubectl logs raft-2").rpartition("majority lost")[2]
        assert "redundancy restored" not in since, since
        yield
        self.await_healthy()
        self.follow_comment("recover")

    def wrong_backup_installs_nothing(self) -> Iterator[None]:
        values = "--values store.yaml --set startFrom.file=missing,archive.directory=from-backup"
        self.run(f"helm install raft kubernetes/chart {values} && exit 1 || true")
        assert not self.pods(), "an empty cluster was started"
        self.run("helm uninstall raft")
        yield
        self.await_healthy()
        self.run("cltraft put later 1; helm upgrade raft kubernetes/chart --reuse-values")
        self.keys = self.run("cltraft scan")
        assert "later" in self.keys, "the upgrade has restored the backup again"


# By the section and the beginning of the command.
PROMISES: dict[tuple[str, str], Callable[[Manual], Iterator[None]]] = {
    (DEMO, "kubectl logs client"): Manual.demo_logs,
    (DEMO, "echo 'GET colour'"): Manual.demo_answers,
    (DEMO, "kubectl delete -k"): Manual.demo_returns_with_five,
    ("Install", "cltraft status"): Manual.installed,
    ("Connect", "kubectl run redis"): Manual.redis_answers,
    ("Create users", "cltraft user add shop"): Manual.password_follows_its_secret,
    ("Point-in-time recovery", "kubectl exec deployment/raft-archive"): Manual.mistake_is_undone,
    ("Point-in-time recovery", "kubectl wait pod/rewind"): Manual.key_is_deleted,
    ("Back up and restore", "kubectl logs"): Manual.backup_is_named,
    ("Back up and restore", "cltraft backup"): Manual.backup_is_whole,
    ("Back up and restore", "cltraft restore"): Manual.restored,
    ("Upgrade", "kubectl set image"): Manual.wrong_image_stops_one_pod,
    ("Drain a machine", "kubectl drain"): Manual.drained,
    ("Scale", "kubectl scale statefulset raft --replicas 5"): Manual.scaled_up,
    ("Scale", "kubectl scale statefulset raft --replicas 3"): Manual.scaled_down,
    ("Grow the volumes", "helm upgrade"): Manual.pods_stay,
    ("Grow the volumes", "kubectl apply"): Manual.pods_stay,
    ("Recover from failures", "kubectl exec raft-2"): Manual.majority_recovered,
    ("Uninstall", "kubectl delete pvc"): Manual.volumes_need_their_password,
    ("Start from a backup", "helm install"): Manual.wrong_backup_installs_nothing,
}
AFTER_SECTION = {"Turn on TLS": Manual.tls_is_required, "Upgrade": Manual.upgraded}


def main(tool: str, *sections: str) -> None:
    every = [step for one in ("demo", "helm", "kustomize") for step in documented(one)]
    for section, start in PROMISES:
        assert any(step.section == section and step.command.startswith(start) for step in every), (section, start)
    assert AFTER_SECTION.keys() <= {step.section for step in every}
    manual = Manual(tool)
    steps = [step for step in documented(tool) if not sections or step.section in ("Install", *sections)]
    try:
        for section, its_steps in itertools.groupby(steps, lambda step: step.section):
            print(f"## {section}")
            for step in its_steps:
                manual.follow(step)
            if section not in (DEMO, "Uninstall"):
                manual.await_healthy()
            if after := AFTER_SECTION.get(section):
                after(manual)
    except (Failed, AssertionError):
        print(manual.run("kubectl get pods,pvc --output wide; kubectl events | tail -n 20"))
        print(manual.run("kubectl logs --selector app --prefix --tail 15 --ignore-errors || true"))
        raise
    if tool != "demo":
        shell(f"kubectl delete namespace {manual.namespace} --wait=false")


if __name__ == "__main__":
    main(*sys.argv[1:])
