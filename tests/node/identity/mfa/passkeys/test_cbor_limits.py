"""What real authenticators send is accepted, and CBOR that would take exponential time is rejected undecoded."""

import json

import cbor2
import pytest
from support.fakes.passkey import SoftwarePasskey, decode, encode
from support.samples.passkeys import ORIGIN

from strongroom_node.identity.mfa.passkeys.cbor_limits import check_authenticator_data, check_cbor
from strongroom_node.identity.mfa.services.service import FactorRejected
from strongroom_node.sdk.errors import BadRequest, PermissionDenied

NOT_CANONICAL = "not in CTAP2's canonical form"


def encode_shared_values():
    """Return lists that each contain the next one twice. A few more levels would take days to encode again."""
    value = [0]
    for _ in range(8):
        value = [value, value]
    return cbor2.dumps({"x": value}, value_sharing=True)


@pytest.mark.parametrize("algorithm", ["ES256", "RS256", "EdDSA"])
async def test_security_key_with_extensions_and_an_attestation_enrolls_and_logs_in(party, bob, algorithm):
    bob.passkey = SoftwarePasskey(ORIGIN, algorithm=algorithm)
    bob.passkey.credential_id = b"\xd8\x1c" * 150  # tags, if it were read as CBOR
    bob.passkey.extensions = cbor2.dumps({"credProtect": 2, "hmac-secret": True, "credBlob": b"\xd8\x1c"})
    bob.passkey.attestation = {"fmt": "of-the-future", "attStmt": {"x5c": [b"\xd8\x1c"]}}
    bob.passkey.transports = ["usb", "nfc", "hybrid", "of-the-future"]
    await bob.enroll_by_invitation()
    assert (await bob.challenge("enroll"))["allowCredentials"][0]["transports"] == ["hybrid", "nfc", "usb"]
    await party.enforce()
    assert (await bob.log_in()).client_token


async def test_assertion_with_a_tag_is_rejected(party, ann):
    await party.enforce()
    ann.passkey.extensions = encode_shared_values()
    with pytest.raises(PermissionDenied, match=NOT_CANONICAL):
        await ann.log_in()


async def test_credential_with_a_tag_in_any_part_is_rejected(bob):
    in_extensions, in_key, in_statement = (SoftwarePasskey(ORIGIN) for _ in range(3))
    in_extensions.extensions = encode_shared_values()
    in_key.cose_key[99] = cbor2.CBORTag(28, [])
    in_statement.attestation["attStmt"] = {"x5c": cbor2.CBORTag(28, [])}
    for passkey in (in_extensions, in_key, in_statement):
        with pytest.raises(BadRequest, match=NOT_CANONICAL):
            await bob.enroll_by_invitation(passkey)


async def test_authenticator_data_of_another_type_is_rejected(bob):
    credential = json.loads(decode(bob.passkey.create(await bob.challenge("create"))))
    credential["response"]["attestationObject"] = encode(cbor2.dumps({"fmt": "none", "authData": [0] * 37}))
    with pytest.raises(BadRequest, match="not a byte string"):
        await bob.call(
            "enroll", credential=encode(json.dumps(credential).encode()), name="x", invitation=await bob.invite()
        )


@pytest.mark.parametrize("item", ["1817", "1900ff", "1a0000ffff", "1b00000000ffffffff", "580100", "9fff", "f93c00"])
def test_only_authenticator_data_must_keep_its_size_when_it_is_encoded_again(item):
    check_cbor(bytes.fromhex(item))
    with pytest.raises(FactorRejected, match=NOT_CANONICAL):
        check_authenticator_data(bytes(37) + bytes.fromhex(item))


@pytest.mark.parametrize("item", ["17", "1818", "190100", "1a00010000", "41c0", "62c3a9", "f5", "a10102"])
def test_tag_is_found_after_any_item(item):
    check_authenticator_data(bytes(37) + bytes.fromhex(item))
    with pytest.raises(FactorRejected, match=NOT_CANONICAL):
        check_authenticator_data(bytes(37) + bytes.fromhex(item + "c000"))
