#!/usr/bin/env bash
# Makes the files of a release: a .deb, an .rpm, an archive and the images for each architecture, the Helm chart, the licence
# notices, a bill of materials and checksums (docs/CONTRIBUTING.md#making-a-release).
#   release.sh [OPTIONS]
#     --output DIR        an empty or new directory (default: target/release-files/VERSION)
#     --binary FILE       packages this build of the checkout, and the bench beside it; once for each architecture.
#                         Without it, x86-64 and arm64 are built with the profile "release"
#     --base-image NAME   a Debian image in Podman's storage to build the images on, for one architecture. Without it, one is pulled
#     --no-images         does not build the images
#     --complete          fails if this machine cannot make the images or the chart. Without it, they are left out with a warning
set -euo pipefail
# shellcheck source=scripts/packaging/contents.sh
. "$(dirname "$(readlink -f "$0")")/contents.sh"
glibc_max=2.34 # RHEL 9. Debian 12 has 2.36.
usage() { sed -n '2,/^set /s/^# //p' "$0" >&2; exit 2; }
binaries=() output='' base=() wants_images=1 complete=''
while [ $# -gt 0 ]; do
  case $1 in
    --no-images) wants_images=''; shift; continue ;;
    --complete) complete=1; shift; continue ;;
  esac
  [ $# -gt 1 ] || usage
  case $1 in
    --binary) binaries+=("$(realpath -e "$2")") ;;
    --output) output=$(realpath -m "$2") ;;
    --base-image) base=(--base-image "$2") ;;
    *) usage ;;
  esac
  shift 2
done
need dpkg-deb dpkg; need rpmbuild rpm; need readelf binutils; need python3 python3
cd "$packaging/../.."
version=$(sed -n '/^\[workspace.package\]/,/^$/s/^version = "\(.*\)"/\1/p' Cargo.toml)
output=${output:-$(realpath -m "${CARGO_TARGET_DIR:-target}/release-files/$version")}
[ -z "$(ls -A "$output" 2>/dev/null)" ] || fail "$output is not empty"

check_libraries() {
  local glibc library
  glibc=$(glibc_of "$1")
  printf '%s\n' "$glibc" "$glibc_max" | sort -CV || fail "$1 needs glibc $glibc, but RHEL 9 has $glibc_max. Build on Debian 12"
  for library in $(LC_ALL=C readelf --dynamic "$1" | sed -n 's/.*Shared library: \[\(.*\)\]/\1/p'); do
    case $library in
      libc.so.6 | libm.so.6 | libgcc_s.so.1 | ld-linux-*) ;;
      *) fail "$1 needs $library, which a server may lack" ;;
    esac
  done
}

check_binary() {
  local actual bench=${1%/*}/bench
  check_libraries "$1"
  actual=$(version_of "$1")
  [ "$actual" = "$version" ] || fail "$1 has the version $actual, but the checkout has $version"
  [ -f "$bench" ] || fail "there is no bench beside $1: cargo build --release -p corelog -p bench"
  check_libraries "$bench"
}

# archive PROGRAM ARCHITECTURE
archive() {
  local name=corelog-$version-linux-$2
  stage_stripped "$1" "$scratch/$name"
  tar -C "$scratch" --sort=name --owner=0 --group=0 --numeric-owner -czf "$files/$name.tar.gz" "$name"
}

declare -A binary_for has_images
add_binary() {
  local architecture
  architecture=$(architecture_of "$1")
  [ -z "${binary_for[$architecture]:-}" ] || fail "there are two binaries for $architecture"
  check_binary "$1"
  binary_for[$architecture]=$1
}

left_out=()
# leave_out WHAT REASON
leave_out() {
  [ -z "$complete" ] || fail "cannot make $1: $2"
  left_out+=("$1: $2")
}

for binary in "${binaries[@]}"; do add_binary "$binary"; done
architectures=("${!binary_for[@]}")
[ ${#binaries[@]} -gt 0 ] || architectures=(x86_64 aarch64)
# The native one comes last, so that its images keep the names in Podman's storage.
if [ ${#architectures[@]} -eq 2 ] && is_native "${architectures[0]}"; then architectures=("${architectures[1]}" "${architectures[0]}"); fi

# What is missing shows before the long builds.
for architecture in "${architectures[@]}"; do
  emulator_for "$architecture" >/dev/null
  [ -n "$wants_images" ] || continue
  if reason=$("$packaging/images.sh" "${base[@]}" --check "$architecture" 2>&1); then has_images[$architecture]=1
  else leave_out "the images for $(debian_architecture "$architecture")" "${reason//images.sh: /}"; fi
done
helm=$(command -v helm) || leave_out "the chart" "helm is missing"
for architecture in "${architectures[@]}"; do
  [ -n "${binary_for[$architecture]:-}" ] || { binary=$(build_release "$architecture"); add_binary "$binary"; }
done

# The output gets the files only when all of them are complete.
scratch=$(mktemp -d); trap 'rm -rf "$scratch"' EXIT
files=$scratch/files; mkdir "$files"
"$packaging/notices.py" "$files/THIRD_PARTY_NOTICES.txt"
cmp -s {"$files",docs}/THIRD_PARTY_NOTICES.txt || fail "the licence notices are out of date: run scripts/packaging/notices.py"
"$packaging/bill_of_materials.py" >"$files/corelog-$version.cdx.json"
[ -z "$helm" ] || "$helm" package "$packaging/kubernetes/chart" --version "$version" --app-version "$version" --destination "$files" >/dev/null
for architecture in "${architectures[@]}"; do
  binary=${binary_for[$architecture]}
  "$packaging/deb.sh" --binary "$binary" --output "$files" >/dev/null
  "$packaging/rpm.sh" "$binary" "$files" >/dev/null
  archive "$binary" "$architecture"
  [ -z "${has_images[$architecture]:-}" ] || "$packaging/images.sh" "${base[@]}" "$binary" "$files" >/dev/null
done
(cd "$files" && sha256sum -- *) >"$scratch/SHA256SUMS"
mkdir -p "$output"
mv "$files"/* "$scratch/SHA256SUMS" "$output"
printf '%s\n' "$output"/*
for part in "${left_out[@]}"; do echo "release.sh: left out $part" >&2; done
