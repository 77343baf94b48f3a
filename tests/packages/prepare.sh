#!/usr/bin/env bash
# Makes what the tests in this directory need: prepare.sh TOOLS BINARY. All but the release's files are kept for the next run.
set -euo pipefail
tools=$1 binary=$2
root=(); [ "$(id -u)" -eq 0 ] || root=(sudo)

# Unpacked, because installing the package would start a Prometheus server.
if [ ! -x "$tools/promtool" ] || [ ! -x "$tools/prometheus" ]; then (
  scratch=$(mktemp -d); trap 'rm -rf "$scratch"' EXIT; cd "$scratch"
  # Since Debian 13, promtool has a package of its own.
  fetch() { apt-get download prometheus promtool || apt-get download prometheus; }
  fetch || { "${root[@]}" apt-get update -q && fetch; }
  for package in ./*.deb; do dpkg-deb -x "$package" .; done
  mv usr/bin/promtool usr/bin/prometheus "$tools"
) fi

if [ "$(id -u)" -eq 0 ]; then # otherwise the tests in a bare root and under Podman are left out
  if [ ! -d "$tools/bare-root" ]; then
    rm -rf "$tools/bare-root.new"
    # The release of this machine, whose C library the binary needs. The namespace takes debootstrap's mounts with it.
    unshare --mount debootstrap --variant=minbase "$(. /etc/os-release && echo "$VERSION_CODENAME")" "$tools/bare-root.new"
    rm -f "$tools"/bare-root.new/var/cache/apt/archives/*.deb
    mv "$tools/bare-root.new" "$tools/bare-root"
  fi
  "$(dirname "$0")/prepare-systemd.sh" "$tools"
  [ -x "$tools/compose/bin/docker-compose" ] ||
    "$(command -v micromamba || command -v mamba || command -v conda)" create -y -q -p "$tools/compose" --override-channels -c conda-forge docker-compose=5.5.1
fi
"$(dirname "$0")/prepare-release.sh" "$tools" "$binary"
