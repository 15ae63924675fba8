#!/usr/bin/env bash
# Tests raftkv on a real Kubernetes of three machines, whose own store is raftkv, too.
#
#   tests/interop/kubernetes/cluster/run.sh           all cases
#   tests/interop/kubernetes/cluster/run.sh CASE...   only these, in this order
#
#   migration         moves the running Kubernetes from etcd to raftkv, as docs/reference/etcd.md says; must come first
#   kubeadm           kubeadm's preflight checks accept raftkv as an external etcd
#   demo              the section "Try it out" of docs/guides/kubernetes.md, and ./run.sh k8s deploy
#   helm, kustomize   the other sections, with this tool
#   shell             a shell in which kubectl and helm reach the cluster
#
#   RAFTKV_BIN=DIR    use srvraft and cltraft from DIR instead of building static release binaries
#
# It needs root and cgroup v1. Everything runs in network, mount and process namespaces of its own, without a
# route out, and ends with the first process there. After a failure, the logs stay in the directory that it names.

set -euo pipefail
HERE=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
ROOT=$(cd "$HERE/../../../.." && pwd)
CASES=(migration kubeadm demo helm kustomize)

# The first process of the namespaces. As a shell, it also reaps the orphans of the container runtime.
inside() {
    local name began store=raftkv failed=0
    [[ $1 != migration ]] || store=etcd
    python3 "$HERE/cluster.py" "$store"
    for name in "$@"; do
        printf '\n==== %s\n' "$name"
        began=$SECONDS
        case $name in
            migration | kubeadm) python3 "$HERE/store.py" "$name" ;;
            shell) bash ;;
            *) python3 "$HERE/manual.py" "$name" ;;
        esac || {
            failed=1
            printf 'FAILED: '
        }
        printf '%s took %d s\n' "$name" $((SECONDS - began))
    done
    exit "$failed"
}

# Kills the namespaces' first process, and with it all others. Cgroups belong to no namespace, and would stay.
# shellcheck disable=SC2317 # A trap calls it.
clean_up() {
    local status=$?
    kill -KILL "$NAMESPACES" 2>/dev/null || true
    for _ in $(seq 60); do
        find /sys/fs/cgroup/*/"${CLUSTER_DIR##*/}" -depth -type d -delete 2>/dev/null || true
        compgen -G "/sys/fs/cgroup/*/${CLUSTER_DIR##*/}" >/dev/null || break
        sleep 1
    done
    if ((status == 0)); then
        rm -rf "$CLUSTER_DIR"
    else
        find "$CLUSTER_DIR" -mindepth 1 -maxdepth 1 ! -name log -exec rm -rf {} +
        printf 'The logs are in %s/log\n' "$CLUSTER_DIR" >&2
    fi
}

if [[ ${1-} == --inside && $$ == 1 ]]; then
    inside "${@:2}"
fi

[[ -z ${RAFTKV_BIN-} ]] || RAFTKV_BIN=$(realpath "$RAFTKV_BIN")
cd "$ROOT"
# shellcheck source=.ci/tools.sh
source .ci/tools.sh
# shellcheck source=scripts/common.sh
source scripts/common.sh

(($# > 0)) || set -- "${CASES[@]}"
for name in "$@"; do
    [[ " ${CASES[*]} shell " == *" $name "* ]] || fail "'$name' is not a case. The cases are: ${CASES[*]} shell"
done
[[ " ${*:2} " != *" migration "* ]] || fail "The case migration must come first."
((EUID == 0)) || fail "This needs root, to run containers."
[[ -d /sys/fs/cgroup/memory ]] || fail "This needs cgroup v1: boot with systemd.unified_cgroup_hierarchy=0."

step "tools"
need_debian busybox-static containerd containernetworking-plugins docker-registry etcd-client etcd-server \
    iproute2 iptables mount openssl python3 redis-tools runc util-linux
need_conda kubernetes-cluster kubernetes-{server,node,client}=1.34.3 kubernetes-helm=4.2.0 coredns=1.8.4
RAFTKV_BIN=${RAFTKV_BIN:-$(build_static)}

step "cluster"
# The path has to be short, because sockets are below it.
CLUSTER_DIR=$(mktemp -d /tmp/raftkv-k8s-XXXXXX)
# With a clean environment, nothing sees the user's kubeconfig or a proxy.
env -i HOME="$CLUSTER_DIR" CLUSTER_DIR="$CLUSTER_DIR" KUBECONFIG="$CLUSTER_DIR/admin.conf" \
    RAFTKV_BIN="$RAFTKV_BIN" PATH="$RAFTKV_BIN:$TOOLS/kubernetes-cluster/bin:/usr/sbin:/usr/bin:/sbin:/bin" \
    TERM="${TERM-}" PYTHONDONTWRITEBYTECODE=1 PYTHONUNBUFFERED=1 \
    unshare --net --mount --uts --pid --fork --mount-proc --kill-child bash "$HERE/run.sh" --inside "$@" <&0 &
NAMESPACES=$!
trap clean_up EXIT
trap 'exit 130' INT TERM HUP
wait "$NAMESPACES"
