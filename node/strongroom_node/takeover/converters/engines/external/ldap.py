"""The LDAP engine, also mounted as `openldap`: dynamic roles, static roles, and library sets with their check-outs."""

import hashlib
from functools import partial
from typing import Any, Final

from msgspec.structs import replace

from strongroom_node.engines.ldap import check_outs, config, credentials, library, root, static_roles
from strongroom_node.engines.ldap.records import (
    ACCOUNTS,
    CONFIG,
    LIBRARY_SETS,
    ROLES,
    STATIC_ROLES,
    CheckOut,
    Config,
    LibraryAccount,
    Role,
    StaticRole,
    hash_name,
    validate_nested_name,
)
from strongroom_node.engines.ldap.templates import (
    build_template_values,
    generate_username,
    render_account_ldifs,
    render_ldif,
)
from strongroom_node.namespaces.names import parse_namespace_suffix
from strongroom_node.sdk.ldap.entries import normalize_dn
from strongroom_node.sdk.ldap.ldif import DeleteRecord
from strongroom_node.sdk.namespace import ROOT_ID
from strongroom_node.sdk.reservations import Reservation
from strongroom_node.sdk.rotation.passwords import Account, Passwords
from strongroom_node.takeover.context import ConvertedLease, MountConverter, SourceLease, SourceMount
from strongroom_node.takeover.converters.corrections import Corrections
from strongroom_node.takeover.converters.engines.external.wal import (
    STATIC_ROTATION_WAL_KIND,
    InterruptedRotations,
    read_static_passwords,
)
from strongroom_node.takeover.converters.rotation import compute_due_time, read_rotation_times, schedule_rotation
from strongroom_node.takeover.errors import FormatInvalid, Omitted, omit_on_error
from strongroom_node.takeover.fields import JSONFields
from strongroom_node.takeover.formats.go_json import decode_json
from strongroom_node.takeover.items import Item
from strongroom_storage.crypto.entropy import random_uuid

_SETTINGS: Final = (
    *("url", "binddn", "bindpass", "userdn", "userattr", "upndomain", "dereference_aliases", "schema"),
    *("starttls", "insecure_tls", "certificate", "tls_min_version", "tls_max_version"),
    *("connection_timeout", "request_timeout"),
)
_LOGIN_SETTINGS: Final = (
    *("userfilter", "groupdn", "groupfilter", "groupattr", "anonymous_group_search", "use_token_groups"),
    *("discoverdn", "deny_null_bind", "username_as_alias", "use_pre111_group_cn_behavior", "max_page_size"),
    *("CaseSensitiveNames", "enable_samaccountname_login"),
)
"""Fields that only the auth method uses. Vault's engine stores them because it shares the method's record type."""

_PREVIOUS_PASSWORD_GRACE_SECONDS: Final = 600.0
"""For this long after a root rotation, Vault also tries the previous password, because replicas may lag."""

_SHARED_ACCOUNT_REASON: Final = "another role or library set manages the same account"


def convert(mount: SourceMount) -> None:
    """Convert the configuration, the roles and the library sets of a mount that is migrated from Vault."""
    if record := mount.get("config"):
        with mount.item("config", is_essential=True) as item:
            _convert_config(mount, item, item.read_json(record))
    for record in mount.scan("role/"):
        with mount.item(f"role/{record.name}", "roles") as item:
            role = _read_role(Corrections(mount, item), item.read_json(record), record.name, mount.conversion.now)
            ROLES.put(item.tx, _validate_name(record.name), None, role)
    wal = InterruptedRotations(mount, STATIC_ROTATION_WAL_KIND, "role_name")
    for record in mount.scan("static-role/"):
        with mount.item(f"static-role/{record.name}", "static_roles") as item:
            _convert_static_role(mount, item, record.name, item.read_json(record), wal)
    wal.discard_unclaimed()
    for record in mount.scan("library/"):
        with mount.item(f"library/{record.name}", "library_sets") as item:
            _convert_library_set(mount, item, record.name, item.read_json(record))


def _validate_name(name: str) -> str:
    if name != name.lower():
        raise Omitted("its name contains uppercase letters, so no request can reach it")
    return validate_nested_name(name)


