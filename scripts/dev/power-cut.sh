#!/usr/bin/env bash
# Simulates repeated power cuts on loop-mounted ext4 and XFS under load and checks for lost records (root only).
#   scripts/dev/power-cut.sh [ROUNDS]     rounds on each file system; 50 by default, 2 in scripts/test.sh all
cd "$(dirname "$(readlink -f "$0")")/../.." || exit 1
export SEED=${SEED:-$((RANDOM * 32768 + RANDOM))} # each test prints it
POWER_CUTS=${1:-50} exec scripts/test.sh clients scenarios/storage/test_power_cut.py scenarios/storage/test_journal.py -rP
