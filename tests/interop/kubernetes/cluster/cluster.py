"""Starts Kubernetes inside the namespaces that run.sh has made: `cluster.py raftkv` or `cluster.py etcd`.

The store, the control plane, DNS and the registry run at 10.99.0.1. Machine N is 10.99.0.1N, and its pods are in
10.244.N.0/24. The cases import this file to stop and start parts of the cluster.
"""

import json
import os
import signal
import subprocess
import sys
import time
import urllib.request
from collections.abc import Callable
from pathlib import Path
from typing import Any

import images

HERE = Path(__file__).resolve().parent
ROOT = HERE.parents[3]
DIRECTORY = Path(os.environ["CLUSTER_DIR"])
MACHINES = [1, 2, 3]
VOLUMES_PER_MACHINE = 30
# Far more than any step needs, because the machine may be busy with other work.
TIMEOUT_SECONDS = 600
ENDPOINTS = {
    "raftkv": [f"127.0.0.1:{port}" for port in (6000, 6001, 6002)],
    "etcd": [f"127.0.0.1:{port}" for port in (2379, 2479, 2579)],
}


class Failed(Exception):
    """A command has failed, or a condition has not come true."""


def shell(script: str, stdin: str = "", directory: Path = DIRECTORY) -> str:
    """Runs commands that have to succeed, and returns their output."""
    command = ["timeout", str(TIMEOUT_SECONDS), "bash", "-e", "-o", "pipefail", "-c", script]
    done = subprocess.run(command, cwd=directory, input=stdin, capture_output=True, text=True, check=False)
    if done.returncode != 0:
        raise Failed(f"{script}\nexit status {done.returncode}:\n{done.stdout[-2000:]}{done.stderr[-2000:]}")
    return done.stdout


def get(what: str) -> list[dict[str, Any]]:
    """The objects that `kubectl get` lists."""
    return json.loads(shell(f"kubectl get {what} --output json"))["items"]


def await_condition(what: str, holds: Callable[[], object]) -> None:
    """A command that fails in `holds` counts as not yet."""
    deadline, error = time.monotonic() + TIMEOUT_SECONDS, None
    while time.monotonic() < deadline:
        try:
            if holds():
                return
            error = None
        except (Failed, OSError) as failure:
            error = failure
        time.sleep(2)
    raise Failed(f"timeout while waiting for {what}: {error or 'it is not so'}")


def start(name: str, command: str) -> None:
    """Starts a process that outlives this program. No argument has a space in it."""
    with (DIRECTORY / "log" / name).open("a") as log:
        process = subprocess.Popen(command.split(), cwd=DIRECTORY, stdin=subprocess.DEVNULL, stdout=log, stderr=log)
    (DIRECTORY / f"{name}.pid").write_text(str(process.pid))


def stop(name: str) -> None:
    pid = int((DIRECTORY / f"{name}.pid").read_text())
    os.kill(pid, signal.SIGTERM)
    # A zombie has no program any more.
    await_condition(f"{name} to exit", lambda: not Path(f"/proc/{pid}/exe").exists())


def make_network() -> None:
    shell("""
        mount -t tmpfs tmpfs /run
        ip link set lo up
        ip link add machines type bridge
        ip address add 10.99.0.1/24 dev machines
        ip link set machines up
        echo 1 > /proc/sys/net/ipv4/ip_forward
    """)
    for number in MACHINES:
        others = [other for other in MACHINES if other != number]
        routes = "; ".join(f"ip route add 10.244.{other}.0/24 via 10.99.0.1{other}" for other in others)
        shell(f"""
            ip netns add machine-{number}
            ip link add machine-{number} type veth peer name eth0 netns machine-{number}
            ip link set machine-{number} master machines up
            ip route add 10.244.{number}.0/24 via 10.99.0.1{number}
            nsenter --net=/run/netns/machine-{number} sh -ec '
                ip link set lo up
                ip address add 10.99.0.1{number}/24 dev eth0
                ip link set eth0 up
                ip route add default via 10.99.0.1
                {routes}
                echo 1 > /proc/sys/net/ipv4/ip_forward
                echo 1 > /proc/sys/net/bridge/bridge-nf-call-iptables'
        """)


