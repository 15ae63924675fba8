# shellcheck shell=bash
# The cache that all checkouts of one user share. It may be deleted whenever nothing runs. Sourced, never run.

CACHE=${CI_CACHE:-${XDG_CACHE_HOME:-$HOME/.cache}/raftkv-ci}
CACHE_UNUSED_DAYS_MAX=30

# cache_path NAME KEY: the key has everything on which the contents depend.
cache_path() { printf '%s/%s-%.16s\n' "$CACHE" "$1" "$(sha256sum <<<"$(uname -m) $2")"; }

compilers() { rustc -vV && cc --version; }

# cached LINK KEY FUNCTION ARGUMENT...: links to a directory of the cache. If that is missing, it is filled by
# `FUNCTION DIRECTORY ARGUMENT...`. Never call this in a condition, where bash ignores the function's errors.
#
# Environments of Python and conda cannot be renamed. So a directory is filled in place, and counts only once
# its marker is written.
cached() {
    local link=$1 directory
    directory=$(cache_path "${link##*/}" "$2")
    mkdir -p "$CACHE" "${link%/*}"
    (
        set -e
        flock 9
        if [[ ! -e $directory/.complete ]]; then
            rm -rf "$directory"
            "$3" "$directory" "${@:4}" 9>&-
            sync --file-system "$directory"
        fi
        touch "$directory/.complete"
        if [[ ! $link -ef $directory ]]; then
            rm -rf "$link"
            ln --symbolic "$directory" "$link"
        fi
    ) 9>"$directory.lock"
}

prune_cache() {
    local marker
    find "$CACHE" -mindepth 2 -maxdepth 2 -name .complete -mtime "+$CACHE_UNUSED_DAYS_MAX" |
        while read -r marker; do rm -rf "$marker" "${marker%/*}"{,.lock}; done
    find "$CACHE" -maxdepth 1 -name 'dependencies-*.tar*' -mtime "+$CACHE_UNUSED_DAYS_MAX" -delete
}
