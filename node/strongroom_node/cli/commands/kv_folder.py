"""Reading and writing of whole secrets and folders, in both versions of KV."""

from collections.abc import Iterator, Sequence
from functools import partial
from typing import Any, Final, NamedTuple

from strongroom_client.request import Query
from strongroom_client.response import Response
from strongroom_node.cli.bulk import BulkClient, Call, open_job
from strongroom_node.cli.commands.kv_path import KVPath, resolve_kv_path
from strongroom_node.cli.context import Context
from strongroom_node.cli.errors import CommandFailed, UsageFailed
from strongroom_node.cli.formats.table import escape_controls
from strongroom_node.cli.secret_files.changes import compare_keys
from strongroom_node.cli.secret_files.folders import walk_folder

FOLDER_SECRETS_MAX: Final = 100_000
"""Maximum number of entries below a folder. Each costs a request, and all values are held in memory."""


class StoredSecret(NamedTuple):
    """A secret's data, which is None if it is missing or deleted, and its version, which is 0 without one."""

    data: dict[str, Any] | None
    version: int

    def __repr__(self) -> str:
        """Omit the values."""
        return f"<secret version {self.version}>"


class SecretWrite(NamedTuple):
    """The replacement of a secret that was read earlier."""

    kv: KVPath
    data: dict[str, Any]
    previous: StoredSecret

    def __repr__(self) -> str:
        """Omit the values."""
        return f"<write of {self.kv.v1_path}>"


class WriteConflict(CommandFailed):
    """The secret was changed after it was read."""

    def __init__(self, kv: KVPath) -> None:
        super().__init__(f"{escape_controls(kv.v1_path)} was changed after it was read.")


class WriteFailed(CommandFailed):
    """The write of the secret `kv` has failed."""

    def __init__(self, kv: KVPath, error: CommandFailed) -> None:
        super().__init__(str(error), error.code)
        self.kv = kv


def resolve_argument(context: Context, index: int = 0) -> KVPath:
    """Resolve an argument of a command that needs the values themselves, and so cannot wrap its responses."""
    if context.flags.is_set("wrap-ttl"):
        raise UsageFailed("-wrap-ttl does not apply to this command")
    return resolve_kv_path(context._replace(arguments=[context.arguments[index]]))


def join_path(folder: KVPath, name: str) -> KVPath:
    """Return the path of a name in a folder."""
    return folder._replace(key=f"{folder.key}/{name}" if folder.key else name)


def build_data_path(kv: KVPath) -> str:
    """Return the API path of a secret's values."""
    return kv.build_v2_path("data") if kv.version == 2 else kv.v1_path


def read_secret(context: Context, kv: KVPath, version: int = 0) -> StoredSecret:
    """Read a version of a secret, by default the latest. Raises CommandFailed."""
    call = _build_read(kv)
    query: Query = {"version": str(version)} if version else {}
    response = context.call(call.error_prefix, "GET", call.path, query=query, is_wrapped=False, not_found_ok=True)
    return _parse_secret(kv, response)


def read_secrets(bulk: BulkClient, paths: Sequence[KVPath]) -> list[StoredSecret]:
    """Read the latest version of each secret. Raises CommandFailed."""
    responses = bulk.read_all(list(map(_build_read, paths)), "secrets")
    return list(map(_parse_secret, paths, responses, strict=True))


def _build_read(kv: KVPath) -> Call:
    path = build_data_path(kv)
    return Call(f"Error reading {escape_controls(path)}", "GET", path, not_found_ok=True)


def _parse_secret(kv: KVPath, response: Response) -> StoredSecret:
    secret = response.envelope()
    body = secret.data if secret is not None else None
    if kv.version != 2 or body is None:
        return StoredSecret(body, 0)
    return StoredSecret(body.get("data"), (body.get("metadata") or {}).get("version", 0))


def write_secrets(bulk: BulkClient, writes: Sequence[SecretWrite]) -> Iterator[SecretWrite]:
    """Apply the writes, and yield each one that has succeeded. Raises WriteConflict or another CommandFailed.

    KV version 1 has no check-and-set, so each secret is read again just before its write.
    """
    for group in bulk.split(writes, "Writing", "secrets"):
        _require_unchanged(bulk, group)
        if bulk.is_serial and len(group) > 1:  # a wait or a prompt has outdated the group's other checks
            yield from write_secrets(bulk, group)
            continue
        for index, result in bulk.try_group([_build_write(bulk, write) for write in group]):
            if not isinstance(result, CommandFailed):
                yield group[index]
            elif "check-and-set parameter did not match" in str(result):
                raise WriteConflict(group[index].kv) from result
            else:
                raise WriteFailed(group[index].kv, result) from result.__cause__


def _require_unchanged(bulk: BulkClient, writes: Sequence[SecretWrite]) -> None:
    unversioned = [write for write in writes if write.kv.version != 2]
    responses = bulk.call_group([_build_read(write.kv) for write in unversioned])
    for write, response in zip(unversioned, responses, strict=True):
        if compare_keys(write.previous.data or {}, _parse_secret(write.kv, response).data or {}):
            raise WriteConflict(write.kv)


def _build_write(bulk: BulkClient, write: SecretWrite) -> Call:
    path = build_data_path(write.kv)
    body = {"data": write.data, "options": {"cas": write.previous.version}} if write.kv.version == 2 else write.data
    check = partial(_require_unchanged, bulk, [write])
    return Call(f"Error writing data to {escape_controls(path)}", "PUT", path, body, check_before_retry=check)


def list_folder(bulk: BulkClient, folder: KVPath) -> list[str]:
    """List the secrets below a folder, by their sorted relative names. Raises CommandFailed."""
    root = folder.build_v2_path("metadata") if folder.version == 2 else folder.v1_path

    def build_listing(prefix: str) -> Call:
        path = f"{root}/{prefix}"
        return Call(f"Error listing {escape_controls(path)}", "GET", path, query={"list": "true"}, not_found_ok=True)

    return walk_folder(bulk, f"{folder.v1_path}/", build_listing, FOLDER_SECRETS_MAX)[0]


def read_folder(context: Context, folder: KVPath) -> dict[str, dict[str, Any]]:
    """Read the secrets below a folder by relative name, except deleted ones. A denied one raises CommandFailed."""
    with open_job(context) as bulk:
        names = list_folder(bulk, folder)
        secrets = read_secrets(bulk, [join_path(folder, name) for name in names])
    return {name: secret.data for name, secret in zip(names, secrets, strict=True) if secret.data is not None}
