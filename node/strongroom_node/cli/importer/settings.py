"""Configurations, roles and users, which are read from a path and written back to it."""

import re
from contextlib import suppress
from typing import Any, Final

from strongroom_client.common.durations import SECOND, parse_duration
from strongroom_client.json_text import write_json
from strongroom_client.response import Body
from strongroom_node.cli.importer.catalog import SettingSpec
from strongroom_node.cli.importer.collection import Collection, ImportContext, NotImportable, RecordIntent, drop_empty
from strongroom_node.cli.importer.servers import ItemFailed, ReadOnlyServer

NO_PASSWORD_HASH: Final = "$2b$10$" + "." * 53
"""A well-formed bcrypt hash of all zero bits, which no password matches. A login fails as with a wrong password."""

_DEPRECATED_TOKEN_FIELDS: Final = (
    "policies",
    "period",
    "ttl",
    "max_ttl",
    "num_uses",
    "bound_cidrs",
    "explicit_max_ttl",
)
"""Deprecated fields that repeat the field of the same name with the prefix `token_`."""

_ROTATION_FIELDS: Final = ("rotation_period", "rotation_schedule", "rotation_window")
_READ_ONLY_FIELDS: Final = frozenset({"name", "key", "role_id", "status", "token_reviewer_jwt_set"})
"""Response fields that are not reported as omitted if the target does not accept them."""

_IMPLIED_DEFAULTS: Final = {"issuer_ref": "default"}
"""OpenBao defaults that match the target's behaviour, so they are not reported if the target lacks the field."""

_UUID: Final = re.compile(r"[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}")

_URL_PASSWORDS: Final = (
    re.compile(r"^(postgres(?:ql)?://[^:/@]*:)[^/@]+(?=@)"),
    re.compile(r"((?:^|[\s?&])password=)(?:'[^']*'|[^\s&]+)"),
    re.compile(r"^([^:/=]*:)(?!//).+(?=@\w*(?:\([^)]*\))?/)"),  # MySQL
)


def replace_url_password(url: str) -> str:
    """Replace the password in a connection URL with `{{password}}`, as the target does.

    Vault returns `xxxxx` instead of such a password, which the target would store as the real one.
    """
    for pattern in _URL_PASSWORDS:
        url = pattern.sub(r"\1{{password}}", url)
    return url


def normalize_value(value: Any, field_type: str) -> Any:
    """Normalize a value for comparing source and target: convert a duration to seconds, and sort a list."""
    if isinstance(value, str) and "duration" in field_type:
        with suppress(ValueError):
            return parse_duration(value or "0s") // SECOND
    if field_type == "stringlist" and isinstance(value, list | tuple):
        return sorted(value, key=str)
    return value


def encode_value(value: Any, field_type: str, stored: Any) -> Any:
    """Convert a value from a response to the form that a request needs. `stored` is the target's current value."""
    if value is None:
        value = type(stored)()  # some field types do not treat null as empty, so send "", [] or the like
    return write_json(value) if field_type == "text" and isinstance(value, dict) else value


