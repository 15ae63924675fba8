#!/usr/bin/env bash
# The static release binaries and their size, and the images in containers that are killed, paused, cut off
# and moved. Docker Engine must run on this machine.

# shellcheck source=.ci/tools.sh
source .ci/tools.sh

step "tools"
need_debian docker-registry iproute2 netcat-openbsd procps
timeout 30 docker info >/dev/null || fail "This stage needs a running Docker Engine."

step "containers"
tests/interop/docker/docker.sh
