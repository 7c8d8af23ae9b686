#!/bin/sh
# Installs the files beside this script, checks them, and starts the node, or reloads it if it is running.
#   sh install.sh              on the node, as root
#   sh install.sh USER@HOST    over SSH, as root or as a user whose sudo needs no password
set -eu
CDPATH='' cd -- "$(dirname -- "$0")"
fail() { echo "install.sh: $*" >&2; exit 1; }

files='server.hcl ca.pem tls.pem tls.key strongroom.service strongroom-diagnose sysusers.conf needrestart.conf install.sh'
for file in $files; do [ -r "$file" ] || fail "cannot read $PWD/$file"; done
[ $# -le 1 ] || fail "these files belong to one host"
if [ $# -eq 1 ]; then
    # shellcheck disable=SC2086
    tar -cf - $files | ssh -- "$1" 'set -e; copy=$(mktemp -d); trap "rm -rf \"$copy\"" EXIT; tar -xof - -C "$copy"
        if [ "$(id -u)" -eq 0 ]; then sh "$copy/install.sh"; else sudo -n sh "$copy/install.sh"; fi'
    exit
fi

etc=/etc/strongroom unit=/etc/systemd/system/strongroom.service program=/usr/local/bin/strongroom
[ "$(id -u)" -eq 0 ] || fail "run this as root"
[ -x $program ] || [ -x /opt/strongroom/bin/strongroom ] || fail "install Strongroom in /opt/strongroom first"
read_node_id() { sed -n 's/^ *node_id *= *"\([^"]*\)".*/\1/p' "$1"; }
[ ! -e $etc/server.hcl ] || [ "$(read_node_id $etc/server.hcl)" = "$(read_node_id server.hcl)" ] ||
    fail "$etc/server.hcl belongs to another node"
for file in $etc/server.hcl $etc/ca.pem $etc/tls.pem $etc/tls.key $unit $program-diagnose; do
    [ ! -e "$file" ] || cmp -s "$file" "${file##*/}" || grep -qsxF "$(sha256sum < "$file")" $etc/.installed ||
        fail "$file was edited on this host. Copy it into the node's generated directory, or remove it."
done
# One run changes the CA's chain or the node's key. Files that differ in both would also replace the node's seal.
[ ! -e $etc/tls.key ] || cmp -s tls.key $etc/tls.key || cmp -s ca.pem $etc/ca.pem ||
    fail "this node has another CA and key. Use the directory that installed it, or remove $etc/tls.key to replace them."

[ -x $program ] || ln -s /opt/strongroom/bin/strongroom $program
[ -e /etc/sysusers.d/strongroom.conf ] || install -D -m 0644 sysusers.conf /etc/sysusers.d/strongroom.conf
systemd-sysusers /etc/sysusers.d/strongroom.conf
# Also without needrestart, which may be installed later.
exclusion=/etc/needrestart/conf.d/strongroom.conf
[ -e $exclusion ] || install -D -m 0644 needrestart.conf $exclusion
install -d -m 0755 $etc
(umask 077; for file in $files; do sha256sum < "$file"; done >> $etc/.installed)
install -m 0644 ca.pem tls.pem $etc
install -m 0400 -o strongroom -g strongroom server.hcl tls.key $etc
install -D -m 0644 strongroom.service $unit
install -m 0755 strongroom-diagnose $program-diagnose
systemctl daemon-reload

# The other nodes may not be running yet. Exit code 2 means that there are only warnings.
$program-diagnose -skip=member || [ $? -eq 2 ] ||
    fail "the files are installed, but not loaded. Correct the failures before the node's next start, and run this again." \
        "The user strongroom must be able to read /opt/strongroom."
if systemctl is-active --quiet strongroom; then
    systemctl reload strongroom
    echo "Reloaded the certificate. Most other settings need a restart, one node at a time."
    exit
fi
systemctl enable --now strongroom
echo "Started $(read_node_id server.hcl)."
