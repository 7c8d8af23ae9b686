"""The GCP engine: rolesets, static and impersonated accounts, and the leases of keys."""

import hashlib
import re
from typing import Final

import msgspec
from msgspec.structs import replace

from strongroom_node.engines.gcp import impersonation, keys
from strongroom_node.engines.gcp.bindings import RESOURCES_MAX, canonicalize_bindings, merge_bindings
from strongroom_node.engines.gcp.records import (
    ACCESS_TOKEN,
    CONFIG,
    IMPERSONATED_ACCOUNTS,
    IMPORTED_TAG,
    INVENTORIES,
    ROLESETS,
    SERVICE_ACCOUNT_KEY,
    STATIC_ACCOUNTS,
    AccountInventory,
    Config,
    ImpersonatedAccount,
    ManagedAccount,
)
from strongroom_node.sdk.cloud.gcp.client import EMAIL, parse_key_file
from strongroom_node.sdk.cloud.gcp.iam import AccountName
from strongroom_node.sdk.names.validation import validate_name
from strongroom_node.sdk.parsing.encoding import encode_base64
from strongroom_node.sdk.records import Records
from strongroom_node.takeover.context import ConvertedLease, MountConverter, SourceLease, SourceMount
from strongroom_node.takeover.converters.corrections import Corrections
from strongroom_node.takeover.converters.engines.external.wal import omit_wal_entries
from strongroom_node.takeover.converters.rotation import read_root_schedule, schedule_root_rotation
from strongroom_node.takeover.errors import Obsolete, Omitted, omit_on_error
from strongroom_node.takeover.fields import JSONFields
from strongroom_node.takeover.items import Item

_KEY_NAME: Final = re.compile(r"projects/(?P<project>[^/]+)/serviceAccounts/(?P<email>[^/]+)/keys/(?P<id>[^/]+)")


def convert(mount: SourceMount) -> None:
    """Convert the configuration and the accounts. Our storage prefixes are the same as Vault's."""
    if record := mount.get("config"):
        with mount.item("config", is_essential=True) as item:  # without it, the node's credentials are used
            config = _read_config(Corrections(mount, item), item.read_json(record), mount.conversion.now)
            CONFIG.put(item.tx, "", None, config)
            schedule_root_rotation(mount, item, config.schedule)
    for records in (ROLESETS, STATIC_ACCOUNTS):
        for record in mount.scan(records.prefix):
            with mount.item(records.prefix + record.name, "roles") as item:
                _convert_managed_account(mount, item, records, validate_name(record.name), item.read_json(record))
    for record in mount.scan(IMPERSONATED_ACCOUNTS.prefix):
        with mount.item(IMPERSONATED_ACCOUNTS.prefix + record.name, "roles") as item:
            account = _read_impersonated_account(item, item.read_json(record))
            IMPERSONATED_ACCOUNTS.put(item.tx, validate_name(record.name), None, account)
    omit_wal_entries(mount, "RoleSet", "StaticAccount")


def _read_config(corrections: Corrections, fields: JSONFields, now: float) -> Config:
    fields.ignore("ServiceAccountEmail", "identity_token_ttl")  # they have no effect without identity_token_audience
    key_file = fields.text("CredentialsRaw")
    with corrections.omit_on_error("credentials", "field is not the key file of a service account"):
        key = parse_key_file(key_file) if key_file else None
    return Config(
        credentials=key,
        schedule=read_root_schedule(fields, now),
        ttl=fields.seconds("TTL"),
        max_ttl=fields.seconds("MaxTTL"),
    )


def _read_account_name(fields: JSONFields) -> AccountName:
    email = fields.text("EmailOrId")
    if not EMAIL.fullmatch(email):
        raise Omitted("it has no valid service account email")
    return AccountName(fields.text("Project"), email)


def _read_impersonated_account(item: Item, fields: JSONFields) -> ImpersonatedAccount:
    fields.ignore("Name")
    name = _read_account_name(fields)
    ttl = min(float(fields.integer("Ttl")), impersonation.TTL_SECONDS_MAX)
    if ttl < fields.integer("Ttl"):
        item.report_change("its ttl is lowered to the longest that Google allows")
    return ImpersonatedAccount(
        project=name.project, email=name.email, token_scopes=fields.texts("TokenScopes"), ttl=ttl
    )


