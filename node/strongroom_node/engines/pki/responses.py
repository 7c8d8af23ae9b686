"""The fields of this engine's responses, for OpenAPI, `path-help` and the web UI."""

from collections.abc import Mapping
from typing import Final

from strongroom_node.sdk.fields import Field, Map, StringList, Text, UnixTime
from strongroom_node.sdk.path import Exposure

Fields = dict[str, Field]

_CERTIFICATE: Final[Fields] = {
    "certificate": Text("The certificate."),
    "ca_chain": StringList("The CA certificates, from the issuer to the root."),
}
_PRIVATE_KEY: Final[Fields] = {
    "private_key": Text("The private key, if it is exported. It cannot be read again.", secret=True),
    "private_key_type": Text("Type of the private key."),
}
_KEY_ID_AND_NAME: Final[Fields] = {"key_id": Text("ID of the key."), "key_name": Text("Name of the key.")}
_ISSUER_ID_AND_NAME: Final[Fields] = {
    "issuer_id": Text("ID of the issuer."),
    "issuer_name": Text("Name of the issuer."),
}

SIGNED: Final[Fields] = {
    **_CERTIFICATE,
    "certificate": Text("The certificate, or the bundle that `format` selects."),
    "issuing_ca": Text("The issuer's certificate."),
    "serial_number": Text("Serial number of the certificate."),
    "not_before": UnixTime("Start of the certificate's validity."),
    "expiration": UnixTime("End of the certificate's validity."),
    "authority_key_id": Text("Key identifier of the issuer."),
}
ISSUED: Final[Fields] = {"certificate": SIGNED["certificate"], **_PRIVATE_KEY, **SIGNED}
ROOT: Final[Fields] = {**ISSUED, **_ISSUER_ID_AND_NAME, **_KEY_ID_AND_NAME}
CSR: Final[Fields] = {"csr": Text("The certificate signing request."), **_PRIVATE_KEY, **_KEY_ID_AND_NAME}
REVOCATION: Final[Fields] = {
    "revocation_time": UnixTime("When the certificate was revoked; 0 if it was not."),
    "state": Text("`revoked` once the revocation is stored."),
}
STORED_CERTIFICATE: Final[Fields] = {
    "certificate": _CERTIFICATE["certificate"],
    "revocation_time": REVOCATION["revocation_time"],
    "issuer_id": _ISSUER_ID_AND_NAME["issuer_id"],
    "authority_key_id": SIGNED["authority_key_id"],
}
ISSUER: Final[Fields] = {**_ISSUER_ID_AND_NAME, **_CERTIFICATE, "key_id": _KEY_ID_AND_NAME["key_id"]}
KEY: Final[Fields] = {
    **_KEY_ID_AND_NAME,
    "key_type": Text("Type of the key."),
    "external_key_ref": Text("Reference of a key in an HSM or KMS."),
    "subject_key_id": Text("Key identifier, as in certificates."),
}
NEW_KEY: Final[Fields] = {**KEY, **_PRIVATE_KEY}
IMPORTED: Final[Fields] = {
    "imported_issuers": StringList("IDs of the new issuers."),
    "imported_keys": StringList("IDs of the new keys."),
    "existing_issuers": StringList("IDs of the issuers that were already present."),
    "existing_keys": StringList("IDs of the keys that were already present."),
    "mapping": Map("The key ID of each issuer."),
}
CRL: Final[Fields] = {"crl": Text("The signed CRL.")}
TIDY_STATUS: Final[Fields] = {
    "state": Text("State of the last tidy operation."),
    "message": Text("Progress message of the operation."),
    "error": Text("Error message, if the operation failed."),
    "pause_duration": Text("Pause between certificates."),
    "internal_backend_uuid": Text("UUID of the mount."),
}
INVENTORY: Final[Fields] = {
    "keys": StringList("Serial numbers of the matching certificates."),
    "key_info": Map("The details of each certificate."),
}


def classify_key_generation(captures: Mapping[str, str]) -> Exposure:
    """Return what a path that generates a CA's key leaves with its caller."""
    return Exposure.CA_KEY if captures.get("exported") == "exported" else Exposure.UNKNOWN
