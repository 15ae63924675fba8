#!/usr/bin/env bash
# Lets a cluster of real processes suffer for hours, and judges it.
#
# scripts/soak.sh HOURS [SEED]     such as: scripts/soak.sh 0.1 7
#
# Nodes are killed, paused, stopped, cut off, deaf on one side, without room on their disk, and wiped. Other
# nodes join and leave. The seed chooses all of that; without one, it is drawn and printed. Meanwhile,
# `cltraft verify` checks that what clients see is linearizable, scripts/all_types.py checks keys of all types,
# and the nodes compare their states.
#
# raft-0 is never restarted, so it shows what grows without end. A line each minute has the memory (MiB), the
# open files and the disk (MiB) of each node. The exit status is 1 if something was lost, has grown all the
# time, or did not recover.
#
# Root is needed to cut nodes off (network namespaces) and to fill their disks (loop devices). Without it,
# the rest is done.
#
#   RAFTKV_BIN=dir   where srvraft and cltraft are (target/release, which is built)

set -euo pipefail
ROOT=$(cd "$(dirname "${BASH_SOURCE[0]}")/.." && pwd)
# shellcheck source=scripts/common.sh
. "$ROOT/scripts/common.sh"
say() { printf '%s  %s\n' "$(date +%H:%M:%S)" "$*"; }
complain() { printf 'soak.sh: %s\n' "$*" >&2; }

FOUNDERS=(0 1 2)
JOINER=3
DISK_MIB=192
RECOVERY_SECONDS=120 # for all nodes to be well again after a fault, on a busy machine
SAMPLES_MIN=8        # fewer say nothing about growth
FLAGS=(--protected-mode no --segment-bytes 1MiB --snapshot-log-bytes 4MiB)

FAULTS=(kill kill_majority pause stop wipe member)
ROOT_FAULTS=(cut_off deaf fill)

declare -A PIDS=() COUNTS=()
FROM=() # how clients get to the nodes' network
CLIENT=()
FAILURES=()
VERIFY=
ALL_TYPES=
LAST=none
IS_ROOT=
# The bridge between the nodes has a namespace of its own, so no rule of this machine's firewall counts.
HUB=soak-$$-hub

fail() {
    FAILURES+=("$*")
    say "FAILED: $*"
}

# draw N: sets DRAWN to a number below N. A subshell would draw the same number again and again.
draw() { DRAWN=$((RANDOM % $1)); }

# ------------------------------------------------------------------------------ the world of a node

space_of() { printf 'soak-%s-%s\n' "$$" "$1"; }
folder_of() { printf '%s\n' "$WORK/raft-$1"; }
host_of() { printf '10.0.0.%s\n' $((10 + $1)); }

address() {
    if [[ -n $IS_ROOT ]]; then
        printf '%s:6000\n' "$(host_of "$1")"
    else
        printf '127.0.0.1:%s\n' $((PORT + $1))
    fi
}

addresses() {
    local node list=()
    for node in "$@"; do list+=("$(address "$node")"); done
    (IFS=, && printf '%s\n' "${list[*]}")
}

# inside NODE COMMAND...
inside() { ip netns exec "$(space_of "$1")" "${@:2}"; }

make_hub() {
    ip netns add "$HUB"
    ip -n "$HUB" link add hub type bridge
    ip -n "$HUB" address add 10.0.0.1/24 dev hub
    ip -n "$HUB" link set hub up
}

# A network and a disk of its own.
make_world() {
    local node=$1 space
    space=$(space_of "$node")
    ip netns add "$space"
    ip -n "$HUB" link add "raft-$node" type veth peer name eth0 netns "$space"
    ip -n "$HUB" link set "raft-$node" master hub up
    ip -n "$space" link set lo up
    ip -n "$space" address add "$(host_of "$node")/24" dev eth0
    ip -n "$space" link set eth0 up
    truncate -s "${DISK_MIB}M" "$WORK/disk-$node"
    mkfs.ext4 -q -m 0 "$WORK/disk-$node"
    mkdir -p "$(folder_of "$node")"
    mount -o loop "$WORK/disk-$node" "$(folder_of "$node")"
}

