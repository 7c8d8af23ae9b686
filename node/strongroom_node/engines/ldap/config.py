"""Configure the connection to the directory."""

import re
from contextlib import suppress
from typing import Any, Final

from msgspec.structs import replace

from strongroom_node.engines.ldap import root
from strongroom_node.engines.ldap.accounts import DN_CHARACTERS_MAX
from strongroom_node.engines.ldap.engine import (
    CONNECTION_TIMEOUT_SECONDS_MAX,
    PASSWORD_LENGTH_DEFAULT,
    REQUEST_TIMEOUT_SECONDS_MAX,
    LDAPSecretsEngine,
    is_bind_accepted,
)
from strongroom_node.engines.ldap.records import CONFIG, Config
from strongroom_node.sdk.errors import BadRequest, SystemUnreachable, Unavailable
from strongroom_node.sdk.fields import Bool, Duration, Field, Ignored, Int, Text, Unsupported
from strongroom_node.sdk.internal.list_fields import CommaSeparatedText
from strongroom_node.sdk.internal.recipients import require_sudo_for_new_recipients
from strongroom_node.sdk.ldap import settings
from strongroom_node.sdk.ldap.entries import normalize_dn
from strongroom_node.sdk.ldap.tls import list_recipients, require_tls_for_certificates
from strongroom_node.sdk.parsing.timestamps import format_rfc3339
from strongroom_node.sdk.password_policies import check_password_policy
from strongroom_node.sdk.records import RecordCheck, apply_request_fields
from strongroom_node.sdk.request import Request
from strongroom_node.sdk.response import Response, build_warning_response
from strongroom_node.sdk.rotation.password_schedule import RotationTimes, select_period_or_schedule
from strongroom_node.sdk.rotation.passwords import Account, Passwords

DEFAULT_USERATTR_BY_SCHEMA: Final = {"openldap": "cn", "ad": "userPrincipalName", "racf": "racfid"}
"""The schemas, with their default `userattr`."""

PASSWORD_LENGTHS: Final = range(8, 257)
"""Valid lengths of generated passwords. RACF's passwords have 8 characters, and Active Directory's at most 256."""

_NEW_SERVER_MESSAGE: Final = (
    "url contains a new server: provide bindpass again, because the stored password is never sent to a different server"
)
_BOTH_ACCEPTED_WARNING: Final = (
    "the directory accepts the provided bindpass and the rotated password, so both are stored; "
    "the rotated one stays in use until the directory rejects it"
)
_ROTATED_PASSWORD_WORKS_MESSAGE: Final = (
    "url contains a new server and the rotated password is still valid, so bindpass may be the previous password, "
    "which Active Directory accepts for an hour after a change. Change the password twice in the directory and provide "
    "it together with url, or delete the configuration first if the server is in a different domain"
)

_ATTRIBUTE: Final = re.compile(r"[A-Za-z0-9.;_-]{1,256}")

_SETTINGS_FIELDS: Final[dict[str, Field]] = {
    "url": CommaSeparatedText(settings.FIELDS["url"].description, common=True, ignores_null=True),
    "binddn": Text(
        "DN or user principal name of the account that the engine binds as to manage other accounts.",
        common=True,
        ignores_null=True,
        max_length=DN_CHARACTERS_MAX,
        label="Bind DN",
    ),
    "bindpass": Text("Password of `binddn`.", secret=True, common=True, label="Bind password"),
    "userdn": Text(
        "Base DN of the search for accounts by name.", common=True, max_length=DN_CHARACTERS_MAX, label="User DN"
    ),
    "userattr": Text(
        "Attribute that holds an account's name. Default: cn, or userPrincipalName for ad.", label="User attribute"
    ),
    "upndomain": Text("Domain that is appended to `binddn` to form a user principal name (UPN).", label="UPN domain"),
    "connection_timeout": Duration(
        f"Connection timeout for each server, capped at {CONNECTION_TIMEOUT_SECONDS_MAX:.0f} s."
    ),
    "request_timeout": Duration(f"Timeout of each request, capped at {REQUEST_TIMEOUT_SECONDS_MAX:.0f} s."),
    **{name: field for name, field in settings.FIELDS.items() if "tls" in name},
    **{name: settings.FIELDS[name] for name in ("certificate", "dereference_aliases")},
}
_ENGINE_FIELDS: Final[dict[str, Field]] = {
    "schema": Text(
        "LDAP schema of the directory: openldap, ad or racf.",
        common=True,
        ignores_null=True,
        options=("openldap", "ad", "racf"),
    ),
    "credential_type": Text(
        "Type of credential for the racf schema: password or phrase.", options=("password", "phrase")
    ),
    "password_policy": Text("Password policy for all generated passwords.", values_from="/sys/policies/password"),
    "length": Int(f"Length of passwords without a policy. Default: {PASSWORD_LENGTH_DEFAULT}.", deprecated=True),
    "skip_static_role_import_rotation": Bool("Whether new static roles skip the initial rotation."),
    "rotation_period": Duration("Time between rotations of `bindpass`."),
    "rotation_schedule": Text("Schedule of rotations of `bindpass`, as a cron expression in UTC."),
    "rotation_window": Duration("How long after each scheduled time the rotation may still run."),
    "disable_automated_rotation": Bool("Whether to suspend the scheduled rotations of `bindpass`."),
}
_COMPATIBILITY_FIELDS: Final[dict[str, Field]] = {
    **{
        name: Ignored("only the ldap auth method uses it.", default=getattr(settings.Settings(), name, False))
        for name in (*settings.FIELDS, "enable_samaccountname_login")
        if name not in _SETTINGS_FIELDS
    },
    **{name: Ignored("set the TTLs on a role, a library set or the mount.", default=0) for name in ("ttl", "max_ttl")},
    "rotation_policy": Unsupported("use rotation_period or rotation_schedule"),
    "self_managed": Unsupported(
        "self-managed rotation is not supported; set binddn to an account that can change other accounts' passwords"
    ),
}


