#!/bin/sh
# install.sh PROGRAMS ROOT: lays out raftkv's files of the image `redis` below ROOT. The stage `build`
# of the Dockerfile has no bash.
set -eu

here=$(dirname "$0")
bin=$2/usr/local/bin
umask 022
mkdir -p "$bin" "$2/usr/local/libexec" "$2/usr/bin"
install -m 755 "$1/srvraft" "$1/cltraft" "$here/docker-entrypoint.sh" "$bin/"
install -m 755 "$here/valkey-cli.sh" "$bin/valkey-cli"
install -m 644 "$here/bitnami.sh" "$2/usr/local/libexec/"
ln -s /usr/bin/redis-cli "$bin/redis-cli"
# Like Alpine's sh, bash replaces itself with the command of `sh -c`. Debian's sh would stay process 1,
# and keep the signal of `docker stop` from the server.
ln -s bash "$2/usr/bin/sh"
ln -s bash "$2/usr/bin/ash"
for name in redis-server valkey-server; do
    install -m 755 "$here/redis-server.sh" "$bin/$name"
    ln -s ../bin/srvraft "$2/usr/local/libexec/$name"
done
# Services of Bitnami's image pass their flags to one of these scripts.
for script in run.sh opt/bitnami/scripts/redis/run.sh opt/bitnami/scripts/valkey/run.sh; do
    mkdir -p "$(dirname "$2/$script")"
    ln -s /usr/local/bin/redis-server "$2/$script"
done
