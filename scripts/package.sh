#!/usr/bin/env bash
# Builds a release for this machine's architecture into target/dist, and prints that directory:
#
#   raftkv-VERSION-linux-ARCH.tar.gz   static binaries, manual pages, completions and the systemd unit
#   raftkv_VERSION-1_ARCH.deb          the same as a Debian package
#   SHA256SUMS-ARCH                    for sha256sum --check
#
# It needs cargo-deb: cargo install cargo-deb --locked. DEBFULLNAME and DEBEMAIL name the package's
# maintainer, who is otherwise the author of the commit. RAFTKV_BIN names programs that are built already.

set -euo pipefail
ROOT=$(cd "$(dirname "${BASH_SOURCE[0]}")/.." && pwd)
# shellcheck source=scripts/common.sh
source "$ROOT/scripts/common.sh"
# shellcheck source=scripts/image.sh
source "$ROOT/scripts/image.sh"

cd "$ROOT"
umask 022
cargo deb --version >/dev/null 2>&1 || die "cargo-deb is missing" "cargo install cargo-deb --locked"
programs=${RAFTKV_BIN:-$(build_static)}
version=$(image_version)
architecture=$(dpkg --print-architecture 2>/dev/null || uname -m)
maintainer="${DEBFULLNAME:-$(git log -1 --format=%an)} <${DEBEMAIL:-$(git log -1 --format=%ae)}>"
SOURCE_DATE_EPOCH=$(image_epoch)
export SOURCE_DATE_EPOCH

# Cargo.toml names this directory for cargo-deb, so it does not follow CARGO_TARGET_DIR.
staged=$ROOT/target/staged
dist=$TARGET_DIR/dist
rm -rf "$staged" "$dist"
mkdir -p "$staged"/raftkv/{man,completions,systemd} "$dist"

files=$staged/raftkv
for program in srvraft cltraft; do
    install -m 755 "$programs/$program" "$files/"
    "$programs/cltraft" man "$program" >"$files/man/$program.1"
    "$programs/cltraft" completion bash "$program" >"$files/completions/$program.bash"
    "$programs/cltraft" completion zsh "$program" >"$files/completions/_$program"
    "$programs/cltraft" completion fish "$program" >"$files/completions/$program.fish"
done
install -m 644 README.md CHANGELOG.md LICENSE "$files/"
install -m 644 packaging/debian/raftkv.service "$files/systemd/"
install -m 600 packaging/debian/default "$files/systemd/"

name=raftkv-$version-linux-$architecture
image_tar "$dist/$name.tar" 0 --directory "$staged" --transform "s/^raftkv/$name/" raftkv
gzip --best --no-name "$dist/$name.tar"

printf 'raftkv (%s-1) unstable; urgency=medium\n\n  * Release %s. See CHANGELOG.md.\n\n -- %s  %s\n' \
    "$version" "$version" "$maintainer" "$(date --utc --rfc-email --date "@$SOURCE_DATE_EPOCH")" \
    >"$staged/changelog"
cargo deb --no-build --no-strip --locked --maintainer "$maintainer" --output "$dist/" >&2

(cd "$dist" && sha256sum -- *.tar.gz *.deb >"SHA256SUMS-$architecture")
printf '%s\n' "$dist"
