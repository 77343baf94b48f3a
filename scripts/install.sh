#!/usr/bin/env bash
# Installs, upgrades or removes corelog without a package (docs/start/INSTALL.md). Nothing is formatted or started.
#   install.sh --prefix DIR [options]   for the whole machine, e.g. --prefix /usr/local
#   install.sh --home [options]         for this user, without root, into ~/.local
#     --uninstall      removes what was installed; data, properties and the user stay
#     --dry-run        prints what would be done and changes nothing
#     --binary FILE    the corelog binary (default: the checkout's release build)
#     --data DIR       log.dirs of a new properties file (default /var/lib/corelog, or ~/.local/state/corelog/data)
#     --user NAME      who runs the service (default corelog); created if missing
#     --no-tune        does not run scripts/tune.sh apply, which changes kernel settings
# An existing server.properties is kept. With CORELOG_SETUP=no, as for a node of a cluster, no command to format is printed.
# INSTALL_ROOT is a directory that stands for / (for tests and images).
set -euo pipefail
here=$(dirname "$(readlink -f "${BASH_SOURCE[0]}")")
checkout=$(dirname "$here")
# shellcheck source=scripts/corelog-env.sh
source "$here/corelog-env.sh"
root=${INSTALL_ROOT:-}
umask 022

usage() { sed -n 's/^# \{0,1\}//; 2,12p' "$0" >&2; exit 2; }
prefix='' dry='' binary='' home='' data='' user=corelog tune=yes uninstall=''
while [ $# -gt 0 ]; do
  case $1 in
    --prefix | --binary | --data | --user)
      [ $# -gt 1 ] || usage
      case $1 in --prefix) prefix=$2 ;; --binary) binary=$2 ;; --data) data=$2 ;; --user) user=$2 ;; esac
      shift ;;
    --home) home=yes tune='' ;;
    --dry-run) dry=yes ;;
    --no-tune) tune='' ;;
    --uninstall) uninstall=yes ;;
    *) usage ;;
  esac
  shift
done
if [ -n "$home" ]; then
  config=${XDG_CONFIG_HOME:-$HOME/.config}
  prefix=${prefix:-$HOME/.local} data=${data:-${XDG_STATE_HOME:-$HOME/.local/state}/corelog/data}
  etc=$config/corelog unit=$config/systemd/user/corelog.service systemctl=(systemctl --user) as_user=''
else
  data=${data:-/var/lib/corelog}
  etc=/etc/corelog unit=/etc/systemd/system/corelog.service systemctl=(systemctl) as_user="sudo -u $user "
