#!/usr/bin/env bash
# Builds what the stage `install` tries: cargo-deb, and the programs as `cargo install` makes them from the
# repository and from the crate. Those go to target/installed/{git,crate}/bin. What is up to date stays.

# shellcheck source=.ci/tools.sh
source .ci/tools.sh

need_crate cargo-deb 3.8.0

ROOT=$PWD
built=$ROOT/target/installed
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

# Other stages build the same with optimisation, so here that is turned off. The dependencies are then those
# of scripts/releases.sh.
export CARGO_PROFILE_DEV_OPT_LEVEL=0

# cargo_install NAME IDENTITY ARGUMENT...: runs outside of the repository, whose configuration a user lacks.
cargo_install() {
    [[ -f $built/$1/identity && $(<"$built/$1/identity") == "$2" ]] && return
    rm -rf "${built:?}/$1"
    (cd "$work" && cargo install --debug --locked --root "$built/$1" --target-dir "$ROOT/target/unoptimised" "${@:3}")
    printf '%s\n' "$2" >"$built/$1/identity"
}

cargo_install git "$(git rev-parse HEAD)" --git "file://$ROOT"

cargo package --locked --no-verify --allow-dirty --target-dir "$work"
crate=$(echo "$work"/package/raftkv-*.crate)
if tar --list --file "$crate" | grep -E '^[^/]*/(tests|scripts|fuzz|bench)/'; then
    fail "The crate has files that a user does not need."
fi
# The files of a crate have a fixed time, with which cargo would take an earlier build for this one.
tar --extract --touch --file "$crate" --directory "$work/package"
cargo_install crate "$(sha256sum <"$crate")" --path "${crate%.crate}"
