#!/usr/bin/env bash
# Runs the fuzz targets of tests/fuzz under libFuzzer, and prints executions and coverage (tests/README.md).
#   scripts/dev/fuzz.sh [SECONDS] [TARGET...]      SECONDS for each target, 60 by default; all targets by default
# The corpus grows from run to run in target/fuzz/corpus. Inputs that fail are kept in target/fuzz/failures.
set -euo pipefail
cd "$(dirname "$(readlink -f "$0")")/../.."
seconds=60
if [[ ${1:-} =~ ^[0-9]+$ ]]; then seconds=$1; shift; fi
target=$(realpath -m "${CARGO_TARGET_DIR:-target}")
work=$target/fuzz tools=$target/test-tools/cargo-fuzz
export PATH=$tools/bin:$PATH

if ! command -v c++ >/dev/null; then # libFuzzer is C++
  root=(); [ "$(id -u)" -eq 0 ] || root=(sudo)
  "${root[@]}" apt-get update -q
  "${root[@]}" apt-get install -y -q --no-install-recommends g++
fi
command -v cargo-fuzz >/dev/null || cargo install cargo-fuzz --version '^0.13' --locked --debug --root "$tools" --target-dir "$work/tool"

cp Cargo.lock tests/fuzz/ # the versions that the broker is built with
# No sanitizer: the parsers are safe Rust. The dev profile checks for overflow.
RUSTC_BOOTSTRAP=1 cargo fuzz build --dev --sanitizer none --fuzz-dir tests/fuzz --target-dir "$work"
fuzzer=$work/$(rustc -vV | sed -n 's/^host: //p')/debug/libfuzzer

known=$(env -u FUZZ_TARGET "$fuzzer")
# shellcheck disable=SC2086 # one name a word
[ $# -gt 0 ] || set -- $known
for name; do
  grep -qxF -- "$name" <<<"$known" || { echo "unknown target $name; the targets are ${known//$'\n'/ }" >&2; exit 2; }
done

status=0 row='%-20s %8s %11s %7s %7s  %s\n'
# shellcheck disable=SC2059
printf "$row" target seconds executions edges inputs result
for name; do
  corpus=$work/corpus/$name log=$work/$name.log result=ok began=$SECONDS
  mkdir -p "$corpus" "$work/failures"
  FUZZ_TARGET=$name FUZZ_CORPUS=$corpus "$fuzzer" "$corpus" -max_total_time="$seconds" -max_len=8192 -timeout=60 -rss_limit_mb=1024 \
    -print_final_stats=1 -artifact_prefix="$work/failures/$name-" >"$log" 2>&1 || { result="FAILED, see $log"; status=1; }
  executions=$(sed -n 's/^stat::number_of_executed_units: *//p' "$log")
  read -r edges inputs < <(sed -nE 's/.* cov: ([0-9]+) .* corp: ([0-9]+).*/\1 \2/p' "$log" | tail -1) || true
  # shellcheck disable=SC2059
  printf "$row" "$name" $((SECONDS - began)) "${executions:--}" "${edges:--}" "${inputs:--}" "$result"
done
exit "$status"
