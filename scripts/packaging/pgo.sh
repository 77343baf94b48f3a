#!/usr/bin/env bash
# Builds target/pgo/corelog and prints its path: the profile "dist" with profile-guided optimization. It compiles twice.
#   scripts/packaging/pgo.sh [--port PORT]     the training cluster uses seven ports of loopback from PORT (default: 19092)
# Needs `rustup component add llvm-tools`, or LLVM_PROFDATA with the llvm-profdata of the compiler's LLVM version.
set -euo pipefail
cd "$(dirname "$0")/../.."

fail() { echo "pgo.sh: $*" >&2; exit 1; }

port=19092
case ${1:-} in
  '') ;;
  -h | --help) sed -n '2,/^set /s/^# //p' scripts/packaging/pgo.sh; exit ;;
  --port) port=${2:-}; [[ $port =~ ^[1-9][0-9]{0,4}$ && $port -le 65529 ]] || fail "--port takes 1 to 65529" ;;
  *) fail "unknown argument $1; see --help" ;;
esac
target=$(realpath -m "${CARGO_TARGET_DIR:-target}"); export CARGO_TARGET_DIR=$target
host=$(rustc --print host-tuple)
profdata=${LLVM_PROFDATA:-$(rustc --print sysroot)/lib/rustlib/$host/bin/llvm-profdata}
command -v "$profdata" >/dev/null || fail "$profdata is missing: run rustup component add llvm-tools, or set LLVM_PROFDATA"
for used in $(seq "$port" $((port + 6))); do # the training would find out only after the first build
  ! (: <>"/dev/tcp/127.0.0.1/$used") 2>/dev/null || fail "port $used is in use; choose others with --port"
done

# build FLAG FILE. With --target, build scripts and macros are compiled without the flag.
build() {
  local flags; read -ra flags <<<"${RUSTFLAGS:-}"
  CARGO_ENCODED_RUSTFLAGS=$(IFS=$'\x1f'; flags+=("$1"); echo "${flags[*]}") \
    cargo build --locked --profile dist --target "$host" --bin corelog
  install "$target/$host/dist/corelog" "$2"
}

mkdir -p "$target/pgo"
scratch=$(mktemp -d "$target/pgo/training.XXXXXX")
trap 'rm -rf "$scratch"' EXIT
cargo build --locked -p bench
build -Cprofile-generate "$scratch/corelog"
scripts/packaging/pgo-training.sh "$scratch/corelog" "$target/debug/bench" "$scratch" "$port" >&2
# With --sparse, a function that the training never called is optimized as usual, and not for size.
"$profdata" merge --sparse --output "$target/pgo/corelog.profdata" "$scratch"/*.profraw
build "-Cprofile-use=$target/pgo/corelog.profdata" "$target/pgo/corelog"
echo "$target/pgo/corelog"
