"""Add and remove keys and issuers in a transaction, and keep their names, defaults and chains consistent.

A directory (`NameDirectory`) is one record that maps the IDs of a mount's keys, or of its issuers, to their names. It
also holds the default. A `path` parameter is that record's storage key: `KEY_DIRECTORY` or `ISSUER_DIRECTORY`.
"""

from collections.abc import Collection, Mapping, Sequence
from typing import Final

import msgspec
from cryptography.x509.oid import PublicKeyAlgorithmOID

from strongroom_node.engines.pki import records
from strongroom_node.engines.pki.chains import SignatureChecks, find_chains
from strongroom_node.engines.pki.engine import (
    CRL_SIGNING,
    ISSUER_DIRECTORY,
    ISSUER_PREFIX,
    ISSUERS_MAX,
    KEY_DIRECTORY,
    KEY_PREFIX,
    LoadedIssuer,
    LoadedKey,
    PKIEngine,
    load_directory,
    load_issuer,
)
from strongroom_node.engines.pki.records import USAGES, CAKey, Issuer, NameDirectory
from strongroom_node.engines.pki.x509.certificate import ParsedCertificate
from strongroom_node.engines.pki.x509.extensions import decode_key_usage
from strongroom_node.engines.pki.x509.keypair import (
    PSS_ONLY_ERROR,
    ExternalKey,
    SigningKey,
    encode_private_der,
    encode_public_der,
)
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.names.validation import is_name
from strongroom_storage.crypto.entropy import random_uuid
from strongroom_storage.transaction import Transaction
from strongroom_storage.view import StorageView

_KIND_NAMES: Final = {KEY_DIRECTORY: "key", ISSUER_DIRECTORY: "issuer"}
NO_CRL_SIGN_WARNING: Final = (
    "The certificate of issuer {} lacks the key usage cRLSign, so clients reject any CRL that it signs. Use OCSP to "
    "publish its revocations, or have the certificate reissued with cRLSign."
)


def check_name(directory: NameDirectory, path: str, name: str, own_id: str = "") -> str:
    """Validate the name of a key or an issuer and return it. Raise BadRequest if it is invalid or in use."""
    if not name:
        return name
    kind = _KIND_NAMES[path]
    if name == "default":
        raise BadRequest(f"reserved keyword 'default' can not be used as {kind} name")
    if not is_name(name):
        raise BadRequest(
            f"{kind} name contained invalid characters: use letters, digits, `_`, `.` and `-`, "
            "and do not start or end with `.` or `-`"
        )
    if directory.find(name) not in {None, own_id}:
        raise BadRequest(f"{kind} name already in use")
    return name


def rename_in_directory(tx: Transaction, path: str, entry_id: str, name: str) -> NameDirectory:
    """Rename a key or an issuer, and return the new directory."""
    return _put_names(tx, path, {entry_id: name})


def _put_names(tx: Transaction, path: str, names: Mapping[str, str]) -> NameDirectory:
    """Add entries to a directory, or rename them. The first entry becomes the default if the directory has none."""
    directory = load_directory(tx, path)
    if len(directory.names.keys() | names.keys()) > ISSUERS_MAX:
        raise BadRequest(f"a mount can have at most {ISSUERS_MAX} {_KIND_NAMES[path]}s")
    for entry_id, name in names.items():
        check_name(directory, path, name, entry_id)
    directory = msgspec.structs.replace(
        directory, names={**directory.names, **names}, default=directory.default or next(iter(names))
    )
    tx.put(path, records.encode(directory))
    return directory


def remove_from_directory(tx: Transaction, path: str, record_id: str) -> bool:
    """Remove a key or an issuer from its directory. If it was the default, clear the default and return True."""
    directory = load_directory(tx, path)
    was_default = directory.default == record_id
    names = {other_id: name for other_id, name in directory.names.items() if other_id != record_id}
    default = "" if was_default else directory.default
    tx.put(path, records.encode(msgspec.structs.replace(directory, names=names, default=default)))
    return was_default


def build_key_record(key: SigningKey) -> CAKey:
    """Build the stored record of a key."""
    public = encode_public_der(key.public_key())
    if isinstance(key, ExternalKey):
        return CAKey(private=b"", public=public, external_key_ref=key.reference)
    return CAKey(private=encode_private_der(key), public=public)


def add_key(tx: Transaction, key: SigningKey, name: str = "") -> tuple[str, bool]:
    """Store one key, and return its id and whether it is new."""
    (result,) = add_keys(tx, [key], name).items()
    return result


