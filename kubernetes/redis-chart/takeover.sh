#!/bin/bash
# takeover.sh DIRECTORY NAME FLAG...: runs a node alone until it has taken over Redis's files in DIRECTORY.
# With an empty DIRECTORY, it only shows that the node starts. The node listens at RAFTKV_LISTEN.
# If STOPPED_ADDRESS is set, nothing may answer there. ADVICE ends the log of a failure.
# If COPY is set, Redis may still be writing, so the node reads a copy of the files in that directory.
# If CLUSTER_DOMAIN is set, Kubernetes must not have given this pod another one.
set -euo pipefail

fail() {
    echo "FAILED: $1.${ADVICE:+ $ADVICE}" >&2
    exit 1
}

answers() { timeout 5 bash -c ": </dev/tcp/${1/://}" 2>/dev/null; }

if [[ -n ${STOPPED_ADDRESS-} ]] && answers "$STOPPED_ADDRESS"; then
    fail "$STOPPED_ADDRESS still answers, and its later writes would be lost"
fi
# A lone Redis works with a wrong clusterDomain, but the nodes would not find each other.
if [[ -n ${CLUSTER_DOMAIN-} ]]; then
    domain=$(sed -n 's/^search.* svc\.\([^ ]*\).*/\1/p' /etc/resolv.conf) || true
    [[ -z $domain || ${domain%.} == "${CLUSTER_DOMAIN%.}" ]] || fail "set clusterDomain to $domain"
fi
cd "${1:-/}"
if [[ -n $1 && ! -e dump.rdb && ! -e appendonly.aof && ! -e appendonlydir/appendonly.aof.manifest ]]; then
    fail "the claim has no files of Redis: check takeover.claim and persistence.subPath, or set takeover.skip"
fi
shift
if [[ -n ${COPY-} ]]; then
    mkdir -p "$COPY"
    for file in dump.rdb appendonly.aof appendonlydir; do
        [[ ! -e $file ]] || cp -r "$file" "$COPY" || fail "$file could not be copied"
    done
    cd "$COPY"
    set -- "$@" --aof-load-truncated yes
fi

# A configuration file, even an empty one, makes the node look for Redis's files in the working directory.
srvraft /dev/null "$@" --port 0 --appendfsync always &
node=$!
# The node opens its port only when it has all keys.
until answers "$RAFTKV_LISTEN"; do
    kill -0 "$node" 2>/dev/null || fail "the node has exited, and the cause is above"
    sleep 0.2
done
# Those are on its disk. A clean stop would save them into Redis's claim, which must stay as it is.
kill -KILL "$node"
wait "$node" 2>/dev/null || true
echo "OK: the node has started"
