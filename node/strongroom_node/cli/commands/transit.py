"""`transit import` and `import-version`: import a key (BYOK), wrapped so that only the server can read it."""

import base64
import binascii
from typing import Final

from strongroom_node.cli.command import UNLIMITED, Command
from strongroom_node.cli.commands.data import print_write_response
from strongroom_node.cli.context import Context
from strongroom_node.cli.data_input import parse_data
from strongroom_node.cli.errors import CommandFailed, UsageFailed
from strongroom_node.cli.streams import read_file


def _import_key(context: Context) -> int:
    return _send_wrapped_key(context, "import")


def _import_version(context: Context) -> int:
    return _send_wrapped_key(context, "import_version")


def _send_wrapped_key(context: Context, action: str) -> int:
    path, key_argument, *options = context.arguments
    mount, separator, name = path.strip("/").rpartition("/keys/")
    if not (mount and separator and name) or "/" in name:
        raise UsageFailed(f"{path} is not a transit key path, such as transit/keys/orders")
    data = parse_data(options, context.streams)
    key = _read_key_material(context, key_argument)
    wrapping_key = context.call("Error reading the wrapping key", "GET", f"{mount}/wrapping_key").data()
    body = {**data, "ciphertext": _wrap_key(key, str(wrapping_key.get("public_key"))), "hash_function": "SHA256"}
    target = f"{mount}/keys/{name}/{action}"
    return print_write_response(
        context, context.call("Error importing the key", "PUT", target, body).envelope(), target
    )


def _read_key_material(context: Context, key_argument: str) -> bytes:
    try:
        if key_argument == "-":
            text = context.streams.read_bytes()
        else:
            text = read_file(key_argument[1:]) if key_argument.startswith("@") else key_argument.encode()
        return base64.b64decode(b"".join(text.split()), validate=True)
    except binascii.Error as error:
        raise UsageFailed("The key is not valid base64") from error
    except ValueError as error:
        raise UsageFailed(f"Error reading the key: {error}") from error


def _wrap_key(key: bytes, wrapping_key: str) -> str:
    """Encrypt an ephemeral AES key with the server's RSA key (OAEP), and wrap `key` with the AES key (RFC 5649)."""
    from cryptography.hazmat.primitives import hashes, serialization
    from cryptography.hazmat.primitives.asymmetric import padding, rsa
    from cryptography.hazmat.primitives.ciphers.aead import AESGCM
    from cryptography.hazmat.primitives.keywrap import aes_key_wrap_with_padding

    try:
        public_key = serialization.load_pem_public_key(wrapping_key.encode())
    except ValueError as error:
        raise CommandFailed("The server's wrapping key cannot be read") from error
    if not isinstance(public_key, rsa.RSAPublicKey):
        raise CommandFailed("The server's wrapping key is not an RSA key")
    ephemeral_key = AESGCM.generate_key(256)
    oaep = padding.OAEP(padding.MGF1(hashes.SHA256()), hashes.SHA256(), None)
    return base64.b64encode(
        public_key.encrypt(ephemeral_key, oaep) + aes_key_wrap_with_padding(ephemeral_key, key)
    ).decode()


IMPORT: Final = Command(
    "PATH KEY [OPTIONS K=V...]",
    """Imports your own key material as a transit key: base64 of the bytes of an AES, ChaCha20 or
HMAC key, or of a PKCS#8 key in DER. KEY is that text, @FILE, or "-" for standard input. The
options are those of the API, such as the type.

    $ openssl rand -base64 32 > orders.key
    $ vault transit import transit/keys/orders @orders.key type=aes256-gcm96""",
    _import_key,
    arguments_min=2,
    arguments_max=UNLIMITED,
)
IMPORT_VERSION: Final = IMPORT._replace(
    help="""Imports your own key material as the next version of an imported transit key.

    $ vault transit import-version transit/keys/orders @orders-2.key""",
    run=_import_version,
)
