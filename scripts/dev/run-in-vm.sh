#!/usr/bin/env bash
# Runs a command on Debian's kernel in a virtual machine, for what depends on the kernel or on the number of CPUs.
#   scripts/dev/run-in-vm.sh CPUS COMMAND...     runs in the current directory, with an empty ext4 disk as TMPDIR (tests/README.md)
# The guest sees this machine's files read-only, and has no network but loopback. Needs root on Debian for x86-64.
# KERNEL_PACKAGE names the kernel, or KERNEL_DEB its package file, and MEMORY the memory.
# NUMA_NODES divides the CPUs and the memory, which must then be in G.
# The CPUs are emulated, which is slow; set ACCEL=kvm where KVM works.
# With ACCEL=icount the guest's clock counts instructions, so deadlines and CPU loads are those of a real machine. Its CPUs take turns.
set -euo pipefail
cpus=${1:?the number of CPUs}; shift
target=$(realpath -m "${CARGO_TARGET_DIR:-$(dirname "$(readlink -f "$0")")/../../target}")
vm=$target/test-tools/vm${KERNEL_DEB:+-$(basename "$KERNEL_DEB" .deb)}; mkdir -p "$vm"
case ${ACCEL:-tcg} in
  icount) acceleration=(-accel tcg -icount shift=0,sleep=off) ;;
  *) acceleration=(-accel "${ACCEL:-tcg}") ;;
esac
memory=${MEMORY:-8G} numa=()
for ((node = 0; node < ${NUMA_NODES:-0}; node++)); do
  numa+=(-object "memory-backend-ram,id=ram$node,size=$((${memory%G} * 1024 / NUMA_NODES))M"
    -numa "node,memdev=ram$node,cpus=$((node * cpus / NUMA_NODES))-$(((node + 1) * cpus / NUMA_NODES - 1))")
done
modules=(virtio_pci 9pnet_virtio 9p virtio_blk crc32c_generic ext4 overlay loop)

install_tools() {
  [ -x /usr/bin/qemu-system-x86_64 ] && [ -x /bin/busybox ] && hash cpio depmod 2>/dev/null ||
    apt-get install -y -q --no-install-recommends qemu-system-x86 busybox-static cpio kmod
  [ ! -d "$vm/kernel" ] || return 0
  if [ -n "${KERNEL_DEB:-}" ]; then
    dpkg -x "$KERNEL_DEB" "$vm/kernel"
  else
    local newest; newest=$(apt-cache pkgnames linux-image- | grep -vE 'cloud|rt-' | grep 'amd64-unsigned$' | sort -V | tail -1)
    (cd "$vm" && apt-get download -q "${KERNEL_PACKAGE:-$newest}" && dpkg -x linux-image-*.deb kernel && rm linux-image-*.deb)
  fi
  [ -e "$vm/kernel/lib" ] || ln -s usr/lib "$vm/kernel/lib"
  depmod -b "$vm/kernel" "$(ls "$vm/kernel/lib/modules")"
}

write_initramfs() {
  local root=$vm/initramfs version; version=$(ls "$vm/kernel/lib/modules")
  rm -rf "$root"; mkdir -p "$root"/{bin,sbin,dev,host,disk,new,top}; cp /bin/busybox "$root/bin/"
  # Newer kernels lack some of these modules.
  { modprobe -d "$vm/kernel" -S "$version" --show-depends -a "${modules[@]}" || true; } | awk '$1 == "insmod" && !seen[$2]++ { print $2 }' |
    while read -r file; do
      local name; name=$(basename "$file" .xz); xz -dcf "$file" >"$root/$name"; echo "$name" >>"$root/modules"
    done
  realpath "$vm/kernel/lib/modules" >"$root/modules-directory"
  {
    printf 'export %q\n' "PATH=$PATH" LC_ALL=C.UTF-8 HOME=/root TMPDIR=/var/scratch "CARGO_TARGET_DIR=$target" \
      "CORELOG_BIN=${CORELOG_BIN:-$target/release/corelog}"
    printf 'mkdir -p %q && mount --bind /var/scratch %q\n' "$target/test-scratch" "$target/test-scratch"
    printf 'cd %q && ulimit -n 200000 && uname -r && nproc\n' "$PWD"
    printf '%q ' "$@"
    printf '\necho "the command exited with $?"\n'
  } >"$root/run"
  cat >"$root/init" <<'INIT'
#!/bin/busybox sh
/bin/busybox --install -s /bin
for module in $(cat /modules); do insmod "/$module"; done
mount -t devtmpfs dev /dev
mount -t 9p -o trans=virtio,version=9p2000.L,msize=512000,cache=loose,ro host /host
mount -t ext4 /dev/vda /disk && mkdir /disk/upper /disk/work /disk/scratch
mount -t overlay -o lowerdir=/host,upperdir=/disk/upper,workdir=/disk/work root /new
mkdir -p /new/var/scratch /new/lib/modules && mount --bind /disk/scratch /new/var/scratch
mount --bind "/new$(cat /modules-directory)" /new/lib/modules
mount -t proc proc /new/proc; mount -t sysfs sys /new/sys; mount -t devtmpfs dev /new/dev
mount -t cgroup2 cgroup /new/sys/fs/cgroup
mkdir /new/dev/shm /new/dev/pts; mount -t tmpfs shm /new/dev/shm; mount -t devpts pts /new/dev/pts; ln -s /proc/self/fd /new/dev/fd
# With 127.0.0.1 alone, getaddrinfo sees no IPv4 and refuses the addresses that librdkafka asks for.
ip link set lo up; ip address add 127.0.0.2/8 dev lo; hostname localhost
cp /run /new/var/scratch.sh
# A process that enters a mount namespace starts at the topmost mount of /.
mount --rbind /new /top && cd /top && mount --move . /
chroot . /bin/bash /var/scratch.sh </dev/null 2>&1 | cat
poweroff -f
INIT
  # The kernel runs this to load a module on demand, such as a cipher.
  printf '#!/bin/sh\nexec /bin/chroot /new /sbin/modprobe "$@"\n' >"$root/sbin/modprobe"
  chmod +x "$root/init" "$root/sbin/modprobe"
  (cd "$root" && find . | cpio --quiet -o -H newc) >"$vm/initramfs.cpio"
}

install_tools
write_initramfs "$@"
trap 'rm -f "$vm/disk"' EXIT
truncate -s 20G "$vm/disk" && mkfs.ext4 -q -F "$vm/disk"
qemu-system-x86_64 "${acceleration[@]}" -cpu max,la57=off -smp "$cpus${NUMA_NODES:+,sockets=$NUMA_NODES}" -m "$memory" "${numa[@]}" -nographic -no-reboot -nic none \
  -kernel "$vm"/kernel/boot/vmlinuz-* -initrd "$vm/initramfs.cpio" -append "console=ttyS0 quiet panic=-1 mitigations=off" \
  -virtfs local,path=/,mount_tag=host,security_model=none,readonly=on,multidevs=remap \
  -drive "file=$vm/disk,format=raw,if=virtio,cache=unsafe" </dev/null | tee "$vm/console.log"
grep -q 'the command exited with 0' "$vm/console.log"
