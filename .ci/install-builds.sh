#!/usr/bin/env bash
# Builds what the stage `install` tries: cargo-deb, and the programs as `cargo install` makes them from the
# packaged crates. Those go to target/installed/bin. What is up to date stays.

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

cargo package --workspace --exclude raftkv-sim --locked --no-verify --allow-dirty --target-dir "$work"
mkdir -p "$work/crates/.cargo"
for crate in "$work"/package/*.crate; do
    if tar --list --file "$crate" | grep -E '^[^/]*/((scripts|fuzz|bench|\.cargo)/|tests/(main\.rs|core|e2e|sim))'; then
        fail "$crate has files that a user does not need."
    fi
    # The files of a crate have a fixed time, with which cargo would take an earlier build for this one.
    tar --extract --touch --file "$crate" --directory "$work/crates"
done
identity=$(cat "$work"/package/*.crate | sha256sum)
[[ -f $built/identity && $(<"$built/identity") == "$identity" ]] && exit
rm -rf "$built"
# No registry has the crates, so the program's own finds the others through patches. A user lacks the
# configuration of the repository.
cd "$work/crates"
for crate in raftkv-[a-z]*; do
    printf 'patch.crates-io.%s.path = "%s"\n' "${crate%-*}" "$PWD/$crate"
done >.cargo/config.toml
cd raftkv-[0-9]*
cargo update --workspace
cargo install --debug --locked --root "$built" --target-dir "$ROOT/target/unoptimised" --path .
printf '%s\n' "$identity" >"$built/identity"
