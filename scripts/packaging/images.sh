#!/usr/bin/env bash
# Builds all images of the Dockerfile with Podman, for the architecture of a ready program, into one archive for `docker load`.
#   images.sh [--base-image NAME] BINARY DIR      writes the archive into DIR, and prints its path
#   images.sh [--base-image NAME] --check ARCH    only says why this machine cannot build for x86_64 or aarch64, if so
#     --base-image NAME    a Debian image in Podman's storage. Without it, the Dockerfile's is pulled
# The images stay in Podman's storage, as corelog:VERSION and corelog-TARGET:VERSION.
set -euo pipefail
# shellcheck source=scripts/packaging/contents.sh
. "$(dirname "$(readlink -f "$0")")/contents.sh"
usage() { sed -n '2,/^set /s/^# //p' "$0" >&2; exit 2; }
dockerfile=$packaging/container/Dockerfile
base=$(sed -n 's/^ARG BASE_IMAGE=//p' "$dockerfile") pull=always
if [ "${1:-}" = --base-image ] && [ $# -ge 2 ]; then base=$2 pull=never; shift 2; fi
[ $# -eq 2 ] || usage

# find_base ARCHITECTURE: prints the id of the base image, once a program of it has run here
find_base() {
  local wanted id actual hint=''
  wanted=$(debian_architecture "$1")
  [ -n "$wanted" ] || usage
  need podman podman
  if [ $pull = always ]; then id=$(podman pull --quiet --platform "linux/$wanted" "$base") || fail "Podman cannot pull $base"
  else id=$base; fi
  actual=$(podman image inspect --format '{{.Architecture}} {{.Id}}' "$id") || fail "Podman does not have the image $base"
  [ "${actual% *}" = "$wanted" ] || fail "$base is an image for ${actual% *}, not for $wanted"
  is_native "$1" || hint=". It needs an emulator that the kernel knows: apt install qemu-user-static"
  podman run --rm --pull=never --network none "${actual#* }" true || fail "Podman cannot run $base for $wanted$hint"
  echo "${actual#* }"
}

if [ "$1" = --check ]; then find_base "$2" >/dev/null; exit; fi
need readelf binutils
binary=$(realpath -e "$1") output=$(realpath -e "$2")
architecture=$(architecture_of "$binary")
version=$(version_of "$binary")
base_id=$(find_base "$architecture")
platform=$(debian_architecture "$architecture")

scratch=$(mktemp -d); trap 'rm -rf "$scratch"' EXIT
mkdir "$scratch/binary"
strip='strip'; is_native "$architecture" || strip=$architecture-linux-gnu-strip
"$strip" -o "$scratch/binary/corelog" "$binary"
[ ! -f "${binary%/*}/bench" ] || "$strip" -o "$scratch/binary/bench" "${binary%/*}/bench"

names=()
# The stages that name a user are the images.
for target in $(awk '$1 == "FROM" {stage = $4} $1 == "USER" && !seen[stage]++ {print stage}' "$dockerfile"); do
  # Docker shows a name of this registry without its prefix.
  name=docker.io/library/corelog choice=()
  [ "$target" = corelog ] || name+=-$target choice=(--target "$target")
  names+=("$name:$version")
  # Only Docker's format has a health check.
  podman build --format docker --pull=never --network host --platform "linux/$platform" --build-arg "BASE_IMAGE=$base_id" \
    --build-context "binary=$scratch/binary" "${choice[@]}" --tag "$name:$version" --file "$dockerfile" "$packaging/../.." \
    >"$scratch/log" 2>&1 || { tail -n 30 "$scratch/log" >&2; fail "the build of the target $target for $platform failed"; }
done

# One archive holds the shared layers once. Podman 4.3 cannot load several images from a compressed one.
archive=corelog-$version-images-$platform.tar
podman save --quiet --multi-image-archive --output "$scratch/$archive" "${names[@]}"
mv "$scratch/$archive" "$output"
echo "$output/$archive"