remove_world() {
    local node=$1
    umount "$(folder_of "$node")" 2>/dev/null || true
    ip netns delete "$(space_of "$node")" 2>/dev/null || true
}

# Fails if this machine does not allow it, even to root.
prepare_root() {
    [[ $(id -u) == 0 ]] && command -v ip mkfs.ext4 >/dev/null || return 1
    make_hub && make_world "$JOINER"
}

# ------------------------------------------------------------------------------ nodes

start_node() {
    local node=$1 peers=() founder command=()
    for founder in "${FOUNDERS[@]}"; do peers+=("raft-$founder=$(address "$founder")"); done
    [[ -z $IS_ROOT ]] || command=(ip netns exec "$(space_of "$node")")
    command+=("$BIN/srvraft" "raft-$node" --listen "$(address "$node")" --advertise "$(address "$node")"
        --peers "$(IFS=, && printf '%s' "${peers[*]}")" --data-dir "$(folder_of "$node")/data" "${FLAGS[@]}")
    "${command[@]}" </dev/null >>"$WORK/raft-$node.log" 2>&1 &
    PIDS[$node]=$!
}

# end_node NODE SIGNAL
end_node() {
    local pid=${PIDS[$1]} status=0
    unset "PIDS[$1]"
    kill "-$2" "$pid"
    wait "$pid" 2>/dev/null || status=$?
    [[ $2 == KILL || $status == 0 ]] || fail "raft-$1 ended with status $status after SIG$2"
}

client() { "${CLIENT[@]}" "$@"; }

# Also false while a node is behind, or not yet a voter again.
is_well() { client status >"$WORK/status" 2>&1; }

has_voters() { [[ $(client member list 2>/dev/null | grep -c ' voter ') == "$1" ]]; }

# info NODE FIELD
info() {
    local host port
    IFS=: read -r host port < <(address "$1")
    # shellcheck disable=SC2016 # the inner shell expands it
    "${FROM[@]}" timeout 5 bash -c 'exec 3<>"/dev/tcp/$0/$1"; printf "INFO\nQUIT\n" >&3; cat <&3' "$host" "$port" 2>/dev/null |
        tr -d '\r' | sed -n "s/^$2://p"
}

await_recovery() {
    local voters=${1-3}
    if ! wait_until "$RECOVERY_SECONDS" has_voters "$voters" || ! wait_until "$RECOVERY_SECONDS" is_well; then
        fail "not well again $RECOVERY_SECONDS s after: $LAST"
        sed 's/^/    /' "$WORK/status"
    fi
}

# ------------------------------------------------------------------------------ faults
# Each one gets a node that may be restarted, another one, and a time in seconds. It heals what it did.

fault_kill() {
    end_node "$1" KILL
    sleep "$3"
    start_node "$1"
}

fault_kill_majority() {
    end_node "$1" KILL
    end_node "$2" KILL
    sleep "$3"
    start_node "$2"
    start_node "$1"
}

