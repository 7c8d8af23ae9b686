#!/bin/sh
# Accepts `server ...`, server flags, another `vault` subcommand, or a full command line.
# The server reads VAULT_LOCAL_CONFIG itself.
set -eu

# PID 1 inherits orphans, such as a plugin's children, and must reap them. tini does, and forwards signals.
[ $$ -ne 1 ] || exec tini -- "$0" "$@"

server() {
    # A -dev server must be reachable from outside the container.
    VAULT_DEV_LISTEN_ADDRESS=${VAULT_DEV_LISTEN_ADDRESS:-0.0.0.0:8200}
    export VAULT_DEV_LISTEN_ADDRESS
    exec vault server "-config=${VAULT_CONFIG_DIR:-/vault/config}" "$@"
}

# Some of the CLI's commands, such as `read` and `login`, are also programs or builtins. The CLI takes precedence.
is_other_program() { command -v "$1" >/dev/null 2>&1 && ! vault "$1" -help >/dev/null 2>&1; }

case "${1:-server}" in
    -h | -help | --help | -v | -version | --version) exec vault "$@" ;;
    -*) server "$@" ;;
    server) [ $# -eq 0 ] || shift; server "$@" ;;
    vault | strongroom | */*) exec "$@" ;;
    *) if is_other_program "$1"; then exec "$@"; else exec vault "$@"; fi ;;
esac
