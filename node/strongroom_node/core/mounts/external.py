"""The catalog of external plugins: the binaries that an operator has registered, and the pinned version of each."""

import re
from collections.abc import Callable
from typing import Final

import msgspec

from strongroom_node.plugin_host.binary import PluginBinary
from strongroom_node.plugin_host.host import PluginHost
from strongroom_node.plugin_host.instance import PluginInstance
from strongroom_node.sdk.errors import BadRequest, RequestError
from strongroom_node.sdk.namespace import Namespace
from strongroom_node.sdk.parsing.globs import matches_any
from strongroom_storage.transaction import Transaction
from strongroom_storage.view import StorageView

PREFIX: Final = "core/plugins/"
KINDS: Final = ("auth", "database", "secret")
RESERVED_NAMES: Final = frozenset({"cubbyhole", "identity", "plugin", "system", "token"})
"""Types that the core treats specially by their name, so no binary may replace them."""
VERSIONS_MAX: Final = 100
"""The maximum number of versions of one plugin, which are all stored in one record."""

_NAME_PATTERN: Final = re.compile(r"[A-Za-z0-9_][A-Za-z0-9_.@+-]{0,127}")
_SEMVER_IDENTIFIERS_PATTERN: Final = r"[0-9A-Za-z-]+(?:\.[0-9A-Za-z-]+)*"
_VERSION_PATTERN: Final = re.compile(
    rf"v?([0-9]{{1,18}}(?:\.[0-9]{{1,18}}){{0,2}})(-{_SEMVER_IDENTIFIERS_PATTERN})?(\+{_SEMVER_IDENTIFIERS_PATTERN})?"
)


