# shellcheck shell=bash
# Shared by all modes of run.sh: messages, waiting, ports and builds. Sourced, never run.

# The nodes that found a cluster, and the --peers of every node.
INITIAL_NODES=(raft-0 raft-1 raft-2)
# Nodes that join when they are started.
# shellcheck disable=SC2034 # used where this is sourced
LATER_NODES=(raft-3 raft-4 raft-5 raft-6)
# The present nodes: the initial ones, and later ones that a mode finds.
# shellcheck disable=SC2034
NODES=("${INITIAL_NODES[@]}")
# shellcheck disable=SC2034 # used where this is sourced
SERVER_IMAGE=localhost:5001/servidor:latest
# shellcheck disable=SC2034
CLIENT_IMAGE=localhost:5001/cliente:latest
TARGET_DIR=${CARGO_TARGET_DIR:-$ROOT/target}
[[ $TARGET_DIR == /* ]] || TARGET_DIR=$PWD/$TARGET_DIR

# A reader that has exited (./run.sh local | head) must not keep the script from stopping its nodes.
say() { printf 'run.sh: %s\n' "$*" 2>/dev/null || true; }

complain() { printf 'run.sh: %s\n' "$*" >&2 || true; }

# die WHAT [WHAT-TO-DO]
die() {
    complain "$1"
    [[ -z ${2-} ]] || complain "$2"
    exit 1
}

usage_error() {
    complain "$1"
    exit 2
}

# is_removed NODE CLTRAFT...: the leader answers this cltraft, and the node is no longer a member.
is_removed() {
    local node=$1 members
    shift
    members=$("$@" --timeout 2s --output json member list 2>/dev/null) || return 1
    [[ $members != *"\"node\":\"$node\""* ]]
}

how_to_rejoin() {
    printf 'it was removed from the cluster; ./run.sh wipe %s, then start, lets it join again\n' "$1"
}

is_node() {
    local node
    for node in "${INITIAL_NODES[@]}" "${LATER_NODES[@]}"; do
        [[ $node != "$1" ]] || return 0
    done
    return 1
}

how_to_get() {
    case $1 in
        cargo) printf 'get Rust from https://rustup.rs (for local: or set RAFTKV_BIN to a folder with the binaries)\n' ;;
        docker) printf 'install Docker Engine: https://docs.docker.com/engine/install/\n' ;;
        kind) printf 'see https://kind.sigs.k8s.io/docs/user/quick-start/#installation\n' ;;
        kubectl) printf 'see https://kubernetes.io/docs/tasks/tools/\n' ;;
    esac
}

# need_tools TOOL...: names all missing tools at once, and how to get them.
need_tools() {
    local tool missing=()
    for tool in "$@"; do
        command -v "$tool" >/dev/null || missing+=("$tool")
    done
    for tool in "${missing[@]}"; do
        complain "$tool is not installed, and this needs it"
        complain "  $(how_to_get "$tool")"
    done
    [[ ${#missing[@]} -eq 0 ]] || exit 1
    [[ " $* " != *' docker '* ]] || need_docker
}

# wait_until SECONDS COMMAND...: waits until the command succeeds. Fails after this time.
wait_until() {
    local deadline=$((SECONDS + $1))
    shift
    until "$@"; do
        ((SECONDS < deadline)) || return 1
        sleep 0.05
    done
}

# Whether something accepts connections on 127.0.0.1:PORT.
port_open() {
    (exec 3<>"/dev/tcp/127.0.0.1/$1") 2>/dev/null
}

# Whether a node answers on 127.0.0.1:PORT. Any reply to PING counts, even an error.
node_answers() {
    local reply
    reply=$(
        exec 2>/dev/null
        exec 3<>"/dev/tcp/127.0.0.1/$1" || exit 1
        printf 'PING\r\n' >&3
        read -r -t 1 line <&3 && printf '%s' "$line"
    ) && [[ $reply == [+-]* ]]
}

# The process that listens on PORT, if this user may see it: "process 4711 (nginx)".
listener_of() {
    local found
    found=$(ss -Hltnp "sport = :$1" 2>/dev/null |
        sed -n 's/.*users:(("\([^"]*\)",pid=\([0-9]*\).*/process \2 (\1)/p' | head -n 1) || true
    printf '%s\n' "${found:-another process}"
}

# The last lines of a log, indented, for an error message.
show_tail() {
    tail -n "${2:-20}" "$1" 2>/dev/null | sed 's/^/    /' >&2 || true
}

# The target for static binaries: musl if it is installed, otherwise glibc. (A static glibc works here
# because no code calls getaddrinfo.)
static_target() {
    local host musl
    host=$(rustc -vV | sed -n 's/^host: //p')
    musl=${host%-gnu}-musl
    if [[ $host == *-gnu && -d $(rustc --print target-libdir --target "$musl" 2>/dev/null) ]]; then
        printf '%s\n' "$musl"
    else
        printf '%s\n' "$host"
    fi
}

# packing_flag TARGET: prints the flag that packs the relocations, which saves about 270 KB. A static
# program applies them itself, and that of glibc knows the packed form only from 2.36 on.
packing_flag() {
    local version
    [[ $1 == *-gnu ]] && version=$(getconf GNU_LIBC_VERSION 2>/dev/null) || return 0
    if printf '%s\n' 2.36 "${version#glibc }" | sort --version-sort --check=quiet; then
        printf '%s' '-C link-arg=-Wl,-z,pack-relative-relocs'
    fi
}

# build_static [ARGUMENT of cargo...]: builds static binaries of srvraft and cltraft, and prints their folder.
# shellcheck disable=SC2120 # Most callers have no argument.
build_static() {
    local target binary
    need_tools cargo
    target=$(static_target)
    complain "building static binaries for $target"
    # --target keeps crt-static away from build scripts and procedural macros, which do not support it.
    # Without the remapping, the paths of this machine would make two builds of one commit differ.
    # The usual alignment of functions and loops would add 180 KB of padding.
    RUSTFLAGS="${RUSTFLAGS-} -C target-feature=+crt-static $(packing_flag "$target") \
-C llvm-args=-align-all-functions=2 -C llvm-args=-max-bytes-for-alignment=3 \
--remap-path-prefix=${REMAPPED_ROOT:-$ROOT}=/raftkv --remap-path-prefix=${CARGO_HOME:-$HOME/.cargo}=/cargo" \
        cargo build --profile static --locked --target "$target" --manifest-path "$ROOT/Cargo.toml" "$@" >&2 ||
        die "the build failed" "the compiler's messages are above"
    for binary in srvraft cltraft; do
        ! LC_ALL=C ldd "$TARGET_DIR/$target/static/$binary" 2>/dev/null | grep '=>' >/dev/null ||
            die "$binary for $target is not static" "rustup target add ${target%-gnu}-musl"
    done
    printf '%s\n' "$TARGET_DIR/$target/static"
}
