#!/bin/bash
# Runs srvraft under this script's name, which gives it Redis's defaults, and as the user redis. The
# entry point cannot drop the privileges, because many services start the server from `sh -c`.
set -euo pipefail

# shellcheck source=docker/redis/bitnami.sh
source /usr/local/libexec/bitnami.sh

SERVER=/usr/local/libexec/${0##*/}
[[ $0 != */run.sh ]] || SERVER=/usr/local/libexec/redis-server
user=999 group=999

# setting NAME ARGUMENT...: the last value in the configuration file and the flags.
setting() {
    local name=$1 value=
    shift
    if [[ -f ${1-} ]]; then
        value=$(sed -En "s/^\s*$name\s+[\"']?(.*[^\"'[:space:]]).*/\1/Ip" "$1")
    fi
    while (($#)); do
        case $1 in
            "--$name") value=${2-} ;;
            "--$name"[=\ ]*) value=${1#"--$name"?} ;;
        esac
        shift
    done
    printf '%s\n' "${value##*$'\n'}"
}

# A bind mount may hold other files too, and those keep their owner.
own_data() {
    local dir snapshot log logs path own=raftkv
    dir=$(setting dir "$@") snapshot=$(setting dbfilename "$@")
    log=$(setting appendfilename "$@") logs=$(setting appenddirname "$@")
    dir=${dir:-$PWD}
    [[ ${log:=appendonly.aof} == appendonly.aof ]] || own=raftkv-$log
    [[ ${snapshot:=dump.rdb} == dump.rdb ]] || own=raftkv-$snapshot
    [[ -d $dir && ! $dir -ef / ]] || return 0
    find "$dir/" -maxdepth 0 ! -user "$user" -exec chown --quiet "$user" {} + ||
        "${AS_REDIS[@]}" test -w "$dir" || return
    for path in "$dir"/{"$own","$snapshot","$log","${logs:-appendonlydir}"}; do
        [[ ! -e $path ]] || find "$path" ! -user "$user" -exec chown --no-dereference "$user" {} + ||
            "${AS_REDIS[@]}" test -r "$path" || return
    done
}

# explain_denial TEST PATH: Redis's image stays root under `sh -c`, so such a path may have worked there.
explain_denial() {
    [[ ! -e $2 ]] || "${AS_REDIS[@]}" test "$1" "$2" ||
        printf '%s: the server may not use %s: run chown %s on it, or set SKIP_DROP_PRIVS=1\n' \
            "${0##*/}" "$2" "$user" >&2
}

stay_root() { printf '%s: warning: the server runs as root, because %s\n' "${0##*/}" "$1" >&2; }

arguments=("$@")
if is_for_bitnami "$@"; then
    adapt_to_bitnami "$@"
fi
# As in Redis Stack's image, these count only for a service without a command of its own.
if (($# == 0)); then
    [[ ${#arguments[@]} != 0 || ! -f /redis-stack.conf ]] ||
        arguments=(/redis-stack.conf --dir /data --protected-mode no --daemonize no)
    read -rd '' -a extra_flags <<<"${REDIS_ARGS-}" || true # it ends without that delimiter
    arguments+=("${extra_flags[@]}")
fi
read -ra extra_flags <<<"${VALKEY_EXTRA_FLAGS-}"
set -- "${arguments[@]}" "${extra_flags[@]}"
AS_REDIS=(setpriv --reuid "$user" --regid "$group" --clear-groups --no-new-privs)

# Other users of the host must not read the data in a bind mount.
[[ $(umask) != 0022 ]] || umask 0077

if ((EUID == 0)) && [[ -z ${SKIP_DROP_PRIVS-} ]]; then
    if ! "${AS_REDIS[@]}" true 2>/dev/null; then
        stay_root "the container lacks the capabilities SETUID and SETGID"
    elif [[ -z ${SKIP_FIX_PERMS-} ]] && ! own_data "$@"; then
        stay_root "its data cannot be given to the user $user"
    else
        explain_denial -r "${1-}"
        socket=$(setting unixsocket "$@")
        [[ $socket != /* ]] || explain_denial -w "${socket%/*}/"
        exec "${AS_REDIS[@]}" "$SERVER" "$@"
    fi
fi
exec "$SERVER" "$@"
