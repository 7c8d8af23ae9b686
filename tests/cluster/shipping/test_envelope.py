"""Only the addressed site can decrypt a message, and only if the expected site sent it unchanged."""

import os

import pytest
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey

from strongroom_cluster.shipping.envelope import LINK_KEYS_BYTES, REQUEST, RESPONSE, EnvelopeInvalid, LinkKeys

OTHER_PRIVATE = os.urandom(LINK_KEYS_BYTES)
EAST, WEST, OTHER = (
    LinkKeys(os.urandom(LINK_KEYS_BYTES)),
    LinkKeys(os.urandom(LINK_KEYS_BYTES)),
    LinkKeys(OTHER_PRIVATE),
)
MESSAGE = EAST.seal(WEST.public, REQUEST, b"secret/name")


@pytest.mark.guarantee(label="G9")
def test_message_is_encrypted_and_the_receiver_decrypts_it():
    assert WEST.open(EAST.public, REQUEST, MESSAGE) == b"secret/name"
    assert b"secret" not in MESSAGE


@pytest.mark.guarantee(label="G9")
def test_every_changed_byte_and_every_truncation_is_rejected():
    for offset in range(len(MESSAGE)):
        for message in (MESSAGE[:offset], MESSAGE[:offset] + bytes([MESSAGE[offset] ^ 1]) + MESSAGE[offset + 1 :]):
            with pytest.raises(EnvelopeInvalid):
                WEST.open(EAST.public, REQUEST, message)


@pytest.mark.parametrize(
    ("receiver", "sender", "direction"),
    [(OTHER, EAST, REQUEST), (WEST, OTHER, REQUEST), (WEST, EAST, RESPONSE), (EAST, WEST, REQUEST)],
    ids=["receiver", "sender", "direction", "reflected"],
)
def test_a_message_is_bound_to_its_link_and_direction(receiver, sender, direction):
    with pytest.raises(EnvelopeInvalid):
        receiver.open(sender.public, direction, MESSAGE)


def test_ciphertext_that_a_third_site_signed_as_its_own_is_rejected():
    claimed = MESSAGE[:-64].replace(EAST.public, OTHER.public)
    signature = Ed25519PrivateKey.from_private_bytes(OTHER_PRIVATE[32:]).sign(claimed)
    with pytest.raises(EnvelopeInvalid):
        WEST.open(OTHER.public, REQUEST, claimed + signature)


def test_a_public_key_of_low_order_is_rejected():
    with pytest.raises(EnvelopeInvalid):
        EAST.seal(bytes(LINK_KEYS_BYTES), REQUEST, b"")


@pytest.mark.guarantee(label="G9")
def test_message_that_names_the_sender_but_is_signed_by_a_third_site_is_rejected():
    forger = LinkKeys(OTHER_PRIVATE)
    forger.public = EAST.public
    with pytest.raises(EnvelopeInvalid, match="not from the other site"):
        WEST.open(EAST.public, REQUEST, forger.seal(WEST.public, REQUEST, b"forged"))
