#!/usr/bin/env bash
# Makes the files of a release: a .deb, an .rpm and an archive for each architecture, the licence notices, a bill of materials
# and checksums (docs/CONTRIBUTING.md#making-a-release).
#   release.sh [--output DIR] [--binary FILE]...
#     --output DIR    an empty or new directory (default: target/release-files/VERSION)
#     --binary FILE   packages this build of the checkout. Without it, x86-64 and arm64 are built with the profile "release"
set -euo pipefail
# shellcheck source=scripts/packaging/contents.sh
. "$(dirname "$(readlink -f "$0")")/contents.sh"
glibc_max=2.34 # RHEL 9. Debian 12 has 2.36.
usage() { sed -n '2,/^set /s/^# //p' "$0" >&2; exit 2; }
binaries=() output=''
while [ $# -gt 0 ]; do
  [ $# -gt 1 ] || usage
  case $1 in
    --binary) binaries+=("$(realpath -e "$2")") ;;
    --output) output=$(realpath -m "$2") ;;
    *) usage ;;
  esac
  shift 2
done
need dpkg-deb dpkg; need rpmbuild rpm; need readelf binutils; need python3 python3
cd "$packaging/../.."
version=$(sed -n '/^\[workspace.package\]/,/^$/s/^version = "\(.*\)"/\1/p' Cargo.toml)
output=${output:-$(realpath -m "${CARGO_TARGET_DIR:-target}/release-files/$version")}
[ -z "$(ls -A "$output" 2>/dev/null)" ] || fail "$output is not empty"

check_binary() {
  local glibc library actual
  glibc=$(glibc_of "$1")
  printf '%s\n' "$glibc" "$glibc_max" | sort -CV || fail "$1 needs glibc $glibc, but RHEL 9 has $glibc_max. Build on Debian 12"
  for library in $(LC_ALL=C readelf --dynamic "$1" | sed -n 's/.*Shared library: \[\(.*\)\]/\1/p'); do
    case $library in
      libc.so.6 | libm.so.6 | libgcc_s.so.1 | ld-linux-*) ;;
      *) fail "$1 needs $library, which a server may lack" ;;
    esac
  done
  actual=$(version_of "$1")
  [ "$actual" = "$version" ] || fail "$1 has the version $actual, but the checkout has $version"
}

# archive PROGRAM ARCHITECTURE
archive() {
  local name=corelog-$version-linux-$2
  stage_stripped "$1" "$scratch/$name"
  tar -C "$scratch" --sort=name --owner=0 --group=0 --numeric-owner -czf "$files/$name.tar.gz" "$name"
}

if [ ${#binaries[@]} -eq 0 ]; then
  for architecture in x86_64 aarch64; do emulator_for $architecture >/dev/null; done # fails before the long builds
  for architecture in x86_64 aarch64; do binaries+=("$(build_release $architecture)"); done
fi
declare -A binary_for
for binary in "${binaries[@]}"; do
  architecture=$(architecture_of "$binary")
  [ -z "${binary_for[$architecture]:-}" ] || fail "there are two binaries for $architecture"
  check_binary "$binary"
  binary_for[$architecture]=$binary
done

# The output gets the files only when all of them are complete.
scratch=$(mktemp -d); trap 'rm -rf "$scratch"' EXIT
files=$scratch/files; mkdir "$files"
"$packaging/notices.py" "$files/THIRD_PARTY_NOTICES.txt"
cmp -s {"$files",docs}/THIRD_PARTY_NOTICES.txt || fail "the licence notices are out of date: run scripts/packaging/notices.py"
"$packaging/bill_of_materials.py" >"$files/corelog-$version.cdx.json"
for architecture in "${!binary_for[@]}"; do
  binary=${binary_for[$architecture]}
  "$packaging/deb.sh" --binary "$binary" --output "$files" >/dev/null
  "$packaging/rpm.sh" "$binary" "$files" >/dev/null
  archive "$binary" "$architecture"
done
(cd "$files" && sha256sum -- *) >"$scratch/SHA256SUMS"
mkdir -p "$output"
mv "$files"/* "$scratch/SHA256SUMS" "$output"
printf '%s\n' "$output"/*