fi
case $prefix in /*) ;; *) usage ;; esac
case $data in /*) ;; *) usage ;; esac
share=$prefix/share/corelog
link_tools=$root$share/scripts/packaging/link-tools.sh

has_systemd() { [ -z "$root" ] && [ -d /run/systemd/system ]; }

# does WHAT... : says it, and does it unless this is a dry run
does() {
  printf '  %s\n' "$*"
  [ -n "$dry" ] || "$@"
}

make_user() {
  getent passwd "$user" >/dev/null && return
  if [ -n "$root" ] || [ "$(id -u)" -ne 0 ] || ! command -v useradd >/dev/null; then
    echo "  the user $user does not exist and cannot be created here: create it before the first start"
  else
    does useradd --system --user-group --no-create-home --home-dir "$data" --shell /usr/sbin/nologin "$user"
  fi
}

own() { # own OWNER:GROUP PATH
  if [ -n "$home" ]; then return; fi
  if getent passwd "$user" >/dev/null && [ "$(id -u)" -eq 0 ]; then does chown "$1" "$root$2"
  else echo "  before the first start, run as root: chown $1 ${2@Q}"; fi
}

is_empty() { [ -z "$(ls -A -I lost+found "$root$1" 2>/dev/null)" ]; }

# Records, and the passwords that properties may come to hold, are not for other users. What is in use keeps its mode.
make_directories() {
  local dir_mode=750 file_mode=640
  [ -z "$home" ] || dir_mode=700 file_mode=600
  does mkdir -p "$root$data" "$root$etc"
  if is_empty "$data"; then does chmod $dir_mode "$root$data"; fi
  own "$user:" "$data"
  if [ -e "$root$etc/server.properties" ]; then
    echo "  $root$etc/server.properties is kept"
    is_new=''
  else
    changed "$checkout/tuning/server.properties" "$etc/server.properties" -e "s|^log.dirs=.*|log.dirs=$data|"
    does chmod $file_mode "$root$etc/server.properties"
    own "root:$group" "$etc/server.properties"
  fi
  if [ -z "$is_upgrade" ] || [ -n "$is_new" ]; then
    does chmod $dir_mode "$root$etc"
    own "root:$group" "$etc"
  elif [ -n "$(find "$root$etc" "$root$data" -maxdepth 0 -perm -o=x 2>/dev/null)" ]; then
    echo "  other users can read $etc or $data: see \"Other distributions\" in $share/doc/start/INSTALL.md"
  fi
}

print_next_steps() {
  if [ -n "$is_upgrade" ] && ! is_empty "$data"; then
    echo "corelog was not restarted. To run this version: ${systemctl[*]} reload-or-restart corelog"
    return
  fi
  if [ "${CORELOG_SETUP:-yes}" != no ] && [ -n "$is_new" ] && is_empty "$data"; then
    echo "next, only if this node is to run alone (each node that is formatted this way is a cluster of its own):"
    echo "  $as_user\"$prefix/bin/corelog\" storage format --standalone -t $("$root$prefix/bin/corelog" storage random-uuid) -c \"$etc/server.properties\""
    echo "otherwise, set up $etc/server.properties and the log directories for"
  else
    echo "next, set up $etc/server.properties and the log directories for"
  fi
  "$here/packaging/next-steps.sh" "$share/doc"
  echo "then start it with: ${systemctl[*]} enable --now corelog"
}

remove_shared_files() {
  [ ! -x "$link_tools" ] || does "$link_tools" remove
  [ -n "$dry" ] || rm -f "$root$prefix"/share/man/man1/corelog{,-*}.1.gz \
    "$root$prefix"/share/{bash-completion/completions/corelog,zsh/site-functions/_corelog,fish/vendor_completions.d/corelog.fish}
  does rm -rf "$root$share"/{scripts,tools,tuning,doc}
}

copy_files() {
  [ -x "$here/packaging/stage.sh" ] || { echo "To install, run scripts/install.sh of a checkout." >&2; exit 1; }
  staged=$(mktemp -d)
  trap 'rm -rf "$staged"' EXIT
  does "$here/packaging/stage.sh" "$binary" "$staged"
  # Renamed into place, because a broker may be running the old binary.
  does install -D "$staged/bin/corelog" "$root$prefix/bin/corelog.new"
  does mv -f "$root$prefix/bin/corelog.new" "$root$prefix/bin/corelog"
  [ ! -e "$staged/bin/corelog-bench" ] || does install "$staged/bin/corelog-bench" "$root$prefix/bin/corelog-bench"
  remove_shared_files
  does mkdir -p "$root$prefix/share"
  # Unlike cp, this follows a link such as share/man -> ../man.
  [ -n "$dry" ] || tar -C "$staged/share" -c . | tar -C "$root$prefix/share" -x --keep-directory-symlink --skip-old-files
  does "$link_tools" add
}

write_unit() {
  if [ -z "$home" ]; then
    changed "$checkout/tuning/systemd/corelog.service" "$unit" -e "s|/usr/local/|$prefix/|" -e "s|/var/lib/corelog|\"$data\"|" \
      -e "s|^User=.*|User=$user|" -e "s|^Group=.*|Group=$group|"
  else
    changed "$here/packaging/user.service" "$unit" -e "s|@PREFIX@|$prefix|" -e "s|@ETC@|$etc|"
  fi
}

# changed FILE TO SED...: a copy with words replaced
changed() {
  local from=$1 to=$2; shift 2
  printf '  write %s\n' "$root$to"
  [ -n "$dry" ] || { mkdir -p "$(dirname "$root$to")"; sed "$@" "$from" >"$root$to"; }
}

verify() {
  local version failed=''
  version=$("$root$prefix/bin/corelog" --version) || { echo "the installed binary does not run" >&2; exit 1; }
  echo "installed: $version in $root$prefix/bin"
  if command -v systemd-analyze >/dev/null && [ -z "$root$home" ]; then
    systemd-analyze verify --man=no "$unit" || failed=yes
  fi
  "$root$prefix/bin/corelog" doctor --config "$root$etc/server.properties" | sed 's/^/  /' || [ "${PIPESTATUS[0]}" -eq 1 ] || failed=yes
  [ -z "$failed" ] || { echo "the installation failed its check; see above" >&2; exit 1; }
}

install_all() {
  [ -n "$binary" ] || binary=$(corelog_bin)
  [ -x "$binary" ] || { echo "$binary is not executable" >&2; exit 1; }
  [ -n "$home" ] || make_user
  group=$user
  getent group "$user" >/dev/null || group=$(id -gn "$user" 2>/dev/null) || group=$user
  is_new=yes is_upgrade=''
  [ ! -e "$root$unit" ] || is_upgrade=yes
  copy_files
  make_directories
  write_unit
  if [ -n "$tune" ]; then
    TUNE_ROOT=$root "$here/tune.sh" apply ${dry:+--dry-run} | tail -3
  fi
  if [ -n "$dry" ]; then echo "nothing was changed"; return; fi
  if has_systemd; then "${systemctl[@]}" daemon-reload || true; fi
  verify
  print_next_steps
  [[ :$PATH: == *":$prefix/bin:"* ]] || echo "$prefix/bin is not on your PATH; add it to use the tools by name."
}

uninstall_all() {
  if [ -e "$root/etc/corelog/takeover/state.json" ]; then echo "corelog has taken over Kafka's service. Run corelog hand-back first, or delete /etc/corelog/takeover to run neither." >&2; exit 1; fi
  if has_systemd; then does "${systemctl[@]}" disable --now corelog || true; fi
  if [ -n "$tune" ] && [ -x "$root$share/scripts/tune.sh" ]; then
    TUNE_ROOT=$root "$root$share/scripts/tune.sh" revert ${dry:+--dry-run} | tail -1
  fi
  does rm -f "$root$unit" "$root$prefix"/bin/corelog{,-bench}
  remove_shared_files
  [ ! -d "$root$share" ] || does rmdir --ignore-fail-on-non-empty "$root$share"
  echo "kept: $root$etc, $root$data${as_user:+, the user $user}"
}

if [ -n "$uninstall" ]; then uninstall_all; else install_all; fi