def add_keys(tx: Transaction, keys: Sequence[SigningKey], name: str = "") -> dict[str, bool]:
    """Store keys and link them to issuers with the same public key. Map each key's ID to whether it is new."""
    key_ids, is_new_by_id = _map_public_keys_to_ids(tx), dict[str, bool]()
    for record in map(build_key_record, keys):
        key_id = key_ids.get(record.public)
        if key_id is None:
            key_ids[record.public] = key_id = random_uuid()
            tx.put(KEY_PREFIX + key_id, records.encode(record))
            is_new_by_id[key_id] = True
        elif key_id not in is_new_by_id:
            _update_external_reference(tx, key_id, record)
            is_new_by_id[key_id] = False
    if not any(is_new_by_id.values()):
        return is_new_by_id
    _put_names(tx, KEY_DIRECTORY, {key_id: name for key_id in is_new_by_id if is_new_by_id[key_id]})
    linked_issuer_ids = []
    for issuer_id, issuer in _load_issuers(tx).items():
        if not issuer.stored.key and issuer.public_key_der in key_ids:
            _check_can_sign(issuer.certificate)
            put_issuer(tx, issuer_id, msgspec.structs.replace(issuer.stored, key=key_ids[issuer.public_key_der]))
            linked_issuer_ids.append(issuer_id)
    _update_default_issuer(tx, linked_issuer_ids, are_new=False)
    return is_new_by_id


def _update_external_reference(tx: Transaction, key_id: str, record: CAKey) -> None:
    """Store the new reference of an external key.

    Raise BadRequest if that would turn an external (HSM) key into a private key stored in the mount, or the reverse.
    """
    stored = records.decode_key(tx.get(KEY_PREFIX + key_id) or b"")
    if bool(stored.external_key_ref) != bool(record.external_key_ref):
        form = "an external key" if stored.external_key_ref else "a private key"
        raise BadRequest(f"the mount already has this key as {form} (key {key_id}); delete that key first")
    if stored.external_key_ref != record.external_key_ref:
        tx.put(KEY_PREFIX + key_id, records.encode(record))


def _map_public_keys_to_ids(tx: Transaction) -> dict[bytes, str]:
    """Map each public key to its id."""
    keys = (
        (key_id, tx.get_cached(KEY_PREFIX + key_id, LoadedKey)) for key_id in load_directory(tx, KEY_DIRECTORY).names
    )
    return {key.stored.public: key_id for key_id, key in keys if key is not None}


def _load_issuers(store: StorageView | Transaction) -> dict[str, LoadedIssuer]:
    return {issuer_id: load_issuer(store, issuer_id) for issuer_id in load_directory(store, ISSUER_DIRECTORY).names}


def _check_can_sign(certificate: ParsedCertificate) -> None:
    """Reject a CA whose signatures clients would not verify. Such a CA can still be imported without its key."""
    if certificate.public_key_algorithm_oid == PublicKeyAlgorithmOID.RSASSA_PSS:
        raise BadRequest(f"unable to use the issuer {str(certificate.subject)[:200]}: {PSS_ONLY_ERROR}")


def _update_default_issuer(tx: Transaction, signing_issuer_ids: Sequence[str], *, are_new: bool) -> None:
    """Choose the default issuer after these issuers were added with a key, or were linked to a key.

    A default without a key cannot sign, so it is replaced. This makes the order within a bundle irrelevant.
    """
    directory = load_directory(tx, ISSUER_DIRECTORY)
    if signing_issuer_ids and are_new and directory.default_follows_latest_issuer:
        default = signing_issuer_ids[-1]
    elif signing_issuer_ids and not (directory.default and load_issuer(tx, directory.default).stored.key):
        default = signing_issuer_ids[0]
    else:
        return
    tx.put(ISSUER_DIRECTORY, records.encode(msgspec.structs.replace(directory, default=default)))


def add_issuer(
    tx: Transaction, certificate: ParsedCertificate, name: str = "", algorithm: str = ""
) -> tuple[str, bool]:
    """Store one issuer, and return its id and whether it is new."""
    (result,) = add_issuers(tx, {random_uuid(): certificate}, {}, name, algorithm).items()
    return result