# Of any node, so raft-0 is left behind too.
fault_pause() {
    draw ${#FOUNDERS[@]}
    kill -STOP "${PIDS[$DRAWN]}"
    sleep "$3"
    kill -CONT "${PIDS[$DRAWN]}"
}

answers() { [[ -n $(info "$1" raft_name) ]]; }

fault_stop() {
    # A process that has just begun does not listen to signals yet.
    wait_until "$RECOVERY_SECONDS" answers "$1" || true
    end_node "$1" TERM
    sleep "$3"
    start_node "$1"
}

fault_wipe() {
    end_node "$1" KILL
    rm -rf "$(folder_of "$1")/data"
    start_node "$1"
}

fault_member() {
    start_node "$JOINER"
    await_recovery 4
    sleep "$3"
    wait_until "$RECOVERY_SECONDS" client member remove "raft-$JOINER" >/dev/null 2>&1 ||
        fail "raft-$JOINER cannot be removed"
    end_node "$JOINER" TERM
    rm -rf "$(folder_of "$JOINER")/data"
}

fault_cut_off() {
    draw ${#FOUNDERS[@]}
    ip -n "$HUB" link set "raft-$DRAWN" down
    sleep "$3"
    ip -n "$HUB" link set "raft-$DRAWN" up
}

# One node's packets to the other go nowhere.
fault_deaf() {
    inside "$1" ip neighbour replace "$(host_of "$2")" lladdr 02:00:00:00:00:01 dev eth0 nud permanent
    sleep "$3"
    inside "$1" ip neighbour delete "$(host_of "$2")" dev eth0
}

fault_fill() {
    local ballast
    draw ${#FOUNDERS[@]}
    ballast=$(folder_of "$DRAWN")/ballast
    # It ends when the disk is full.
    head -c "${DISK_MIB}M" /dev/zero >"$ballast" 2>/dev/null || true
    sleep "$3"
    rm "$ballast"
}

# A second wiped disk, or a change of members at a bad moment, may cost the majority for ever.
needs_all_well() { [[ $1 == wipe || $1 == member ]]; }

# Most faults hit a cluster that has not yet recovered from the one before.
next_fault() {
    local fault node seconds is_rest
    draw ${#FAULTS[@]}
    fault=${FAULTS[$DRAWN]}
    draw 2
    node=$((1 + DRAWN))
    draw 8
    seconds=$DRAWN
    draw 4
    is_rest=$DRAWN
    ! needs_all_well "$fault" || await_recovery
    LAST="$fault raft-$node, $seconds s"
    COUNTS[$fault]=$((${COUNTS[$fault]-0} + 1))
    "fault_$fault" "$node" $((3 - node)) "$seconds"
    if [[ $is_rest == 0 ]] || needs_all_well "$fault"; then await_recovery; fi
}

# ------------------------------------------------------------------------------ judging

check_alive() {
    local node
    for node in "${!PIDS[@]}"; do
        kill -0 "${PIDS[$node]}" 2>/dev/null || fail "raft-$node has ended by itself: $WORK/raft-$node.log"
    done
    kill -0 "$VERIFY" 2>/dev/null || fail "cltraft verify has ended: $WORK/verify"
    kill -0 "$ALL_TYPES" 2>/dev/null || fail "all_types.py has ended: $WORK/all-types"
}

# Adds a line to the samples, and prints it: memory, open files and disk of each node.
sample() {
    local node pid line=
    for node in "${FOUNDERS[@]}"; do
        pid=${PIDS[$node]}
        line+="  $(awk '/^VmRSS/ { print int($2 / 1024) }' "/proc/$pid/status")"
        line+=" $(find "/proc/$pid/fd" -mindepth 1 | wc -l)"
        # Files that are kept for an undo grow by design, up to their share of the disk.
        line+=" $(du -sm --exclude 'undo-*' "$(folder_of "$node")/data" | cut -f 1)"
    done
    printf '%s\n' "$line" >>"$WORK/samples"
    say "$line   $(tail -c 120 "$WORK/verify.progress" | tr '\r' '\n' | tail -n 1 | cut -c 1-60)  $LAST"
}

# What raft-0 needs in the last quarter, compared with the second.
check_growth() {
    local count column what slack
    count=$(wc -l <"$WORK/samples")
    if ((count < SAMPLES_MIN)); then
        say "SKIPPED: growth, which needs $SAMPLES_MIN minutes"
        return
    fi
    while read -r column slack what; do
        awk -v count="$count" -v column="$column" -v slack="$slack" '
            NR > count / 4 && NR <= count / 2 { early += $column; earlies++ }
            NR > count * 3 / 4 { late += $column; lates++ }
            END { exit late / lates > 1.3 * early / earlies + slack }' "$WORK/samples" ||
            fail "raft-0 needs more and more $what"
    done <<<"1 8 memory
2 20 open files
3 16 disk"
}

state_of() { printf '%s %s\n' "$(info "$1" raft_last_applied)" "$(info "$1" digest)"; }

have_same_state() {
    local first
    first=$(state_of 0)
    [[ $first != ' ' && $(state_of 1) == "$first" && $(state_of 2) == "$first" ]]
}

check_verdict() {
    local status=0
    kill -TERM "$VERIFY" 2>/dev/null || true
    wait "$VERIFY" || status=$?
    VERIFY=
    cat "$WORK/verify"
    [[ $status == 0 ]] || fail "cltraft verify ended with status $status"
    kill -TERM "$ALL_TYPES" 2>/dev/null || true
    wait "$ALL_TYPES" || fail "all_types.py ended with status $?"
    ALL_TYPES=
    cat "$WORK/all-types"
    wait_until "$RECOVERY_SECONDS" have_same_state || fail "the states of the nodes differ"
    ! grep -hE ' ERROR |panicked|differs from that of a majority' "$WORK"/raft-*.log ||
        fail "the logs have errors"
}

# ------------------------------------------------------------------------------ the whole

stop_all() {
    local node
    [[ -z $VERIFY ]] || kill -KILL "$VERIFY" 2>/dev/null || true
    [[ -z $ALL_TYPES ]] || kill -KILL "$ALL_TYPES" 2>/dev/null || true
    for node in "${!PIDS[@]}"; do kill -KILL "${PIDS[$node]}" 2>/dev/null || true; done
    wait 2>/dev/null
    if [[ $(id -u) == 0 ]]; then
        for node in "${FOUNDERS[@]}" "$JOINER"; do remove_world "$node"; done
        ip netns delete "$HUB" 2>/dev/null || true
    fi
    if [[ $1 == 0 ]]; then rm -rf "$WORK"; else complain "logs and disks are in $WORK"; fi
}

prepare() {
    local node
    need_tools python3
    BIN=${RAFTKV_BIN:-$TARGET_DIR/release}
    [[ -n ${RAFTKV_BIN-} ]] || cargo build --release --manifest-path "$ROOT/Cargo.toml"
    WORK=$(mktemp -d "${TMPDIR:-/tmp}/raftkv-soak.XXXXXX")
    touch "$WORK/samples"
    trap 'stop_all $?' EXIT
    PORT=$((20000 + $$ % 10000))
    if prepare_root; then
        IS_ROOT=1
        FAULTS+=("${ROOT_FAULTS[@]}")
        FROM=(ip netns exec "$HUB")
        for node in "${FOUNDERS[@]}"; do make_world "$node"; done
    else
        say "SKIPPED, as this needs root: ${ROOT_FAULTS[*]}"
    fi
    CLIENT=("${FROM[@]}" "$BIN/cltraft" --servers "$(addresses "${FOUNDERS[@]}")" --timeout 5s)
    for node in "${FOUNDERS[@]}"; do start_node "$node"; done
    wait_until "$RECOVERY_SECONDS" is_well || die "the cluster does not start" "see $WORK"
    "${CLIENT[@]}" verify --seed "$SEED" >"$WORK/verify" 2>"$WORK/verify.progress" &
    VERIFY=$!
    "${FROM[@]}" python3 -B "$ROOT/scripts/all_types.py" "$(addresses "${FOUNDERS[@]}")" &>"$WORK/all-types" &
    ALL_TYPES=$!
    # It ends if nobody answers its first question.
    wait_until "$RECOVERY_SECONDS" grep operations "$WORK/verify.progress" >/dev/null ||
        die "cltraft verify does not start" "see $WORK/verify.progress"
}

sum_up() {
    local fault
    printf '\n%-16s times\n' fault
    for fault in "${FAULTS[@]}"; do printf '%-16s %s\n' "$fault" "${COUNTS[$fault]-0}"; done
    printf '\n%s failures, seed %s, %s min\n' "${#FAILURES[@]}" "$SEED" $((SECONDS / 60))
    ((${#FAILURES[@]} == 0)) || printf '  %s\n' "${FAILURES[@]}"
    ((${#FAILURES[@]} == 0))
}

main() {
    local end sampled=0
    [[ ${1-} =~ ^[0-9]+(\.[0-9]+)?$ ]] || usage_error "scripts/soak.sh HOURS [SEED]"
    end=$(awk -v hours="$1" 'BEGIN { print int(hours * 3600) }')
    SEED=${2-$((RANDOM << 15 | RANDOM))}
    prepare
    RANDOM=$SEED
    SECONDS=0
    say "seed $SEED; for each node: memory in MiB, open files, disk in MiB"
    while ((SECONDS < end && ${#FAILURES[@]} == 0)); do
        next_fault
        check_alive
        if ((SECONDS / 60 > sampled)); then
            sampled=$((SECONDS / 60))
            sample
        fi
    done
    await_recovery
    check_verdict
    check_growth
    sum_up
}

main "$@"
