"""The SSH engine: its issuers, its roles, and OTPs, which are converted together with their leases."""

import hashlib
from typing import Final

from msgspec.structs import replace

from strongroom_node.engines.ssh.ca import import_key_pair
from strongroom_node.engines.ssh.engine import ROLES, ZERO_ADDRESS_ROLES, OTPRole, SigningRole
from strongroom_node.engines.ssh.issuer_store import (
    DEFAULT_REFERENCE,
    StoredCA,
    build_stored_ca,
    check_issuer_limit,
    find_issuer,
    put_default_issuer,
    put_issuer,
)
from strongroom_node.engines.ssh.issuers import validate_issuer_name
from strongroom_node.engines.ssh.otp import OTP_SECRET_TYPE, OTPRecord, build_otp_path, put_otp
from strongroom_node.engines.ssh.roles import PORT_DEFAULT, validate_otp_role, validate_signing_role
from strongroom_node.takeover.context import ConvertedLease, MountConverter, SourceLease, SourceMount
from strongroom_node.takeover.converters.corrections import Corrections
from strongroom_node.takeover.converters.structs import read_struct
from strongroom_node.takeover.errors import Omitted, omit_on_error
from strongroom_node.takeover.fields import JSONFields
from strongroom_node.takeover.items import Item
from strongroom_node.takeover.records import Outcome

_CA_KEY_PATHS: Final = {"config/ca_private_key": "config/ca_bundle", "config/ca_public_key": "public_key"}
"""Maps the storage path of each half of the CA's key pair to its legacy path, whose value is not JSON-encoded."""
_UNSUPPORTED_TEMPLATE_FLAGS: Final = ("allow_commas_in_identity_templates", "allow_wildcards_in_identity_templates")
_DYNAMIC_KEY_FIELDS: Final = ("key", "key_bits", "admin_user", "install_script", "key_option_specs")
"""Fields that roles of every type had, but that only the removed type `dynamic` used."""


def convert(mount: SourceMount) -> None:
    """Convert the issuers, the roles and the zero-address list of a mount."""
    if mount.get("config/migrationLog") or mount.get("config/issuers"):
        _convert_issuers(mount)
    elif any(mount.get(key) for key in (*_CA_KEY_PATHS, *_CA_KEY_PATHS.values())):
        with mount.item("config/ca", "issuers") as item:
            put_default_issuer(item.tx, _build_issuer(*(_read_ca_key(mount, item, key) for key in _CA_KEY_PATHS)))
    for record in mount.scan("roles/"):
        with mount.item(f"roles/{record.name}", "roles") as item:
            ROLES.put(
                item.tx, record.name, None, _read_role(Corrections(mount, item, "replace"), item.read_json(record))
            )
    if zero_address := mount.get("config/zeroaddress"):
        with mount.item("config/zeroaddress") as item:
            names = item.read_json(zero_address).texts("roles")
            otp_roles = tuple(name for name in names if isinstance(ROLES.get(item.tx, name), OTPRole))
            ZERO_ADDRESS_ROLES.put(item.tx, "", None, otp_roles or None)
    # An OTP is discarded unless `convert_lease` converts its lease, because only the lease holds the plaintext OTP.
    mount.discard("otp/", "salt", "config/migrationLog", *_CA_KEY_PATHS, *_CA_KEY_PATHS.values())


def _read_ca_key(mount: SourceMount, item: Item, key: str) -> str:
    if record := mount.get(key):
        return item.read_json(record).text("key")
    return item.read(mount.require(_CA_KEY_PATHS[key])).decode()


def _build_issuer(private_text: str, public_text: str, name: str = "", issuer_id: str = "") -> StoredCA:
    with omit_on_error("its key pair is not supported: issue a new one"):
        private_key = import_key_pair(private_text, public_text)
    return build_stored_ca(private_key, public_text, name=name, inherited_id=issuer_id)


