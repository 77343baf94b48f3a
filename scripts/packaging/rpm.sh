#!/usr/bin/env bash
# Builds the RPM package of a ready binary and prints its path.
#   rpm.sh BINARY DIR
set -euo pipefail
# shellcheck source=scripts/packaging/contents.sh
. "$(dirname "$(readlink -f "$0")")/contents.sh"
[ $# -eq 2 ] || { echo "usage: $0 BINARY DIR" >&2; exit 2; }
need rpmbuild rpm; need readelf binutils
binary=$(realpath -e "$1") output=$(realpath -e "$2")
architecture=$(architecture_of "$binary")
version=$(version_of "$binary")
version=${version/-/\~} # a tilde sorts a pre-release before its release
name=corelog-$version-1.$architecture.rpm

scratch=$(mktemp -d); trap 'rm -rf "$scratch"' EXIT
stage_stripped "$binary" "$scratch/root/usr"
write_unit "$scratch/root/usr" "$scratch/root/usr/lib/systemd/system"
cp "$packaging/description.txt" "$scratch" # %include cannot take a path with spaces, which the checkout may have
rpmbuild -bb --quiet --target "$architecture-linux" "$packaging/corelog.spec" \
  --define "corelog_version $version" --define "staged $scratch/root" --define "_topdir $scratch" --define "_dbpath $scratch/db" \
  --define "_rpmdir $output" --define "_rpmfilename $name" --define '_buildhost localhost' >&2
echo "$output/$name"