class SettingCollection(Collection):
    """One configuration, or the roles or users under a prefix. Only the fields that the target declares are copied.

    `is_mount_new` means that the import enabled the mount. The target's configuration may then be replaced even without
    a baseline, the record of what an earlier import copied.
    """

    def __init__(self, context: ImportContext, mount: str, spec: SettingSpec, key: str, *, is_mount_new: bool) -> None:
        super().__init__(context, spec.kind, mount + spec.path, key)
        self._mount = self.location = mount
        self._spec = spec
        self._is_mount_new = is_mount_new
        self._is_singleton = not spec.path.endswith("/")
        self._fields: dict[str, str] | None = None
        self.can_delete = not self._is_singleton

    async def list_names(self) -> list[str]:
        """Return the names under the prefix, or one empty name for a configuration that exists."""
        if not self._is_singleton:
            return await self.context.source.list_tree(self._mount + (self._spec.list_path or self._spec.path))
        return [] if await self.read(self.context.source, "") is None else [""]

    async def read(self, server: ReadOnlyServer, name: str) -> Body | None:
        """Read a setting, and report the secret that the source withholds."""
        try:
            document = await self._read_document(server, name)
        except ItemFailed as error:
            if (
                self._spec.not_configured_error
                and error.status == 400
                and self._spec.not_configured_error in str(error)
            ):
                return None
            raise
        if document is None:
            return None
        if server is self.context.source and self._needs_secret(document) and not self._spec.must_write_manually:
            self.report_omission(name, f"{self._spec.secret}: not returned by the source, so set it on the target")
        return dict(self._spec.omitted_defaults) | document

    async def _read_document(self, server: ReadOnlyServer, name: str) -> Body | None:
        return await server.read(self.prefix + name)

    def _needs_secret(self, source: Body) -> bool:
        return bool(
            self._spec.secret and (not self._spec.secret_required_if or source.get(self._spec.secret_required_if))
        )

    async def _load_fields(self, name: str) -> dict[str, str]:
        if self._fields is None:
            response = await self.context.target.read(f"sys/import/fields/{self.prefix}{name}")
            if response is None:
                raise ItemFailed("the target does not have this path, or does not accept this name")
            self._fields = response["fields"]
        return self._fields

    def _select_fields(self, name: str, source: Body, fields: dict[str, str]) -> Body:
        """Return the fields to write, and report those that are set but cannot be written."""
        source = {
            field: value
            for field, value in source.items()
            if not (field in _DEPRECATED_TOKEN_FIELDS and f"token_{field}" in source)
        }
        if rotation_fields := [field for field in _ROTATION_FIELDS if source.pop(field, None)]:
            self.report_omission(
                name,
                f"{', '.join(rotation_fields)}: set it after the cutover, or both servers would rotate the credential",
            )
        set_fields = {field for field, value in drop_empty(source).items() if value != _IMPLIED_DEFAULTS.get(field)}
        if unsupported_fields := sorted(set_fields - fields.keys() - _READ_ONLY_FIELDS):
            self.report_omission(name, f"settings that the target does not have: {', '.join(unsupported_fields)}")
        return {field: value for field, value in source.items() if field in fields}

    async def build_comparable_states(self, name: str, source: Body, target: Body | None) -> tuple[Body, Body | None]:
        """Reduce both sides to the fields that the source returns and the target accepts."""
        if self.is_target_missing:
            return source, None
        fields = await self._load_fields(name)
        selected_fields = self._select_fields(name, source, fields)

        def normalize(document: Body) -> Body:
            return drop_empty({field: normalize_value(document.get(field), fields[field]) for field in selected_fields})

        return normalize(source), None if target is None else normalize(target)

    def check_importable(self, _name: str, source: Body, target: Body | None) -> None:
        """Reject a setting that needs a secret the source withholds, or whose write would erase the target's secret."""
        if self._spec.must_write_manually and (self._needs_secret(source) or self._needs_secret(target or {})):
            raise NotImportable(f"the source does not return {self._spec.secret}: write this configuration yourself")

    def may_restrict(self, _item: Body | None) -> bool:
        """Return whether the items add policies to a login."""
        return self._spec.adds_policies

    def is_default(self, _name: str, target: Body) -> bool:
        """Return whether a configuration has never been written."""
        return self._is_singleton and (
            self._is_mount_new or not any(value and value != "0s" for value in target.values())
        )

    async def write(self, name: str, source: Body, target: Body | None, record_intent: RecordIntent) -> None:
        """Write the fields. If a new item got a default for a field that is empty on the source, clear it."""
        await self._write_fields(name, source, target)
        if target is None and (created_document := await self.read(self.context.target, name)) is not None:
            desired, actual = await self.build_comparable_states(name, source, created_document)
            if actual and actual.keys() - desired.keys():
                record_intent(actual)
                await self._write_fields(name, source, created_document)

    async def _write_fields(self, name: str, source: Body, target: Body | None) -> None:
        """Write the fields. Some paths reject empty values, so they are sent only to clear a field on the target."""
        fields = await self._load_fields(name)
        body = {}
        for field, value in self._select_fields(name, source, fields).items():
            target_value = (target or {}).get(field)
            if value or isinstance(value, int) or target_value:
                body[field] = encode_value(value, fields[field], target_value)
        await self.context.target.write(self.prefix + name, self._complete_body(body, source, target))

    def _complete_body(self, body: Body, _source: Body, _target: Body | None) -> Body:
        return body


class AppRoles(SettingCollection):
    """AppRoles, which keep their role IDs."""

    async def _read_document(self, server: ReadOnlyServer, name: str) -> Body | None:
        role = await server.read(self.prefix + name)
        return role and {**role, **(await server.read(f"{self.prefix}{name}/role-id") or {})}

    def _complete_body(self, body: Body, _source: Body, target: Body | None) -> Body:
        return (
            body if target is None else {field: value for field, value in body.items() if field != "local_secret_ids"}
        )


