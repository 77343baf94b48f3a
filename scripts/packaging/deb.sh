#!/usr/bin/env bash
# Builds the Debian package into target/debian/ and prints its path. Installs cargo-deb below target/ if it is missing.
#   deb.sh [--binary FILE] [CARGO-DEB-OPTIONS...]     without --binary, builds with the profile "release"
set -euo pipefail
binary=''
if [ "${1:-}" = --binary ]; then binary=$(realpath -e "${2:?--binary needs a file}"); shift 2; fi
cd "$(dirname "$0")/../.."
target=$(realpath -m "${CARGO_TARGET_DIR:-target}"); export CARGO_TARGET_DIR=$target
cargo_deb=3.8.0
tool=$target/cargo-deb-$cargo_deb
for needed in dpkg-shlibdeps strip xz; do
  command -v $needed >/dev/null || { echo "$needed is missing: apt install dpkg-dev" >&2; exit 1; }
done

# Unoptimised, which compiles sooner: xz does the heavy work.
[ -x "$tool/bin/cargo-deb" ] || CARGO_PROFILE_DEV_DEBUG=0 env -u CARGO_TARGET_DIR \
  cargo install --locked --debug --no-default-features --root "$tool" "cargo-deb@$cargo_deb" >&2
if [ -z "$binary" ]; then
  cargo build --locked --release --bin corelog
  binary=$target/release/corelog
fi

# The assets in Cargo.toml name this directory.
staged=$target/dist/deb
rm -rf "$staged"
scripts/packaging/stage.sh "$binary" "$staged"
strip "$staged/bin/corelog"
sed 's|/usr/local/|/usr/|' tuning/systemd/corelog.service >"$staged/corelog.service"
"$tool/bin/cargo-deb" -p corelog --profile dist --no-build --no-strip --compress-type xz --compress-system "$@"
