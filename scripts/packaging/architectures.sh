# shellcheck shell=bash
# Sourced by the scripts that build, inspect or run a program for x86_64 or aarch64, on a machine of either kind.

fail() { echo "${0##*/}: $*" >&2; exit 1; }
# need COMMAND DEBIAN-PACKAGE
need() { command -v "$1" >/dev/null || fail "$1 is missing: apt install $2"; }

is_native() { [ "$1" = "$(uname -m)" ]; }
debian_architecture() { case $1 in x86_64) echo amd64 ;; aarch64) echo arm64 ;; esac; }

architecture_of() {
  case $(LC_ALL=C readelf --file-header "$1" 2>/dev/null) in
    *Machine:*X86-64*) echo x86_64 ;;
    *Machine:*AArch64*) echo aarch64 ;;
    *) fail "$1 is not a program for x86-64 or arm64" ;;
  esac
}

# glibc_of PROGRAM: the oldest version of glibc that can load it
glibc_of() {
  # Packed relocations have a version without a number.
  readelf --wide --version-info "$1" | sed -n 's/GLIBC_ABI_DT_RELR/GLIBC_2.36/; s/.*Name: GLIBC_\([0-9.]\+\).*/\1/p' | sort -V | tail -1
}

# cargo_for ARCHITECTURE CARGO-COMMAND ARGS...
# A native build gets no --target, so that it is the one that `cargo build --release` makes and the tests run.
cargo_for() {
  local architecture=$1 command=$2; shift 2
  if is_native "$architecture"; then cargo "$command" --locked "$@"; return; fi
  local triple=$architecture-unknown-linux-gnu
  need "$architecture-linux-gnu-gcc" "crossbuild-essential-$(debian_architecture "$architecture")"
  [ -d "$(rustc --print target-libdir --target "$triple")" ] || fail "Rust cannot build for $architecture: rustup target add $triple"
  env "CARGO_TARGET_${architecture^^}_UNKNOWN_LINUX_GNU_LINKER=$architecture-linux-gnu-gcc" \
    cargo "$command" --locked --target "$triple" "$@"
}

# build_release ARCHITECTURE: prints the program's path. Runs in the checkout.
build_release() {
  cargo_for "$1" build --release -p corelog -p bench --bins >&2 || exit
  local directory=${CARGO_TARGET_DIR:-target}
  is_native "$1" || directory+=/$1-unknown-linux-gnu
  realpath -e "$directory/release/corelog"
}

# emulator_for ARCHITECTURE: the words to put before a program to run it here; none for a native one
emulator_for() {
  is_native "$1" && return
  need "qemu-$1-static" qemu-user-static
  [ -d "/usr/$1-linux-gnu/lib" ] || fail "the libraries of $1 are missing: apt install crossbuild-essential-$(debian_architecture "$1")"
  echo "qemu-$1-static -L /usr/$1-linux-gnu"
}

version_of() {
  local architecture emulator line
  architecture=$(architecture_of "$1") && emulator=$(emulator_for "$architecture") && line=$($emulator "$1" --version) || exit
  echo "${line#corelog }"
}
