#!/bin/sh
# A sealed server counts as healthy, because a restart would not unseal it. `vault status` exits with 1 if it is unreachable.
vault status -tls-skip-verify >/dev/null 2>&1 || [ $? -eq 2 ]
