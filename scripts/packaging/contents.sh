# shellcheck shell=bash
# Sourced by the scripts that make the packages and the archive: puts their files into a directory.
packaging=$(dirname "$(readlink -f "${BASH_SOURCE[0]}")")
# shellcheck source=scripts/packaging/architectures.sh
. "$packaging/architectures.sh"
umask 022

# stage_stripped PROGRAM PREFIX
stage_stripped() {
  local architecture emulator strip=strip
  architecture=$(architecture_of "$1") && emulator=$(emulator_for "$architecture") || exit
  is_native "$architecture" || strip=$architecture-linux-gnu-strip
  EMULATOR=$emulator "$packaging/stage.sh" "$1" "$2"
  "$strip" "$2"/bin/*
}

# write_unit PREFIX DIR: the service of a package, from the staged files
write_unit() {
  mkdir -p "$2"
  sed 's|/usr/local/|/usr/|' "$1/share/corelog/tuning/systemd/corelog.service" >"$2/corelog.service"
}
