"""Decode an OpenSSH certificate (OpenSSH's PROTOCOL.certkeys) without the library that the SSH engine uses."""

import base64
import struct
from io import BytesIO
from typing import Any


def describe_ssh_certificate(line: str) -> dict[str, Any]:
    """Return the fields of a certificate, except the random ones: its nonce, serial number and signature."""
    algorithm, encoded = line.split()[:2]
    stream = BytesIO(base64.b64decode(encoded))
    inner_algorithm = _read_string(stream)
    for _ in range(2 if "ed25519" in algorithm else 3):  # the nonce, and the fields of the public key
        _read_string(stream)
    _serial, certificate_type = struct.unpack(">QI", stream.read(12))
    key_id = _read_string(stream)
    principals = _split_strings(_read_string(stream))
    valid_after, valid_before = struct.unpack(">QQ", stream.read(16))
    critical_options, extensions, _reserved, ca_key, signature = _split_strings(stream.read())
    return {
        "kind": algorithm,
        "same_kind_inside": inner_algorithm.decode() == algorithm,
        "type": {1: "user", 2: "host"}[certificate_type],
        "key_id": key_id.decode(),
        "principals": [principal.decode() for principal in principals],
        "lasts": valid_before - valid_after,
        "critical": _parse_options(critical_options),
        "extensions": _parse_options(extensions),
        "ca": f"{_split_strings(ca_key)[0].decode()} {base64.b64encode(ca_key).decode()}\n",
        "signature": _split_strings(signature)[0].decode(),
    }


def _read_string(stream: BytesIO) -> bytes:
    return stream.read(int.from_bytes(stream.read(4)))


def _split_strings(data: bytes) -> list[bytes]:
    stream = BytesIO(data)
    strings = []
    while stream.tell() < len(data):
        strings.append(_read_string(stream))
    return strings


def _parse_options(data: bytes) -> dict[str, str]:
    strings = _split_strings(data)
    pairs = zip(strings[::2], strings[1::2], strict=True)
    return {name.decode(): b"".join(_split_strings(value)).decode() for name, value in pairs}
