"""Only the two ends of a key agreement can use its link session, each in its own direction, and only until it expires."""

import hmac
import os
import weakref

import pytest
from cryptography.hazmat.primitives.asymmetric.x25519 import X25519PrivateKey, X25519PublicKey
from cryptography.hazmat.primitives.ciphers.aead import AESGCM

from strongroom_cluster.shipping.envelope import LINK_KEYS_BYTES, EnvelopeInvalid, read_header
from strongroom_cluster.shipping.session import (
    SESSION_TTL_SECONDS,
    SESSIONS_PER_LINK_MAX,
    KeyAgreement,
    SessionCache,
)

CLIENT, SERVER, OTHER = (os.urandom(LINK_KEYS_BYTES) for _ in range(3))
NOW = 1000.0


def start_session(client_keys=CLIENT):
    """Return the client's end and the server's end of a new session."""
    client = KeyAgreement(client_keys, SERVER, os.urandom(32))
    server = KeyAgreement(SERVER, client_keys, os.urandom(32))
    return client.derive_client_session(server.key_share, NOW), server.derive_server_session(client.key_share, NOW)


def test_client_and_server_of_a_link_session_decrypt_each_others_messages():
    client, server = start_session()
    request = client.seal(b"secret/name")
    assert server.open(request) == b"secret/name"
    assert client.open(server.seal(b"response")) == b"response"
    assert b"secret" not in request
    assert read_header(request) == (SERVER, CLIENT)


def test_request_has_the_documented_format_and_key_derivation():
    private = os.urandom(32)
    client = KeyAgreement(CLIENT, SERVER, os.urandom(32))
    server = KeyAgreement(SERVER, CLIENT, private)
    secret = X25519PrivateKey.from_private_bytes(private).exchange(X25519PublicKey.from_public_bytes(client.key_share))
    info = b"strongroom site request\x02" + CLIENT + SERVER + client.key_share + server.key_share
    key = hmac.digest(hmac.digest(bytes(32), secret, "sha256"), info + b"\x01", "sha256")  # RFC 5869
    header = b"\x02" + SERVER + CLIENT + server.key_share
    body = client.derive_client_session(server.key_share, NOW).seal(b"request").removeprefix(header)
    assert AESGCM(key).decrypt(body[:12], body[12:], header) == b"request"


def test_every_changed_byte_and_every_truncation_is_rejected():
    client, server = start_session()
    request = client.seal(b"request")
    for offset in range(len(request)):
        for message in (request[:offset], request[:offset] + bytes([request[offset] ^ 1]) + request[offset + 1 :]):
            with pytest.raises(EnvelopeInvalid):
                server.open(message)


def test_reflected_message_and_message_of_another_session_are_rejected():
    client, _ = start_session()
    for receiver in (client, start_session()[1]):
        with pytest.raises(EnvelopeInvalid):
            receiver.open(client.seal(b"request"))


@pytest.mark.parametrize("key_share", [bytes(32), b"short"], ids=["low order", "wrong length"])
def test_invalid_key_share_is_rejected(key_share):
    with pytest.raises(EnvelopeInvalid, match="key share is invalid"):
        KeyAgreement(SERVER, CLIENT, os.urandom(32)).derive_server_session(key_share, NOW)


def test_cache_finds_a_session_only_for_its_link_and_until_it_expires():
    client, server = start_session()
    cache = SessionCache()
    cache.add(server)
    cache.add(start_session()[1])
    request = client.seal(b"request")
    assert cache.find(SERVER, CLIENT, request, NOW + SESSION_TTL_SECONDS - 1) is server
    for own_keys, peer_keys, now in (
        (SERVER, CLIENT, NOW + SESSION_TTL_SECONDS),
        (SERVER, OTHER, NOW),
        (OTHER, CLIENT, NOW),
    ):
        with pytest.raises(EnvelopeInvalid, match="unknown or has expired"):
            cache.find(own_keys, peer_keys, request, now)


def test_full_cache_evicts_only_the_oldest_session_of_the_same_link():
    other_client, other_server = start_session(OTHER)
    sessions = [start_session() for _ in range(SESSIONS_PER_LINK_MAX + 1)]
    cache = SessionCache()
    cache.add(other_server)
    for _, server in sessions:
        cache.add(server)
    assert cache.find(SERVER, OTHER, other_client.seal(b""), NOW) is other_server
    assert cache.find(SERVER, CLIENT, sessions[1][0].seal(b""), NOW) is sessions[1][1]
    with pytest.raises(EnvelopeInvalid):
        cache.find(SERVER, CLIENT, sessions[0][0].seal(b""), NOW)


def test_lookup_evicts_the_keys_of_expired_sessions():
    client, server = start_session()
    cache = SessionCache()
    cache.add(server)
    reference = weakref.ref(server)
    del server
    with pytest.raises(EnvelopeInvalid):
        cache.find(SERVER, CLIENT, client.seal(b""), NOW + SESSION_TTL_SECONDS)
    assert reference() is None
