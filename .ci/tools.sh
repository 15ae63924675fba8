# shellcheck shell=bash
# What the stages of .ci/run share. Each stage sources this file from the root of the repository.
#
# Packages of PyPI, conda-forge and crates.io go into target/tools, so they are always installed when
# they are missing. Debian's packages change the system, so they are installed only if CI is set. A tool that
# cannot be had fails the stage.

set -euo pipefail

TOOLS=$PWD/target/tools

step() { printf '\n==== %s (after %s s)\n' "$*" "$SECONDS"; }

fail() {
    printf '%s\n' "$@" >&2
    exit 1
}

# need_debian PACKAGE...
need_debian() {
    local package missing=() as_root=()
    for package in "$@"; do
        [[ $(dpkg-query --show --showformat='${db:Status-Status}' "$package" 2>/dev/null) == installed ]] ||
            missing+=("$package")
    done
    ((${#missing[@]} > 0)) || return 0
    [[ -n ${CI-} ]] || fail "This stage needs these Debian packages: ${missing[*]}" \
        "Install them, or set CI=1 to have them installed."
    ((EUID == 0)) || as_root=(sudo)
    "${as_root[@]}" apt-get update -qq
    # Some packages would start a service, unless a policy forbids it. A machine's own policy stays.
    local policy=/usr/sbin/policy-rc.d is_ours='' status=0
    if [[ ! -e $policy ]]; then
        is_ours=1
        printf '#!/bin/sh\nexit 101\n' | "${as_root[@]}" install -m 755 /dev/stdin "$policy"
    fi
    "${as_root[@]}" env DEBIAN_FRONTEND=noninteractive \
        apt-get install -y -qq --no-install-recommends "${missing[@]}" >/dev/null || status=$?
    [[ -z $is_ours ]] || "${as_root[@]}" rm "$policy"
    return "$status"
}

# is_installed DIRECTORY PACKAGE...: whether an earlier run has installed exactly these packages there.
is_installed() { [[ -f $1/packages && $(<"$1/packages") == "${*:2}" ]]; }

# need_pypi NAME REQUIREMENT...: makes the virtual environment $TOOLS/NAME.
need_pypi() {
    local directory=$TOOLS/$1
    shift
    is_installed "$directory" "$@" && return
    python3 -c 'import ensurepip' 2>/dev/null || need_debian python3-venv
    python3 -m venv --clear "$directory"
    "$directory/bin/pip" install --quiet --disable-pip-version-check "$@"
    printf '%s\n' "$*" >"$directory/packages"
}

# need_conda NAME PACKAGE...: installs programs of conda-forge into $TOOLS/NAME/bin.
need_conda() {
    local directory=$TOOLS/$1
    shift
    is_installed "$directory" "$@" && return
    command -v micromamba >/dev/null || fail "This stage needs micromamba, to install: $*"
    rm -rf "$directory"
    micromamba create --yes --quiet --prefix "$directory" --channel conda-forge "$@"
    printf '%s\n' "$*" >"$directory/packages"
}

# need_debian_source PACKAGE VERSION SHA256: unpacks the upstream archive of a source package into
# $TOOLS/PACKAGE-VERSION. It uses a list of sources of its own, so the system stays as it is.
need_debian_source() {
    local directory=$TOOLS/$1-$2 work=$TOOLS/$1-download
    is_installed "$directory" "$3" && return
    rm -rf "$directory" "$work"
    mkdir -p "$directory" "$work/lists/partial" "$work/sources"
    local system
    system=$(sed -n 's/^ID=//p' /etc/os-release)
    sed 's/^Types: .*/Types: deb-src/' "/etc/apt/sources.list.d/$system.sources" >"$work/sources/own.sources"
    local apt=(apt-get -qq -o Dir::Etc::sourcelist=/dev/null -o "Dir::Etc::sourceparts=$work/sources"
        -o "Dir::State::lists=$work/lists" -o Dir::Cache::pkgcache= -o Dir::Cache::srcpkgcache=)
    "${apt[@]}" update
    (cd "$work" && "${apt[@]}" source --download-only "$1")
    sha256sum --check --quiet <<<"$3  $work/${1}_$2.orig.tar.gz"
    tar -xzf "$work/${1}_$2.orig.tar.gz" -C "$directory" --strip-components 1
    rm -rf "$work"
    printf '%s\n' "$3" >"$directory/packages"
}

# need_crate NAME VERSION: installs a program of crates.io into $TOOLS/NAME/bin. It runs for a moment, so
# optimising it would take longer.
need_crate() {
    local directory=$TOOLS/$1
    is_installed "$directory" "$2" && return
    CARGO_PROFILE_DEV_DEBUG=0 cargo install --quiet --debug --locked --root "$directory" --version "$2" "$1"
    printf '%s\n' "$2" >"$directory/packages"
}

# e2e_tests ARGUMENT...: runs the end-to-end tests that match. A filter that matches nothing must not pass
# for a check.
e2e_tests() {
    cargo test --test e2e -- --list "$@" | grep ': test$' >/dev/null || fail "No test matches: $*"
    cargo test --test e2e -- "$@"
}