def make_credentials() -> None:
    new_key = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes -days 7"
    shell(f"{new_key} -subj /CN=test-ca -keyout ca.key -out ca.crt")
    shell("openssl ecparam -name prime256v1 -genkey -noout -out accounts.key")
    subjects = {"api": "/CN=kube-apiserver", "admin": "/O=system:masters/CN=admin"}
    subjects |= {f"machine-{number}": f"/O=system:nodes/CN=system:node:machine-{number}" for number in MACHINES}
    for name, subject in subjects.items():
        shell(
            f"{new_key} -subj {subject} -keyout {name}.key -out {name}.crt -CA ca.crt -CAkey ca.key"
            " -addext basicConstraints=CA:FALSE -addext subjectAltName=IP:10.99.0.1,IP:10.96.0.1,IP:127.0.0.1"
        )
        server = {"server": "https://10.99.0.1:6443", "certificate-authority": f"{DIRECTORY}/ca.crt"}
        user = {"client-certificate": f"{DIRECTORY}/{name}.crt", "client-key": f"{DIRECTORY}/{name}.key"}
        config = {
            "apiVersion": "v1",
            "kind": "Config",
            "clusters": [{"name": "test", "cluster": server}],
            "users": [{"name": name, "user": user}],
            "contexts": [{"name": "test", "context": {"cluster": "test", "user": name}}],
            "current-context": "test",
        }
        (DIRECTORY / f"{name}.conf").write_text(json.dumps(config))


def start_raftkv() -> None:
    peers = ",".join(f"raft-{number}={address}" for number, address in enumerate(ENDPOINTS["raftkv"]))
    for number, address in enumerate(ENDPOINTS["raftkv"]):
        start(f"raft-{number}", f"srvraft raft-{number} --listen {address} --peers {peers}")
    await_condition("raftkv to serve", lambda: shell("cltraft status"))


def start_etcd() -> None:
    """It demands a client certificate, like the etcd of kubeadm."""
    peers = [f"http://127.0.0.1:{port}" for port in (2380, 2480, 2580)]
    members = ",".join(f"etcd-{number}={peer}" for number, peer in enumerate(peers))
    for number, (address, peer) in enumerate(zip(ENDPOINTS["etcd"], peers, strict=True)):
        start(
            f"etcd-{number}",
            f"""etcd --name etcd-{number} --logger zap --initial-cluster {members}
            --listen-client-urls https://{address} --advertise-client-urls https://{address}
            --cert-file api.crt --key-file api.key --trusted-ca-file ca.crt --client-cert-auth
            --listen-peer-urls {peer} --initial-advertise-peer-urls {peer}""",
        )
    etcdctl = f"etcdctl --endpoints https://{ENDPOINTS['etcd'][0]} --cacert ca.crt --cert admin.crt --key admin.key"
    await_condition("etcd to serve", lambda: shell(f"{etcdctl} --dial-timeout 30s put started yes"))


def start_api_server(store: str) -> None:
    scheme, tls = "http", ""
    if store == "etcd":
        scheme, tls = "https", "--etcd-cafile ca.crt --etcd-certfile admin.crt --etcd-keyfile admin.key"
    start(
        "api",
        f"""kube-apiserver --etcd-servers {",".join(f"{scheme}://{address}" for address in ENDPOINTS[store])} {tls}
        --advertise-address 10.99.0.1 --service-cluster-ip-range 10.96.0.0/16
        --client-ca-file ca.crt --tls-cert-file api.crt --tls-private-key-file api.key
        --service-account-key-file accounts.key --service-account-signing-key-file accounts.key
        --service-account-issuer https://kubernetes.default.svc.cluster.local
        --authorization-mode Node,RBAC --enable-admission-plugins NodeRestriction
        --kubelet-client-certificate admin.crt --kubelet-client-key admin.key
        --kubelet-preferred-address-types InternalIP --shutdown-watch-termination-grace-period 5s""",
    )
    await_condition("the API server", lambda: shell("kubectl get --raw /readyz"))


