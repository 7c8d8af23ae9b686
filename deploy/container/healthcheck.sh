#!/bin/sh
# A sealed server counts as healthy, because a restart would not unseal it. `vault status` exits with 1 if it is unreachable.
responds() { vault status -tls-skip-verify "$@" >/dev/null 2>&1 || [ $? -eq 2 ]; }

# A server lists its listeners in this file. An agent does not, and is checked at VAULT_ADDR.
if [ ! -s "${STRONGROOM_ADDRESS_FILE:-}" ]; then
    responds
    exit
fi
unset HTTP_PROXY HTTPS_PROXY http_proxy https_proxy VAULT_HTTP_PROXY VAULT_PROXY_ADDR VAULT_AGENT_ADDR
while read -r address; do
    if responds "-address=$address"; then exit 0; fi
done < "$STRONGROOM_ADDRESS_FILE"
exit 1
