#!/usr/bin/env bash
# Runs an arm64 program on Debian's arm64 kernel in an emulated machine. Unlike qemu's user mode, that has io_uring.
#   run-in-arm64-vm.sh PROGRAM SCRIPT     SCRIPT is text for `sh -e`, in which $PROGRAM is the program's path
# The guest has the program, the C library, BusyBox, loopback and an empty ext4 disk as TMPDIR. It sees no file of this machine.
set -euo pipefail
# shellcheck source=scripts/packaging/architectures.sh
. "$(dirname "$(readlink -f "$0")")/../packaging/architectures.sh"
program=$(realpath -e "${1:?the program}") script=${2:?the script}
PATH+=:/usr/sbin
need qemu-system-aarch64 qemu-system-arm; need cpio cpio; need depmod kmod; need mkfs.ext4 e2fsprogs
need aarch64-linux-gnu-strip crossbuild-essential-arm64
guest=$(realpath -m "${CARGO_TARGET_DIR:-$(dirname "$0")/../../target}")/test-tools/arm64-vm
scratch=$(mktemp -d); trap 'rm -rf "$scratch"' EXIT

# With package lists of its own, so that this machine's apt does not learn of another architecture.
fetch_guest() (
  cd "$scratch"; mkdir -p lists/partial; touch status
  options=(-o APT::Architecture=arm64 -o APT::Architectures=arm64 -o Dir::State::lists="$PWD/lists"
    -o Dir::State::status="$PWD/status" -o Dir::Cache="$PWD" -o APT::Sandbox::User="$(id -un)")
  apt-get "${options[@]}" -qq update
  kernel=$(apt-cache "${options[@]}" depends linux-image-cloud-arm64 | awk '$1 == "Depends:" {print $2; exit}')
  apt-get "${options[@]}" -qq download "$kernel" busybox-static libc6 libgcc-s1
  mkdir -p guest/usr/{lib,bin}; ln -s usr/lib usr/bin guest
  for package in ./*.deb; do dpkg-deb --fsys-tarfile "$package" | tar -x --keep-directory-symlink -C guest; done
  depmod -b guest "$(ls guest/lib/modules)"
  mkdir -p "$(dirname "$guest")"; mv guest "$guest"
)

write_initramfs() {
  local root=$scratch/root module
  mkdir -p "$root"/{bin,lib,etc,dev,proc,sys,tmp,disk,modules}
  cp "$guest/bin/busybox" "$root/bin"
  cp -L "$guest"/lib/aarch64-linux-gnu/{ld-linux-aarch64.so.1,libc.so.6,libm.so.6,libgcc_s.so.1} "$root/lib"
  aarch64-linux-gnu-strip -o "$root/bin/${program##*/}" "$program"
  modprobe -d "$guest" -S "$(ls "$guest/lib/modules")" --show-depends -a virtio_pci virtio_blk ext4 |
    awk '$1 == "insmod" && !seen[$2]++ { print $2 }' | while read -r module; do
      xz -dcf "$module" >"$root/modules/${module##*/}"; echo "${module##*/}" >>"$root/modules/order"
    done
  echo '127.0.0.1 localhost' >"$root/etc/hosts"
  printf 'PROGRAM=/bin/%q\n%s\n' "${program##*/}" "$script" >"$root/run"
  cat >"$root/init" <<'INIT'
#!/bin/busybox sh
/bin/busybox --install -s /bin
for module in $(cat /modules/order); do insmod "/modules/$module"; done
mount -t devtmpfs dev /dev; mount -t proc proc /proc; mount -t sysfs sys /sys
mkdir /dev/shm; mount -t tmpfs shm /dev/shm; mount -t ext4 /dev/vda /disk
ip link set lo up; ulimit -n 200000; uname -mr
cd /disk && PATH=/bin TMPDIR=/disk sh -e /run </dev/null 2>&1
echo "the command exited with $?"
poweroff -f
INIT
  chmod +x "$root/init"
  (cd "$root" && find . | cpio --quiet -o -H newc) >"$scratch/initramfs"
}

[ -d "$guest" ] || fetch_guest
write_initramfs
truncate -s 4G "$scratch/disk"; mkfs.ext4 -q -F "$scratch/disk"
# The guest's clock counts instructions, so that the tests' deadlines hold on a slow or busy host.
qemu-system-aarch64 -machine virt -cpu neoverse-n1 -smp 2 -m 2G -icount shift=0,sleep=off -nographic -no-reboot -nic none \
  -kernel "$guest"/boot/vmlinuz-* -initrd "$scratch/initramfs" -append 'console=ttyAMA0 quiet panic=-1' \
  -drive "file=$scratch/disk,format=raw,if=virtio,cache=unsafe" </dev/null | tee "$scratch/console"
grep -q 'the command exited with 0' "$scratch/console"
