#!/usr/bin/env bash
# Runs a command, as root, with a Podman whose configuration and volumes are in DIR: with-podman.sh DIR COMMAND...
# It does not see the machine's images and containers, and its own end with the command.
set -euo pipefail
[ $# -ge 2 ] || { echo "usage: $0 DIR COMMAND..." >&2; exit 2; }
[ $$ -eq 1 ] || exec setpriv --pdeathsig KILL unshare --mount --pid --kill-child --mount-proc "$0" "$@"
dir=$(realpath -m "$1"); shift
mkdir -p "$dir"/{etc,volumes} /var/lib/containers

# crun refuses a mix of cgroup v1 and v2. Podman's default limits may exceed the hard ones, which root cannot always raise.
cat >"$dir/etc/containers.conf" <<END
[containers]
default_ulimits = ["nofile=$(ulimit -Hn):$(ulimit -Hn)", "nproc=4096:4096"]
log_driver = "k8s-file"
[engine]
runtime = "runc"
cgroup_manager = "cgroupfs"
events_logger = "file"
volume_path = "$dir/volumes"
[network]
network_backend = "netavark"
END
cat >"$dir/etc/storage.conf" <<END
[storage]
driver = "overlay"
graphroot = "/var/lib/containers/storage"
runroot = "/run/containers/storage"
END
echo '{"default": [{"type": "insecureAcceptAnything"}]}' >"$dir/etc/policy.json"
: >"$dir/etc/registries.conf"
mount --bind "$dir/etc" /etc/containers
mount -t tmpfs tmpfs /var/lib/containers # deleting an image from a disk can take half a minute
mount -t tmpfs tmpfs /dev/shm # Podman's locks

# A build needs the resolver's file, which may be a link into /run.
resolver=$(realpath -m /etc/resolv.conf) servers=$(cat /etc/resolv.conf 2>/dev/null || true)
mount -t tmpfs tmpfs /run
[[ $resolver != /run/* ]] || install -D -m 644 /dev/stdin "$resolver" <<<"$servers"

# This shell stays as process 1, which reaps the containers' monitors.
"$@"
exit
