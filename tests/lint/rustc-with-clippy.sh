#!/usr/bin/env bash
# Cargo's RUSTC_WORKSPACE_WRAPPER for the tests' debug build: Clippy compiles the crates, so its findings need no further build.
# Set CLIPPY_ARGS for Cargo, not here: Cargo compiles everything again if its own value differs.
[ "${CARGO_PKG_NAME:-}" = corelog-ring ] || exec clippy-driver "$@"
# Clippy omits the run-time checks of raw pointers, so rustc compiles the crate with `unsafe` again.
# Cargo must not learn of the first files, or it would start on the dependent crates.
clippy-driver "$@" 2>&1 | grep -v '"artifact":' >&2
exec "$@"
