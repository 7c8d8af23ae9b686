"""Use transit keys before a move, and check their outputs after it."""

import os
from base64 import b64encode

from cryptography.hazmat.primitives import hashes, keywrap, serialization
from cryptography.hazmat.primitives.asymmetric import padding

MESSAGE = b64encode(b"message").decode()
CONTEXT = b64encode(b"context").decode()


def wrap_key(api, secret):
    public = serialization.load_pem_public_key(api.get("transit/wrapping_key")["public_key"].encode())
    ephemeral = os.urandom(32)
    oaep = padding.OAEP(padding.MGF1(hashes.SHA256()), hashes.SHA256(), None)
    return b64encode(public.encrypt(ephemeral, oaep) + keywrap.aes_key_wrap_with_padding(ephemeral, secret)).decode()


def use_key(api, name):
    """Return the requests that check the outputs of a key's latest version, each with the expected fields."""
    key = api.get(f"transit/keys/{name}")
    context = {"context": CONTEXT} if key["derived"] else {}
    hmac = api.post(f"transit/hmac/{name}", input=MESSAGE)["data"]["hmac"]
    checks = [(f"transit/verify/{name}", {"input": MESSAGE, "hmac": hmac}, {"valid": True})]
    if key["supports_encryption"]:
        ciphertext = api.post(f"transit/encrypt/{name}", plaintext=MESSAGE, **context)["data"]["ciphertext"]
        checks.append((f"transit/decrypt/{name}", {"ciphertext": ciphertext, **context}, {"plaintext": MESSAGE}))
        if key.get("convergent_encryption"):
            body = {"plaintext": MESSAGE, "key_version": key["latest_version"], **context}
            checks.append((f"transit/encrypt/{name}", body, {"ciphertext": ciphertext}))
    if key["supports_signing"]:
        signature = api.post(f"transit/sign/{name}", input=MESSAGE, **context)["data"]["signature"]
        checks.append(
            (f"transit/verify/{name}", {"input": MESSAGE, "signature": signature, **context}, {"valid": True})
        )
    return checks


def run_checks(api, checks):
    for path, body, expected in checks:
        assert expected.items() <= api.post(path, **body)["data"].items(), path
