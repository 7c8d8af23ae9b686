#!/bin/sh
# Accepts `server ...`, server flags, another `vault` subcommand, or a full command line.
# The server and the agent read VAULT_LOCAL_CONFIG themselves, so /vault/config may be read-only.
set -eu

# PID 1 inherits orphans, such as a plugin's children, and must reap them. tini does, and forwards signals.
[ $$ -ne 1 ] || exec tini -- "$0" "$@"

# A core dump of any program in this container could contain secrets.
# shellcheck disable=SC3045 # busybox and dash have this option
ulimit -c 0

# Usage: export_interface_url VARIABLE INTERFACE URL. The interface's first IPv4 address replaces the URL's host.
export_interface_url() {
    [ -n "$2" ] || return 0
    interface_address=$(ip -4 -o address show dev "$2" | sed -n '1s/.* inet \([0-9.]*\).*/\1/p')
    if [ -z "$interface_address" ]; then
        echo "WARNING! The interface $2 has no IPv4 address, so $1 is unchanged." >&2
        return
    fi
    export "$1=$(printf '%s\n' "$3" | sed -E "s|://.+(:[0-9]+/?)\$|://$interface_address\1|")"
}
export_interface_url VAULT_REDIRECT_ADDR "${VAULT_REDIRECT_INTERFACE:-}" "${VAULT_REDIRECT_ADDR:-http://0.0.0.0:8200}"
export_interface_url VAULT_CLUSTER_ADDR "${VAULT_CLUSTER_INTERFACE:-}" "${VAULT_CLUSTER_ADDR:-https://0.0.0.0:8201}"

# A container's IPC_LOCK reaches only root. Our copy of setpriv has it as a file capability, and passes it on.
# The C library removes variables such as TMPDIR from such a program, so a shell restores them.
exec_server() {
    lock_memory="/usr/local/libexec/setpriv --inh-caps=+ipc_lock --ambient-caps=+ipc_lock"
    $lock_memory true 2>/dev/null || exec "$@"
    # shellcheck disable=SC2016 # the inner shell expands it
    SAVED_VARIABLES=$(export -p) exec $lock_memory sh -c 'eval "$SAVED_VARIABLES"; unset SAVED_VARIABLES; exec "$@"' sh "$@"
}

server() {
    # A -dev server must be reachable from outside the container.
    VAULT_DEV_LISTEN_ADDRESS=${VAULT_DEV_LISTEN_ADDRESS:-0.0.0.0:8200}
    export VAULT_DEV_LISTEN_ADDRESS
    exec_server vault server "-config=${VAULT_CONFIG_DIR:-/vault/config}" "$@"
}

# Some of the CLI's commands, such as `read` and `login`, are also programs or builtins. The CLI takes precedence.
is_other_program() { command -v "$1" >/dev/null 2>&1 && ! vault "$1" -help >/dev/null 2>&1; }

case "${1:-server}" in
    -h | -help | --help | -v | -version | --version) exec vault "$@" ;;
    -*) server "$@" ;;
    server) [ $# -eq 0 ] || shift; server "$@" ;;
    vault | strongroom | */*) [ "${2:-}" = server ] || exec "$@"; exec_server "$@" ;;
    *) if is_other_program "$1"; then exec "$@"; else exec vault "$@"; fi ;;
esac
