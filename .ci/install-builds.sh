#!/usr/bin/env bash
# Builds what the stage `install` tries: cargo-deb, and the programs as `cargo install` makes them from the
# crate. Those go to target/installed/bin. What is up to date stays.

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

cargo package --locked --no-verify --allow-dirty --target-dir "$work"
crate=$(echo "$work"/package/raftkv-*.crate)
if tar --list --file "$crate" | grep -E '^[^/]*/(tests|scripts|fuzz|bench|\.cargo)/'; then
    fail "The crate has files that a user does not need."
fi
# The files of a crate have a fixed time, with which cargo would take an earlier build for this one.
tar --extract --touch --file "$crate" --directory "$work/package"
identity=$(sha256sum <"$crate")
[[ -f $built/identity && $(<"$built/identity") == "$identity" ]] && exit
rm -rf "$built"
# A user lacks the configuration of the repository.
cd "$work"
cargo install --debug --locked --root "$built" --target-dir "$ROOT/target/unoptimised" --path "${crate%.crate}"
printf '%s\n' "$identity" >"$built/identity"
