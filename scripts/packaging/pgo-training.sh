#!/usr/bin/env bash
# Puts an instrumented broker under load, for pgo.sh. The brokers write their profiles into DIRECTORY when they stop.
#   pgo-training.sh CORELOG BENCH DIRECTORY PORT
set -euo pipefail
corelog=$1 bench=$2 directory=$3 port=$4
root=$(dirname "$0")/../..
readonly servers=127.0.0.1:$port records=30000 start_seconds=200
export LLVM_PROFILE_FILE=$directory/%m.profraw

# The tools are part of the same program, and must not count.
tool() { LLVM_PROFILE_FILE=/dev/null "$corelog" "$@" --bootstrap-server "$servers"; }

await_cluster() {
  local end=$((SECONDS + start_seconds))
  until grep -q '^The cluster is ready' "$directory/cluster.log"; do
    kill -0 "$cluster" 2>/dev/null && [ "$SECONDS" -lt "$end" ] || { cat "$directory/cluster.log" >&2; exit 1; }
    sleep 0.2
  done
}

replicate() { # CODEC PARTITIONS
  tool topics --create --topic "$1" --partitions "$2"
  tool consumer-perf-test --topic "$1" --num-records "$records" --timeout 60000 &
  tool producer-perf-test --topic "$1" --num-records "$records" --throughput 3000 --record-size 200 \
    --command-property "compression.type=$1"
  wait $!
}

"$bench" campaign "$root/bench/campaigns/training.toml" --no-floor --binary "$corelog" --dir "$directory"

: >"$directory/cluster.log"
CORELOG_BIN=$corelog "$root/scripts/cluster.sh" --dir "$directory/cluster" --port "$port" >>"$directory/cluster.log" 2>&1 &
cluster=$!
trap 'kill "$cluster" 2>/dev/null; wait "$cluster"' EXIT
await_cluster
replicate none 100
replicate lz4 12
