#!/usr/bin/env bash
# Builds the Debian package into target/debian/ and prints its path.
#   deb.sh [--binary FILE] [--output FILE|DIR] [--deb-version VERSION] [--deb-revision N] [--maintainer NAME]
# Without --binary, builds with the profile "release".
set -euo pipefail
# shellcheck source=scripts/packaging/contents.sh
. "$(dirname "$(readlink -f "$0")")/contents.sh"
usage() { sed -n '2,/^set /s/^# //p' "$0" >&2; exit 2; }
binary='' output='' version='' revision=1 maintainer='The corelog authors <corelog@example.invalid>'
while [ $# -gt 0 ]; do
  [[ $1 != --*=* ]] || set -- "${1%%=*}" "${1#*=}" "${@:2}"
  [ $# -gt 1 ] || usage
  case $1 in
    --binary) binary=$(realpath -e "$2") ;;
    -o | --output) [[ $2 != */ ]] || mkdir -p "$2"; output=$(realpath -m "$2") ;;
    --deb-version) version=$2 ;;
    --deb-revision) revision=$2 ;;
    --maintainer) maintainer=$2 ;;
    *) usage ;;
  esac
  shift 2
done
need dpkg-deb dpkg; need readelf binutils
cd "$packaging/../.."
[ -n "$binary" ] || binary=$(build_release "$(uname -m)")
architecture=$(architecture_of "$binary")
architecture=$(debian_architecture "$architecture")
if [ -z "$version" ]; then
  version=$(version_of "$binary")
  version=${version/-/\~}${revision:+-$revision} # a tilde sorts a pre-release before its release
fi
if [ -z "$output" ]; then output=$(realpath -m "${CARGO_TARGET_DIR:-target}/debian"); mkdir -p "$output"; fi
[ ! -d "$output" ] || output+=/corelog_${version}_$architecture.deb

root=$(mktemp -d); trap 'rm -rf "$root"' EXIT
chmod 755 "$root"
stage_stripped "$binary" "$root/usr"
write_unit "$root/usr" "$root/lib/systemd/system"
mv "$root"/usr/share/zsh/{site-functions,vendor-completions}
install -D -m 644 "$packaging/debian/copyright" "$root/usr/share/doc/corelog/copyright"
install -D -t "$root/DEBIAN" "$packaging"/debian/{postinst,prerm,postrm}
cat >"$root/DEBIAN/control" <<CONTROL
Package: corelog
Version: $version
Architecture: $architecture
Section: net
Priority: optional
Maintainer: $maintainer
Installed-Size: $(du -sk --apparent-size "$root" | cut -f1)
Depends: libc6 (>= $(glibc_of "$binary")), libgcc-s1, passwd
Suggests: ca-certificates, libgssapi-krb5-2
Description: A drop-in replacement for the Apache Kafka broker
$(sed 's/^/ /' "$packaging/description.txt")
CONTROL
dpkg-deb --root-owner-group -Zxz --build "$root" "$output" >/dev/null
echo "$output"
