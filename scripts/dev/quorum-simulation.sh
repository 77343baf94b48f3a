#!/usr/bin/env bash
# The long form of the quorum's simulation (tests/quorum/README.md): SEEDS seeds (200,000) on all cores, then the planted bugs.
set -euo pipefail
cd "$(dirname "$(readlink -f "$0")")/../.."
seeds=${SEEDS:-200000}
cores=$(nproc)
each=$(((seeds + cores - 1) / cores))
cargo build --release -p quorum-simulation
seq 1 "$each" "$seeds" | xargs -P "$cores" -n 1 "${CARGO_TARGET_DIR:-target}/release/quorum-simulation" --seeds "$each" --from
tests/quorum/planted_bugs.py
