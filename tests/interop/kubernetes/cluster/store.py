"""raftkv as the store of Kubernetes itself: `store.py migration` or `store.py kubeadm`."""

import json
import re
import sys
import time

import cluster
from cluster import DIRECTORY, ENDPOINTS, ROOT, await_condition, get, shell

# Everything that stays the same while nobody changes the cluster.
STABLE = "configmaps,secrets,services,serviceaccounts,deployments,replicasets,pods,clusterroles,persistentvolumes"


def versions() -> dict[str, str]:
    things = get(f"{STABLE} --all-namespaces")
    return {thing["metadata"]["uid"]: thing["metadata"]["resourceVersion"] for thing in things}


def containers() -> set[str]:
    """Those that run, as the kubelets report them."""
    statuses = [status for pod in get("pods --namespace moved") for status in pod["status"]["containerStatuses"]]
    return {status["containerID"] for status in statuses if "running" in status["state"]}


def heartbeats() -> set[str]:
    return {lease["spec"]["renewTime"] for lease in get("leases --namespace kube-node-lease")}


def documented_import() -> str:
    """The command of docs/reference/etcd.md, with this cluster's addresses and certificates."""
    steps = (ROOT / "docs/reference/etcd.md").read_text().partition("### A running Kubernetes")[2].replace("\\\n", "")
    command = re.findall(r"cltraft .*import --from-etcd .*", steps)[0]
    ours = {
        "10.0.0.1:6000": ENDPOINTS["raftkv"][0],
        "/etc/kubernetes/pki/etcd/ca": "ca",
        "/etc/kubernetes/pki/apiserver-etcd-client": "admin",
    }
    for theirs, own in ours.items():
        assert theirs in command, command
        command = command.replace(theirs, own)
    return command


def migration() -> None:
    shell("""
        kubectl create namespace moved
        kubectl --namespace moved create deployment work --image localhost:5001/pause:1 --replicas 3
        head -c 900000 /dev/urandom > large
        kubectl --namespace moved create secret generic large --from-file large
        kubectl --namespace moved rollout status deployment/work
    """)
    running, before = containers(), versions()
    events = {event["metadata"]["uid"] for event in get("events --namespace moved")}
    assert len(running) == 3 and events, (running, events)

    cluster.start_raftkv()
    began = time.monotonic()
    cluster.stop("api")
    print(shell(f"{documented_import()} 2>&1"))
    cluster.start_api_server("raftkv")
    print(f"the API was away for {time.monotonic() - began:.0f} s")
    for number in range(3):
        cluster.stop(f"etcd-{number}")

    after = versions()
    assert after.keys() == before.keys(), "objects were lost or added"
    changed = [uid for uid in before if after[uid] != before[uid]]
    assert not changed, f"these objects have another resourceVersion: {changed}"
    assert events <= {event["metadata"]["uid"] for event in get("events --namespace moved")}, "events were lost"
    # Events expire with their leases.
    assert "found 0 leases" not in shell(f"etcdctl --endpoints {ENDPOINTS['raftkv'][0]} lease list")

    # The controllers, the scheduler and the kubelets were not restarted, and have to notice new objects.
    earlier = heartbeats()
    await_condition("a heartbeat of every kubelet", lambda: not heartbeats() & earlier)
    shell("""
        kubectl --namespace moved scale deployment/work --replicas 6
        kubectl --namespace moved wait deployment/work --for jsonpath='{.status.readyReplicas}'=6 --timeout 10m
    """)
    assert running < containers(), "containers were replaced"
    newest = max(map(int, before.values()))
    assert all(int(version) > newest for uid, version in versions().items() if uid not in before)
    shell("kubectl delete namespace moved")
    print(f"{len(before)} objects kept their versions, and {len(running)} containers kept running")


def kubeadm() -> None:
    api = {"apiVersion": "kubeadm.k8s.io/v1beta4"}
    socket = f"unix://{DIRECTORY}/machine-1/containerd.sock"
    init = api | {
        "kind": "InitConfiguration",
        "localAPIEndpoint": {"advertiseAddress": "10.99.0.1", "bindPort": 7443},
        "nodeRegistration": {"criSocket": socket, "name": "localhost", "imagePullPolicy": "Never"},
    }
    settings = api | {
        "kind": "ClusterConfiguration",
        "kubernetesVersion": shell("kubeadm version --output short").strip(),
        "etcd": {"external": {"endpoints": [f"http://{address}" for address in ENDPOINTS["raftkv"]]}},
    }
    (DIRECTORY / "kubeadm.yaml").write_text(f"{json.dumps(init)}\n---\n{json.dumps(settings)}\n")
    # These are about the machine that runs the test, and not about the store.
    ignored = "SystemVerification,NumCPU,Swap"
    log = shell(f"kubeadm init phase preflight --config kubeadm.yaml --ignore-preflight-errors {ignored} --v 1 2>&1")
    assert "validating the external etcd version" in log and "ExternalEtcd" not in log, log


if __name__ == "__main__":
    {"migration": migration, "kubeadm": kubeadm}[sys.argv[1]]()
