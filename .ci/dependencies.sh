# shellcheck shell=bash
# Keeps the compiled dependencies of target/ in the cache, and nothing of this repository's own packages.
# Cargo checks what is restored as it checks any earlier build. Sourced after .ci/tools.sh.

dependencies_archive() {
    printf '%s.tar\n' "$(cache_path dependencies "$(compilers && cat Cargo.lock)")"
}

# Creates target/, whole or not at all.
restore_dependencies() {
    local archive
    archive=$(dependencies_archive)
    rm -rf target.partial
    mkdir target.partial
    if [[ -f $archive ]] && tar --extract --file "$archive" --directory target.partial; then
        mv target.partial target
        printf 'The dependencies come from %s\n' "$archive"
    else
        rm -rf target.partial
        printf 'The cache in %s has no dependencies for this compiler and Cargo.lock\n' "$CACHE"
    fi
}

# Lists the directory of each package, relative to target/.
list_dependencies() {
    (
        cd target || exit
        shopt -s nullglob
        printf '%s\n' {.,*,tmp/*}/{debug,static}/build/*
    ) | grep -vE '/(raftkv(-[^/]*)?|redis-rs-lock)$'
}

# No build may run meanwhile.
save_dependencies() {
    local archive partial
    archive=$(dependencies_archive)
    mkdir -p "$CACHE" && partial=$(mktemp "$archive.XXXXXX") || return
    # Cargo compares the times of files, and only this format keeps their fractions of a second.
    list_dependencies | tar --create --format=posix --file "$partial" --directory target --files-from - &&
        sync "$partial" && mv "$partial" "$archive" && return
    rm -f "$partial"
    return 1
}
