#!/usr/bin/env bash
# Format, linters, documentation and dependencies.

# shellcheck source=.ci/tools.sh
source .ci/tools.sh

# These tests of `cargo test` only read the sources, so they need not wait for the library to compile.
step "lengths of lines and functions"
mkdir -p target
CARGO_MANIFEST_DIR=$PWD rustc --edition 2024 --test tests/repo/tidy.rs -o target/tidy
target/tidy --quiet

step "tools"
need_debian shellcheck
need_linters
need_conda actionlint actionlint=1.7.12
PATH=$PATH:$TOOLS/actionlint/bin

step "cargo fmt"
cargo fmt --check
cargo fmt --manifest-path bench/Cargo.toml --check

step "shellcheck"
mapfile -t scripts < <(git ls-files .ci/run '*.sh')
# grep -q exits at its first match. With pipefail, the command that still writes to it sometimes fails.
if grep -nE '\| *grep -[a-zA-Z]*q' "${scripts[@]}"; then
    fail "Read to the end instead: grep ... >/dev/null"
fi
shellcheck --external-sources "${scripts[@]}"

step "ruff"
ruff check --no-cache

step "mypy"
mypy --strict --cache-dir=/dev/null scripts/*.py

step "actionlint"
actionlint

step "cargo clippy"
cargo clippy --all-targets --test e2e -- -D warnings
# With the profile of Cargo.toml, the benchmark reuses its dependencies.
CARGO_PROFILE_DEV_LTO=off CARGO_PROFILE_DEV_DEBUG=false \
    cargo clippy --examples --manifest-path bench/Cargo.toml --target-dir target -- -D warnings

step "the client library alone"
client=(--package raftkv --package raftkv-client --no-default-features)
cargo clippy "${client[@]}" --lib -- -D warnings
RUSTDOCFLAGS="-D warnings" cargo doc "${client[@]}" --no-deps
needed=$(cargo tree "${client[@]}" --edges normal --prefix none)
if grep -E '^raftkv-(wal|search|node) ' <<<"$needed"; then fail "The client library does not need these."; fi

# The advisories change without a commit, so .ci/advisories.sh checks them every night.
step "cargo deny"
cargo deny check licenses bans sources
