"""Questions to servers that know, and answers that others send."""

import asyncio

import pytest
from hypothesis import given
from hypothesis import strategies as st
from pyrad.packet import AccessAccept, AccessChallenge, AccessReject, AuthPacket

from strongroom_node.auth.radius import exchange
from strongroom_node.auth.radius.engine import Config
from strongroom_node.auth.radius.exchange import RADIUSTimeout, is_password_accepted


def of(server, **more):
    return Config(**{"host": "127.0.0.1", "port": server.port, "secret": server.secret, "read_timeout": 10, **more})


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


async def test_a_real_server(freeradius):
    await check_names_and_passwords(of(freeradius, nas_identifier="vault"))


async def test_our_own_server_says_the_same(fake):
    await check_names_and_passwords(of(fake))


async def test_questions_say_who_asks(fake):
    for config, name in ((of(fake), b"strongroom"), (of(fake, nas_identifier="door 1"), b"door 1")):
        await is_password_accepted(config, "ann", "ann-pw")
        assert fake.asked[-1][32] == [name]


async def why_no_answer(server, name, password):
    """Asked with more and more patience: on a machine with other work an answer comes late."""
    told = ""
    for seconds in (0.2, 2, 20):
        with pytest.raises(RADIUSTimeout) as caught:
            await is_password_accepted(of(server, read_timeout=seconds), name, password)
        told = str(caught.value)
        if "timed out" not in told:
            break
    return told


async def test_answers_without_an_hmac_count_for_nothing(freeradius, fake):
    """Their MD5 can be forged by who stands in between: CVE-2024-3596."""
    assert "CVE-2024-3596" in await why_no_answer(freeradius, "old", "old-pw")
    fake.answer = lambda question: [fake.reply(question, AccessAccept, signed=False)]
    assert "CVE-2024-3596" in await why_no_answer(fake, "ann", "wrong")


async def test_forged_answers_are_passed_over(fake):
    """Whoever guesses the port and the number of the question still does not know the secret."""
    earlier = AuthPacket(secret=fake.secret.encode())
    earlier.add_message_authenticator()

    def forge(question):
        earlier.id = question.id
        true = fake.reply(question, AccessReject)
        return [
            b"",
            b"\x02" * 20,
            fake.reply(question, AccessAccept, "another secret"),
            fake.reply(earlier, AccessAccept),
            bytes([AccessAccept]) + true[1:],
            true,
            fake.reply(question, AccessAccept),
        ]

    fake.answer = forge
    assert await is_password_accepted(of(fake), "ann", "wrong") is False


async def test_a_further_question_is_no_yes(fake):
    fake.answer = lambda question: [fake.reply(question, AccessChallenge)]
    assert await is_password_accepted(of(fake), "ann", "ann-pw") is False


async def test_lost_datagrams_are_sent_again(fake, monkeypatch):
    monkeypatch.setattr(exchange, "RETRANSMIT_INTERVAL_SECONDS", 0.01)
    fake.answer = lambda question: fake.usual(question) if len(fake.asked) > 2 else []
    assert await is_password_accepted(of(fake), "ann", "ann-pw")
    assert len({question.authenticator for question in fake.asked}) == 1
    fake.answer = lambda question: []
    with pytest.raises(RADIUSTimeout, match="timed out"):
        await is_password_accepted(of(fake, read_timeout=0.05), "ann", "ann-pw")


@pytest.mark.integration
@given(st.binary(max_size=60))
def test_any_datagram(data):
    async def receive():
        question = AuthPacket(secret=b"s")
        question.add_message_authenticator()
        answers = exchange._ResponseProtocol(question)
        answers.datagram_received(data, None)
        answers.datagram_received(bytes([2, question.id]) + len(data).to_bytes(2) + data, None)
        return answers.is_accepted.done()

    assert asyncio.run(receive()) is False
