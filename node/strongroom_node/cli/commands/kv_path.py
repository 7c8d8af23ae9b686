"""Resolution of a path to its KV mount and engine version."""

from typing import Final, NamedTuple

from strongroom_client.request import clean_path
from strongroom_node.cli.context import Context
from strongroom_node.cli.engines import list_visible_engines, suggest_mount
from strongroom_node.cli.errors import CommandFailed, UsageFailed
from strongroom_node.cli.flags import Flag

MOUNT: Final = Flag(
    "mount",
    "Mount path of the KV engine. If set, the argument is the path of the secret within that mount;"
    " otherwise, it starts with the mount path.",
    section="Common Options",
)


class KVPath(NamedTuple):
    """A key's mount (without a trailing slash), its name within the mount, and the engine's version."""

    mount: str
    key: str
    version: int

    @property
    def v1_path(self) -> str:
        """Return the API path in KV version 1: the mount followed by the key."""
        return f"{self.mount}/{self.key}" if self.key else self.mount

    def build_v2_path(self, prefix: str) -> str:
        """Return the API path under a KV version 2 prefix, such as `data`, `metadata` or `delete`."""
        return f"{self.mount}/{prefix}/{self.key}" if self.key else f"{self.mount}/{prefix}"

    def require_versioned(self, flag: str) -> None:
        """Raise UsageFailed on KV version 1, where an operation meant for one version would affect the only copy."""
        if self.version != 2:
            raise UsageFailed(
                f"{self.mount}/ is a KV version 1 mount, which is unversioned: -{flag} does not apply. "
                "Nothing was changed."
            )


def resolve_kv_path(context: Context) -> KVPath:
    """Resolve the first argument to a KV path. Raises CommandFailed or UsageFailed."""
    argument = clean_path(context.arguments[0])
    mount_flag = clean_path(context.flags.get_string("mount")) if context.flags.is_declared("mount") else ""
    if mount_flag:
        mount, version = find_kv_mount(context, mount_flag)
        return KVPath(mount or mount_flag, argument, version)
    if not argument:
        raise UsageFailed("The path is empty")
    mount, version = find_kv_mount(context, argument)
    if not mount or not f"{argument}/".startswith(f"{mount}/"):
        mount = argument.partition("/")[0]
    key = argument[len(mount) :].strip("/")
    return KVPath(mount, key, version)


def prepend_mount(context: Context, path: str) -> str:
    """Prepend the value of `-mount`, if it is set, to a path. Keep a trailing slash, which marks a folder."""
    mount = clean_path(context.flags.get_string("mount"))
    return f"{mount}/{path.lstrip('/')}" if mount else path


def find_kv_mount(context: Context, path: str) -> tuple[str, int]:
    """Return the mount that contains a path, and its KV version. On a 404, as from old servers, assume version 1.

    Raises CommandFailed if the server returns another error or is unreachable.
    """
    try:
        data = context.call("", "GET", f"sys/internal/ui/mounts/{path}", ignore_dry_run=True, is_wrapped=False).data()
    except CommandFailed as error:
        if error.status == 404:
            context.client_cache.stop_reusing_connections()
            return "", 1
        hint = suggest_mount(path, list_visible_engines(context, ""), context.program) if error.status == 403 else ""
        if hint:
            raise CommandFailed(f"{error}\n\n{hint}") from None
        raise
    if data.get("type") not in ("kv", "generic"):  # in another engine, a read may create credentials
        context.client_cache.stop_reusing_connections()
    options = data.get("options")
    version = options.get("version") if isinstance(options, dict) else None
    mount = data.get("path")
    return clean_path(mount) if isinstance(mount, str) else "", 2 if str(version) == "2" else 1
