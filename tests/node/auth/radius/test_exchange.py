"""RADIUS exchanges with real and fake servers, including forged responses."""

import asyncio

import pytest
from hypothesis import given
from hypothesis import strategies as st
from pyrad.packet import AccessAccept, AccessChallenge, AccessReject, AuthPacket

from strongroom_node.auth.radius import exchange
from strongroom_node.auth.radius.engine import Config
from strongroom_node.auth.radius.exchange import RADIUSTimeout, is_password_accepted


def build_config(server, **overrides):
    return Config(
        **{"host": "127.0.0.1", "port": server.port, "secret": server.secret, "read_timeout": 10, **overrides}
    )


async def check_names_and_passwords(config):
    for name, password, expected in (
        ("ann", "ann-pw", True),
        ("ann", "wrong", False),
        ("nobody", "ann-pw", False),
        ("Zoë", "paß-wort, und zwar ein langes", True),
        ("Zoë", "paß-wort, und zwar ein", False),
        ("ann", "x" * 129, False),
        ("x" * 254, "x", False),
    ):
        assert await is_password_accepted(config, name, password) is expected


async def test_freeradius_accepts_only_valid_credentials(freeradius):
    await check_names_and_passwords(build_config(freeradius, nas_identifier="vault"))


async def test_fake_server_agrees_with_freeradius(fake):
    await check_names_and_passwords(build_config(fake))


async def test_request_carries_the_nas_identifier(fake):
    for config, name in ((build_config(fake), b"strongroom"), (build_config(fake, nas_identifier="door 1"), b"door 1")):
        await is_password_accepted(config, "ann", "ann-pw")
        assert fake.requests[-1][32] == [name]


async def get_timeout_message(server, name, password):
    """Return the timeout error, retrying with longer timeouts because a busy machine can delay the response."""
    message = ""
    for seconds in (0.2, 2, 20):
        with pytest.raises(RADIUSTimeout) as caught:
            await is_password_accepted(build_config(server, read_timeout=seconds), name, password)
        message = str(caught.value)
        if "timed out" not in message:
            break
    return message


async def test_response_without_a_message_authenticator_is_ignored(freeradius, fake):
    """An on-path attacker can forge the MD5 response authenticator (CVE-2024-3596)."""
    assert "CVE-2024-3596" in await get_timeout_message(freeradius, "old", "old-pw")
    fake.respond = lambda request: [fake.reply(request, AccessAccept, signed=False)]
    assert "CVE-2024-3596" in await get_timeout_message(fake, "ann", "wrong")


async def test_forged_responses_are_ignored(fake):
    """An attacker who guesses the port and the packet ID still lacks the shared secret."""
    earlier = AuthPacket(secret=fake.secret.encode())
    earlier.add_message_authenticator()

    def forge(request):
        earlier.id = request.id
        genuine = fake.reply(request, AccessReject)
        return [
            b"",
            b"\x02" * 20,
            fake.reply(request, AccessAccept, "another secret"),
            fake.reply(earlier, AccessAccept),
            bytes([AccessAccept]) + genuine[1:],
            genuine,
            fake.reply(request, AccessAccept),
        ]

    fake.respond = forge
    assert await is_password_accepted(build_config(fake), "ann", "wrong") is False


async def test_access_challenge_counts_as_a_rejection(fake):
    fake.respond = lambda request: [fake.reply(request, AccessChallenge)]
    assert await is_password_accepted(build_config(fake), "ann", "ann-pw") is False


async def test_lost_request_is_retransmitted(fake, monkeypatch):
    monkeypatch.setattr(exchange, "RETRANSMIT_INTERVAL_SECONDS", 0.01)
    fake.respond = lambda request: fake.respond_correctly(request) if len(fake.requests) > 2 else []
    assert await is_password_accepted(build_config(fake), "ann", "ann-pw")
    assert len({request.authenticator for request in fake.requests}) == 1
    fake.respond = lambda request: []
    with pytest.raises(RADIUSTimeout, match="timed out"):
        await is_password_accepted(build_config(fake, read_timeout=0.05), "ann", "ann-pw")


@pytest.mark.integration
@given(st.binary(max_size=60))
def test_arbitrary_datagram_is_never_accepted(data):
    async def receive():
        request = AuthPacket(secret=b"s")
        request.add_message_authenticator()
        protocol = exchange._ResponseProtocol(request)
        protocol.datagram_received(data, None)
        protocol.datagram_received(bytes([2, request.id]) + len(data).to_bytes(2) + data, None)
        return protocol.is_accepted.done()

    assert asyncio.run(receive()) is False
