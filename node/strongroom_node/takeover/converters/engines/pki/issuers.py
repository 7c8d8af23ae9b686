"""The keys and issuers of a PKI mount, with their IDs, names and defaults."""

from collections.abc import Callable
from functools import partial
from typing import Final

import msgspec

from strongroom_node.engines.pki import records
from strongroom_node.engines.pki.engine import (
    CRL_SIGNING,
    ISSUER_DIRECTORY,
    ISSUERS_MAX,
    ISSUING_CERTIFICATES,
    KEY_DIRECTORY,
    KEY_PREFIX,
    LoadedIssuer,
    LoadedKey,
    load_directory,
    load_issuer,
)
from strongroom_node.engines.pki.issuer_store import (
    add_issuer,
    add_key,
    build_key_record,
    check_name,
    has_crl_sign,
    put_issuer,
    update_chains,
)
from strongroom_node.engines.pki.records import Issuer, NameDirectory
from strongroom_node.engines.pki.x509.certificate import ParsedCertificate, parse_certificate
from strongroom_node.engines.pki.x509.keypair import (
    ExternalKey,
    PrivateKey,
    encode_public_der,
    parse_ca_key,
    pin_external_key,
)
from strongroom_node.sdk.crypto.certificates import load_public_key, parse_pem_blocks
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.takeover.context import SourceMount
from strongroom_node.takeover.converters.engines.pki.config import read_urls
from strongroom_node.takeover.errors import Omitted, omit_on_error
from strongroom_node.takeover.fields import JSONFields
from strongroom_node.takeover.items import Item
from strongroom_storage.view import StorageView

MIGRATION_LOG: Final = "config/legacyMigrationBundleLog"
"""Vault 1.11 and later write this record when they have imported the legacy bundle, or found none."""

_OCSP_SIGNING: Final = "ocsp-signing"
USAGE_BITS: Final = {CRL_SIGNING: 4, ISSUING_CERTIFICATES: 2, _OCSP_SIGNING: 8}
LEAF_BEHAVIORS: Final = ("err", "truncate", "permit", "always_enforce_err")
SIGNATURE_ALGORITHMS: Final = {
    0: "",
    4: "SHA256WithRSA",
    5: "SHA384WithRSA",
    6: "SHA512WithRSA",
    10: "ECDSAWithSHA256",
    11: "ECDSAWithSHA384",
    12: "ECDSAWithSHA512",
    13: "SHA256WithRSAPSS",
    14: "SHA384WithRSAPSS",
    15: "SHA512WithRSAPSS",
    16: "Ed25519",
    17: "MLDSA44",
    18: "MLDSA65",
    19: "MLDSA87",
}
"""Signature algorithm names by the value of Go's `x509.SignatureAlgorithm`."""


def convert_issuers(mount: SourceMount) -> None:
    """Convert the keys and the issuers, or else the single CA of a mount from before Vault 1.11."""
    source_chains: dict[str, set[bytes]] = {}
    _convert_keys_or_issuers(mount, KEY_DIRECTORY, "key", _convert_key)
    _convert_keys_or_issuers(mount, ISSUER_DIRECTORY, "issuer", partial(_convert_issuer, source_chains))
    if (bundle := mount.get("config/ca_bundle")) and not mount.get(MIGRATION_LOG):
        with mount.item("config/ca", "issuers", is_essential=True) as item:
            _convert_bundle(item, item.read_json(bundle))
    _complete_chains(mount, source_chains)
    mount.discard(MIGRATION_LOG, "config/ca_bundle", "config/ca_bundle.bak", "ca")


def _convert_keys_or_issuers(
    mount: SourceMount, path: str, kind: str, convert_entry: Callable[[Item, str, JSONFields], None]
) -> None:
    """Convert all keys or all issuers. If the default one cannot be converted, the mount has no default."""
    default = ""
    default_follows_latest_issuer = False
    names = dict[str, str]()
    if config := mount.get(path):
        with mount.item(path, is_essential=True) as item:
            fields = item.read_json(config)
            default = fields.text("default")
            default_follows_latest_issuer = fields.boolean("default_follows_latest_issuer")
    for record in mount.scan(f"config/{kind}/"):
        with mount.item(f"{kind}/{record.name}", f"{kind}s") as item:
            fields = item.read_json(record)
            fields.ignore_if_default("id", record.name)
            if record.name != default and len(names.keys() | {default} - {""}) >= ISSUERS_MAX:
                raise Omitted(f"a mount can have at most {ISSUERS_MAX} {kind}s")
            try:
                name = check_name(NameDirectory(names=names), path, fields.text("name"))
            except BadRequest:
                name = ""
                item.report_change("its name is not valid here and is dropped: refer to it by its ID")
            convert_entry(item, record.name, fields)
        if item.is_converted:
            names[record.name] = name
    directory = NameDirectory(
        names=names,
        default=default if default in names else "",
        default_follows_latest_issuer=default_follows_latest_issuer,
    )
    with mount.view.transaction() as tx:
        tx.put(path, records.encode(directory))


def _parse_key(text: str) -> PrivateKey:
    with omit_on_error("it is a managed key, or its type or size is not supported"):
        (block,) = parse_pem_blocks(text)
        return parse_ca_key(block)


