name: Release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

env:
  REGISTRY: ghcr.io

jobs:
  # Each change is tried only with the two newest releases.
  upgrade:
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0
      - run: scripts/nightly.sh releases

  package:
    strategy:
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm]
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v4
      - name: The tag is the version of Cargo.toml
        run: grep --line-regexp --fixed-strings "version = \"${GITHUB_REF_NAME#v}\"" Cargo.toml
      - run: cargo install cargo-deb --locked --version 3.8.0
      - run: sudo apt-get update && sudo apt-get install --yes redis-tools nghttp2-client
      # The size of the programs depends on the compiler, so this is that of ci.yml.
      - run: rustup toolchain install 1.95 --component llvm-tools && rustup default 1.95
      - run: |
          RAFTKV_BIN=$(scripts/profile.sh)
          RAFTKV_BIN=$RAFTKV_BIN scripts/package.sh
          install -D --target-directory target/programs "$RAFTKV_BIN"/{srvraft,cltraft}
      - uses: actions/upload-artifact@v4
        with:
          name: dist-${{ runner.arch }}
          path: target/dist/*
      - uses: actions/upload-artifact@v4
        with:
          name: programs-${{ runner.arch }}
          path: target/programs/*

  images:
    needs: [package, upgrade]
    strategy:
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm]
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 30
    permissions:
      contents: read
      packages: write
    steps:
      - uses: actions/checkout@v4
      - run: docker login "$REGISTRY" --username "$GITHUB_ACTOR" --password-stdin <<<"$TOKEN"
        env:
          TOKEN: ${{ github.token }}
      - uses: actions/download-artifact@v4
        with:
          name: programs-${{ runner.arch }}
          path: target/programs
      - name: Push the images for this architecture, with the programs of the packages
        run: |
          images=$(scripts/release_images.sh target/programs "$REGISTRY/${GITHUB_REPOSITORY,,}" \
            "${GITHUB_REF_NAME#v}-${RUNNER_ARCH,,}" \
            --label "org.opencontainers.image.source=$GITHUB_SERVER_URL/$GITHUB_REPOSITORY")
          for image in $images; do
            docker push "$image"
          done

  chart:
    needs: images
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    permissions:
      contents: read
      packages: write
    steps:
      - uses: actions/checkout@v4
      - run: |
          docker login "$REGISTRY" --username "$GITHUB_ACTOR" --password-stdin <<<"$TOKEN"
          helm registry login "$REGISTRY" --username "$GITHUB_ACTOR" --password-stdin <<<"$TOKEN"
        env:
          TOKEN: ${{ github.token }}
      - name: Give each image one tag for both architectures, and push charts that name those tags
        run: |
          repository=$REGISTRY/${GITHUB_REPOSITORY,,} version=${GITHUB_REF_NAME#v}
          for target in server client redis; do
            image=$repository/$target:$version
            docker buildx imagetools create --tag "$image" "$image-x64" "$image-arm64"
            [[ $target != redis ]] || continue
            sed --in-place "s|^  $target: .*|  $target: $image|" kubernetes/chart/{values,Chart}.yaml
            grep --fixed-strings "$image" kubernetes/chart/values.yaml
          done
          sed --in-place --expression "s|^  registry: .*|  registry: $REGISTRY|" \
            --expression "s|^  repository: .*|  repository: ${GITHUB_REPOSITORY,,}/redis|" \
            kubernetes/redis-chart/values.yaml
          helm package kubernetes/chart kubernetes/redis-chart
          helm push "raftkv-$version.tgz" "oci://$repository/charts"
          helm push "raftkv-redis-$version.tgz" "oci://$repository/charts"

  publish:
    needs: [package, chart]
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@v4
        with:
          pattern: dist-*
          path: dist
          merge-multiple: true
      - run: gh release create "$GITHUB_REF_NAME" --draft --notes "See CHANGELOG.md." dist/*
        env:
          GH_TOKEN: ${{ github.token }}
          GH_REPO: ${{ github.repository }}
