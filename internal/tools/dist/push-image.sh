#!/usr/bin/env bash
# Pushes IMAGE:TAG as a multi-platform image, made from the Linux archives of `make dist`. The
# Dockerfile runs no command, so Buildah needs neither a daemon nor emulation.
#
#   push-image.sh IMAGE TAG ARCHIVE...
set -euo pipefail
image=$1:$2
version=$2
shift 2
work=$(mktemp -d)
buildah() { command buildah --root "$work/storage" --runroot "$work/run" --storage-driver vfs "$@"; }
# Without root, the storage contains files of other user IDs, which only Buildah can delete.
trap 'buildah rmi --all --force >/dev/null || true; rm -rf "$work"' EXIT

for archive; do
  folder=$(basename "$archive" .tar.gz)
  tar -xzpf "$archive" -C "$work" "$folder"/{coordd,LICENSE,THIRD-PARTY-LICENSES}
  mkdir -m 0700 "$work/$folder/data"
  buildah build --quiet --platform "linux/${folder##*-}" --manifest "$image" --build-arg VERSION="$version" \
    --timestamp "$(date -r "$work/$folder/coordd" +%s)" --file "$PWD/deploy/compose/Dockerfile" "$work/$folder"
done
buildah manifest push --quiet --all "$image" "docker://$image"