def _convert_config(mount: SourceMount, item: Item, fields: JSONFields) -> None:
    now = mount.conversion.now
    settings = fields.object("LDAP")
    settings.ignore(*_LOGIN_SETTINGS)
    corrections = Corrections(mount, item)
    times = read_rotation_times(corrections, fields, now)
    policy = fields.text("password_policy")
    length = fields.integer("length")
    if length and not policy and length not in config.PASSWORD_LENGTHS:
        length = min(max(length, config.PASSWORD_LENGTHS[0]), config.PASSWORD_LENGTHS[-1])
        item.report_change(f"its length of new passwords is set to the limit of {length}")
    data = {name: settings.raw(name) for name in _SETTINGS} | {
        "client_tls_cert": settings.text("ClientTLSCert"),
        "client_tls_key": settings.text("ClientTLSKey"),
        "credential_type": settings.choice("credential_type", ("", "password", "phrase")),
        "password_policy": policy,
        "length": 0 if policy else length,
        "skip_static_role_import_rotation": fields.boolean("skip_static_role_import_rotation"),
        "disable_automated_rotation": fields.boolean("disable_automated_rotation"),
        "rotation_period": times.period,
        "rotation_schedule": times.schedule,
        "rotation_window": times.window,
    }
    converted = corrections.apply_request(config.PATHS, "config", data, partial(config.update_config, None, now=now))
    rotated_at = settings.time("last_bind_password_rotation")
    previous_password = settings.text("last_bind_password")
    converted = replace(
        converted,
        passwords=replace(converted.passwords, changed_at=rotated_at),
        fallback_password=previous_password if now < rotated_at + _PREVIOUS_PASSWORD_GRACE_SECONDS else "",
    )
    CONFIG.put(item.tx, "", None, converted)
    schedule_rotation(mount, item, root.ROTATE.name, root.TASK_NAME, compute_due_time(item, converted, now))


def _read_role(corrections: Corrections, fields: JSONFields, name: str, now: float) -> Role:
    fields.ignore("name")
    role = Role(
        creation_ldif=fields.text("creation_ldif"),
        deletion_ldif=fields.text("deletion_ldif"),
        rollback_ldif=fields.text("rollback_ldif"),
        username_template=fields.text("username_template"),
        default_ttl=fields.seconds("default_ttl"),
        max_ttl=fields.seconds("max_ttl"),
    )
    with corrections.omit_on_error("username_template"):
        values = build_template_values(
            generate_username(role, name, "token", now), "password", name, "token", (now, now)
        )

    def check_templates(candidate: Role) -> Role:
        render_account_ldifs(candidate, values)
        return candidate

    return corrections.validate_struct(role, check_templates)


def _guess_account_dn(mount: SourceMount, username: str) -> str:
    """Return the DN of an account that is directly below `userdn`. It is used only to detect duplicate roles."""
    settings = (CONFIG.get(mount.view) or Config()).settings
    return normalize_dn(f"{settings.userattr}={username},{settings.userdn}")


def _convert_static_role(
    mount: SourceMount, item: Item, name: str, fields: JSONFields, wal: InterruptedRotations
) -> None:
    now = mount.conversion.now
    account = fields.object("static_account")
    passwords = read_static_passwords(item, name, account, wal, now)
    times = read_rotation_times(Corrections(mount, item), account, now, is_required=True)
    dn = account.text("dn")
    role = StaticRole(
        username=passwords.current_account.username,
        dn=dn,
        normalized_dn=normalize_dn(dn) if dn else _guess_account_dn(mount, passwords.current_account.username),
        rotation_period=times.period,
        rotation_schedule=times.schedule,
        rotation_window=times.window,
        passwords=passwords,
        last_password=account.text("last_password"),
    )
    key = _validate_name(name)
    with omit_on_error(_SHARED_ACCOUNT_REASON):
        STATIC_ROLES.put(item.tx, key, None, role)
    due_at = compute_due_time(item, role, now, account.time("next_vault_rotation"))
    schedule_rotation(mount, item, static_roles.ROTATE.name, key, due_at)