def _describe_config(config: Config) -> dict[str, Any]:
    data = config.settings.describe() | {name: getattr(config, name) for name in _ENGINE_FIELDS}
    data |= {"enable_samaccountname_login": False, "rotation_policy": ""}
    del data["use_pre111_group_cn_behavior"]
    if not config.length:
        del data["length"]
    if config.passwords.changed_at:
        data["last_bind_password_rotation"] = format_rfc3339(config.passwords.changed_at)
    return data


def update_config(before: Config | None, request: Request, now: float) -> Config:
    """Return the configuration updated with the request's fields. Raises BadRequest."""
    config = select_period_or_schedule(apply_request_fields(before or Config(), request), request)
    config = replace(config, schema=config.schema or "openldap", credential_type=config.credential_type or "password")
    if config.schema not in DEFAULT_USERATTR_BY_SCHEMA:
        raise BadRequest(f"schema must be one of {', '.join(DEFAULT_USERATTR_BY_SCHEMA)}")
    if config.credential_type != "password" and (config.schema, config.credential_type) != ("racf", "phrase"):
        raise BadRequest("credential_type must be password, or phrase for the schema racf")
    if config.length and config.length not in PASSWORD_LENGTHS:
        raise BadRequest(f"length must be between {PASSWORD_LENGTHS[0]} and {PASSWORD_LENGTHS[-1]}")
    if config.password_policy and request.get("length"):
        raise BadRequest("cannot set both 'password_policy' and 'length'")
    RotationTimes(config.rotation_period, config.rotation_schedule, config.rotation_window).validate(now)
    new_settings = settings.parse_settings(request, config.settings, _SETTINGS_FIELDS)
    if not new_settings.userattr or (before is None and not request.has("userattr")):
        new_settings = replace(new_settings, userattr=DEFAULT_USERATTR_BY_SCHEMA[config.schema])
    if not _ATTRIBUTE.fullmatch(new_settings.userattr):
        raise BadRequest("userattr must be the name of an attribute, such as cn")
    if not new_settings.binddn or not (new_settings.bindpass or config.passwords.current_account.password):
        raise BadRequest("binddn and bindpass are required")
    config = replace(config, settings=replace(new_settings, bindpass=""))
    has_new_server = before is not None and not config.servers <= before.servers
    if has_new_server and not new_settings.bindpass:
        raise BadRequest(_NEW_SERVER_MESSAGE)
    if has_new_server or (new_settings.bindpass and new_settings.bindpass != config.passwords.current_account.password):
        passwords = Passwords.for_account(Account(username=new_settings.binddn, password=new_settings.bindpass))
        return replace(
            config, passwords=passwords, fallback_password="" if has_new_server else config.fallback_password
        )
    return config


def _protect_stored_passwords(request: Request, before: Config, config: Config) -> None:
    """Raise BadRequest if a caller without `sudo` weakens the TLS that protects a password that stays stored."""
    if not config.servers <= before.servers:
        return  # `update_config` has discarded the stored passwords
    recipients = list_recipients(before.settings), list_recipients(config.settings)
    # A written `bindpass` does not discard a rotated password; see `_protect_rotated_password`.
    if before.passwords.changed_at or len(before.bind_passwords) > 1:
        remedy = "set a new password in the directory, and delete and rewrite the configuration"
        require_sudo_for_new_recipients(request, *recipients, "the password that rotate-root has set", remedy)
    elif not request.get("bindpass"):
        require_sudo_for_new_recipients(request, *recipients, "bindpass")


