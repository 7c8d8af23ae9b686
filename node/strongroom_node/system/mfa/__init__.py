"""`sys/mfa/`: the second request of a login, and the caller's own passkeys."""

from strongroom_node.system.mfa import passkeys, validate

PATHS = (*validate.PATHS, *passkeys.PATHS)