def _convert_managed_account(
    mount: SourceMount, item: Item, records: Records[ManagedAccount], name: str, fields: JSONFields
) -> None:
    """Store a roleset or static account, and update the inventory of its service account.

    The inventory is the record of the IAM bindings and keys that must be deleted with the roleset or static account.
    """
    fields.ignore("Name", "RawBindings")
    is_roleset = records is ROLESETS
    account = _read_managed_account(fields, _read_account_name(fields.object("AccountId") if is_roleset else fields))
    corrections = Corrections(mount, item)
    if len(account.bindings) > RESOURCES_MAX:
        raise corrections.build_omission("bindings", f"field has more than {RESOURCES_MAX} resources")
    with corrections.omit_on_error("bindings", "field has a resource that is not supported"):
        grants = canonicalize_bindings(account.bindings)
    records.put(item.tx, name, None, account)
    previous_inventory = INVENTORIES.get(item.tx, account.email)
    inventory = previous_inventory or AccountInventory(project=account.project, email=account.email)
    key_ids = () if account.token_key is None else (account.token_key.private_key_id,)
    inventory = replace(
        inventory,
        record_keys=(*inventory.record_keys, records.prefix + name),
        creation_tag=IMPORTED_TAG if is_roleset else inventory.creation_tag,
        grants=merge_bindings([*inventory.grants.items(), *grants.items()]),
        key_ids=(*inventory.key_ids, *key_ids),
    )
    INVENTORIES.put(item.tx, account.email, previous_inventory, inventory)


def _read_managed_account(fields: JSONFields, name: AccountName) -> ManagedAccount:
    bindings = merge_bindings((fields.raw("Bindings") or {}).items())  # the roles are the keys of an object
    secret_type = fields.choice("SecretType", (ACCESS_TOKEN, SERVICE_ACCOUNT_KEY))
    account = ManagedAccount(secret_type=secret_type, project=name.project, email=name.email, bindings=bindings)
    if secret_type == SERVICE_ACCOUNT_KEY:
        return account
    generator = fields.object("TokenGen")
    generator.ignore("KeyName")  # the key file has the ID too
    with omit_on_error("its token key is not the key file of a service account"):
        key = parse_key_file(generator.data("B64KeyJSON").decode())
    return replace(account, token_scopes=generator.texts("Scopes"), token_key=key)


def convert_lease(mount: SourceMount, item: Item, lease: SourceLease) -> ConvertedLease:
    """Convert the lease of a key. As in Vault, it is renewable only while its account's bindings are unchanged."""
    if lease.secret_type == ACCESS_TOKEN:
        raise Obsolete  # only Vault before 1.0 leased tokens, which cannot be revoked
    fields = lease.internal
    if (key := _KEY_NAME.fullmatch(fields.text("key_name"))) is None:
        raise Omitted("the lease has no key name")
    records = ROLESETS if fields.has("role_set") else STATIC_ACCOUNTS
    name = fields.text("role_set", "static_account")
    source_digest = fields.text("role_set_bindings", "static_account_bindings")
    account = records.get(mount.view, name)
    digest = ""
    if account is not None and source_digest == _compute_source_digest(mount, records.prefix + name):
        digest = keys.compute_bindings_digest(account)
    tx = item.tx.for_view(mount.view)
    if (inventory := INVENTORIES.get(tx, key["email"])) is not None:
        INVENTORIES.put(
            tx,
            inventory.email,
            inventory,
            replace(inventory, leased_keys=inventory.leased_keys | {key["id"]: lease.id}),
        )
    converted = keys.KeyLease(
        account_storage_key=records.prefix + name,
        project=key["project"],
        email=key["email"],
        bindings_digest=digest,
        requested_at=lease.issue_time,
        key_id=key["id"],
    )
    return ConvertedLease(keys.KEY_SECRET_TYPE.name, msgspec.to_builtins(converted))


def _compute_source_digest(mount: SourceMount, key: str) -> str:
    text = JSONFields.decode(mount.require(key).peek()).text("RawBindings")
    return encode_base64(hashlib.sha256(text.encode()).digest())


CONVERTER: Final = MountConverter(convert, convert_lease)
