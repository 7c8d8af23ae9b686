"""The fields of this engine's responses, for OpenAPI, `path-help` and the web UI."""

from typing import Any, ClassVar, Final

from strongroom_node.sdk.fields import Bool, Duration, Field, Int, Map, Text

Fields = dict[str, Field]


class _VersionMap(Map):
    """A map of versions. A value that is a number is a Unix time."""

    __slots__ = ()
    schema: ClassVar[dict[str, Any]] = {"type": "object", "additionalProperties": {"format": "unix-time"}}


KEY: Final[Fields] = {
    "type": Text("Type of the key."),
    "latest_version": Int("Number of the latest version."),
    "keys": _VersionMap("The creation time of each version, and the public key of an asymmetric one."),
    "min_available_version": Int("Oldest version that has not been trimmed."),
    "min_decryption_version": Int("Oldest version that may decrypt or verify."),
    "min_encryption_version": Int("Oldest version that may encrypt or sign; 0 for the latest."),
    "auto_rotate_period": Duration("Interval between automatic rotations; 0 for none."),
    "deletion_allowed": Bool("Whether the key may be deleted."),
    "kdf": Text("Key derivation function of a derived key."),
    "backup_info": Map("Time and version of the last backup."),
    "restore_info": Map("Time and version of the last restore."),
    "imported_key": Bool("Whether the key was imported."),
    "imported_key_allow_rotation": Bool("Whether the imported key can be rotated."),
    "soft_deleted": Bool("Whether the key is unusable until it is restored."),
    "supports_encryption": Bool("Whether the key can encrypt."),
    "supports_decryption": Bool("Whether the key can decrypt."),
    "supports_signing": Bool("Whether the key can sign."),
}
CIPHERTEXT: Final[Fields] = {
    "ciphertext": Text("The encrypted data, prefixed with the key version."),
    "key_version": Int("Version of the key that was used."),
}
PLAINTEXT: Final[Fields] = {"plaintext": Text("The decrypted data, in base64.", secret=True, base64=True)}
DATA_KEY: Final[Fields] = {**CIPHERTEXT, "plaintext": Text("The data key, in base64, if requested.", secret=True)}
SIGNATURE: Final[Fields] = {
    "signature": Text("The signature, prefixed with the key version."),
    "key_version": CIPHERTEXT["key_version"],
    "public_key": Text("The public key, if the key is derived."),
}
VERIFICATION: Final[Fields] = {"valid": Bool("Whether the signature or HMAC is valid.")}
HMAC: Final[Fields] = {"hmac": Text("The HMAC, prefixed with the key version.")}
EXPORT: Final[Fields] = {"keys": Map("The key material of each version.", secret=True)}
BACKUP: Final[Fields] = {"backup": Text("All versions and settings of the key, for `restore`.", secret=True)}
WRAPPING_KEY: Final[Fields] = {"public_key": Text("The RSA key that wraps keys for import, in PEM.")}
CSR: Final[Fields] = {"type": KEY["type"], "csr": Text("The certificate signing request, in PEM.")}
