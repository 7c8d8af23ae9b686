"""`sys/rotate`, `sys/key-status`, `sys/seal`: the barrier's keys."""

import base64
from typing import TYPE_CHECKING, Final

from strongroom_node.core.ceremonies import rotate as rotation
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.fields import Bool, Duration, Int, Text
from strongroom_node.sdk.names.equivalents import Equivalent, declare_alias
from strongroom_node.sdk.path import Exposure, Path, Where
from strongroom_node.sdk.request import Operation, Request
from strongroom_node.sdk.response import Response, build_top_level_response
from strongroom_node.sdk.treatment import OnSecondary
from strongroom_node.system.seal.ceremonies import SECRET_FIELDS

if TYPE_CHECKING:
    from strongroom_node.system.engine import SystemEngine


_ENCODED_CHARACTERS_MAX: Final = 4096
"""Limit for an encoded token, which has a few hundred characters. The path that decodes it is unauthenticated."""


async def read_key_status(engine: SystemEngine, _request: Request) -> Response:
    """Return the active key's term, install time and encryption count."""
    return build_top_level_response(rotation.get_key_status(engine.core.components.barrier))


async def rotate_key(engine: SystemEngine, _request: Request) -> None:
    """Add a new key term to the keyring. Data encrypted under earlier terms remains readable."""
    await rotation.rotate_key(engine.core.components.barrier)


async def read_rotation_config(engine: SystemEngine, _request: Request) -> Response:
    """Return the configuration of automatic key rotation."""
    return Response(data=rotation.get_rotation_config(engine.core.components.barrier))


async def write_rotation_config(engine: SystemEngine, request: Request) -> None:
    """Configure automatic key rotation."""
    await rotation.configure_rotation(
        engine.core.components.barrier,
        enabled=request.get("enabled"),
        interval=request.get("interval"),
        max_operations=request.get("max_operations"),
    )


async def read_unseal_key_backup(engine: SystemEngine, _request: Request) -> Response:
    """Return the PGP-encrypted unseal keys that the last rekey backed up."""
    return build_top_level_response(engine.core.seal_manager.rekey.read_backup())


async def delete_unseal_key_backup(engine: SystemEngine, _request: Request) -> None:
    """Delete the backup of the unseal keys."""
    await engine.core.seal_manager.rekey.delete_backup()


async def read_recovery_backup(engine: SystemEngine, _request: Request) -> Response:
    """Return the PGP-encrypted recovery keys that the last rekey backed up."""
    return build_top_level_response(engine.core.seal_manager.rekey_recovery.read_backup())


async def delete_recovery_backup(engine: SystemEngine, _request: Request) -> None:
    """Delete the backup of the recovery keys."""
    await engine.core.seal_manager.rekey_recovery.delete_backup()


async def decode_token(_engine: SystemEngine, request: Request) -> Response:
    """Decode a generated root token with its one-time password."""
    encoded: str = request.get("encoded_token", "")
    otp: str = request.get("otp", "")
    if not encoded or not otp:
        raise BadRequest("missing encoded_token or otp")
    if len(encoded) > _ENCODED_CHARACTERS_MAX:
        raise BadRequest(f"encoded_token is longer than {_ENCODED_CHARACTERS_MAX} characters")
    try:
        masked_token = base64.b64decode(encoded + "=" * (-len(encoded) % 4), validate=True)
        token = bytes(left ^ right for left, right in zip(masked_token, otp.encode(), strict=True)).decode("ascii")
    except ValueError as error:
        raise BadRequest("encoded_token and otp do not match") from error
    return build_top_level_response({"token": token})


async def seal_node(engine: SystemEngine, _request: Request) -> None:
    """Seal the node: discard its keys and stop serving requests until it is unsealed."""
    await engine.core.seal_manager.seal()


async def step_down(engine: SystemEngine, _request: Request) -> None:
    """Step down as the active node. A standalone node stays active."""
    await engine.core.cluster.step_down()


