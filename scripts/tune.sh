#!/usr/bin/env bash
# Compares this machine with tuning/ and sets what deviates.
#   tune.sh check                 shows current and recommended values; changes nothing, needs no root
#   tune.sh apply  [--dry-run]    sets the kernel's values, installs sysctl.d and limits.d files; saves the old values
#   tune.sh revert [--dry-run]    restores the values from before apply
#   --strict                      check and apply exit with 1 if a setting still deviates
#   --lower                       apply also lowers limits and buffer sizes that are higher than recommended
#   --profile large-memory        bytes instead of ratios for dirty pages (tuning/profiles); apply remembers the profile
#   --interface NAME              also: spread the network card's interrupts over --irq-cpus, now and at each boot
#   --irq-cpus LIST               CPUs for that, for example 0-1: those that corelog.cores leaves free
# apply is idempotent; revert restores the values from before the first apply.
# TUNE_ROOT is a directory that stands for / (for tests).
set -euo pipefail
here=$(dirname "$(readlink -f "${BASH_SOURCE[0]}")")
tuning=$(dirname "$here")/tuning
root=${TUNE_ROOT:-}
wanted=$tuning/sysctl.d/90-corelog.conf
sysctl_file=$root/etc/sysctl.d/90-corelog.conf
limits_file=$root/etc/security/limits.d/90-corelog.conf
udev_file=$root/etc/udev/rules.d/60-corelog.rules
boot_file=$root/etc/tmpfiles.d/corelog.conf
irq_unit=$root/etc/systemd/system/corelog-irq-
irq_link=$root/etc/systemd/system/multi-user.target.wants/corelog-irq-
state=$root/var/lib/corelog-tune
before=$state/before

usage() { echo "USAGE: $0 check|apply|revert [--dry-run] [--strict] [--lower] [--profile large-memory] [--interface NAME --irq-cpus LIST]" >&2; exit 2; }
verb='' dry='' strict='' lower='' profile='' interface='' irq_cpus=''
while [ $# -gt 0 ]; do
  word=$1; shift
  case $word in
    --profile | --interface | --irq-cpus)
      [ $# -gt 0 ] || usage
      case $word in --profile) profile=$1 ;; --interface) interface=$1 ;; --irq-cpus) irq_cpus=$1 ;; esac
      shift ;;
    check | apply | revert) [ -z "$verb" ] || usage; verb=$word ;;
    --dry-run) dry=yes ;;
    --strict) strict=yes ;;
    --lower) lower=yes ;;
    *) usage ;;
  esac
done
[ -n "$verb" ] || usage
# Both are written into a unit.
[ -z "$interface" ] || [[ $interface =~ ^[A-Za-z0-9_.-]+$ && $irq_cpus =~ ^[0-9]+([,-][0-9]+)*$ ]] || usage
# The profile that was applied, unless another is asked for.
[ -n "$profile" ] || profile=$(cat "$state/profile" 2>/dev/null) || profile=default
case $profile in
  default) extra='' ;;
  *) extra=$tuning/profiles/$profile.conf; [ -e "$extra" ] || { echo "there is no profile $profile in $tuning/profiles" >&2; exit 2; } ;;
esac

# A key is a sysctl's name, or a path below /sys or /proc.
path_of() { case $1 in /*) echo "$root$1" ;; *) echo "$root/proc/sys/${1//.//}" ;; esac; }
# The present value with single blanks; of a choice, what is chosen; nothing where the kernel has no such setting.
now_of() {
  local text
  text=$(cat "$(path_of "$1")" 2>/dev/null) || return 0
  case $1:$text in /*:*\[*\]*) text=${text#*\[} text=${text%%\]*} ;; esac
  echo "$text" | tr -s '\t ' '  '
}
last_of() { echo "${1##* }"; }

lines_of() { sed -n 's/^\([a-z0-9_.]*\) *= *\(.*[^ ]\) *$/\1 \2/p' "$1"; }

# settings: the wanted ones as lines `key value`
settings() {
  local key value path
  while read -r key value; do # a profile's bytes stand in place of the ratios
    [ -n "$extra" ] && lines_of "$extra" | grep -q "^${key%_ratio}_bytes " || echo "$key $value"
  done < <(lines_of "$wanted")
  [ -z "$extra" ] || lines_of "$extra"
  # What is no sysctl: each file that the patterns in tmpfiles.d stand for.
  while read -r _ path _ _ _ _ value; do
    for path in $root$path; do [ -e "$path" ] && echo "${path#"$root"} $value"; done
  done < <(grep '^w ' "$tuning/tmpfiles.d/corelog.conf")
  [ -z "$interface" ] || network_settings
}

# The directory that lists the card's interrupts. Those of a virtio card belong to its parent.
irq_directory() {
  local device=/sys/class/net/$interface/device
  case $(readlink "$root$device") in */virtio*) echo "$device/../msi_irqs" ;; *) echo "$device/msi_irqs" ;; esac
}

