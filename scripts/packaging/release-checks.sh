#!/usr/bin/env bash
# The checks of a release that CI does not run, because they need the network or a build of their own.
#   release-checks.sh [advisories] [oldest-rust] [loom]     by default all
# ADVISORY_DB names a copy of the RustSec database, for a machine that cannot fetch it.
set -euo pipefail
cd "$(dirname "$(readlink -f "$0")")/../.."

advisories() {
  cargo audit --version >/dev/null 2>&1 || { echo "cargo-audit is missing: cargo install --locked cargo-audit" >&2; return 1; }
  local database=(); [ -z "${ADVISORY_DB:-}" ] || database=(--db "$ADVISORY_DB" --no-fetch)
  cargo audit "${database[@]}"
}

oldest_rust() {
  local version; version=$(sed -n 's/^rust-version = "\(.*\)"/\1/p' Cargo.toml)
  rustup run "$version" cargo --version ||
    { echo "Rust $version is missing: rustup toolchain install --profile minimal $version" >&2; return 1; }
  rustup run "$version" cargo check --locked --bin corelog --target-dir "${CARGO_TARGET_DIR:-target}/oldest-rust"
}

loom() {
  # A filter that matches no test would pass.
  cargo test --locked -p corelog-ring --features loom --lib cross_core::models |
    awk '{ print } /^test result: ok\. [1-9]/ { ran = 1 } END { exit !ran }'
}

[ $# -gt 0 ] || set -- advisories oldest-rust loom
failed=0
for check; do
  case $check in advisories | oldest-rust | loom) ;; *) echo "usage: $0 [advisories] [oldest-rust] [loom]" >&2; exit 2 ;; esac
  if "${check/-/_}"; then echo "passed: $check"; else echo "FAILED: $check"; failed=1; fi
done
exit $failed
