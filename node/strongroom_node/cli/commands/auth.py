"""`auth enable`, `disable`, `list`, `tune` and `move`."""

from typing import Final

from strongroom_node.cli.commands.mount_commands import MountKind, build_mount_commands
from strongroom_node.cli.flags import Flag

TOKEN_TYPE: Final = Flag(
    "token-type",
    "Type of the tokens that the method issues.",
    choices=("default-service", "default-batch", "service", "batch"),
)
LOCKOUT_FLAGS: Final = (
    Flag("user-lockout-threshold", "Failed logins before a user is locked out.", kind="uint"),
    Flag("user-lockout-duration", "How long a user is locked out.", kind="duration"),
    Flag("user-lockout-counter-reset-duration", "Time after which the failed login counter is reset.", kind="duration"),
    Flag("user-lockout-disable", "Disable user lockout.", kind="bool"),
)

ENABLE, DISABLE, LIST, TUNE, MOVE = build_mount_commands(
    MountKind(
        noun="auth method",
        enable_success_template="{}",
        enable_error_prefix="Error enabling {} auth",
        list_error_prefix="Error listing enabled authentications",
        api_path="sys/auth",
        prefix="auth/",
        columns=("type", "accessor", "description", "plugin_version"),
        enable_flags=(TOKEN_TYPE,),
        tune_flags=(TOKEN_TYPE, *LOCKOUT_FLAGS),
    ),
    enable_help="""Mounts an auth method.

    $ vault auth enable userpass
    $ vault auth enable -path=corp ldap""",
    disable_help="""Unmounts an auth method and revokes its service tokens. Within the server's undo_window,
"trash restore" restores it, and "trash erase auth/PATH" erases it permanently.

    $ vault auth disable userpass/""",
    tune_help="""Changes the settings of a mounted auth method.

    $ vault auth tune -default-lease-ttl=1h userpass/""",
    move_help="""Moves an auth method to another path, and revokes the tokens it issued.

    $ vault auth move userpass/ people/""",
)
