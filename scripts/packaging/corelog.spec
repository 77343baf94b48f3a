# rpm.sh defines corelog_version and staged. The files are complete, so rpmbuild must not process them.
%global __os_install_post %{nil}
%global debug_package %{nil}
%global _build_id_links none
%global _binary_payload w12.zstdio
%global scripts /usr/share/corelog/scripts/packaging

Name: corelog
Version: %{corelog_version}
Release: 1
Summary: A drop-in replacement for the Apache Kafka broker
License: Apache-2.0
Requires(post): bash coreutils findutils grep /usr/bin/setpriv /usr/sbin/useradd
Requires(preun): bash coreutils findutils
Suggests: ca-certificates krb5-libs

%description
%include %{_topdir}/description.txt

%install
cp -a "%{staged}/." "%{buildroot}"

%post
set -e
# An upgrade may have dropped a tool.
%{scripts}/link-tools.sh remove
%{scripts}/link-tools.sh add
if [ "$1" -gt 1 ]; then %{scripts}/set-up-service.sh rpm upgrade; else %{scripts}/set-up-service.sh rpm install; fi

%preun
[ "$1" -eq 0 ] || exit 0
if [ -e /etc/corelog/takeover/state.json ]; then echo "corelog has taken over Kafka's service. Run corelog hand-back first, or delete /etc/corelog/takeover to run neither." >&2; exit 1; fi
if [ -d /run/systemd/system ]; then systemctl stop corelog.service || true; fi
systemctl --quiet disable corelog.service 2>/dev/null || true
%{scripts}/link-tools.sh remove

%postun
if [ -d /run/systemd/system ]; then systemctl daemon-reload || true; fi
[ "$1" -ne 0 ] || echo "/etc/corelog, /var/lib/corelog and the user corelog were kept."

%files
/usr/bin/corelog*
/usr/lib/systemd/system/corelog.service
/usr/share/corelog
/usr/share/man/man1/*
/usr/share/bash-completion/completions/*
/usr/share/fish/vendor_completions.d/*
/usr/share/zsh/site-functions/*