def add_issuers(
    tx: Transaction,
    certificates: Mapping[str, ParsedCertificate],
    signature_checks: SignatureChecks,
    name: str = "",
    algorithm: str = "",
) -> dict[str, bool]:
    """Store certificates as issuers and update all chains once. Return for each issuer's id whether it is new.

    `certificates` are keyed by the id that each gets if it is new.
    `signature_checks` comes from `precompute_chain_signatures`.
    """
    is_new_by_id = _match_existing_issuers(_load_issuers(tx), certificates)
    key_ids = _map_public_keys_to_ids(tx)
    signing_issuer_ids: list[str] = []
    added_ids = [issuer_id for issuer_id in is_new_by_id if is_new_by_id[issuer_id]]
    if not added_ids:
        return is_new_by_id
    _put_names(tx, ISSUER_DIRECTORY, dict.fromkeys(added_ids, name))
    for issuer_id in added_ids:
        certificate = certificates[issuer_id]
        key_id = key_ids.get(encode_public_der(certificate.public_key()), "")
        if key_id:
            _check_can_sign(certificate)
            signing_issuer_ids.append(issuer_id)
        issuer = Issuer(
            certificate=certificate.der,
            key=key_id,
            usage=list_permitted_usages(certificate),
            revocation_signature_algorithm=algorithm,
        )
        put_issuer(tx, issuer_id, issuer)
    _update_default_issuer(tx, signing_issuer_ids, are_new=True)
    update_chains(tx, signature_checks)
    return is_new_by_id


def _match_existing_issuers(
    issuers: Mapping[str, LoadedIssuer], certificates: Mapping[str, ParsedCertificate]
) -> dict[str, bool]:
    """Return the id under which each distinct certificate is or will be stored, and whether it is new."""
    ids = {issuer.stored.certificate: issuer_id for issuer_id, issuer in issuers.items()}
    matched = [ids.setdefault(certificate.der, new_id) for new_id, certificate in certificates.items()]
    return {issuer_id: issuer_id not in issuers for issuer_id in matched}


def list_permitted_usages(certificate: ParsedCertificate) -> tuple[str, ...]:
    """Return all usages that a CA certificate permits."""
    return USAGES if has_crl_sign(certificate) else tuple(usage for usage in USAGES if usage != CRL_SIGNING)


def has_crl_sign(certificate: ParsedCertificate) -> bool:
    """Return whether clients accept CRLs from a CA: its key usage has cRLSign, or is absent (RFC 5280, 6.3.3)."""
    usages = decode_key_usage(certificate.extensions)
    return usages is None or "CRLSign" in usages


def list_crl_sign_warnings(engine: PKIEngine, key_ids: Collection[str]) -> list[str]:
    """Return a warning for each issuer that has one of these keys and cannot sign valid CRLs."""
    return [
        NO_CRL_SIGN_WARNING.format(issuer_id)
        for issuer_id, issuer in _load_issuers(engine.view).items()
        if issuer.stored.key and issuer.stored.key in key_ids and not has_crl_sign(issuer.certificate)
    ]


async def precompute_chain_signatures(
    engine: PKIEngine, added: Mapping[str, ParsedCertificate], removed: Collection[str] = ()
) -> SignatureChecks:
    """Verify in a thread the signatures that `update_chains` will need after issuers are added or removed.

    If another request changes the issuers in the meantime, `update_chains` verifies the missing signatures itself.
    """
    issuers = {
        issuer_id: issuer for issuer_id, issuer in _load_issuers(engine.view).items() if issuer_id not in removed
    }
    certificates = {issuer_id: issuer.certificate for issuer_id, issuer in issuers.items()}
    certificates |= {
        issuer_id: added[issuer_id] for issuer_id, is_new in _match_existing_issuers(issuers, added).items() if is_new
    }
    signature_checks: SignatureChecks = {}
    await engine.system.run_long(find_chains, certificates, _collect_stored_chains(issuers), signature_checks)
    return signature_checks


def update_chains(tx: Transaction, signature_checks: SignatureChecks) -> None:
    """Update the chains of all issuers after some were added or removed."""
    issuers = _load_issuers(tx)
    certificates = {issuer_id: issuer.certificate for issuer_id, issuer in issuers.items()}
    for issuer_id, chain in find_chains(certificates, _collect_stored_chains(issuers), signature_checks).items():
        stored = issuers[issuer_id].stored
        if stored.chain != chain:
            put_issuer(tx, issuer_id, msgspec.structs.replace(stored, chain=chain))


def _collect_stored_chains(issuers: Mapping[str, LoadedIssuer]) -> dict[str, tuple[str, ...]]:
    """Return the chains by id. An issuer that is being added has none yet."""
    return {issuer_id: issuer.stored.chain for issuer_id, issuer in issuers.items() if issuer.stored.chain}


def put_issuer(tx: Transaction, issuer_id: str, issuer: Issuer) -> None:
    """Write an issuer's record."""
    tx.put(ISSUER_PREFIX + issuer_id, records.encode(issuer))
