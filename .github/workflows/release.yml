name: Release

on:
  push:
    tags: ["v*"]
  # A rehearsal. It pushes only to a registry inside the job, and creates no release.
  workflow_dispatch:

permissions:
  contents: read

env:
  REGISTRY: ${{ github.event_name == 'push' && 'ghcr.io' || 'localhost:5000' }}

jobs:
  version:
    runs-on: ubuntu-24.04
    timeout-minutes: 5
    steps:
      - uses: actions/checkout@v5
      - run: scripts/release_version.sh ${TAG:+"$TAG"}
        env:
          TAG: ${{ github.ref_type == 'tag' && github.ref_name || '' }}

  upgrade:
    needs: version
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0
      - run: .ci/run upgrade

  package:
    needs: version
    strategy:
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm]
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@v5
      - run: cargo install cargo-deb --locked --version 3.8.0
      - run: sudo apt-get update && sudo apt-get install --yes redis-tools nghttp2-client
      # The size of the programs depends on the compiler, so this is that of ci.yml.
      - run: rustup toolchain install 1.100 --component llvm-tools && rustup default 1.100
      - run: |
          python3 -m venv target/queues
          target/queues/bin/pip install --requirement tests/interop/redis/queues/requirements.txt
          RAFTKV_BIN=$(PATH=$PWD/target/queues/bin:$PATH scripts/profile.sh)
          RAFTKV_BIN=$RAFTKV_BIN scripts/package.sh
          install -D --target-directory target/programs "$RAFTKV_BIN"/{srvraft,cltraft}
      - name: Build and try the images, with the programs of the packages
        run: |
          repository=$REGISTRY/${GITHUB_REPOSITORY,,} tag=$(scripts/release_version.sh)-${RUNNER_ARCH,,}
          scripts/release_images.sh target/programs "$repository" "$tag" \
            --label "org.opencontainers.image.source=$GITHUB_SERVER_URL/$GITHUB_REPOSITORY"
          scripts/release_smoke.sh "$repository" "$tag"
          docker save --output "target/images-$RUNNER_ARCH.tar" "$repository"/{server,client,redis}:"$tag"
      - uses: actions/upload-artifact@v6
        with:
          name: dist-${{ runner.arch }}
          path: target/dist/*
      - uses: actions/upload-artifact@v6
        with:
          name: images-${{ runner.arch }}
          path: target/images-*.tar

  # Nothing is pushed before both architectures have passed.
  publish:
    needs: [package, upgrade]
    runs-on: ubuntu-24.04
    timeout-minutes: 20
    permissions:
      contents: write
      packages: write
    services:
      registry:
        image: registry:2
        ports: ["5000:5000"]
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0 # The other tags decide whether this release is the latest.
      - uses: actions/download-artifact@v7
        with:
          path: dist
          pattern: dist-*
          merge-multiple: true
      - uses: actions/download-artifact@v7
        with:
          path: images
          pattern: images-*
          merge-multiple: true
      - run: for file in images/*.tar; do docker load --input "$file"; done
      - if: github.event_name == 'push'
        run: |
          docker login "$REGISTRY" --username "$GITHUB_ACTOR" --password-stdin <<<"$TOKEN"
          helm registry login "$REGISTRY" --username "$GITHUB_ACTOR" --password-stdin <<<"$TOKEN"
        env:
          TOKEN: ${{ github.token }}
      - run: scripts/release_push.sh "$REGISTRY/${GITHUB_REPOSITORY,,}" x64 arm64
      - if: github.event_name == 'push'
        run: gh release create "$GITHUB_REF_NAME" --draft --notes "See CHANGELOG.md." dist/*
        env:
          GH_TOKEN: ${{ github.token }}
