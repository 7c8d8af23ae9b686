"""The ACME settings, accounts and external account bindings (EABs) of a PKI mount."""

from functools import partial
from typing import Final, cast

import msgspec

from strongroom_node.engines.pki import records
from strongroom_node.engines.pki.acme.directory import validate_config
from strongroom_node.engines.pki.acme.jws import encode_jwk, parse_jwk
from strongroom_node.engines.pki.acme.orders import REQUESTER_PREFIX
from strongroom_node.engines.pki.acme.records import (
    ACCOUNTS,
    CONFIG,
    EXTERNAL_ACCOUNT_BINDINGS,
    ACMEAccount,
    Config,
    ExternalAccountBinding,
    build_thumbprint_index_key,
    is_valid_id,
)
from strongroom_node.engines.pki.acme.service import NONCE_KEY_BYTES, NONCE_KEY_PATH
from strongroom_node.engines.pki.engine import CERTIFICATE_PREFIX, PKIEngine
from strongroom_node.engines.pki.x509.serials import format_serial_key, parse_serial
from strongroom_node.takeover.context import SourceMount
from strongroom_node.takeover.converters.corrections import Corrections
from strongroom_node.takeover.converters.structs import read_struct
from strongroom_node.takeover.errors import Obsolete, Omitted, omit_on_error
from strongroom_node.takeover.fields import JSONFields
from strongroom_node.takeover.formats.go_json import decode_json
from strongroom_node.takeover.items import Item
from strongroom_storage.crypto.entropy import random_bytes

_STATUSES: Final = ("valid", "deactivated", "revoked")
_UNKNOWN_BINDING_ID: Final = "unknown"
"""Placeholder for an EAB's ID. OpenBao records that an account had an EAB, but not its ID."""


def convert_acme(mount: SourceMount) -> None:
    """Convert all ACME data except orders and authorizations. If the settings cannot be converted, ACME is disabled."""
    if config := mount.get("config/acme"):
        with mount.item("config/acme") as item:
            CONFIG.put(item.tx, "", None, _read_config(mount, item, item.read_json(config)))
            item.tx.put(NONCE_KEY_PATH, random_bytes(NONCE_KEY_BYTES))
    for record in mount.scan("acme/eab/"):
        with mount.item(f"eab/{record.name}", "acme_bindings") as item:
            EXTERNAL_ACCOUNT_BINDINGS.put(
                item.tx, record.name, None, _read_binding(record.name, item.read_json(record))
            )
    has_orders = False
    for record in mount.scan("acme/accounts/"):  # an account sorts before its orders and certificates
        account_id, _, key = record.name.partition("/")
        kind, _, name = key.partition("/")
        if kind in {"orders", "authorizations"}:
            has_orders = True
            mount.discard(record)
        elif kind in {"", "certs"}:
            with mount.item(f"acme/mgmt/account/keyid/{record.name}", "" if kind else "acme_accounts") as item:
                if kind:
                    item.claim(record)
                    _set_requester(item, account_id, name)
                else:
                    _convert_account(item, account_id, item.read_json(record))
    if has_orders:
        mount.report_change(
            "acme", "orders and authorizations are not carried over, so clients validate their names again"
        )
    mount.discard("acme/account-thumbprints/", "acme/validations/")


def _read_config(mount: SourceMount, item: Item, fields: JSONFields) -> Config:
    config = read_struct(
        fields,
        Config,
        allowed_issuers=fields.texts("allowed_issuers=", "allowed_issuers"),
        eab_policy=fields.text("eab_policy_name"),
        max_ttl=int(fields.seconds("max_ttl")),
    )
    # The default role and the cluster's path can be deleted after the configuration is written.
    has_role = config.default_directory_policy.startswith("role:")
    tolerated = ("enabled", "default_directory_policy") if has_role else ("enabled",)
    check = partial(validate_config, cast("PKIEngine", mount.engine))
    return Corrections(mount, item).validate_struct(config, check, tolerated=tolerated)


def _read_acme_directory(fields: JSONFields) -> str:
    return fields.text("acme-directory").strip("/")


def _read_binding(binding_id: str, fields: JSONFields) -> ExternalAccountBinding:
    fields.ignore("key-id")
    fields.ignore_if_default("key-type", "hs")
    secret = fields.data("private-bytes")  # `data` decodes a base64 field
    if not secret or not is_valid_id(binding_id):
        raise Omitted("it has no key, or its ID is invalid")
    return ExternalAccountBinding(
        secret=secret, directory=_read_acme_directory(fields), created=int(fields.time("created-on"))
    )


def _convert_account(item: Item, account_id: str, fields: JSONFields) -> None:
    fields.ignore("terms-of-service-agreed")
    with omit_on_error("the type or size of its key is not supported"):
        key = parse_jwk(decode_json(fields.data("jwk")))
    if not is_valid_id(account_id) or not fields.text("status"):
        raise Omitted("it has no status, or its ID is invalid")
    binding = fields.raw("eab")
    account = ACMEAccount(
        key=encode_jwk(key),
        thumbprint=key.thumbprint(),
        directory=_read_acme_directory(fields),
        created=int(fields.time("account-created-date")),
        status=fields.choice("status", _STATUSES),
        contact=fields.texts("contact"),
        eab_id=(JSONFields(binding).text("key-id") or _UNKNOWN_BINDING_ID) if binding else "",
        last_not_after=int(fields.time("account-max-cert-expiry")),
        revoked_at=int(fields.time("account-revoked-date")),
    )
    ACCOUNTS.put(item.tx, account_id, None, account)
    item.tx.put(build_thumbprint_index_key(account.thumbprint, account.directory), account_id.encode())


def _set_requester(item: Item, account_id: str, serial: str) -> None:
    """Record which account ordered a certificate, and may therefore revoke it."""
    path = CERTIFICATE_PREFIX + format_serial_key(parse_serial(serial) or 0)
    if (packed := item.tx.get(path)) is None:
        raise Obsolete
    stored = msgspec.structs.replace(records.decode_certificate(packed), requester=REQUESTER_PREFIX + account_id)
    item.tx.put(path, records.encode(stored))
