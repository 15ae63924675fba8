#!/usr/bin/env bash
# Runs the images that scripts/release_images.sh has built, on this machine's architecture:
#
#   scripts/release_smoke.sh REPOSITORY TAG
#
# A write through each image must survive a killed node. The containers have no network but loopback.

set -euo pipefail
ROOT=$(cd "$(dirname "${BASH_SOURCE[0]}")/.." && pwd)
# shellcheck source=scripts/common.sh
source "$ROOT/scripts/common.sh"

(($# == 2)) || usage_error "usage: release_smoke.sh REPOSITORY TAG"
repository=$1 tag=$2 nodes=()
trap '((${#nodes[@]} == 0)) || docker rm --force --volumes "${nodes[@]}" >/dev/null' EXIT

cltraft() {
    docker run --rm --network "container:$node" "$repository/client:$tag" --servers 127.0.0.1:6000 "$@"
}

redis_cli() { docker exec "$node" redis-cli "$@"; }

# await_output TEXT COMMAND...
await_output() {
    local deadline=$((SECONDS + 60)) output
    until output=$("${@:2}" 2>&1) && [[ $output == *"$1"* ]]; do
        if ((SECONDS > deadline)); then
            docker logs "$node" >&2
            die "${*:2} has printed '$output' instead of '$1'"
        fi
        sleep 0.5
    done
}

start() {
    node=$(docker run --detach --network none "$repository/$1:$tag")
    nodes+=("$node")
}

crash() {
    docker kill "$node" >/dev/null
    docker wait "$node" >/dev/null
    docker start "$node" >/dev/null
}

start server
await_output "" cltraft put colour blue
crash
await_output blue cltraft get colour

start redis
await_output OK redis_cli eval "return redis.call('SET', KEYS[1], 'green')" 1 colour
crash
await_output green redis_cli get colour
say "the images $repository/{server,client,redis}:$tag work"