# RPS is left alone: packets are already processed on the CPU of their interrupt.
network_settings() {
  local irq
  for irq in "$root$(irq_directory)/"*; do
    [ -e "$irq" ] && echo "/proc/irq/${irq##*/}/smp_affinity_list $irq_cpus"
  done
  return 0
}

network_notes() {
  [ -n "$interface" ] || return 0
  [ -n "$(network_settings)" ] || echo "  note: $interface has no MSI interrupts; name a physical network card"
  if grep -qsx irqbalance "$root"/proc/[0-9]*/comm; then
    echo "  note: irqbalance will move the interrupts again: systemctl disable --now irqbalance"
  fi
}

# Interrupt numbers change between boots, so the unit looks them up.
install_irq_unit() {
  [ -n "$interface" ] && [ -n "$(network_settings)" ] || return 0
  local unit=$irq_unit$interface.service
  if [ -n "$dry" ]; then echo "  would write $unit"; return; fi
  mkdir -p "$(dirname "$irq_link")"
  cat >"$unit" <<UNIT
# Written by corelog's scripts/tune.sh apply.
[Unit]
Description=Interrupt affinity of $interface for corelog
Wants=network-online.target
After=network-online.target

[Service]
Type=oneshot
ExecStart=/bin/sh -c 'cd -P $(irq_directory) && for irq in *; do echo $irq_cpus >/proc/irq/\$\$irq/smp_affinity_list; done'

[Install]
WantedBy=multi-user.target
UNIT
  ln -sf "../${unit##*/}" "$irq_link$interface.service"
  echo "  written: $unit"
}

# fits KEY NOW WANTED: whether the present value will do
fits() {
  case $1 in
    vm.dirty_background_ratio) [ "$2" -gt 0 ] && [ "$2" -lt 10 ] ;;
    vm.dirty_ratio) [ "$2" -ge 60 ] && [ "$2" -le 80 ] ;;
    net.ipv4.tcp_rmem | net.ipv4.tcp_wmem)
      if [ -n "$lower" ]; then [ "$2" = "$3" ]; else [ "$(last_of "$2")" -ge "$(last_of "$3")" ]; fi ;;
    *_max | *_default | *backlog | net.core.somaxconn | vm.max_map_count)
      if [ -n "$lower" ]; then [ "$2" = "$3" ]; else [ "$2" -ge "$3" ]; fi ;;
    *) [ "$2" = "$3" ] ;;
  esac
}

# to_set KEY NOW WANTED: the value to write. None of TCP's three buffer sizes is lowered.
to_set() {
  local now wanted i
  if [ -n "$lower" ] || [[ $1 != net.ipv4.tcp_[rw]mem ]]; then echo "$3"; return; fi
  read -ra now <<<"$2"
  read -ra wanted <<<"$3"
  for i in 0 1 2; do ((now[i] <= wanted[i])) || wanted[i]=${now[i]}; done
  echo "${wanted[*]}"
}

