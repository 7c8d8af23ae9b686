"""Read the secrets of each source with the blocking client, whose start costs far less than the async client's."""

from collections.abc import Sequence
from typing import Any, Final, NamedTuple

from strongroom_client.response import Response, ResponseEnvelope
from strongroom_client.sync_client import SyncClient
from strongroom_node.cli.bulk import BulkClient, Call
from strongroom_node.cli.context import translate_errors
from strongroom_node.cli.errors import CommandFailed, UsageFailed
from strongroom_node.cli.formats.table import escape_controls
from strongroom_node.cli.launcher.variables import Source
from strongroom_node.cli.secret_files.folders import walk_folder

FOLDER_ENTRIES_MAX: Final = 1000
"""The limit on the secrets and subfolders below one folder. More suggests a wrong path, such as a whole mount."""

_KV_TYPES: Final = frozenset({"kv", "generic", "cubbyhole", "ns_cubbyhole"})
_SYSTEM_TYPES: Final = frozenset({"system", "token", "ns_system", "ns_token"})


class SourceMount(NamedTuple):
    """A source's mount. `path` ends in a slash, and starts with the namespace if the source names one."""

    path: str
    is_kv: bool
    is_versioned: bool

    def build_api_path(self, path: str, kv2_prefix: str) -> str:
        """Return the API path of a secret or a folder, with `data` or `metadata` inserted on KV version 2."""
        return f"{self.path}{kv2_prefix}/{path[len(self.path) :]}" if self.is_versioned else path


class Reading(NamedTuple):
    """The secrets of one source by path, the API paths that they depend on, and the response that has a lease."""

    secrets: dict[str, dict[str, Any]]
    api_paths: list[str]
    lease: ResponseEnvelope | None = None

    def __repr__(self) -> str:
        """Omit the values."""
        return f"<reading of {self.api_paths}>"


class SourceReader:
    """Reads sources. Every method raises CommandFailed."""

    def __init__(self, client: SyncClient) -> None:
        self._client = client
        self._mounts: list[SourceMount] = []

    def find_mount(self, source: Source) -> SourceMount:
        """Return the mount of a source. Each mount is looked up once."""
        path = source.path.removesuffix("/") + "/"
        for mount in self._mounts:
            if path.startswith(mount.path):
                return mount
        data = self._get(source.path, f"sys/internal/ui/mounts/{source.path}").data()
        mount_path = str(data.get("path") or "")
        # Otherwise a project file could obtain the token from auth/token/lookup-self.
        if data.get("type") in _SYSTEM_TYPES or str(data.get("accessor")).startswith("auth_"):
            raise UsageFailed(f"{source.path} is not in a secrets engine")
        if not mount_path or not path.startswith(mount_path):
            raise CommandFailed(f"No secrets engine is mounted at {source.path}")
        is_kv = data.get("type") in _KV_TYPES
        is_versioned = is_kv and str((data.get("options") or {}).get("version")) == "2"
        self._mounts.append(SourceMount(mount_path, is_kv, is_versioned))
        return self._mounts[-1]

    def read(self, source: Source) -> Reading:
        """Read a source. The caller must revoke the lease of the result, if it has one."""
        mount = self.find_mount(source)
        if mount.is_kv:
            return self.read_kv([source])[0]
        if source.path.endswith("/"):
            raise UsageFailed(f"{source.path} ends in a slash, but only a KV engine has folders")
        return _require_value(mount, source.path, self._get(source.path, source.path))

    def read_kv(self, sources: Sequence[Source]) -> list[Reading]:
        """Read sources in KV engines, several secrets at a time."""
        mounts = {source.path: self.find_mount(source) for source in sources}
        paths = [path for path in mounts if not path.endswith("/")]
        with BulkClient(self._client) as bulk:
            readings = {path: _read_folder(bulk, mount, path) for path, mount in mounts.items() if path.endswith("/")}
            responses = bulk.read_all([_build_read(mounts[path], path) for path in paths], "secrets")
            for path, response in zip(paths, responses, strict=True):
                readings[path] = _require_value(mounts[path], path, response)
        return [readings[source.path] for source in sources]

    def _get(self, path: str, api_path: str) -> Response:
        with translate_errors(_format_error_prefix(path)):
            return self._client.call("GET", api_path, is_wrapped=False, not_found_ok=True)


def _format_error_prefix(path: str) -> str:
    return f"Error reading {escape_controls(path)}"


def _build_read(mount: SourceMount, path: str) -> Call:
    return Call(_format_error_prefix(path), "GET", mount.build_api_path(path, "data"), not_found_ok=True)


def _require_value(mount: SourceMount, path: str, response: Response) -> Reading:
    reading = _parse_secret(mount, path, response)
    if not reading.secrets:
        hint = f". For a folder, add a slash: {path}/" if mount.is_kv else ""
        raise CommandFailed(f"No value found at {path}{hint}")
    return reading


def _parse_secret(mount: SourceMount, path: str, response: Response) -> Reading:
    api_path = mount.build_api_path(path, "data")
    envelope = None if response.status == 404 else response.envelope()
    if envelope is None or envelope.data is None:
        return Reading({}, [api_path])
    values = dict((envelope.data.get("data") or {}) if mount.is_versioned else envelope.data)
    if not mount.is_kv and "last_vault_rotation" in values:
        values.pop("ttl", None)  # a static role's countdown, which would look like a change at each read
    return Reading({path: values}, [api_path], envelope if envelope.lease_id else None)


def _read_folder(bulk: BulkClient, mount: SourceMount, folder: str) -> Reading:
    def build_listing(prefix: str) -> Call:
        api_path = mount.build_api_path(folder + prefix, "metadata")
        return Call(_format_error_prefix(folder + prefix), "GET", api_path, query={"list": "true"}, not_found_ok=True)

    names, prefixes = walk_folder(bulk, folder, build_listing, FOLDER_ENTRIES_MAX)
    result = Reading({}, [build_listing(prefix).path for prefix in prefixes])
    paths = [folder + name for name in names]
    responses = bulk.read_all([_build_read(mount, path) for path in paths], "secrets")
    for path, response in zip(paths, responses, strict=True):
        reading = _parse_secret(mount, path, response)  # empty for a deleted secret, which is still listed
        result.secrets.update(reading.secrets)
        result.api_paths.extend(reading.api_paths)
    if not result.secrets:
        raise CommandFailed(f"No secret found below {folder}")
    return result
