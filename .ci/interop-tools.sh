#!/usr/bin/env bash
# Installs the programs and libraries of the stage `interop`.

# shellcheck source=.ci/tools.sh
source .ci/tools.sh

need_debian chromium curl etcd-client etcd-server golang-go golang-gopkg-redis.v5-dev iproute2 mount \
    nghttp2-client node-redis nodejs openssl php-cli php-illuminate-events php-illuminate-queue \
    php-illuminate-redis php-redis postgresql procps prometheus python3 \
    redis-server redis-tools rsync ruby ruby-redis ruby-sidekiq util-linux
need_conda kubernetes kubernetes-server=1.34.3 kubernetes-client=1.34.3 kubernetes-helm=4.2.0
need_conda valkey valkey-server=9.1.0
need_conda redis redis-server=8.8.0
need_conda seaweedfs seaweedfs=4.18
for subject in etcd kubernetes redis redis/balanced redis/langgraph redis/old redis/queues redis/suites; do
    mapfile -t requirements < <(grep -v '^#' "tests/interop/$subject/requirements.txt")
    need_pypi "python-${subject##*/}" "${requirements[@]}"
done

# Its test would build this client, too, but would take the cores from the tests beside it.
cargo build --locked --examples --manifest-path tests/interop/redis/languages/rust/Cargo.toml \
    --target-dir target/tmp/redis-rs