# to_keep KEY: what revert must write back. A ratio is 0 while its *_bytes twin is in force, which is then the one.
to_keep() {
  local twin
  case $1 in
    vm.dirty_ratio | vm.dirty_background_ratio)
      twin=${1%_ratio}_bytes
      case $(now_of "$twin") in '' | 0) ;; *) echo "$twin $(now_of "$twin")"; return ;; esac ;;
    vm.dirty_bytes | vm.dirty_background_bytes)
      twin=${1%_bytes}_ratio
      case $(now_of "$twin") in '' | 0) ;; *) echo "$twin $(now_of "$twin")"; return ;; esac ;;
  esac
  echo "$1 $(now_of "$1")"
}

# set_value KEY VALUE: writes it, or says that it cannot be
set_value() {
  if [ -n "$dry" ]; then return; fi
  if ! { echo "$2" >"$(path_of "$1")"; } 2>/dev/null; then
    printf '  %-48s cannot be set here (in a container, or not root)\n' "$1"
    return 1
  fi
}

line() { printf '  %-48s %-20s %-20s %s\n' "$@"; }

check_values() { # counts into deviating
  line setting now wanted ''
  local key value now
  while read -r key value; do
    now=$(now_of "$key")
    if [ -z "$now" ]; then line "$key" - "$value" "not supported by this kernel, or not visible here"
    elif fits "$key" "$now" "$value"; then line "$key" "$now" "$value" "ok"
    else line "$key" "$now" "$value" "deviates"; deviating=$((deviating + 1)); fi
  done < <(settings)
}

check_tcp_maxima() { # a socket cannot ask for more than the core maximum, however high TCP's own goes
  local pair
  for pair in rmem wmem; do
    local tcp core
    tcp=$(last_of "$(now_of "net.ipv4.tcp_$pair")") core=$(now_of "net.core.${pair}_max")
    if [ -n "$tcp" ] && [ -n "$core" ] && [ "$tcp" -lt "$core" ]; then
      echo "  note: net.ipv4.tcp_$pair ends at $tcp, below net.core.${pair}_max=$core, which only an explicit buffer size reaches"
    fi
  done
}

check_machine() { # what is no sysctl
  local release major minor disabled files locked
  release=$(uname -r) major=${release%%.*} minor=${release#*.} minor=${minor%%[!0-9]*}
  if [ "$major" -gt 6 ] || { [ "$major" -eq 6 ] && [ "$minor" -ge 1 ]; }; then line "kernel" "$release" "6.1 or newer" ok
  else line "kernel" "$release" "6.1 or newer" "deviates"; manual+=("install Linux 6.1 or newer"); fi
  disabled=$(now_of kernel.io_uring_disabled)
  case ${disabled:-0} in
    0) line "kernel.io_uring_disabled" "${disabled:--}" 0 ok ;;
    *) line "kernel.io_uring_disabled" "$disabled" 0 "deviates"
       manual+=("if your security policy allows io_uring, set kernel.io_uring_disabled=0 in /etc/sysctl.d and run sysctl --system") ;;
  esac
  files=$(ulimit -Hn) locked=$(ulimit -Hl)
  if [ "$files" = unlimited ] || [ "$files" -ge 100000 ]; then line "open files (this shell)" "$files" "100000 or more" ok
  else line "open files (this shell)" "$files" "100000 or more" "see tuning/limits.d and the unit"; fi
  if [ "$locked" = unlimited ] || [ "$locked" -ge 8192 ]; then line "locked memory, KiB (this shell)" "$locked" "8192 or more" ok
  else line "locked memory, KiB (this shell)" "$locked" "8192 or more" "see tuning/limits.d and the unit"; fi
}

mount_notes() { # which mounts hold logs is not known here, so this is no deviation
  awk '$3 == "xfs" && $4 !~ /(^|,)lazytime(,|$)/ {
    print "  note: if " $2 " holds logs, mount it with noatime,lazytime (tuning/mount/fstab.example)" }' "$root/proc/mounts" 2>/dev/null || true
}