def _convert_library_set(mount: SourceMount, item: Item, name: str, fields: JSONFields) -> None:
    usernames = tuple(dict.fromkeys(fields.texts("service_account_names")))
    for key in (f"{prefix}/{username}" for username in usernames for prefix in ("checkout", "password")):
        # Claim the check-out and password records first, so that they are converted or omitted together with the set.
        if record := mount.get(key):
            item.claim(record)
    data = {
        "service_account_names": usernames,
        "ttl": fields.seconds("ttl"),
        "max_ttl": fields.seconds("max_ttl"),
        "disable_check_in_enforcement": fields.boolean("disable_check_in_enforcement"),
    }
    build = partial(library.update_set, None)
    library_set = Corrections(mount, item).apply_request(library.PATHS, "library/{name+}", data, build)
    LIBRARY_SETS.put(item.tx, _validate_name(name), None, library_set)
    for username in usernames:
        account = _read_library_account(mount, item, name, username)
        with omit_on_error(_SHARED_ACCOUNT_REASON):
            ACCOUNTS.put(item.tx, hash_name(username), None, account)


def _read_library_account(mount: SourceMount, item: Item, set_name: str, username: str) -> LibraryAccount:
    status = item.track(JSONFields.decode(mount.require(f"checkout/{username}").peek()))
    password = decode_json(mount.require(f"password/{username}").peek())
    if not isinstance(password, str):
        raise FormatInvalid("a password is not a string")
    check_out = CheckOut(
        id=random_uuid(), token_hash=status.text("borrower_client_token"), entity_id=status.text("borrower_entity_id")
    )
    return LibraryAccount(
        set_name=set_name,
        normalized_dn=_guess_account_dn(mount, username),
        passwords=Passwords.for_account(Account(username=username, password=password), changed_at=mount.conversion.now),
        check_out=None if status.boolean("is_available") else check_out,
    )


def convert_lease(mount: SourceMount, item: Item, lease: SourceLease) -> ConvertedLease:
    """Convert the lease of a dynamic account or of a check-out."""
    if lease.secret_type == check_outs.CHECK_OUT.name:
        return ConvertedLease(check_outs.CHECK_OUT.name, _convert_check_out(mount, item, lease))
    with omit_on_error("its deletion_ldif is invalid"):
        deletion = render_ldif(
            "deletion_ldif", lease.internal.text("deletion_ldif"), lease.internal.raw("template_data")
        )
    distinguished_names = (normalize_dn(record.dn) for record in deletion.records if isinstance(record, DeleteRecord))
    reservation = Reservation(lease.id, list(dict.fromkeys(distinguished_names)))
    with omit_on_error("another lease has an LDAP entry with the same DN"):
        reservation.acquire(mount.engine, item.tx.for_view(mount.view))
    internal = {"name": lease.internal.text("name"), "ldif": [deletion.text], "ids": {}, **reservation.encode()}
    return ConvertedLease(credentials.ACCOUNT.name, internal)


def _convert_check_out(mount: SourceMount, item: Item, lease: SourceLease) -> dict[str, Any]:
    """Link a lease to its check-out, and identify the borrower's token as our engine does.

    In Vault, a lease still exists after a check-in, and its expiry must not end a later check-out. The only link from a
    lease to its check-out is the password in the lease's stored response, which a renewal removes. A lease without that
    response is assumed to belong to the current check-out, so that its expiry rotates the password.
    """
    username = lease.internal.text("service_account_name")
    internal = {"set_name": lease.internal.text("set_name"), "service_account_name": username, "check_out": lease.id}
    account = ACCOUNTS.get(mount.view, hash_name(username))
    if account is None and mount.get(f"checkout/{username}") is not None:
        raise Omitted("its library set is omitted")
    if account is None or account.check_out is None:
        return internal
    if lease.data.get("password") not in {None, account.passwords.current_account.password}:
        return internal
    salted_token = hashlib.sha1((mount.entry.uuid + lease.token).encode(), usedforsecurity=False).hexdigest()
    if salted_token == account.check_out.token_hash:  # Vault passes salted tokens to engines
        check_out = replace(account.check_out, token_hash=_hash_token(mount, lease.token))
        ACCOUNTS.put(item.tx.for_view(mount.view), hash_name(username), account, replace(account, check_out=check_out))
    return internal | {"check_out": account.check_out.id}


def _hash_token(mount: SourceMount, token: str) -> str:
    """Return the hash of a token's storage key, by which our engine identifies the token."""
    namespaces = mount.conversion.namespaces
    token_namespace = namespaces.get(parse_namespace_suffix(token), namespaces[ROOT_ID])
    return hash_name(token_namespace.components.tokens.compute_key(token))


CONVERTER: Final = MountConverter(convert, convert_lease)
