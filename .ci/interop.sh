#!/usr/bin/env bash
# Real clients, tools and peers against real nodes.

# shellcheck source=.ci/tools.sh
source .ci/tools.sh

step "tools"
need_debian chromium curl etcd-client etcd-server golang-go golang-gopkg-redis.v5-dev iproute2 mount \
    nghttp2-client node-redis nodejs openssl php-cli php-redis postgresql procps prometheus python3 \
    redis-server redis-tools ruby ruby-redis ruby-sidekiq tcl util-linux
need_debian_source redis 7.0.15 4b1dc4ee6d622a09fff9c6777191209750fb5e5a725ef78ea012d6eef4c22982
need_conda kubernetes kubernetes-server=1.34.3 kubernetes-client=1.34.3 kubernetes-helm=4.2.0
need_conda valkey valkey-server=9.1.0
need_conda redis redis-server=8.8.0
need_conda seaweedfs seaweedfs=4.18
for subject in etcd kubernetes redis redis/balanced redis/queues redis/suites; do
    mapfile -t requirements < <(grep -v '^#' "tests/interop/$subject/requirements.txt")
    need_pypi "python-${subject##*/}" "${requirements[@]}"
done

export PATH=$TOOLS/kubernetes/bin:$PATH
export VALKEY_SERVER=$TOOLS/valkey/bin/valkey-server REDIS_SERVER=$TOOLS/redis/bin/redis-server
export PYTHON=$TOOLS/python-redis/bin/python ETCD_PYTHON=$TOOLS/python-etcd/bin/python
export QUEUES_PYTHON=$TOOLS/python-queues/bin/python SUITES_PYTHON=$TOOLS/python-suites/bin/python
export BALANCED_PYTHON=$TOOLS/python-balanced/bin/python SEAWEEDFS=$TOOLS/seaweedfs/bin/weed
export PYTHONDONTWRITEBYTECODE=1

step "cargo build"
cargo test --test e2e --no-run
# Its test would build this client, too, but would take the cores from the tests beside it.
cargo build --locked --examples --manifest-path tests/interop/redis/languages/rust/Cargo.toml \
    --target-dir target/tmp/redis-rs

step "Kubernetes manifests, chart, alerts and dashboard"
"$TOOLS/python-kubernetes/bin/python" tests/interop/kubernetes/manifests.py

# A browser or an API server keeps a core busy. With more of them at once, nodes would miss their heartbeats.
step "clients, tools and peers"
e2e_tests --ignored --skip upgrades:: --test-threads 2

step "Redis's own tests, at a follower"
python3 tests/interop/redis/tcl/run.py "$TOOLS/redis-7.0.15" target/debug/srvraft
