# Builds the images without cargo, from the root of the repository:
#   docker build --file docker/Dockerfile --target server --tag localhost:5001/servidor:latest .
#   docker build --file docker/Dockerfile --target client --tag localhost:5001/cliente:latest .
#   docker build --file docker/Dockerfile --target redis --tag raftkv-redis .
# `docker compose --file docker/compose.yaml up` builds the first two. ./run.sh makes the same images from
# binaries that cargo has built: see image_dockerfile in scripts/image.sh.
# `docker buildx imagetools inspect rust:1-alpine` prints the digest of a newer image.
ARG RUST=rust:1.100-alpine3.24@sha256:8d0e82abfdf9a38071e07cabc5afba4ddbe077631a80e4e742a760c38beadc33
ARG BASE=alpine:3.24@sha256:f59abe656b692d901e184be3445e084786602108599d2a51d229c0f5a48c71bf
ARG DEBIAN=debian:12-slim
ARG REDIS_BASE=redis-base

FROM ${RUST} AS build
WORKDIR /raftkv
COPY Cargo.toml Cargo.lock build.rs ./
COPY src src
# Cargo reads the manifest of every member of the workspace.
COPY tests/sim/Cargo.toml tests/sim/
# For --version, because the context has no repository: --build-arg REVISION=$(git rev-parse --short=12
# HEAD)
ARG REVISION
# Builds for the architecture of the image. --target keeps crt-static away from procedural macros, which
# do not support it. The other flags save padding, as in scripts/common.sh.
RUN target=$(rustc -vV | sed -n 's/^host: //p') \
    && RAFTKV_COMMIT="$REVISION" RUSTFLAGS="-C target-feature=+crt-static \
        -C llvm-args=-align-all-functions=2 -C llvm-args=-max-bytes-for-alignment=3" \
        cargo build --profile static --locked --bins --target "$target" \
    && mkdir -p /server/usr/local/bin /client/usr/local/bin /data \
    && cp "target/$target/static/srvraft" /server/usr/local/bin/ \
    && cp "target/$target/static/cltraft" /client/usr/local/bin/
COPY docker/redis docker/redis
RUN sh docker/redis/install.sh target/*/static /redis

FROM scratch AS server
COPY --from=build /server /
COPY --from=build --chown=65532:65532 /data /data
# Port 6100 is for HTTP only: browsers refuse 6000.
ENV PATH=/usr/local/bin RAFTKV_HTTP=0.0.0.0:6100
WORKDIR /
USER 65532:65532
VOLUME /data
EXPOSE 6000 6100
ENTRYPOINT ["srvraft"]
ARG VERSION=unknown
ARG REVISION=unknown
LABEL app=raftkv \
    org.opencontainers.image.title=raftkv-server \
    org.opencontainers.image.description="A node of raftkv, a key/value store replicated by Raft" \
    org.opencontainers.image.licenses=MIT \
    org.opencontainers.image.version="$VERSION" \
    org.opencontainers.image.revision="$REVISION"

FROM ${BASE} AS client
COPY --from=build /client /
ENV PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin
WORKDIR /
USER 65532:65532
EXPOSE 7000
ENTRYPOINT ["cltraft"]
ARG VERSION=unknown
ARG REVISION=unknown
LABEL app=raftkv \
    org.opencontainers.image.title=raftkv-client \
    org.opencontainers.image.description="The client of raftkv that verifies what it reads" \
    org.opencontainers.image.licenses=MIT \
    org.opencontainers.image.version="$VERSION" \
    org.opencontainers.image.revision="$REVISION"

# The user has the number that it has in the images of Redis and Valkey, whose volumes this one opens.
# Everybody may write to a new /data and to the directory for sockets, because a service may name
# any user.
FROM ${DEBIAN} AS redis-base
RUN groupadd --system --gid 999 redis \
    && useradd --system --uid 999 --gid 999 --home-dir /data redis \
    && groupadd --system --non-unique --gid 999 valkey \
    && useradd --system --non-unique --uid 999 --gid 999 --home-dir /data valkey \
    && install --directory --owner 999 --group 999 --mode 1777 /data /run/valkey \
    && apt-get update && apt-get install --yes --no-install-recommends redis-tools \
    && rm -rf /var/lib/apt/lists/*

# Takes the place of the images `redis` and `valkey/valkey`. Like those, it starts as root, so that it
# can own a bind mount. docker/redis/redis-server.sh then drops the privileges.
# It lacks the label app=raftkv, or `./run.sh down` would remove the containers of applications.
FROM ${REDIS_BASE} AS redis
COPY --from=build /redis /
ENV PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin \
    RAFTKV_PROTECTED_MODE=no RAFTKV_SERVERS=127.0.0.1:6379
WORKDIR /data
VOLUME /data
EXPOSE 6379
ENTRYPOINT ["docker-entrypoint.sh"]
CMD ["redis-server"]
ARG VERSION=unknown
ARG REVISION=unknown
LABEL org.opencontainers.image.title=raftkv-redis \
    org.opencontainers.image.description="raftkv in the place of a Redis or Valkey container" \
    org.opencontainers.image.licenses=MIT \
    org.opencontainers.image.version="$VERSION" \
    org.opencontainers.image.revision="$REVISION"
