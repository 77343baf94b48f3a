#!/usr/bin/env bash
# Runs the transport's unit tests and the scenarios of kernel TLS on Debian's kernel, in a virtual machine. Needs root.
#   scripts/dev/test-kernel-tls.sh                       on the newest kernel that apt offers
#   KERNEL_DEB=FILE scripts/dev/test-kernel-tls.sh       on this kernel package. Key updates need Linux 6.14
set -euo pipefail
cd "$(dirname "$(readlink -f "$0")")/../.."
target=$(realpath -m "${CARGO_TARGET_DIR:-target}")

if [ "${1:-}" = --in-guest ]; then # UNIT_TESTS [PYTEST_ARGS...]
  export REQUIRE_KERNEL_TLS=1 LONG=1 PYTHONDONTWRITEBYTECODE=1
  modprobe tls
  "$2" transport::tests
  cd tests
  "$target/test-tools/venv/bin/python" -m pytest --timeout 900 -v scenarios/security/test_kernel_tls.py "${@:3}"
  exec cat /proc/net/tls_stat
fi

# This also installs and builds what the guest needs, which has no network.
LONG=1 scripts/test.sh quick scenarios/security/test_kernel_tls.py
unit_tests=$(cargo test -p corelog-security --lib --no-run --message-format json | grep -oP '"executable":"\K[^"]+')
CORELOG_BIN=$target/debug/corelog exec scripts/dev/run-in-vm.sh 2 scripts/dev/test-kernel-tls.sh --in-guest "$unit_tests" "$@"
