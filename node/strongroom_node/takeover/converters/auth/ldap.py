"""Convert the data of an `ldap` auth mount from Vault's storage format."""

from functools import partial
from typing import Any, Final

from strongroom_node.auth.ldap import config
from strongroom_node.auth.ldap.engine import CONFIG, GROUPS, USERS, Config, PolicyMapping
from strongroom_node.differences import logins
from strongroom_node.sdk.ldap.settings import USER_FILTER, Settings, check_group_filter
from strongroom_node.sdk.names.validation import encode_key_segment
from strongroom_node.sdk.token_fields import sanitize_policies
from strongroom_node.takeover.context import MountConverter, SourceLogin, SourceMount
from strongroom_node.takeover.converters.auth.enterprise import drop_root_rotation_schedule
from strongroom_node.takeover.converters.auth.records import (
    apply_record,
    convert_config,
    convert_records,
)
from strongroom_node.takeover.converters.auth.token_fields import read_token_params
from strongroom_node.takeover.converters.corrections import Corrections
from strongroom_node.takeover.converters.structs import is_true_or_absent
from strongroom_node.takeover.fields import JSONFields
from strongroom_node.takeover.items import Item

_FIELDS: Final = (
    *("anonymous_group_search", "binddn", "bindpass", "certificate", "deny_null_bind", "dereference_aliases"),
    *("discoverdn", "groupdn", "insecure_tls", "max_page_size", "password_policy", "rotation_url", "schema"),
    *("starttls", "tls_max_version", "tls_min_version", "upndomain", "url", "use_token_groups", "userattr", "userdn"),
    *("userfilter", "username_as_alias"),
)
_STORED_NAMES_BY_FIELD: Final = {
    "client_tls_cert": "ClientTLSCert",
    "client_tls_key": "ClientTLSKey",
    "enable_samaccountname_login": "EnableSamaccountnameLogin",
}
_TRUE_IF_ABSENT: Final = {
    "case_sensitive_names": "CaseSensitiveNames",
    "use_pre111_group_cn_behavior": "use_pre111_group_cn_behavior",
}
"""The settings that default to true, each with its name in Vault's storage.

They default to true so that a configuration that predates them behaves as before.
"""


def convert(mount: SourceMount) -> None:
    """Convert the configuration and the policy mappings."""
    convert_config(mount, "config", CONFIG, _read_config)
    for prefix, kind, records in (("user/", "users", USERS), ("group/", "groups", GROUPS)):
        convert_records(
            mount,
            prefix,
            f"{kind}/",
            "mappings",
            records,
            _read_mapping,
            build_key=encode_key_segment,
            is_essential=True,  # a mapped policy can deny, so omit the mount if a mapping cannot be converted
        )


def _read_config(item: Item, fields: JSONFields, corrections: Corrections) -> Config:
    drop_root_rotation_schedule(item, fields)
    token = read_token_params(corrections, fields)
    values: dict[str, Any] = {name: is_true_or_absent(fields, stored) for name, stored in _TRUE_IF_ABSENT.items()}
    values |= {name: fields.integer(name) or None for name in ("connection_timeout", "request_timeout")}  # in seconds
    values |= {name: fields.text(name) for name in ("groupattr", "groupfilter")}  # keep empty values as they are
    build = partial(config.update_config, Config(token=token))
    converted = apply_record(
        corrections, fields, config.PATHS, "config", build, *_FIELDS, stored_as=_STORED_NAMES_BY_FIELD, **values
    )
    _report_alias_changes(item, converted.settings)
    if fields.text("groupfilter") and check_group_filter(converted.settings):
        item.report_change("its groupfilter is invalid, so logins fail until it is corrected")
    if not converted.settings.deny_null_bind:
        corrections.report_difference(logins.LDAP_EMPTY_PASSWORD)
    return converted


def _report_alias_changes(item: Item, settings: Settings) -> None:
    if settings.username_as_alias:
        return
    if settings.upndomain:
        item.report_change("each user's next login renames the alias to USERNAME@DOMAIN, and keeps the entity")
        return
    item.report_change("a user with several values of its userattr cannot log in, unless you set username_as_alias")
    if settings.userfilter != USER_FILTER:
        item.report_change("a login renames the alias to the user's DN if its userattr value may not be unique")


def _read_mapping(_item: Item, fields: JSONFields, _corrections: Corrections) -> PolicyMapping:
    return PolicyMapping(policies=sanitize_policies(fields.texts("Policies")), groups=fields.texts("Groups"))


def convert_login(_mount: SourceMount, _item: Item, login: SourceLogin) -> dict[str, Any]:
    """Return the user's password, because renewing the token repeats the LDAP bind."""
    return {"password": login.internal.text("password")}


CONVERTER: Final = MountConverter(convert, convert_login=convert_login)
