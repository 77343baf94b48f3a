#!/usr/bin/env bash
# Makes the files of a release in TOOLS/release: prepare-release.sh TOOLS BINARY. Helm comes from tests/kubernetes/prepare.sh.
# Only root gets the images. Their base is the bare root, so the tests need no registry.
set -euo pipefail
tools=$(realpath "$1") here=$(dirname "$(realpath "$0")")
release=("$here/../../scripts/packaging/release.sh" --complete --binary "$2" --output "$tools/release")
export PATH=$PATH:$tools/kubernetes/bin
rm -rf "$tools/release" "$tools/podman"
if [ "$(id -u)" -eq 0 ]; then
  "$here/with-podman.sh" "$tools/podman" bash -eo pipefail -c 'tar -C "$0" -c . | podman import --quiet - bare-root; "$@"' \
    "$tools/bare-root" "${release[@]}" --base-image bare-root
else
  "${release[@]}" --no-images
fi
ln -f "$tools"/release/*.deb "$tools/corelog.deb"
