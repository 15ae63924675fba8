# shellcheck shell=bash
# Builds the images from static binaries for this machine's architecture. Two builds of one commit
# have the same digest. Sourced by run.sh.
#
# A builder records its own time: in every file and folder that it makes, and in the image's
# configuration. So the files come in a tar archive with fixed times, which the Dockerfile unpacks.
# image_pin writes the configuration again without the times.

IMAGE_USER=65532

# The time for all files, in seconds since 1970: that of the commit.
image_epoch() {
    printf '%s\n' "${SOURCE_DATE_EPOCH:-$(git -C "$ROOT" log -1 --format=%ct 2>/dev/null || printf 0)}"
}

# The commit, and whether the tree differs from it.
image_revision() {
    local revision
    revision=$(git -C "$ROOT" rev-parse HEAD 2>/dev/null) || revision=unknown
    [[ $revision == unknown || -z $(git -C "$ROOT" status --porcelain 2>/dev/null) ]] || revision+=-dirty
    printf '%s\n' "$revision"
}

image_version() { sed -n '/^version = "\(.*\)"$/{s//\1/p;q}' "$ROOT/Cargo.toml"; }

# image_tar FILE USER FOLDER...: appends folders without anything that differs between builds.
image_tar() {
    tar --append --file "$1" --sort=name --format=gnu --mtime="@$(image_epoch)" \
        --owner="$2" --group="$2" --numeric-owner --mode=go-w "${@:3}"
}

# The folder with the files of an image.
image_folder() { printf '%s/images/%s\n' "$TARGET_DIR" "$1"; }

# image_dockerfile STAGE: this part of docker/Dockerfile. Its files come from an archive, and not
# from a build in a container.
image_dockerfile() {
    sed -n -e '/^ARG \(BASE\|DEBIAN\|REDIS_BASE\)=/p' -e "/^FROM .* AS $1\$/,/^\$/p" "$ROOT/docker/Dockerfile" |
        sed -e 's|^COPY --from=build /[a-z]* /$|ADD files.tar /|' -e '/^COPY /d'
}

# image_files BINARY server|client: packs the program, and for a node the folder of its data.
image_files() {
    local binary=$1 archive files
    archive=$(image_folder "$2")/files.tar
    mkdir -p "$(image_folder "$2")"
    image_dockerfile "$2" >"$(image_folder "$2")/Dockerfile"
    files=$(mktemp -d)
    mkdir -p "$files/usr/local/bin"
    install -m 755 "$binary" "$files/usr/local/bin/"
    chmod 755 "$files/usr" "$files/usr/local" "$files/usr/local/bin"
    rm -f "$archive"
    (cd "$files" && image_tar "$archive" 0 usr)
    # A new volume on /data gets the owner of this folder. (scratch has no chown.)
    if [[ ${binary##*/} == srvraft ]]; then
        mkdir -m 755 "$files/data"
        (cd "$files" && image_tar "$archive" "$IMAGE_USER" data)
    fi
    rm -rf "$files"
}

# image_build TAG server|client|redis ARGUMENT...
image_build() {
    local tag=$1 folder log
    folder=$(image_folder "$2")
    shift 2
    log=$(mktemp)
    docker build --build-arg "VERSION=$(image_version)" --build-arg "REVISION=$(image_revision)" "$@" \
        --tag "$tag" "$folder" >"$log" 2>&1 || {
        show_tail "$log" 40
        rm -f "$log"
        die "the image $tag could not be built" "docker's messages are above"
    }
    rm -f "$log"
    image_pin "$tag"
}

# image_pin TAG: removes the builder's times and the names of its containers from the image's
# configuration. The image's id is the digest of that text.
image_pin() {
    local tag=$1 work epoch config digest
    epoch=$(date --utc --date="@$(image_epoch)" +%Y-%m-%dT%H:%M:%SZ)
    work=$(mktemp -d)
    docker save "$tag" | tar --extract --directory "$work"
    config=$(sed 's/.*"Config":"\([^"]*\)".*/\1/' "$work/manifest.json")
    sed -e 's/"created":"[^"]*"/"created":"'"$epoch"'"/g' -e 's/"container":"[^"]*",//' \
        -e 's/"container_config":.*,"created":/"created":/' -e 's/"docker_version":"[^"]*",//' \
        -e 's/"Image":"sha256:[^"]*"/"Image":""/' "$work/$config" >"$work/pinned"
    digest=$(sha256sum <"$work/pinned")
    mv "$work/pinned" "$work/${digest%% *}.json"
    sed -i 's|"Config":"[^"]*"|"Config":"'"${digest%% *}.json"'"|' "$work/manifest.json"
    # Takes only the files that the manifest names. Other lists in the archive still name the old
    # configuration.
    (cd "$work" && sed 's/.*"Layers":\[\([^]]*\)\].*/\1/; s/"//g' manifest.json | tr , '\n' |
        tar --create --dereference --hard-dereference manifest.json "${digest%% *}.json" --files-from -) |
        docker load --quiet >/dev/null || die "docker does not take the image $tag back"
    rm -rf "$work"
    say "$tag is $(docker image inspect --format '{{.Id}}' "$tag")"
}

# The base of the client image: the wanted one, or scratch if it cannot be pulled.
client_base() {
    local base=${RAFTKV_CLIENT_BASE:-$(sed -n 's/^ARG BASE=//p' "$ROOT/docker/Dockerfile")}
    if [[ $base == scratch ]] || docker image inspect "$base" >/dev/null 2>&1 || docker pull "$base" >&2; then
        printf '%s\n' "$base"
    else
        complain "the image '$base' is not here and cannot be pulled: the client image is built on scratch"
        complain "(it works the same, but has no shell and no nc; RAFTKV_CLIENT_BASE names another base)"
        printf 'scratch\n'
    fi
}

# redis_image_files BINARIES [BASE]: the context of the image that takes Redis's place. Without BASE,
# its build pulls Debian and installs the client.
redis_image_files() {
    local folder files
    folder=$(image_folder redis)
    mkdir -p "$folder"
    if [[ -n ${2-} ]]; then
        image_dockerfile redis | sed "s|^ARG REDIS_BASE=.*|ARG REDIS_BASE=$2|"
    else
        image_dockerfile 'redis\(-base\)\?'
    fi >"$folder/Dockerfile"
    files=$(mktemp -d)
    "$ROOT/docker/redis/install.sh" "$1" "$files"
    rm -f "$folder/files.tar"
    (cd "$files" && image_tar "$folder/files.tar" 0 opt run.sh usr)
    rm -rf "$files"
}

images_build() {
    local binaries base
    binaries=$(build_static)
    base=$(client_base)
    image_files "$binaries/srvraft" server
    image_files "$binaries/cltraft" client
    say "building $SERVER_IMAGE"
    image_build "$SERVER_IMAGE" server
    say "building $CLIENT_IMAGE on $base"
    image_build "$CLIENT_IMAGE" client --build-arg "BASE=$base"
    # Removes the images that had these tags before. Images that a container uses stay.
    docker image prune --force --filter "label=$DOCKER_LABEL" >/dev/null || true
}
