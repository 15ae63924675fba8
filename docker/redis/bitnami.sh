# shellcheck shell=bash
# For redis-server.sh: gives a service that was written for Bitnami's image its data and its settings.
# That image takes variables such as REDIS_PASSWORD or VALKEY_PASSWORD, and keeps its data in /bitnami.

# The owner of the files in Bitnami's volumes, which stay readable for that image.
BITNAMI_USER=1001
# This file in /data says that the node there has run with Bitnami's variables.
BITNAMI_MARK=.bitnami

say() { printf '%s: %s\n' "${0##*/}" "$1" >&2; }

refuse() {
    say "$1"
    exit 1
}

has_node() { [[ -d $1/raftkv ]] || compgen -G "$1/raftkv[-.]*/" >/dev/null; }

has_redis_files() { [[ -e $1/dump.rdb || -e $1/appendonly.aof || -e $1/appendonlydir ]]; }

is_yes() { [[ ${1,,} =~ ^(yes|true|1)$ ]]; }

# Fills `given` with the variables that are not empty, by their names without REDIS_ or VALKEY_.
read_variables() {
    local name
    declare -gA given=()
    for name in "${!REDIS_@}" "${!VALKEY_@}"; do
        [[ -z ${!name} ]] || given[${name#*_}]=${!name}
    done
}

# is_for_bitnami ARGUMENT...: Redis's own image ignores the variables, and a command of its services may
# use them as it likes. So they count only beside Bitnami's paths, or without arguments unless the node
# has run without them: its clients know no password.
is_for_bitnami() {
    read_variables
    [[ $0 == */run.sh || -e /bitnami || -e /opt/bitnami/redis || -e /opt/bitnami/valkey ]] && return
    [[ $# == 0 && -n ${given[PASSWORD]-}${given[PASSWORD_FILE]-}${ALLOW_EMPTY_PASSWORD-} ]] || return
    if has_node . && [[ ! -e $BITNAMI_MARK ]]; then
        say "warning: as at this node's earlier starts, REDIS_PASSWORD and Bitnami's other variables have \
no effect. To obey them, create the file $PWD/$BITNAMI_MARK"
        return 1
    fi
}

refuse_replication() {
    local mode=${given[REPLICATION_MODE]-} master=${given[MASTER_HOST]-}${given[PRIMARY_HOST]-}
    if [[ -n ${given[NODES]-} ]] || [[ -n $mode$master && $mode != @(master|primary) ]]; then
        refuse "this service is one of Bitnami's replicas, sentinels or shards, which a node cannot be. \
Swap only the master, and then grow it to three nodes: see docs/guides/swap-the-image.md"
    fi
}

# A variable gives way to requirepass in a file or a flag.
export_password() {
    local password=${given[PASSWORD]-} file=${given[PASSWORD_FILE]-}
    if [[ -n $file ]]; then
        [[ -f $file && -r $file ]] || refuse "the file with the password, $file, cannot be read"
        password=$(<"$file")
        [[ -n $password ]] || is_yes "${ALLOW_EMPTY_PASSWORD-}" || refuse "$file has no password"
    fi
    [[ -z ${RAFTKV_REQUIREPASS-}${RAFTKV_REQUIREPASS_FILE-} ]] || return 0
    if [[ -n $password ]]; then
        export RAFTKV_REQUIREPASS=$password
        say "as in Bitnami's image, clients need the password of REDIS_PASSWORD or its like"
    elif [[ ($# == 0 || $0 == */run.sh) && (-v REDIS_PASSWORD || -v VALKEY_PASSWORD) ]]; then
        is_yes "${ALLOW_EMPTY_PASSWORD-}" || refuse "the password is empty: set one, or ALLOW_EMPTY_PASSWORD=yes"
    fi
}

# find_data DIRECTORY...: sets `dir` to the first one with a node, else to the only one with Redis's
# files, else to the first one.
find_data() {
    local path found=
    for dir; do
        ! has_node "$dir" || return 0
    done
    for path; do
        has_redis_files "$path" || continue
        [[ -z $found || $found -ef $path ]] || refuse "both $found and $path have Redis's files: move the older ones away"
        found=$path
    done
    dir=${found:-$1}
}

# enter_volume ARGUMENT...: it may be mounted at /bitnami or below. Without one, the data stay in /data.
enter_volume() {
    local dir places=(/bitnami/{redis,valkey}/data)
    [[ -e /bitnami/redis ]] || [[ ! -e /bitnami/valkey && $0 != */valkey* ]] || places=(/bitnami/valkey/data)
    [[ -z ${given[DATA_DIR]-} ]] || places=("${given[DATA_DIR]}")
    if [[ ! -e /bitnami && -z ${given[DATA_DIR]-} ]]; then
        : 2>/dev/null >>"$BITNAMI_MARK" || [[ -e $BITNAMI_MARK ]] ||
            say "warning: $PWD/$BITNAMI_MARK cannot be created. Without that file, a later start may ignore \
REDIS_PASSWORD and Bitnami's other variables"
        return 0
    fi
    # Redis's own image and release 0.6.0 have used /data, whatever else was mounted.
    find_data "${places[@]}" "$PWD"
    if [[ $dir == "$PWD" && ! $dir -ef ${places[0]} ]]; then
        say "warning: the data are in $dir, so ${places[0]} is not used. To use it, move the files of $dir away"
        kept_dir=$dir
        return 0
    fi
    { mkdir -p "$dir" && cd "$dir"; } || refuse "the directory $dir cannot be used"
    # shellcheck disable=SC2034 # redis-server.sh reads them
    user=$BITNAMI_USER group=0
    # A command that starts the server itself has never had Bitnami's defaults.
    [[ $# != 0 && $0 != */run.sh ]] || given[AOF_ENABLED]=${given[AOF_ENABLED]-yes}
}

# add_flag SETTING VARIABLE
add_flag() { [[ -z ${given[$2]-} ]] || arguments+=("--$1" "${given[$2]}"); }

add_tls_flags() {
    local port=${given[TLS_PORT_NUMBER]-${given[TLS_PORT]-6379}}
    arguments+=(--tls-port "$port")
    [[ $port != "${given[PORT_NUMBER]-6379}" ]] || arguments+=(--port 0)
    add_flag tls-cert-file TLS_CERT_FILE
    add_flag tls-key-file TLS_KEY_FILE
    add_flag tls-key-file-pass TLS_KEY_FILE_PASS
    add_flag tls-ca-cert-file TLS_CA_FILE
    add_flag tls-ca-cert-dir TLS_CA_DIR
    add_flag tls-auth-clients TLS_AUTH_CLIENTS
}

add_flags_of_variables() {
    local word words policy=${given[RDB_POLICY]-} commands=${given[DISABLE_COMMANDS]-}
    add_flag appendonly AOF_ENABLED
    add_flag port PORT_NUMBER
    add_flag aclfile ACLFILE
    if [[ -n $policy ]] || is_yes "${given[RDB_POLICY_DISABLED]-}"; then
        arguments+=(--save "${policy//\#/ }")
    fi
    is_yes "${given[ALLOW_REMOTE_CONNECTIONS]-yes}" || arguments+=(--bind '127.0.0.1 -::1')
    ! is_yes "${given[TLS_ENABLED]-}" || add_tls_flags
    read -ra words <<<"${commands//,/ }"
    for word in "${words[@]}"; do
        arguments+=(--rename-command "$word" '')
    done
}

# adapt_to_bitnami ARGUMENT...: fills `arguments`, and may change the directory, `user` and `group`.
adapt_to_bitnami() {
    local path extra_flags kept_dir=
    refuse_replication
    export_password "$@"
    enter_volume "$@"
    arguments=()
    if [[ ${1--} != -* ]]; then
        arguments=("$1") kept_dir=
        shift
    fi
    for path in /opt/bitnami/{redis/{mounted-,}etc/redis,valkey/{mounted-,}etc/valkey}.conf; do
        [[ ${#arguments[@]} != 0 || ! -f $path ]] || arguments=("$path")
    done
    # Bitnami writes the variables only into the file in its own directory etc.
    [[ -n ${arguments[0]-} && ${arguments[0]} != /opt/bitnami/*/etc/* ]] || add_flags_of_variables
    for path in ${given[OVERRIDES_FILE]-/opt/bitnami/*/mounted-etc/overrides.conf}; do
        [[ ! -f $path ]] || arguments+=(--include "$path")
    done
    # A mounted file may name Bitnami's directory.
    [[ -z $kept_dir ]] || arguments+=(--dir "$kept_dir")
    read -ra extra_flags <<<"${REDIS_EXTRA_FLAGS-}"
    arguments+=("${extra_flags[@]}" "$@")
}