check() {
  deviating=0 manual=()
  check_values
  check_tcp_maxima
  check_machine
  mount_notes
  network_notes
  [ "$deviating" -eq 0 ] || echo "$deviating deviate; fix with: sudo $0 apply${interface:+ --interface $interface --irq-cpus $irq_cpus}"
  [ "${#manual[@]}" -eq 0 ] || printf 'to do by hand: %s\n' "${manual[@]}"
  if [ $((deviating + ${#manual[@]})) -eq 0 ]; then echo "all checks passed"; else [ -z "$strict" ]; fi
}

# keep_file FILE NAME: what stood there before the first apply, if anything, goes to the state directory
keep_file() {
  [ -e "$state/$2.none" ] || [ -e "$state/$2.was" ] && return
  if [ -e "$1" ]; then cp -p "$1" "$state/$2.was"; else : >"$state/$2.none"; fi
}
# put_back FILE NAME
put_back() {
  if [ -e "$state/$2.was" ]; then cp -p "$state/$2.was" "$1"; rm "$state/$2.was"
  elif [ -e "$state/$2.none" ]; then rm -f "$1" "$state/$2.none"; fi
}

apply() {
  local key value now kept unset=0 lines=()
  if [ -z "$dry" ] && [ -e "$state/profile" ] && [ "$(cat "$state/profile")" != "$profile" ]; then
    revert >/dev/null # another profile was in force: what was before it counts
  fi
  [ -n "$dry" ] || mkdir -p "$state" "$(dirname "$sysctl_file")" "$(dirname "$limits_file")" "$(dirname "$udev_file")" "$(dirname "$boot_file")"
  while read -r key value; do
    now=$(now_of "$key")
    if [ -z "$now" ]; then line "$key" - "$value" "not supported by this kernel, or not visible here"; continue; fi
    if fits "$key" "$now" "$value"; then
      line "$key" "$now" "$value" "stays"; case $key in /*) ;; *) lines+=("$key = $now") ;; esac; continue
    fi
    kept=$(to_keep "$key") value=$(to_set "$key" "$now" "$value")
    if ! set_value "$key" "$value"; then unset=$((unset + 1)); continue; fi
    line "$key" "$now" "$value" "${dry:+would be }set"; case $key in /*) ;; *) lines+=("$key = $value") ;; esac
    [ -n "$dry" ] || grep -qs "^$key " "$before" || echo "$key $kept" >>"$before"
  done < <(settings)
  if [ -n "$dry" ]; then
    echo "  would write $sysctl_file, $limits_file, $udev_file and $boot_file"
  else
    keep_file "$sysctl_file" sysctl && keep_file "$limits_file" limits
    keep_file "$udev_file" udev && keep_file "$boot_file" boot
    echo "$profile" >"$state/profile"
    { echo "# Written by corelog's scripts/tune.sh apply; the values are explained in tuning/sysctl.d."; printf '%s\n' "${lines[@]}"; } >"$sysctl_file"
    cp "$tuning/limits.d/90-corelog.conf" "$limits_file"
    cp "$tuning/udev/60-corelog.rules" "$udev_file"
    cp "$tuning/tmpfiles.d/corelog.conf" "$boot_file"
    echo "  written: $sysctl_file, $limits_file, $udev_file (in force after udevadm trigger or a boot), $boot_file"
  fi
  install_irq_unit
  network_notes
  [ "$unset" -eq 0 ] || echo "$unset settings could not be set: run this on the host, as root"
  [ -z "$strict" ] || [ "$unset" -eq 0 ]
}

revert() {
  local _ key value now left=0
  [ -e "$state" ] || { echo "nothing was applied"; return 0; }
  while read -r _ key value; do
    now=$(now_of "$key")
    if ! set_value "$key" "$value"; then left=1; continue; fi
    line "$key" "$now" "$value" "${dry:+would be }put back"
  done < <(cat "$before" 2>/dev/null)
  if [ -n "$dry" ]; then echo "  would put back $sysctl_file, $limits_file, $udev_file and $boot_file"; return; fi
  put_back "$sysctl_file" sysctl; put_back "$limits_file" limits
  put_back "$udev_file" udev; put_back "$boot_file" boot
  rm -f "$irq_unit"*.service "$irq_link"*.service
  [ "$left" -ne 0 ] || rm -rf "$state"
  echo "  put back: $sysctl_file, $limits_file, $udev_file, $boot_file"
}

$verb
