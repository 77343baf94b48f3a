#!/usr/bin/env bash
# drop-in-layer.sh TOOLS: installs the drop-in image's Debian packages into TOOLS/drop-in-layer, an overlay of the bare root.
set -euo pipefail
tools=$(realpath "$1") list=$(realpath "$(dirname "$0")/../../scripts/packaging/container/drop-in/packages.txt")
layer=$tools/drop-in-layer scratch=$tools/drop-in-layer.new
! cmp -s "$list" "$layer/packages.txt" || exit 0
rm -rf "$scratch"
mkdir -p "$scratch"/{upper/debs/partial,work,root}
cd "$scratch"
download() {
  xargs apt-get install -y -q --no-install-recommends --download-only -o Dir::State::status="$tools/bare-root/var/lib/dpkg/status" \
    -o Dir::Cache::archives="$scratch/upper/debs" -o Dir::Cache::pkgcache= -o Debug::NoLocking=true <"$list"
}
download || { apt-get update -q && download; }
unshare --mount --net sh -ec 'mount -t overlay overlay -o "lowerdir=$1/bare-root,upperdir=upper,workdir=work" root
  chroot root sh -ec "DEBIAN_FRONTEND=noninteractive dpkg --force-unsafe-io -i /debs/*.deb; rm -r /debs"' sh "$tools"
cp "$list" upper/
rm -rf "$layer"
mv upper "$layer"
rm -rf "$scratch"
