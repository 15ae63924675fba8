#!/usr/bin/env bash
# The static release binaries and their size, and the images in containers that are killed, paused, cut off
# and moved. Docker Engine must run on this machine.

# shellcheck source=.ci/tools.sh
source .ci/tools.sh

step "tools"
need_debian docker-registry haproxy iproute2 netcat-openbsd procps redis-tools
need_conda compose docker-compose=5.5.1
need_conda valkey valkey-server=9.1.0
need_conda redis redis-server=8.8.0
timeout 30 docker info >/dev/null || fail "This stage needs a running Docker Engine."

step "containers"
tests/interop/docker/docker.sh

step "the image in the place of Redis"
binaries=$(bash .ci/static-build.sh)
export VALKEY_SERVER=$TOOLS/valkey/bin/valkey-server REDIS_SERVER=$TOOLS/redis/bin/redis-server
PATH=$TOOLS/compose/bin:$PATH python3 -B tests/interop/docker/swap "$binaries"
