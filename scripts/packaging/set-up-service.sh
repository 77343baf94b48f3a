#!/bin/sh
# Run by the packages after their files are in place: creates the user, and on a new machine starts a standalone node.
#   set-up-service.sh deb|rpm install|upgrade
set -e
share=/usr/share/corelog
link_tools=$share/scripts/packaging/link-tools.sh
config=/etc/corelog/server.properties
data=/var/lib/corelog

case ${1:-}:${2:-} in
  deb:install | deb:upgrade) # Debian's helpers obey policy-rc.d.
    enable_service() { deb-systemd-helper enable corelog.service; }
    start_service() { deb-systemd-invoke start corelog.service; } ;;
  rpm:install | rpm:upgrade)
    enable_service() { systemctl --quiet enable corelog.service; }
    start_service() { systemctl start corelog.service; } ;;
  *) echo "usage: $0 deb|rpm install|upgrade" >&2; exit 2 ;;
esac

has_systemd() { [ -d /run/systemd/system ]; }

# Prints why no standalone node is set up, or nothing. Only a machine that has never had a configuration gets one. On any
# other, an empty data directory may be a disk that is not mounted, or a node of a cluster that is yet to be formatted.
obstacle() {
  if [ "${CORELOG_SETUP:-yes}" = no ]; then echo "CORELOG_SETUP is no"
  elif [ -n "$(ls -A -I lost+found $data)" ]; then echo "$data is not empty"
  elif [ -e $config ]; then echo "$config existed before"
  elif $link_tools has-kafka; then echo "Kafka is installed"
  elif grep -qsE ':2384 0+:0000 0A' /proc/net/tcp /proc/net/tcp6; then echo "port 9092 is in use"
  fi
}

getent group corelog >/dev/null || groupadd --system corelog
getent passwd corelog >/dev/null || useradd --system --gid corelog --home-dir $data --shell /usr/sbin/nologin corelog
[ -d $data ] || install -d -m 750 -o corelog -g corelog $data
if has_systemd; then systemctl daemon-reload || true; fi

if [ "$2" = upgrade ]; then
  echo "corelog was not restarted. To run this version: systemctl reload-or-restart corelog"
  exit 0
fi

why=$(obstacle)
# The properties may come to hold passwords. They are no conffile, so that an upgrade neither changes them nor asks.
install -d -m 750 -g corelog /etc/corelog
[ -e $config ] || install -m 640 -g corelog $share/tuning/server.properties $config
[ -n "$(ls -A -I lost+found $data)" ] || install -d -m 750 -o corelog -g corelog $data
if [ -n "$why" ]; then
  echo "corelog was neither formatted nor started: $why. Set up $config and the log directories for"
  $share/scripts/packaging/next-steps.sh $share/doc
  echo "Then start it with: sudo systemctl enable --now corelog"
  exit 0
fi

setpriv --reuid corelog --regid corelog --init-groups \
  /usr/bin/corelog storage format --standalone -t "$(/usr/bin/corelog storage random-uuid)" -c $config
enable_service >/dev/null || true
if has_systemd && start_service && systemctl is-active --quiet corelog; then
  echo "corelog serves localhost:9092. Try: kafka-topics --bootstrap-server localhost:9092 --list"
else
  echo "corelog is formatted but not running. Start it with: systemctl start corelog"
fi
