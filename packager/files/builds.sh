# A server imports modules and starts workers long after its start, so its files must never change. Each installation
# therefore creates a new directory in $base/builds, and the link $base/current selects the one for new processes.
umask 022
base=$prefix/lib/strongroom
retained_unit=/run/systemd/system/strongroom.service
retained_marker='# Retained for the node that was running when its package was removed.'

fail() { echo "strongroom: $*" >&2; exit 1; }
has_systemd() { [ -d /run/systemd/system ]; }

lock_builds() {
    mkdir -p "$base/builds"
    # Any user who can open the file could hold the lock, and so block an upgrade.
    (umask 077; : >> "$base/lock")
    exec 9>> "$base/lock"
    flock -w 300 9 || fail "another installation has locked $base/lock"
}

# A server hides its memory map from its own user, but not its command line. The pattern must not be in grep's.
is_in_use() {
    [ -e /proc/self/cmdline ] || return 0
    echo "/builds/${1##*/}/" | grep -qsFf - /proc/[0-9]*/cmdline /proc/[0-9]*/maps ||
        [ $? -gt 2 ] # grep was killed or did not start; 2 only means that a process has exited or is hidden
}

remove_unused_builds() {
    for old_build in "$base"/builds/*; do
        if [ ! -d "$old_build" ] || [ "$old_build" = "$base/$(readlink "$base/current")" ]; then
            continue
        elif is_in_use "$old_build"; then
            echo "Kept $old_build for the processes that run it. Nothing was restarted."
        else
            rm -rf "$old_build"
        fi
    done
}

# Usage: activate_build TREE [OPTION OF cp]
activate_build() {
    tree=$1
    shift
    lock_builds
    build=$(mktemp -d "$base/builds/$(cat "$tree/VERSION")-XXXXXX")
    trap 'rm -rf "$build"' EXIT
    cp -RP "$@" "$tree/." "$build"
    print_launcher > "$build/bin/strongroom"
    chmod +x "$build/bin/strongroom"
    rm "$build/python._pth" # it may be a hard link
    { cat "$tree/python._pth"; echo "$base/python-plugins"; } > "$build/python._pth"
    chmod -R a+rX "$build"
    "$build/bin/strongroom" version || fail "this build does not run on this host, and was not activated"
    sync -f "$build"
    ln -sfn "builds/${build##*/}" "$base/next"
    trap - EXIT
    mv -T "$base/next" "$base/current"
    remove_unused_builds
}

print_launcher() {
    # This names the build, not the link, so that the process and its children stay with this build.
    echo "#!$build/python"
    # The packaged OpenSSL looks for the host's CAs where Debian has them.
    for bundle in /etc/pki/ca-trust/extracted/pem/tls-ca-bundle.pem /etc/ssl/ca-bundle.pem; do
        if [ -e $bundle ] && [ ! -e /etc/ssl/certs/ca-certificates.crt ]; then
            echo "import os; os.environ.setdefault('SSL_CERT_FILE', '$bundle')"
        fi
    done
    echo 'from strongroom_node.cli.main import main'
    echo 'raise SystemExit(main())'
}

configure_host() {
    if command -v systemd-sysusers > /dev/null; then
        systemd-sysusers strongroom.conf
    elif ! getent passwd strongroom > /dev/null; then
        useradd --system --user-group --home-dir /var/lib/strongroom --shell /usr/sbin/nologin strongroom
    fi
    # Not a conffile: a purge would delete it while the node may still run.
    exclusion=/etc/needrestart/conf.d/strongroom.conf
    [ -e $exclusion ] || install -D -m 0644 "$base/current/needrestart.conf" $exclusion
    if grep -qsxF "$retained_marker" $retained_unit; then rm $retained_unit; fi
    if has_systemd; then systemctl daemon-reload; fi
    warn_if_hidden /usr/local/bin/strongroom bin/strongroom
    warn_if_hidden /usr/local/bin/strongroom-diagnose bin/strongroom-diagnose
    for unit in strongroom.service strongroom-backup.service; do
        warn_if_hidden /etc/systemd/system/$unit lib/systemd/system/$unit
        warn_if_hidden /usr/local/lib/systemd/system/$unit lib/systemd/system/$unit
    done
}

warn_if_hidden() {
    [ ! -f "$1" ] || [ "$(realpath "$1")" = "$(realpath "$prefix/$2")" ] ||
        echo "Warning: $1 hides $prefix/$2. See \"Switch from a virtual environment\" in the manual." >&2
}
