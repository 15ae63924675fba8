#!/bin/bash
# takeover.sh DIRECTORY NAME FLAG...: runs a node alone until it has taken over Redis's files in DIRECTORY.
# The node listens at RAFTKV_LISTEN.
set -euo pipefail

cd "$1"
shift
if [[ ! -e dump.rdb && ! -e appendonly.aof && ! -e appendonlydir/appendonly.aof.manifest ]]; then
    echo "the claim has no files of Redis: check takeover.claim and persistence.subPath, or set takeover.skip" >&2
    exit 1
fi

# A configuration file, even an empty one, makes the node look for Redis's files in the working directory.
srvraft /dev/null "$@" --port 0 --appendfsync always &
node=$!
# The node opens its port only when it has all keys.
until (: <"/dev/tcp/${RAFTKV_LISTEN/://}") 2>/dev/null; do
    kill -0 "$node" 2>/dev/null || exit 1
    sleep 0.2
done
# Those are on its disk. A clean stop would save them into Redis's claim, which must stay as it is.
kill -KILL "$node"
wait "$node" 2>/dev/null || true
