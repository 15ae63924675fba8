#!/usr/bin/env bash
# images.sh PREFIX BINARIES: builds the images of this test without a registry.
#
#   PREFIX-base       stands for the Dockerfile's stage `redis-base`, with this machine's programs
#   PREFIX-raftkv     the Dockerfile's stage `redis` on that base
#   PREFIX-original   stands for the images of Redis and Valkey, with REDIS_SERVER and VALKEY_SERVER

set -euo pipefail

HERE=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
ROOT=$(cd "$HERE/../../../.." && pwd)
# shellcheck source=scripts/common.sh
source "$ROOT/scripts/common.sh"
# shellcheck source=scripts/image.sh
source "$ROOT/scripts/image.sh"

PREFIX=$1 BINARIES=$2
FILES=$(mktemp -d)
trap 'rm -rf "$FILES"' EXIT
umask 022

# add_libraries PROGRAM: a static program has none.
add_libraries() {
    local library
    for library in $(ldd "$1" 2>/dev/null | grep -o '/[^ ]*' || true); do
        # Programs of conda-forge look beside their own directory.
        if [[ $library == */bin/../lib/* ]]; then
            install -D "$library" "$FILES/usr/local/lib/${library##*/}"
        elif [[ ! -e $FILES$library ]]; then
            install -D "$library" "$FILES$library"
        fi
    done
}

add_program() {
    install -D "$1" "$FILES$2"
    add_libraries "$1"
}

# import_files TAG ARGUMENT...
import_files() {
    tar --create --directory "$FILES" --owner 0 --group 0 . |
        docker import --change 'ENV PATH=/usr/local/bin:/usr/bin' "${@:2}" - "$1" >/dev/null
}

chmod 755 "$FILES"
for program in bash cat chown find grep haproxy mkdir mv redis-cli rm sed setpriv sh sha256sum sleep test true; do
    add_program "$(PATH=/usr/bin:/usr/sbin type -P "$program")" "/usr/bin/$program"
done
add_libraries "$BINARIES/srvraft"
add_libraries "$BINARIES/cltraft"
ln -s usr/bin "$FILES/bin"
mkdir "$FILES/etc" "$FILES/run"
mkdir -m 1777 "$FILES/data" "$FILES/run/valkey" "$FILES/tmp"
printf '%s\n' root:x:0:0::/:/bin/sh redis:x:999:999::/data:/bin/sh >"$FILES/etc/passwd"
printf '%s\n' root:x:0: redis:x:999: >"$FILES/etc/group"
import_files "$PREFIX-base" --change 'CMD ["haproxy", "-f", "/usr/local/etc/haproxy/haproxy.cfg"]'

redis_image_files "$BINARIES" "$PREFIX-base"
docker build --quiet --force-rm --tag "$PREFIX-raftkv" "$(image_folder redis)" >/dev/null

add_program "$REDIS_SERVER" /usr/local/bin/redis-server
add_program "$VALKEY_SERVER" /usr/local/bin/valkey-server
ln -s redis-cli "$FILES/usr/bin/valkey-cli"
install "$HERE/original-entrypoint.sh" "$FILES/entrypoint"
import_files "$PREFIX-original" --change 'ENTRYPOINT ["/entrypoint"]' --change 'CMD ["redis-server"]' \
    --change 'WORKDIR /data' --change 'VOLUME /data'