_ROTATION_FIELDS = {
    "enabled": Bool("Rotate automatically.", ignores_null=True),
    "max_operations": Int("Number of encryption operations after which the key is rotated."),
    "interval": Duration("Maximum age of a key before it is rotated; 0 for no limit."),
}

_LOCAL_NO_REDIRECT = OnSecondary.LOCAL | OnSecondary.NO_REDIRECT


def _declare_backup_alias(pattern: str, vault_pattern: str) -> tuple[Equivalent, ...] | None:
    return None if pattern == vault_pattern else declare_alias(vault_pattern, Operation.READ, Operation.DELETE)


PATHS = (
    Path(
        "key-status",
        read=read_key_status,
        where=Where.ACTIVE,
        on_secondary=OnSecondary.LOCAL,
        help="Show the status of the barrier's encryption key.",
    ),
    Path(
        "rotate",
        update=rotate_key,
        sudo=True,
        on_secondary=OnSecondary.NO_REDIRECT,
        help="Rotate the barrier's encryption key.",
    ),
    Path(
        "rotate/config",
        fields=_ROTATION_FIELDS,
        read=read_rotation_config,
        update=write_rotation_config,
        setting=True,
        on_secondary=OnSecondary.NO_REDIRECT,
        help="Configure automatic rotation of the encryption key.",
    ),
    Path(
        "rotate/keyring",
        update=rotate_key,
        reaches=declare_alias("rotate", Operation.UPDATE),
        sudo=True,
        on_secondary=OnSecondary.NO_REDIRECT,
        help="Rotate the barrier's encryption key.",
    ),
    Path(
        "rotate/keyring/config",
        fields=_ROTATION_FIELDS,
        read=read_rotation_config,
        update=write_rotation_config,
        reaches=declare_alias("rotate/config", Operation.READ, Operation.UPDATE),
        on_secondary=OnSecondary.NO_REDIRECT,
        help="Configure automatic rotation of the encryption key.",
    ),
    *(
        Path(
            pattern,
            read=read_unseal_key_backup,
            delete=delete_unseal_key_backup,
            reaches=_declare_backup_alias(pattern, "rekey/backup"),
            on_secondary=on_secondary,
            read_exposure=Exposure.UNKNOWN,
            help="Backup of the unseal keys from the last rekey.",
        )
        for pattern, on_secondary in (("rekey/backup", OnSecondary.LOCAL), ("rotate/root/backup", _LOCAL_NO_REDIRECT))
    ),
    *(
        Path(
            pattern,
            read=read_recovery_backup,
            delete=delete_recovery_backup,
            reaches=_declare_backup_alias(pattern, "rekey/recovery-key-backup"),
            on_secondary=on_secondary,
            read_exposure=Exposure.UNKNOWN,
            help="Backup of the recovery keys from the last rekey.",
        )
        for pattern, on_secondary in (
            ("rekey/recovery-key-backup", OnSecondary.LOCAL),
            ("rotate/recovery/backup", _LOCAL_NO_REDIRECT),
        )
    ),
    Path(
        "decode-token",
        fields={
            "encoded_token": Text("The encoded token that generate-root returned.", secret=True),
            "otp": Text("One-time password.", secret=True),
        },
        update=decode_token,
        where=Where.ANY_NODE,
        unauthenticated=True,
        unaudited_fields=SECRET_FIELDS,
        on_secondary=OnSecondary.LOCAL,
        help="Decode a generated root token.",
    ),
    Path("seal", update=seal_node, sudo=True, where=Where.LOCAL, on_secondary=OnSecondary.LOCAL, help="Seal the node."),
    Path(
        "step-down",
        update=step_down,
        sudo=True,
        where=Where.ACTIVE,
        on_secondary=OnSecondary.LOCAL,
        help="Make the active node step down.",
    ),
)
