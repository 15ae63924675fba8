#!/usr/bin/env bash
# Builds static programs with profile-guided optimisation, and prints their directory:
#
#   RAFTKV_BIN=$(scripts/profile.sh) scripts/package.sh
#
# A first build counts its branches while the benchmark runs, and a second one is optimised for those counts.
# The counts depend on timing, so two such builds of one commit differ.
#
# It needs redis-benchmark, redis-cli, h2load, and the llvm-profdata of rustc's LLVM: `rustup component add
# llvm-tools`, or name it in LLVM_PROFDATA. Its python3 needs the packages of
# tests/interop/redis/queues/requirements.txt. RAFTKV_BENCH names a benchmark that is built already.

set -euo pipefail
ROOT=$(cd "$(dirname "${BASH_SOURCE[0]}")/.." && pwd)
# shellcheck source=scripts/common.sh
source "$ROOT/scripts/common.sh"

need_tools cargo redis-benchmark redis-cli h2load python3
python3 -c 'import bullmq, celery, rq' ||
    die "the queue libraries are missing" "pip install -r tests/interop/redis/queues/requirements.txt"
profdata=${LLVM_PROFDATA:-$(rustc --print target-libdir)/../bin/llvm-profdata}
"$profdata" --version >/dev/null || die "llvm-profdata is missing" "rustup component add llvm-tools"

work=$TARGET_DIR/profiled
rm -rf "$work/counts" "$work"/*.profdata

# build_in NAME RUSTFLAGS ARGUMENT...: a directory of its own leaves the plain static build as it is.
build_in() { TARGET_DIR=$work/$1 CARGO_TARGET_DIR=$work/$1 RUSTFLAGS="${RUSTFLAGS-} $2" build_static "${@:3}"; }

# LLVM would inline some calls before it has read the profile, also in cold code. srvraft then has 10.2 MiB.
inlining="-C llvm-args=-disable-preinline"

counting=$(build_in counting "-C profile-generate $inlining" --bin srvraft)
if [[ -z ${RAFTKV_BENCH-} ]]; then
    cargo build --release --locked --manifest-path "$ROOT/bench/Cargo.toml" --example bench --target-dir "$work"
    RAFTKV_BENCH=$work/release/examples/bench
fi

train() {
    LLVM_PROFILE_FILE=$work/counts/%p.profraw \
        "$RAFTKV_BENCH" "$@" --raftkv "$counting/srvraft" --server raftkv --rounds 1 >&2
}
# What no load reaches is optimised for size, so these include snapshots, restarts and large collections.
train table --length 0.5 --only waitaof-,lua-,-set-,-get-,-script,-lpush,-hset,-zadd,-xadd,-multiplexed,-0ms-
train scale --sizes 200000 --seconds 1
train collections --elements 50000

# What people run first: one node with `everysec`, pipelines of short commands, and lone clients.
train_as_redis() (
    directory=$(mktemp -d)
    port=${RAFTKV_PROFILE_PORT:-16379}
    ln -s "$counting/srvraft" "$directory/redis-server"
    LLVM_PROFILE_FILE=$work/counts/%p.profraw "$directory/redis-server" \
        --bind 127.0.0.1 --port "$port" --dir "$directory" --appendonly yes --appendfsync everysec --save '' >&2 &
    trap 'kill "$!"; wait; rm -r "$directory"' EXIT
    for _ in {1..100}; do
        [[ $(redis-cli -p "$port" INFO server 2>/dev/null) != *"process_id:$!"* ]] || break
        sleep 0.1
    done
    [[ $(redis-cli -p "$port" INFO server) == *"process_id:$!"* ]] ||
        die "the node for the profile does not serve at port $port" "set RAFTKV_PROFILE_PORT"
    redis-cli -p "$port" FUNCTION LOAD \
        $'#!lua name=profile\nredis.register_function("first", function(keys) return keys[1] end)'
    key=key:__rand_int__
    for load in '-c 50 -P 16 -n 200000' '-c 50 -n 20000' '-c 1 -n 10000'; do
        # shellcheck disable=SC2086 # The load is several words.
        run() { redis-benchmark -p "$port" -q -r 100000 $load "$@" | tr '\r' '\n' | tail -n 2; }
        run -t ping,set,get,incr,lpush,rpush,lpop,rpop,sadd,hset,spop,zadd,zpopmin,mset
        run MGET $key $key $key $key $key
        run XADD stream '*' field __rand_int__
        run FCALL first 1 $key one two
        run PUBLISH channel message
    done
)
train_as_redis >&2
LLVM_PROFILE_FILE=$work/counts/%p.profraw python3 "$ROOT/scripts/training.py" "$counting/srvraft" >&2

# A node that the benchmark has killed leaves an empty file.
find "$work/counts" -name '*.profraw' -size +0 -exec "$profdata" merge --output "$work/counts/all" {} +
# Cargo builds again only if the name of the file changes.
profile=$work/$(sha256sum <"$work/counts/all" | cut -c 1-16).profdata
mv "$work/counts/all" "$profile"
programs=$(build_in optimised "-C profile-use=$profile $inlining")
for program in srvraft cltraft; do
    (($(wc -c <"$programs/$program") <= 11 << 20)) ||
        die "$program is larger than 11 MiB" "scripts/package.sh also builds without a profile"
done
# No test runs on these programs before they are published.
"$RAFTKV_BENCH" table --length 0.5 --only three-set-64,lua-job --raftkv "$programs/srvraft" \
    --server raftkv --rounds 1 >&2
printf '%s\n' "$programs"
