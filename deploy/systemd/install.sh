#!/bin/sh
# Installs the files beside this script, checks them, and starts the node, or reloads it if it is running.
# Without strongroom.deb or strongroom.tar.gz among them, the host needs the package already, or pip's /opt/strongroom.
#   sh install.sh              on the node, as root
#   sh install.sh USER@HOST    over SSH, as root or as a user whose sudo needs no password
set -eu
CDPATH='' cd -- "$(dirname -- "$0")"
warn() { echo "install.sh: $*" >&2; }
fail() { warn "$@"; exit 1; }

files='server.hcl ca.pem tls.pem tls.key strongroom.service strongroom-diagnose sysusers.conf needrestart.conf install.sh'
package=
for file in strongroom.deb strongroom.tar.gz; do
    [ -e $file ] || continue
    [ -z "$package" ] || fail "$PWD has two packages. Delete $package or $file."
    package=$file
done
for file in $files $package; do [ -r "$file" ] || fail "cannot read $PWD/$file"; done
[ $# -le 1 ] || fail "these files belong to one host"
if [ $# -eq 1 ]; then
    # shellcheck disable=SC2086
    tar -chf - $files $package | ssh -- "$1" 'set -e; copy=$(mktemp -d); trap "rm -rf \"$copy\"" EXIT; tar -xof - -C "$copy"
        if [ "$(id -u)" -eq 0 ]; then sh "$copy/install.sh"; else sudo -n sh "$copy/install.sh"; fi'
    exit
fi

# Some distributions' sudo omits /usr/local/bin.
PATH=/usr/local/bin:/usr/bin:/usr/sbin:/sbin:$PATH
etc=/etc/strongroom unit=/etc/systemd/system/strongroom.service program=/usr/local/bin/strongroom venv=/opt/strongroom

read_node_id() { sed -n 's/^ *node_id *= *"\([^"]*\)".*/\1/p' "$1"; }
list_certificates() { tr -d ' \r\n' < "$1" | grep -o 'BEGINCERTIFICATE-----[^-]*'; }
was_installed() { grep -qsxF "$(sha256sum < "$1")" $etc/.installed; }
uses_package() { find_program | grep -q /lib/strongroom/builds/; }

find_program() {
    for path in $program /usr/bin/strongroom $venv/bin/strongroom; do
        if [ -x "$path" ]; then realpath "$path"; return; fi
    done
}

check_unedited() {
    for file; do
        [ ! -e "$file" ] || cmp -s "$file" "${file##*/}" || was_installed "$file" ||
            fail "$file was edited on this host. Copy it into the node's generated directory, or remove it."
    done
}

check_host() {
    [ "$(id -u)" -eq 0 ] || fail "run this as root"
    [ -d /run/systemd/system ] || fail "this host does not run systemd"
    [ -n "$package$(find_program)" ] ||
        fail "Strongroom is not installed on this host. Run 'operator new-cluster' again with -package=FILE."
    [ ! -e $etc/server.hcl ] || [ "$(read_node_id $etc/server.hcl)" = "$(read_node_id server.hcl)" ] ||
        fail "$etc/server.hcl belongs to another node"
    check_unedited $etc/server.hcl $etc/ca.pem $etc/tls.pem $etc/tls.key
    uses_package || check_unedited $unit $program-diagnose
    # Files that share neither the key nor a CA with this node are another cluster's, and would also replace its seal.
    [ ! -e $etc/tls.key ] || cmp -s tls.key $etc/tls.key ||
        list_certificates ca.pem | grep -qxF "$(list_certificates $etc/ca.pem)" ||
        fail "this node has another CA and key. Use the directory that installed it, or remove $etc/tls.key to replace them."
}

read_package_version() {
    if [ "$package" = strongroom.deb ]; then
        dpkg-deb --show strongroom.deb | sed -n 's/^strongroom\t//p'
    else
        tar -tzf strongroom.tar.gz 2> /dev/null | sed -n 's|^strongroom-\([0-9][^/]*\)/.*|\1|p; q'
    fi
}

check_package() {
    if [ "$package" = strongroom.tar.gz ]; then
        [ ! -e /usr/lib/strongroom/current ] || fail "this host has the .deb. Pass a .deb as -package."
    elif [ -e /usr/local/lib/strongroom/current ] || ! command -v dpkg > /dev/null; then
        fail "this host has the tarball, or lacks dpkg. Pass the tarball as -package."
    fi
    [ -n "$(read_package_version)" ] || fail "$package is corrupt, or not a package of Strongroom"
}

is_downgrade() {
    ! { "$(find_program)" version | sed -n 's/.*(strongroom \([^+)]*\).*/\1/p'; read_package_version | cut -d+ -f1; } | sort -CV
}

install_package() {
    if [ "$package" = strongroom.deb ]; then
        dpkg -i strongroom.deb || fail "the package was not installed"
    else
        tree=$(mktemp -d -p /var/tmp) # /tmp may be in memory
        trap 'rm -rf "$tree"' EXIT
        { tar -xzof strongroom.tar.gz -C "$tree" --strip-components=1 && sh "$tree/install"; } ||
            fail "the package was not installed"
    fi
}

# The files of a virtual environment would hide the package's. The manual's way back expects them in that environment.
switch_to_package() {
    mkdir -p $venv
    for file in $unit $program-diagnose; do [ ! -e "$file" ] || cp -p "$file" $venv; done
    install_package
    rm -f $unit
    if [ "$package" = strongroom.deb ]; then
        rm -f $program-diagnose
        ln -sf /usr/bin/strongroom $program
    fi
    if systemctl is-enabled --quiet strongroom; then systemctl reenable --quiet strongroom; fi
    echo "Moved the files that hid the package's to $venv."
}

install_unit() {
    [ -x $program ] || ln -sf "$(find_program)" $program
    [ -e /etc/sysusers.d/strongroom.conf ] || install -D -m 0644 sysusers.conf /etc/sysusers.d/strongroom.conf
    systemd-sysusers /etc/sysusers.d/strongroom.conf
    # Also without needrestart, which may be installed later.
    exclusion=/etc/needrestart/conf.d/strongroom.conf
    [ -e $exclusion ] || install -D -m 0644 needrestart.conf $exclusion
    install -D -m 0644 strongroom.service $unit
    install -m 0755 strongroom-diagnose $program-diagnose
}

check_packaged_unit() {
    [ ! -e $unit ] || warn "$unit hides the package's unit. Remove it, and make your changes with 'systemctl edit strongroom'."
    list_settings() { sed -n 's|/usr/local/|/usr/|g; /^[A-Z]/p'; }
    if unused=$(list_settings < strongroom.service | grep -vxF "$(systemctl cat strongroom | list_settings)"); then
        warn "the package has its own unit. To use these lines of strongroom.service, run 'systemctl edit strongroom': $unused"
    fi
}

# A renewal of the certificates must not undo an upgrade or a rollback.
update_program() {
    if [ -z "$(find_program)" ]; then
        if [ -e $unit ]; then switch_to_package; else install_package; fi
    elif was_installed "$package"; then
        echo "Skipped $package, which this host has received before."
    elif is_downgrade; then
        warn "skipped $package, which is older than the installed version. See \"Roll back\" in the manual."
    else
        if uses_package; then install_package; else switch_to_package; fi
        echo "A running node changes its version at its next restart. Before that, read \"Upgrade\" in the manual."
    fi
}

check_host
if [ -n "$package" ]; then
    was_installed "$package" || check_package
    update_program
fi
install -d -m 0755 $etc
(umask 077; for file in $files $package; do sha256sum < "$file"; done >> $etc/.installed)
uses_package || install_unit
install -m 0644 ca.pem tls.pem $etc
install -m 0400 -o strongroom -g strongroom server.hcl tls.key $etc
systemctl daemon-reload
if uses_package; then check_packaged_unit; fi

# The other nodes may not be running yet. Exit code 2 means that there are only warnings.
strongroom-diagnose -skip=member || [ $? -eq 2 ] ||
    fail "the files are installed, but not loaded. Correct the failures before the node's next start, and run this again." \
        "$(uses_package || echo "The user strongroom must be able to read $venv.")"
if systemctl is-active --quiet strongroom; then
    systemctl reload strongroom
    echo "Reloaded the certificate. Most other settings need a restart, one node at a time."
    exit
fi
systemctl enable --now strongroom
echo "Started $(read_node_id server.hcl)."
