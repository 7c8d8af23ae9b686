"""The ldap auth method."""

from typing import Any, Final
from urllib.parse import unquote

from strongroom_node.auth.ldap.engine import GROUPS, USERS, Config, PolicyMapping
from strongroom_node.handback.context import HandbackConverter, HandbackMount
from strongroom_node.handback.converters.auth.records import convert_config
from strongroom_node.handback.converters.auth.token_fields import encode_token_params
from strongroom_node.handback.converters.identity.ldap_aliases import check_aliases, uses_search
from strongroom_node.handback.converters.route_names import report_unprintable_name
from strongroom_node.handback.items import HandbackItem
from strongroom_node.handback.layout import Layout
from strongroom_node.sdk.ldap.settings import NO_GROUPS_FILTER, USER_FILTER, Settings
from strongroom_node.takeover.errors import Omitted

_SETTINGS: Final = Layout(
    Settings,
    copied="url starttls insecure_tls certificate client_tls_cert=ClientTLSCert client_tls_key=ClientTLSKey "
    "tls_min_version tls_max_version binddn bindpass discoverdn userdn userattr userfilter upndomain groupdn "
    "groupattr anonymous_group_search use_token_groups use_pre111_group_cn_behavior dereference_aliases "
    "max_page_size case_sensitive_names=CaseSensitiveNames username_as_alias",
    custom="connection_timeout request_timeout groupfilter",
    changed={"deny_null_bind": "deny_null_bind is set, so that an empty password is still rejected"},
)
_CONFIG: Final = Layout(
    Config,
    copied="password_policy rotation_url schema enable_samaccountname_login=EnableSamaccountnameLogin",
    custom="settings token",
    unsupported={"next_bindpass": "a rotation of its bindpass is unfinished: call config/rotate-root again"},
)
_MAPPING: Final = Layout(PolicyMapping, copied="policies=Policies groups=Groups")


def convert(mount: HandbackMount) -> None:
    """Convert the configuration and the policy mappings. A mapped policy can deny, so each mapping is essential."""
    convert_config(mount, _CONFIG, _encode_config)
    for prefix, path in ((USERS.prefix, "users/"), (GROUPS.prefix, "groups/")):
        for record in mount.scan(prefix):
            name = unquote(record.name)
            with mount.item(path + name, "mappings", is_essential=True) as item:
                item.put(prefix + name, _MAPPING.encode(item.decode(record, _MAPPING)))
                report_unprintable_name(mount.handback, item, name)
    if mount.handback.is_openbao:
        mount.report_change("", "OpenBao 2.7 has no built-in ldap: logins fail until you register its plugin as ldap")


def _encode_config(mount: HandbackMount, item: HandbackItem, config: Config) -> dict[str, Any]:
    settings = config.settings
    if settings.userfilter != USER_FILTER and not uses_search(settings):
        raise Omitted(f"{mount.handback.product} applies its userfilter only with a binddn or with discoverdn")
    check_aliases(mount, item, settings)
    has_vault_settings = config.password_policy or config.rotation_url or config.schema != Config().schema
    if mount.handback.is_openbao and (has_vault_settings or config.enable_samaccountname_login):
        item.report_change("OpenBao has no password_policy, rotation_url, schema or enable_samaccountname_login")
    group_filter = settings.groupfilter
    if group_filter == NO_GROUPS_FILTER and settings.groupdn:
        item.report_change("its empty groupfilter becomes one that matches no group")
    elif group_filter == NO_GROUPS_FILTER:
        group_filter = ""
    fields = _SETTINGS.encode(settings) | encode_token_params(mount, item, config.token)
    return fields | {
        "connection_timeout": int(settings.connection_timeout),
        "request_timeout": int(settings.request_timeout),
        "groupfilter": group_filter,
        "deny_null_bind": True,
    }


CONVERTER: Final = HandbackConverter(convert)
