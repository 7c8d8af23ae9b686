"""`secrets enable`, `disable`, `list`, `tune` and `move`."""

from typing import Final

from strongroom_node.cli.commands.mount_commands import MountKind, build_mount_commands
from strongroom_node.cli.flags import Flag

DELEGATED_AUTH: Final = Flag(
    "delegated-auth-accessors",
    "An auth mount to which the engine may delegate logins. May be repeated.",
    kind="strings",
)

ENABLE, DISABLE, LIST, TUNE, MOVE = build_mount_commands(
    MountKind(
        noun="secrets engine",
        enable_success_template="the {}",
        enable_error_prefix="Error enabling",
        list_error_prefix="Error listing secrets engines",
        api_path="sys/mounts",
        prefix="",
        enable_flags=(DELEGATED_AUTH,),
        tune_flags=(DELEGATED_AUTH,),
    ),
    enable_help="""Mounts a secrets engine.

    $ vault secrets enable -version=2 -path=secret kv""",
    disable_help="""Unmounts a secrets engine and revokes its leases. Within the server's undo_window,
"trash restore" restores it, and "trash erase PATH" erases it permanently.

    $ vault secrets disable secret/""",
    tune_help="""Changes the settings of a mounted secrets engine.

    $ vault secrets tune -max-lease-ttl=8760h pki/""",
    move_help="""Moves a secrets engine to another path, and revokes its leases.

    $ vault secrets move secret/ kv/""",
)
