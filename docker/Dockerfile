# Builds both images without cargo, from the root of the repository:
#   docker build --file docker/Dockerfile --target server --tag localhost:5001/servidor:latest .
#   docker build --file docker/Dockerfile --target client --tag localhost:5001/cliente:latest .
# `docker compose --file docker/compose.yaml up` does this by itself. ./run.sh makes the same images from
# binaries that cargo has built: see image_dockerfile in scripts/image.sh.
# `docker buildx imagetools inspect rust:1-alpine` prints the digest of a newer image.
ARG RUST=rust:1.100-alpine3.24@sha256:8d0e82abfdf9a38071e07cabc5afba4ddbe077631a80e4e742a760c38beadc33
ARG BASE=alpine:3.24@sha256:f59abe656b692d901e184be3445e084786602108599d2a51d229c0f5a48c71bf

FROM ${RUST} AS build
WORKDIR /raftkv
COPY Cargo.toml Cargo.lock build.rs ./
COPY .cargo .cargo
COPY src src
# For --version, because the context has no repository: --build-arg REVISION=$(git rev-parse --short=12
# HEAD)
ARG REVISION
# Builds for the architecture of the image. --target keeps crt-static away from procedural macros, which
# do not support it.
RUN target=$(rustc -vV | sed -n 's/^host: //p') \
    && RAFTKV_COMMIT="$REVISION" RUSTFLAGS="-C target-feature=+crt-static" \
        cargo build --profile static --locked --bins --target "$target" \
    && mkdir -p /server/usr/local/bin /client/usr/local/bin /data \
    && cp "target/$target/static/srvraft" /server/usr/local/bin/ \
    && cp "target/$target/static/cltraft" /client/usr/local/bin/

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
