#!/usr/bin/env bash
# Tests the arm64 build under emulation, on Debian for x86-64. It names any package that it lacks.
#   test-arm64.sh [--binary FILE] [checksums] [cluster] [ring]     by default all; without --binary, makes the release build
#     checksums   the program verifies a segment with the CPU's CRC instructions
#     cluster     three brokers and a controller, with kcat as producer and consumer group. They use epoll, and seven ports from 29092
#     ring        the ring's tests on an arm64 kernel, with io_uring and with epoll. RING_TESTS is a filter for their names
# An emulator orders memory as strictly as its host. The loom models cover weak ordering (scripts/packaging/release-checks.sh).
set -euo pipefail
here=$(dirname "$(readlink -f "$0")")
# shellcheck source=scripts/packaging/architectures.sh
. "$here/../packaging/architectures.sh"
binary=''
if [ "${1:-}" = --binary ]; then binary=$(realpath -e "${2:?--binary needs a file}"); shift 2; fi
[ $# -gt 0 ] || set -- checksums cluster ring
for part; do [[ $part =~ ^(checksums|cluster|ring)$ ]] || { sed -n '2,/^set /s/^# //p' "$0" >&2; exit 2; }; done
cd "$here/../.."
CARGO_TARGET_DIR=$(realpath -m "${CARGO_TARGET_DIR:-target}"); export CARGO_TARGET_DIR
emulator=$(emulator_for aarch64)
[ -n "$binary" ] || [ "$*" = ring ] || binary=$(build_release aarch64)
scratch=$(mktemp -d); trap 'rm -rf "$scratch"' EXIT

test_checksums() {
  $emulator -d in_asm -D "$scratch/executed" "$binary" dump-log --files src/cli/src/tools/dump/testdata/txn/00000000000000000000.log |
    grep -c 'isvalid: true'
  # qemu logs the instructions that it is about to run.
  grep -cw crc32cx "$scratch/executed" || fail "no CRC instruction was used"
  ! grep __crc32cd "$scratch/executed" || fail "each CRC instruction is a call: RUSTFLAGS must include those of .cargo/config.toml"
}

test_cluster() {
  need kcat kcat
  local port=29092 codec end=$((SECONDS + 300))
  printf '#!/usr/bin/env bash\nexec %s %q "$@"\n' "$emulator" "$binary" >"$scratch/corelog"; chmod +x "$scratch/corelog"
  : >"$scratch/cluster.log"
  CORELOG_BIN=$scratch/corelog CORELOG_IO_BACKEND=epoll scripts/cluster.sh --dir "$scratch/cluster" --port $port \
    --override num.partitions=6 --override corelog.shards=3 >>"$scratch/cluster.log" 2>&1 &
  cluster=$!; trap 'kill "$cluster" 2>/dev/null; wait "$cluster" || true' EXIT
  until grep -q '^The cluster is ready' "$scratch/cluster.log"; do
    if ! kill -0 "$cluster" || [ $SECONDS -ge $end ]; then fail "$(cat "$scratch/cluster.log")"; fi
    sleep 0.2
  done
  seq 20000 >"$scratch/records"
  for codec in none gzip snappy lz4 zstd; do
    sed 's/.*/&:&/' "$scratch/records" | timeout 120 kcat -b 127.0.0.1:$port -P -t $codec -K : -z $codec -X transactional.id=$codec
    timeout 120 kcat -b 127.0.0.1:$port -q -e -X auto.offset.reset=earliest -X check.crcs=true -G $codec $codec | sort -n | cmp - "$scratch/records"
  done
}

test_ring() {
  local tests
  tests=$(cargo_for aarch64 test -p corelog-ring --lib --no-run --message-format json-render-diagnostics | grep -oP '"executable":"\K[^"]+')
  # The tests of cold reads keep their files in the crate's directory.
  "$here/run-in-arm64-vm.sh" "$tests" "mkdir -p ${PWD@Q}/src; ln -s /disk ${PWD@Q}/src/ring; \$PROGRAM ${RING_TESTS:-}"
}

for part; do
  ("test_$part")
  echo "passed: $part"
done