class Executable(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """One version of a plugin: a file in `plugin_directory`, and how to start it."""

    command: str
    sha256: str
    args: tuple[str, ...] = ()
    env: tuple[str, ...] = ()

    def to_binary(self, kind: str, name: str, version: str) -> PluginBinary:
        """Return the description from which the host starts the plugin."""
        return PluginBinary(name=name, kind=kind, version=version, **msgspec.structs.asdict(self))

    def __repr__(self) -> str:
        """Omit the arguments and the environment, which may hold secrets."""
        return f"<Executable {self.command}>"


class PluginRegistration(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """Everything that is registered under one kind and name. The version "" is the unversioned plugin."""

    versions: dict[str, Executable] = {}
    pinned_version: str = ""
    allowed_namespaces: tuple[str, ...] = ()
    """Patterns for the paths of the namespaces that may use the plugin, in addition to root."""


def is_valid_name(name: str) -> bool:
    """Return whether a plugin may have this name, which becomes part of storage keys and mount accessors."""
    return _NAME_PATTERN.fullmatch(name) is not None


def normalize_version(text: str) -> str:
    """Return a semantic version in Vault's form, such as `v1.2.0` for `1.2`. "" is unchanged. Raises BadRequest."""
    if not text:
        return ""
    match = _VERSION_PATTERN.fullmatch(text[:257])
    if match is None or len(text) > 256:
        raise BadRequest(f'version "{text[:64]}" is not a valid semantic version: malformed version: {text[:64]}')
    numbers = [*map(int, match[1].split(".")), 0, 0][:3]
    return f"v{'.'.join(map(str, numbers))}{match[2] or ''}{match[3] or ''}"


def is_builtin_version(version: str) -> bool:
    """Return whether a version names a built-in plugin, as `v1.15.2+builtin.vault` does."""
    return "builtin" in version.partition("+")[2].split(".")


def rank_version(version: str) -> tuple[list[int], bool, list[tuple[bool, int, str]]]:
    """Return the key that sorts normalized versions by the precedence of Semantic Versioning, with "" first."""
    release, _, prerelease = version.removeprefix("v").partition("+")[0].partition("-")
    identifiers = [(False, int(word), "") if word.isdigit() else (True, 0, word) for word in prerelease.split(".")]
    return [int(number) for number in release.split(".") if number], not prerelease, identifiers


def _decode_registration(value: bytes) -> PluginRegistration:
    return msgspec.msgpack.decode(value, type=PluginRegistration)


def _build_not_found_error(name: str, version: str) -> BadRequest:
    return BadRequest(f"plugin not found in the catalog: {name[:100]}" + (f", version={version}" if version else ""))


class ExternalCatalog:
    """The cluster's external plugins as one namespace sees them. Implements `sdk.external_plugins.ExternalPlugins`.

    A namespace other than root sees only the plugins that an operator has allowed for it, because a plugin process
    has the same operating system privileges as the node.
    """

    def __init__(self, view: StorageView, namespace: Namespace, host: PluginHost) -> None:
        self._view = view
        self._namespace = namespace
        self.host = host

    def get(self, kind: str, name: str) -> PluginRegistration | None:
        """Return a plugin's registration, or None if it has none or this namespace may not use it."""
        registration = self._view.get_cached(f"{kind}/{name}", _decode_registration) if is_valid_name(name) else None
        if registration is None or self._namespace.is_root:
            return registration
        return registration if matches_any(self._namespace.path.rstrip("/"), registration.allowed_namespaces) else None

    def load_all(self, kind: str) -> dict[str, PluginRegistration]:
        """Return the registrations of a kind by name."""
        names = self._view.list_page(f"{kind}/")
        return {name: registration for name in names if (registration := self.get(kind, name)) is not None}

    def select_version(self, kind: str, name: str, requested_version: str, *, has_builtin: bool) -> str | None:
        """Return the version to store with a new mount or connection, or None if no external plugin serves it.

        Without a requested version, the order is: the unversioned plugin, the pinned version, the built-in plugin, the
        latest version. A pinned version still overrides the stored one when the plugin runs (`find_binary`).
        Raises BadRequest if the plugin lacks the requested version.
        """
        registration = self.get(kind, name)
        if registration is None:
            return None
        if is_builtin_version(requested_version) and has_builtin:
            return None
        if requested_version:
            version = normalize_version(requested_version)
            if version not in registration.versions:
                raise _build_not_found_error(name, version)
            return version
        if "" in registration.versions:
            return ""
        if registration.pinned_version:
            return registration.pinned_version
        return None if has_builtin else max(registration.versions, key=rank_version)

    def find_binary(self, kind: str, name: str, version: str) -> PluginBinary:
        """Return the binary that runs for a stored version, or for the pinned version if any. Raises BadRequest."""
        registration = self.get(kind, name) or PluginRegistration()
        version = registration.pinned_version or version
        if version not in registration.versions:
            raise _build_not_found_error(name, version)
        return registration.versions[version].to_binary(kind, name, version)

    def find_running_version(self, kind: str, name: str, version: str) -> str:
        """Return the version that runs for a stored one, which a pin overrides; "" if it is not in the catalog."""
        try:
            return self.find_binary(kind, name, version).version
        except BadRequest:
            return ""

    async def inspect(self, binary: PluginBinary) -> str:
        """Run a plugin briefly, and return its version. Raises BadRequest if it fails, or is of another kind."""
        try:
            description = await self.host.inspect(binary)
        except RequestError as error:
            raise BadRequest(*error.messages) from error
        if description.kind != binary.kind:
            raise BadRequest(f'plugin "{binary.name}" has the type "{description.kind}": register it under that type')
        return description.version

    async def open(self, kind: str, name: str, version: str, owner: str) -> PluginInstance:
        """Start a plugin, or share its process. `owner` is the accessor of the mount that uses it."""
        return await self.host.open(self.find_binary(kind, name, version), owner)

    async def update(self, kind: str, name: str, change: Callable[[PluginRegistration], PluginRegistration]) -> None:
        """Change a plugin's registration in one transaction."""
        with self._view.transaction() as tx:
            self.update_in_transaction(tx, kind, name, change)
        await tx.commit()

    def update_in_transaction(
        self, tx: Transaction, kind: str, name: str, change: Callable[[PluginRegistration], PluginRegistration]
    ) -> None:
        """Change a plugin's registration, and delete it along with its last version. Raises BadRequest."""
        tx = tx.for_view(self._view)
        key = f"{kind}/{name}"
        registration = change(tx.get_cached(key, _decode_registration) or PluginRegistration())
        if not registration.versions:
            tx.delete(key)
            return
        if name in RESERVED_NAMES:
            raise BadRequest(f'the type "{name}" cannot be replaced by a plugin')
        if len(registration.versions) > VERSIONS_MAX:
            raise BadRequest(f"a plugin can have at most {VERSIONS_MAX} versions: deregister those that are not in use")
        tx.put(key, msgspec.msgpack.encode(registration))

    async def register(self, binary: PluginBinary, allowed_namespaces: tuple[str, ...] | None = None) -> None:
        """Add or replace one version of a plugin. None leaves `allowed_namespaces` unchanged."""
        executable = Executable(command=binary.command, sha256=binary.sha256, args=binary.args, env=binary.env)

        def add_version(registration: PluginRegistration) -> PluginRegistration:
            return PluginRegistration(
                versions={**registration.versions, binary.version: executable},
                pinned_version=registration.pinned_version,
                allowed_namespaces=registration.allowed_namespaces
                if allowed_namespaces is None
                else allowed_namespaces,
            )

        await self.update(binary.kind, binary.name, add_version)