class UserpassUsers(SettingCollection):
    """Userpass users. A new user has no password; a password that was set on the target is preserved."""

    async def _read_document(self, server: ReadOnlyServer, name: str) -> Body | None:
        user = await server.read(self.prefix + name)
        if user is not None:
            user.pop("password_set", None)  # setting the password must not count as an edit on the target
        return user

    def _complete_body(self, body: Body, _source: Body, target: Body | None) -> Body:
        return body if target is not None else {**body, "password_hash": NO_PASSWORD_HASH}


class TokenRoles(SettingCollection):
    """Token roles. A deprecated field such as `period` is returned only if it was set instead of `token_period`."""

    def _complete_body(self, body: Body, source: Body, _target: Body | None) -> Body:
        for field in _DEPRECATED_TOKEN_FIELDS:
            if source.get(field):
                body[field] = body.pop(f"token_{field}")
        return body


class LDAPConfig(SettingCollection):
    """An LDAP configuration. Older ones have an empty `userfilter`, which means the default."""

    async def _read_document(self, server: ReadOnlyServer, name: str) -> Body | None:
        config = await server.read(self.prefix + name)
        if config is not None and config.get("userfilter") == "":
            config["userfilter"] = "({{.UserAttr}}={{.Username}})"
        return config


class DatabaseConnections(SettingCollection):
    """Database connections. They are not verified, because they have no password yet."""

    async def _read_document(self, server: ReadOnlyServer, name: str) -> Body | None:
        document = await server.read(self.prefix + name)
        if document is None:
            return None
        document |= document.pop("connection_details", None) or {}
        document["root_rotation_statements"] = document.pop("root_credentials_rotate_statements", None)
        document.pop("verify_connection", None)
        if document.get("connection_url"):
            document["connection_url"] = replace_url_password(document["connection_url"])
        return document

    def _complete_body(self, body: Body, _source: Body, _target: Body | None) -> Body:
        return {**body, "verify_connection": False}


class PKIRoles(SettingCollection):
    """PKI roles. `not_after_bound=permit` is not copied, because it would let `not_after` exceed `max_ttl`.

    OpenBao and 0.9.0 return that value even if no operator has chosen it. It is compared as equal to the default.
    """

    async def _read_document(self, server: ReadOnlyServer, name: str) -> Body | None:
        role = await server.read(self.prefix + name)
        if role is None:
            return None
        if role.get("not_after_bound") == "max-ttl-limited":
            role["not_after_bound"] = "permit"
        elif (
            server is self.context.source and role.get("max_ttl") and role.get("not_after_bound", "permit") == "permit"
        ):
            self.report_omission(
                name, "a not_after beyond max_ttl: to allow it, set not_after_bound=permit on the target"
            )
        return role

    def _complete_body(self, body: Body, _source: Body, _target: Body | None) -> Body:
        return {field: value for field, value in body.items() if (field, value) != ("not_after_bound", "permit")}


class SSHRoles(SettingCollection):
    """SSH roles. An issuer gets another ID when its key is imported, so roles refer to it by name on the target."""

    async def _read_document(self, server: ReadOnlyServer, name: str) -> Body | None:
        role = await server.read(self.prefix + name)
        if role is None or server is not self.context.source or not _UUID.fullmatch(role.get("issuer_ref") or ""):
            return role
        issuer: Body = {}
        try:
            issuer = await server.read(f"{self._mount}issuer/{role['issuer_ref']}") or {}
        except ItemFailed as error:
            if error.status != 400:  # the response for an issuer that was deleted
                raise
        if issuer.get("issuer_name"):
            return {**role, "issuer_ref": issuer["issuer_name"]}
        self.report_omission(name, "issuer_ref: the issuer will have a different ID, so give it a name on the source")
        return role


SPECIAL_COLLECTIONS: Final[dict[tuple[str, str], type[SettingCollection]]] = {
    ("approle", "role/"): AppRoles,
    ("database", "config/"): DatabaseConnections,
    ("ldap", "config"): LDAPConfig,
    ("pki", "roles/"): PKIRoles,
    ("ssh", "roles/"): SSHRoles,
    ("token", "roles/"): TokenRoles,
    ("userpass", "users/"): UserpassUsers,
}
"""The collections that need more than `SettingCollection`, by mount type and path."""