def start_controllers() -> None:
    # With leader election, they would exit whenever the API server is away for ten seconds.
    common = "--kubeconfig admin.conf --leader-elect=false --secure-port 0"
    start(
        "controllers",
        f"""kube-controller-manager {common} --service-account-private-key-file accounts.key --root-ca-file ca.crt
        --node-monitor-grace-period {TIMEOUT_SECONDS}s --flex-volume-plugin-dir volume-plugins""",
    )
    start("scheduler", f"kube-scheduler {common}")


def start_dns() -> None:
    (DIRECTORY / "Corefile").write_text(""".:53 {
        bind 10.99.0.1
        errors
        kubernetes cluster.local {
            kubeconfig admin.conf test
        }
    }""")
    start("dns", "coredns -conf Corefile")


def start_registry() -> None:
    config = {
        "version": "0.1",
        "log": {"level": "warn", "accesslog": {"disabled": True}},
        "storage": {"filesystem": {"rootdirectory": f"{DIRECTORY}/registry"}},
        "http": {"addr": images.REGISTRY},
    }
    (DIRECTORY / "registry.json").write_text(json.dumps(config))
    start("registry", "docker-registry serve registry.json")
    await_condition("the registry", lambda: urllib.request.urlopen(f"http://{images.REGISTRY}/v2/"))
    images.push_all()


def make_volumes() -> None:
    """Each volume is a directory that only one machine can mount. None is used twice, and none really grows."""
    things: list[dict[str, object]] = [
        {
            "apiVersion": "storage.k8s.io/v1",
            "kind": "StorageClass",
            "metadata": {"name": "local", "annotations": {"storageclass.kubernetes.io/is-default-class": "true"}},
            "provisioner": "kubernetes.io/no-provisioner",
            "volumeBindingMode": "WaitForFirstConsumer",
            "allowVolumeExpansion": True,
        }
    ]
    for machine in MACHINES:
        there = {"key": "kubernetes.io/hostname", "operator": "In", "values": [f"machine-{machine}"]}
        for number in range(VOLUMES_PER_MACHINE):
            path = DIRECTORY / f"volumes/volume-{machine}-{number}"
            path.mkdir(parents=True)
            spec = {
                "capacity": {"storage": "100Gi"},
                "accessModes": ["ReadWriteOnce"],
                "storageClassName": "local",
                "local": {"path": str(path)},
                "nodeAffinity": {"required": {"nodeSelectorTerms": [{"matchExpressions": [there]}]}},
            }
            metadata = {"name": path.name}
            things.append({"apiVersion": "v1", "kind": "PersistentVolume", "metadata": metadata, "spec": spec})
    shell("kubectl create --validate=false -f -", json.dumps({"apiVersion": "v1", "kind": "List", "items": things}))


def start_machines() -> None:
    for number in MACHINES:
        # `ip netns exec` would hide the cgroups.
        enter = f"nsenter --net=/run/netns/machine-{number} unshare --mount --uts"
        start(f"machine-{number}", f"{enter} bash {HERE}/machine.sh {number}")

    def takes_pods() -> bool:
        return [node["spec"].get("taints") for node in get("nodes")] == [None] * len(MACHINES)

    await_condition("the machines to take pods", takes_pods)
    await_condition("the controllers", lambda: shell("kubectl get serviceaccount default"))


def main(store: str) -> None:
    (DIRECTORY / "log").mkdir()
    make_network()
    make_credentials()
    {"raftkv": start_raftkv, "etcd": start_etcd}[store]()
    start_registry()
    start_api_server(store)
    start_controllers()
    start_dns()
    make_volumes()
    start_machines()
    print(f"Kubernetes runs on {store}; its files are in {DIRECTORY}")


if __name__ == "__main__":
    main(sys.argv[1])