def _parse_certificate(text: str) -> ParsedCertificate:
    with omit_on_error("its certificate is malformed, or has a key type that is not supported"):
        (block,) = parse_pem_blocks(text)
        certificate = parse_certificate(block.der)
        certificate.public_key()
        return certificate


def _convert_key(item: Item, key_id: str, fields: JSONFields) -> None:
    fields.ignore("private_key_type", "public_key", "external_key_type")
    is_external = fields.text("external_key_ref")
    key = _parse_external_key(fields) if is_external else _parse_key(fields.text("private_key"))
    item.tx.put(KEY_PREFIX + key_id, records.encode(build_key_record(key)))


def _parse_external_key(fields: JSONFields) -> ExternalKey:
    with omit_on_error("the type or size of the external key is not supported"):
        return pin_external_key(fields.text("external_key_ref").strip(), load_public_key(fields.text("public_key")))


def _convert_issuer(source_chains: dict[str, set[bytes]], item: Item, issuer_id: str, fields: JSONFields) -> None:
    fields.ignore("serial_number", "revocation_time_utc")
    certificate = _parse_certificate(fields.text("certificate"))
    key_id = fields.text("key_id")
    key = item.tx.get_cached(KEY_PREFIX + key_id, LoadedKey) if key_id else None
    if key_id and (key is None or key.stored.public != encode_public_der(certificate.public_key())):
        item.report_change("it cannot sign, because its key is not carried over")
        key_id = ""
    revoked_at = read_revocation_time(fields)
    issuer = Issuer(
        certificate=certificate.der,
        key=key_id,
        manual_chain=fields.texts("manual_chain"),
        usage=tuple(
            usage for usage in _read_usage(fields, certificate) if not (revoked_at and usage == ISSUING_CERTIFICATES)
        ),
        leaf_not_after_behavior=fields.choice("not_after_behavior", LEAF_BEHAVIORS),
        revocation_signature_algorithm=SIGNATURE_ALGORITHMS[fields.integer("revocation_signature_algorithm")],
        urls=read_urls(item, fields.object("aia_uris")) if fields.has("aia_uris") else None,
        revoked_at=revoked_at,
    )
    put_issuer(item.tx, issuer_id, issuer)
    item.report_write_time(fields.time("last_modified"))
    source_chains[issuer_id] = {block.der for block in parse_pem_blocks("\n".join(fields.texts("ca_chain")))}


def read_revocation_time(fields: JSONFields) -> int:
    """Return when an issuer was revoked, in Unix seconds, or 0 if it was not."""
    revoked_at = fields.integer("revocation_time")
    return (revoked_at or 1) if fields.boolean("revoked") else 0


def _read_usage(fields: JSONFields, certificate: ParsedCertificate) -> list[str]:
    bits = fields.integer("usage")
    usage = {name for name, bit in USAGE_BITS.items() if bits & bit}
    if not fields.integer("version") and CRL_SIGNING in usage:  # Vault 1.11 had one usage for CRLs and OCSP
        usage.add(_OCSP_SIGNING)
        if not has_crl_sign(certificate):
            usage.remove(CRL_SIGNING)
    return [*sorted(usage), "read-only"]


def _convert_bundle(item: Item, fields: JSONFields) -> None:
    """Import a legacy bundle. The bundle of an intermediate CA whose CSR is not signed yet contains only a key."""
    fields.ignore("private_key_type", "serial_number")
    if private_text := fields.text("private_key"):
        add_key(item.tx, _parse_key(private_text))
    for text in filter(None, (fields.text("certificate"), *fields.texts("ca_chain"), fields.text("issuing_ca"))):
        add_issuer(item.tx, _parse_certificate(text))


def _complete_chains(mount: SourceMount, source_chains: dict[str, set[bytes]]) -> None:
    """Compute the chains, remove omitted issuers from each `manual_chain`, and report shortened chains."""
    with mount.view.transaction() as tx:
        update_chains(tx, {})
    names = load_directory(mount.view, ISSUER_DIRECTORY).names
    issuers: dict[str, LoadedIssuer] = {issuer_id: load_issuer(mount.view, issuer_id) for issuer_id in names}
    for issuer_id, issuer in issuers.items():
        manual_chain = tuple(
            chain_issuer_id for chain_issuer_id in issuer.stored.manual_chain if chain_issuer_id in names
        )
        stored = msgspec.structs.replace(issuer.stored, manual_chain=manual_chain)
        with mount.view.transaction() as tx:
            put_issuer(tx, issuer_id, stored)
        if source_chains.get(issuer_id, set()) - {
            issuers[chain_issuer_id].stored.certificate for chain_issuer_id in stored.effective_chain
        }:
            reason = "its ca_chain is shorter, because it follows one path to a root; set manual_chain to add others"
            mount.report_change(f"issuer/{issuer_id}", reason)


def has_several_signers(view: StorageView) -> bool:
    """Return whether more than one issuer in our storage of a mount has its key."""
    issuer_ids = load_directory(view, ISSUER_DIRECTORY).names
    return sum(bool(load_issuer(view, issuer_id).stored.key) for issuer_id in issuer_ids) > 1
