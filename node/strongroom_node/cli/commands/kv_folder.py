"""Reading and writing of whole secrets and folders, in both versions of KV."""

from typing import Any, Final, NamedTuple

from strongroom_client.response import Response
from strongroom_node.cli.commands.kv_path import KVPath, resolve_kv_path
from strongroom_node.cli.context import Context
from strongroom_node.cli.errors import CommandFailed, UsageFailed
from strongroom_node.cli.formats.table import escape_controls
from strongroom_node.cli.progress import ProgressLine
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


class WriteConflict(CommandFailed):
    """The secret was changed after it was read."""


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
    path = build_data_path(kv)
    query: dict[str, str | list[str]] = {"version": str(version)} if version else {}
    prefix = f"Error reading {escape_controls(path)}"
    secret = context.call(prefix, "GET", path, query=query, is_wrapped=False, not_found_ok=True).envelope()
    body = secret.data if secret is not None else None
    if kv.version != 2 or body is None:
        return StoredSecret(body, 0)
    return StoredSecret(body.get("data"), (body.get("metadata") or {}).get("version", 0))


def write_secret(context: Context, kv: KVPath, data: dict[str, Any], previous: StoredSecret) -> None:
    """Replace `previous` with `data`. Raises WriteConflict or another CommandFailed.

    KV version 1 has no check-and-set, so the secret is read again just before the write.
    """
    path = build_data_path(kv)
    conflict = WriteConflict(f"{escape_controls(kv.v1_path)} was changed after it was read.")
    if kv.version != 2 and compare_keys(previous.data or {}, read_secret(context, kv).data or {}):
        raise conflict
    body = {"data": data, "options": {"cas": previous.version}} if kv.version == 2 else data
    try:
        context.call(f"Error writing data to {escape_controls(path)}", "PUT", path, body, is_wrapped=False)
    except CommandFailed as error:
        if "check-and-set parameter did not match" in str(error):
            raise conflict from error
        raise


def read_folder(context: Context, folder: KVPath) -> dict[str, dict[str, Any]]:
    """Read the secrets below a folder by relative name, except deleted ones. A denied one raises CommandFailed."""
    root = folder.build_v2_path("metadata") if folder.version == 2 else folder.v1_path

    def list_entries(prefix: str) -> Response:
        path = f"{root}/{prefix}"
        error_prefix = f"Error listing {escape_controls(path)}"
        return context.call(error_prefix, "GET", path, query={"list": "true"}, is_wrapped=False, not_found_ok=True)

    names = walk_folder(f"{folder.v1_path}/", list_entries, FOLDER_SECRETS_MAX)
    secrets = {}
    with ProgressLine(context.streams.stderr) as progress:
        for count, name in enumerate(names):
            progress.show_count("Reading", count, "secrets", len(names))
            if (data := read_secret(context, join_path(folder, name)).data) is not None:
                secrets[name] = data
    return secrets
