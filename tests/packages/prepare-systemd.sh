#!/usr/bin/env bash
# Makes a copy of the bare root that can boot, with systemd, rpm and the Kerberos library: prepare-systemd.sh TOOLS
set -euo pipefail
tools=$(realpath "$1")
[ ! -x "$tools/systemd-root/usr/bin/rpm" ] || exit 0
new=$tools/systemd-root.new archives=/var/cache/apt/archives
rm -rf "$new"
cp -a "$tools/bare-root" "$new"
# This machine's apt knows how to reach a mirror; the root's status file tells it what is missing.
fetch() {
  apt-get install -y -q --download-only --no-install-recommends -o Dir::State::status="$new/var/lib/dpkg/status" \
    -o Dir::Cache="$new/var/cache/apt" systemd rpm libgssapi-krb5-2
}
fetch || { apt-get update -q && fetch; }
unshare --mount --net --pid --fork --mount-proc="$new/proc" chroot "$new" \
  sh -ec "dpkg --force-depends --unpack $archives/*.deb; dpkg --configure -a; apt-get clean"
rm -rf "$tools/systemd-root"
mv "$new" "$tools/systemd-root"