async def _protect_rotated_password(before: Config, config: Config) -> tuple[Config, str]:
    """Prevent an outdated `bindpass`, which Terraform resends, from replacing a rotated password.

    Returns the configuration to store, and a warning or "".
    Raises BadRequest if the rotated password would be lost, and SystemUnreachable.
    """
    was_rotated = before.passwords.changed_at or before.passwords.pending_password
    is_same_account = normalize_dn(before.bind_name) == normalize_dn(config.bind_name)
    if not config.servers <= before.servers:
        if is_same_account and (was_rotated or before.fallback_password):
            await _check_password_for_new_server(before, config)
        return config, ""
    if not was_rotated or config.passwords == before.passwords:
        return config, ""
    provided_password = config.passwords.current_account.password
    if is_same_account:
        with_stored_passwords = replace(config, passwords=before.passwords, fallback_password=before.fallback_password)
        if not await is_bind_accepted(config, config.bind_name, provided_password):
            return (
                with_stored_passwords,
                "the directory rejected the provided bindpass, so the rotated password stays in use",
            )
        if await is_bind_accepted(
            config, config.bind_name, before.passwords.current_account.password, before.passwords.pending_password
        ):
            return replace(with_stored_passwords, fallback_password=provided_password), _BOTH_ACCEPTED_WARNING
    # Keep the rotated password as a fallback, because it may still be needed. A different `binddn` may name the same
    # account, and a directory replica that rejected the rotated password may not have received it yet.
    return replace(
        config, fallback_password=before.passwords.pending_password or before.passwords.current_account.password
    ), ""


async def _check_password_for_new_server(before: Config, config: Config) -> None:
    """Raise BadRequest unless `bindpass` can replace the rotated password, which is never sent to new servers."""
    provided_password = config.passwords.current_account.password
    if not await is_bind_accepted(config, config.bind_name, provided_password):
        raise BadRequest(  # a hostile server could reject bindpass to obtain the rotated password
            "the directory rejected the provided bindpass, and the rotated password is never sent to a different "
            "server: set a new password in the directory and provide it together with url"
        )
    other_passwords = [password for password in before.bind_passwords if password != provided_password]
    with suppress(SystemUnreachable):  # the former servers may have been shut down
        if before.schema == "ad" and await is_bind_accepted(before, before.bind_name, *other_passwords):
            raise BadRequest(_ROTATED_PASSWORD_WORKS_MESSAGE)


async def _write(engine: LDAPSecretsEngine, request: Request) -> Response | None:
    """Update the provided fields. The directory is contacted only to protect a rotated password."""
    now = engine.system.now()
    async with root.SCHEDULER.get_lock(engine, root.TASK_NAME):
        before = CONFIG.get(engine.view)
        config, warning = update_config(before, request, now), ""
        require_tls_for_certificates(config.settings)
        if before is not None:
            _protect_stored_passwords(request, before, config)
            try:
                config, warning = await _protect_rotated_password(before, config)
            except SystemUnreachable as error:
                raise Unavailable(f"bindpass must be verified before it replaces a rotated password: {error}") from None
        with engine.view.transaction() as tx:
            if CONFIG.get(tx) != before:
                raise Unavailable("the configuration was modified concurrently")
            CONFIG.put(tx, "", before, config)
            if before is None or (before.passwords, before.rotation_times) != (config.passwords, config.rotation_times):
                next_rotation = config.rotation_times.compute_due_time_after_step(config.passwords, now)
                engine.system.schedule(tx, root.ROTATE.name, root.TASK_NAME, next_rotation)
        await tx.commit()
    await engine.system.retry_revocations()  # failed lease revocations may succeed with the new configuration
    warning = "; ".join(filter(None, (warning, check_password_policy(engine.system, config.password_policy))))
    return build_warning_response(warning) if warning else None


async def _delete(engine: LDAPSecretsEngine, _request: Request) -> Response | None:
    await root.SCHEDULER.replace_existing(engine, root.TASK_NAME, None)
    return None


RECORD_CHECK: Final = RecordCheck("config", CONFIG, lambda config: require_tls_for_certificates(config.settings))

PATHS = CONFIG.paths(
    "config",
    fields={**_SETTINGS_FIELDS, **_ENGINE_FIELDS, **_COMPATIBILITY_FIELDS},
    describe=_describe_config,
    write=_write,
    delete=_delete,
    has_create=True,
    response_fields={
        **{name: field for name, field in _COMPATIBILITY_FIELDS.items() if name in settings.FIELDS},
        "enable_samaccountname_login": Bool("Always false."),
        "rotation_policy": Text("Always empty."),
        "last_bind_password_rotation": Text("When `bindpass` was last rotated."),
    },
    allowed_during_takeover_hold=True,
    keeps_omitted_fields=True,
    help="Configure the connection to the directory.",
)
