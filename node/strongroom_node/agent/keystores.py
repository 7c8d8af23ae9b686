"""Keystores for `pkiCert`. The agent requests PEM and encodes it locally, so the server never sees the password."""

import hashlib
import ssl
from collections.abc import Iterable
from dataclasses import replace

from cryptography.exceptions import UnsupportedAlgorithm
from cryptography.hazmat.primitives.serialization import load_pem_private_key

from strongroom_node.agent.template import PEMBundle, PKICertificate
from strongroom_node.agent.template.local import LocalError
from strongroom_node.sdk.crypto.keystores import (
    KDF_ROUNDS,
    KeystoreInvalid,
    KeystoreOptions,
    encode_keystore,
    parse_keystore_options,
)


def parse_options(request: PKICertificate) -> KeystoreOptions:
    """Validate the keystore arguments of a request. Raises LocalError."""
    try:
        return parse_keystore_options(dict(request.data))
    except KeystoreInvalid as error:
        raise LocalError(str(error)) from None


def add_keystore(bundle: PEMBundle, options: KeystoreOptions, now: float) -> PEMBundle:
    """Return the bundle with a keystore of its key and certificates. This blocks. Raises LocalError."""
    certificates = [ssl.PEM_cert_to_DER_cert(pem) for pem in (bundle.certificate, *bundle.ca_chain) if pem]
    try:
        key = load_pem_private_key(bundle.private_key.encode(), None) if bundle.private_key else None
        keystore = encode_keystore(options, key, certificates, now)
    except (ValueError, TypeError, UnsupportedAlgorithm) as error:
        raise LocalError(f"cannot encode the keystore: {error}") from None
    return replace(
        bundle, keystore=keystore, keystore_bytes=len(keystore), keystore_digest=_hash_keystore(keystore, options)
    )


def restore_keystore(bundle: PEMBundle, options: KeystoreOptions, files: Iterable[bytes]) -> PEMBundle:
    """Return a recorded bundle with its keystore, if a file starts with it and the password has not changed.

    Templates often add a final newline, which Java and OpenSSL ignore.
    """
    for contents in files:
        keystore = contents[: bundle.keystore_bytes]
        if _hash_keystore(keystore, options) == bundle.keystore_digest:
            return replace(bundle, keystore=keystore)
    return bundle


def _hash_keystore(keystore: bytes, options: KeystoreOptions) -> str:
    """Hash a keystore with its password. Testing a guess against the hash is no easier than against the keystore."""
    return hashlib.pbkdf2_hmac("sha256", options.password.encode(), keystore, KDF_ROUNDS).hex()