def _convert_issuers(mount: SourceMount) -> None:
    """Convert OpenBao's issuers, which keep their IDs and names."""
    default_id = ""
    if config := mount.get("config/issuers"):
        with mount.item("config/issuers", is_essential=True) as item:
            default_id = item.read_json(config).text("default")
    for record in sorted(mount.scan("config/issuer/"), key=lambda record: record.name != default_id):
        with mount.item(f"issuer/{record.name}", "issuers") as item:
            fields = item.read_json(record)
            fields.ignore("id", "version")
            item.path = f"issuer/{fields.text('name') or record.name}"
            with omit_on_error("the mount has too many issuers"):
                check_issuer_limit(item.tx)
            with Corrections(mount, item).omit_on_error("issuer_name"):
                name = validate_issuer_name(item.tx, fields.text("name"))
            stored = _build_issuer(fields.text("private_key"), fields.text("public_key"), name, record.name)
            (put_default_issuer if record.name == default_id else put_issuer)(item.tx, stored)


def _read_role(corrections: Corrections, fields: JSONFields) -> SigningRole | OTPRole:
    item = corrections.item
    key_type = fields.text("key_type")
    if key_type not in {"ca", "otp"}:
        raise corrections.build_omission("key_type", "is neither ca nor otp")
    fields.ignore("role_version", *_DYNAMIC_KEY_FIELDS)
    for name in _UNSUPPORTED_TEMPLATE_FLAGS:
        if fields.boolean(name):
            item.report_change(f"{name} has no effect: such template values are rejected")
    if key_type == "ca":
        role = _read_signing_role(item, fields)
        role = replace(role, ttl=int(corrections.cap("ttl", role.ttl, "max_ttl", role.max_ttl)))
        return corrections.validate_struct(role, validate_signing_role)
    fields.ignore("algorithm_signer", "not_before_duration", "issuer_ref")  # upgrades set them for every role
    otp_role = read_struct(fields, OTPRole, port=fields.integer("port") or PORT_DEFAULT)
    return corrections.validate_struct(otp_role, validate_otp_role, tolerated=("port",))


def _read_signing_role(item: Item, fields: JSONFields) -> SigningRole:
    version = fields.integer("role_version")
    legacy_lengths = {name: [bits] for name, bits in (fields.raw("allowed_user_key_lengths") or {}).items()}
    lengths = fields.raw("allowed_user_key_types_lengths") or legacy_lengths
    issuer_ref = fields.text("issuer_ref") or DEFAULT_REFERENCE
    ca = find_issuer(item.tx, issuer_ref)
    if ca is None and issuer_ref != DEFAULT_REFERENCE:
        item.report_change("it cannot sign until its issuer exists")
    signs_with_sha1 = version < 2 and ca is not None and ca.stored.public.startswith("ssh-rsa ")  # the old default
    not_before_seconds = int(fields.seconds("not_before_duration"))
    return read_struct(
        fields,
        SigningRole,
        algorithm_signer=fields.text("algorithm_signer") or ("ssh-rsa" if signs_with_sha1 else "default"),
        allowed_user_key_lengths={name: tuple(map(int, sizes or ())) for name, sizes in lengths.items()},
        issuer_ref=issuer_ref,
        max_ttl=int(fields.seconds("max_ttl")),
        not_before_duration=not_before_seconds if version >= 3 else SigningRole().not_before_duration,
        ttl=int(fields.seconds("ttl")),
    )


def convert_lease(mount: SourceMount, item: Item, lease: SourceLease) -> ConvertedLease:
    """Convert the lease of an OTP, and the OTP if it is still valid."""
    if lease.secret_type != "secret_otp_type":
        raise Omitted("dynamic SSH keys are not supported")
    password = lease.internal.text("otp")
    path = build_otp_path(password)
    record = mount.get("otp/" + hashlib.sha256(mount.require("salt").peek() + password.encode()).hexdigest())
    if record is not None and lease.expire_time > mount.conversion.now:
        put_otp(
            item.tx.for_view(mount.view), path, read_struct(item.track(JSONFields.decode(record.peek())), OTPRecord)
        )
        item.defer(lambda _tx: mount.store.set_outcome(record.number, Outcome.CONVERTED))
    return ConvertedLease(OTP_SECRET_TYPE.name, {"record": path})


CONVERTER: Final = MountConverter(convert, convert_lease=convert_lease)
