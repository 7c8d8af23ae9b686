"""The ACME settings, accounts and external account bindings (EABs) of a PKI mount."""

import re
from typing import Final

from strongroom_node.differences import engines
from strongroom_node.engines.pki.acme import records
from strongroom_node.engines.pki.acme.records import ACMEAccount, Config, ExternalAccountBinding
from strongroom_node.engines.pki.acme.service import NONCE_KEY_PATH
from strongroom_node.handback.context import HandbackMount
from strongroom_node.handback.converters.engines.missing_fields import report_unless_default, require_defaults
from strongroom_node.handback.go_values import encode_json, format_time, to_nanoseconds
from strongroom_node.handback.items import HandbackItem
from strongroom_node.handback.layout import Layout

NOT_RETURNED: Final = (records.Authorization, records.Identifier, records.Order)
"""Clients create them again with their next order."""

_UUID: Final = re.compile("[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}")
_INDEXES: Final = (records.DELETION_INDEX, records.THUMBPRINT_INDEX, records.OPEN_ORDER_INDEX)

_CONFIG: Final = Layout(
    Config,
    copied="""enabled default_directory_policy allowed_issuers allowed_roles allow_role_ext_key_usage dns_resolver
    eab_policy=eab_policy_name challenge_permitted_ip_ranges challenge_excluded_ip_ranges""",
    custom="max_ttl validation_cidrs",
)
_ACCOUNT: Final = Layout(
    ACMEAccount,
    copied="status contact",
    times="created=account-created-date revoked_at=account-revoked-date",
    custom="key thumbprint directory eab_id last_not_after assumed_not_after",
)
_BINDING: Final = Layout(
    ExternalAccountBinding, copied="secret=private-bytes", times="created=created-on", custom="directory"
)


def convert_acme(mount: HandbackMount) -> None:
    """Convert all ACME data except orders and authorizations. If the settings are omitted, ACME is disabled."""
    if record := mount.get(records.CONFIG.prefix):
        with mount.item("config/acme") as item:
            _convert_config(mount, item, item.decode(record, _CONFIG))
    has_own_ids = False
    for record in mount.scan(records.EXTERNAL_ACCOUNT_BINDINGS.prefix):
        with mount.item(f"eab/{record.name}", "acme_bindings") as item:
            binding = item.decode(record, _BINDING)
            fields = {"key-type": "hs", "acme-directory": binding.directory + "/"}
            item.put(f"acme/eab/{record.name}", _BINDING.encode(binding) | fields)
            has_own_ids |= not _UUID.fullmatch(record.name)
    for record in mount.scan(records.ACCOUNTS.prefix):
        with mount.item(f"acme/mgmt/account/keyid/{record.name}", "acme_accounts") as item:
            _convert_account(item, record.name, item.decode(record, _ACCOUNT))
            has_own_ids |= not _UUID.fullmatch(record.name)
    if has_own_ids:
        reason = "accounts and EABs that Strongroom created work, but cannot be changed or deleted by their IDs"
        mount.report_change("acme", reason)
    if next(mount.scan(records.ORDERS.prefix), None):
        mount.report_change("acme", "orders and authorizations do not return, so clients validate their names again")
    mount.discard(records.ORDERS.prefix, records.AUTHORIZATIONS.prefix, *_INDEXES)
    mount.discard(NONCE_KEY_PATH, "acme/nonce/", "acme/quota/")


def _convert_config(mount: HandbackMount, item: HandbackItem, config: Config) -> None:
    if mount.handback.is_openbao:
        require_defaults(mount, config, "challenge_permitted_ip_ranges", "challenge_excluded_ip_ranges")
        if config.effective_max_ttl < records.MAX_TTL_DEFAULT_SECONDS:
            require_defaults(mount, config, "max_ttl")
        elif config.effective_max_ttl > records.MAX_TTL_DEFAULT_SECONDS:
            report_unless_default(mount, item, config, "max_ttl")
    if config.enabled:
        mount.handback.report_difference(engines.ACME_LOCAL_ADDRESS, item)
    fields = {
        "allowed_issuers=": config.allowed_issuers,  # the name in the target's JSON tag ends with an equals sign
        "max_ttl": to_nanoseconds(config.effective_max_ttl),
    }
    item.put("config/acme", _CONFIG.encode(config) | fields)


def _convert_account(item: HandbackItem, account_id: str, account: ACMEAccount) -> None:
    directory = {"acme-directory": account.directory + "/"}
    fields = {
        "jwk": encode_json(account.key),
        "account-max-cert-expiry": format_time(max(account.last_not_after, account.assumed_not_after)),
        "eab": {"key-id": account.eab_id, "key-type": "hs", **directory} if account.eab_id else None,
    }
    item.put(f"acme/accounts/{account_id}", _ACCOUNT.encode(account) | directory | fields)
    item.put(f"acme/account-thumbprints/{account.thumbprint}", {"kid": account_id})
