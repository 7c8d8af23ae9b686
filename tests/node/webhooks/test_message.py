"""Signatures, secrets and the text for chat systems."""

import pytest

from strongroom_node.events.event import Event
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.webhooks.message import TEXT_CHARACTERS_MAX, build_headers, format_text, parse_secret


def test_signature_matches_the_vector_of_the_reference_libraries():
    key = parse_secret("whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw")
    headers = build_headers("msg_p5jXN8AQM9LWM0D4loKWxJek", 1614265330, b'{"test": 2432232314}', [key])
    assert headers["webhook-signature"] == "v1,g0hM9SsE+OTPJTGt/tmIKtSyZlE3uFJELVlNIOLJ1OE="


@pytest.mark.parametrize("secret", ["whsec_" + "A" * 31, "whsec_" + "A" * 87, "whsec_" + "!" * 32, "é" * 32, "whsec_"])
def test_short_long_or_malformed_secret_is_rejected(secret):
    with pytest.raises(BadRequest, match="24 to 64"):
        parse_secret(secret)


def test_chat_text_has_one_line_per_field_and_escapes_markup_from_a_tenant():
    metadata = {"reason": "` <!channel> @all\n`path: x", "path": "kv/a", "fields": ["a"], "empty": ""}
    assert format_text(Event("1", 0, "a/b", namespace="team/", metadata=metadata), "east").splitlines() == [
        "`a/b` on `east`",
        "`namespace: team/`",
        "`path: kv/a`",
        "`reason: ' \u2039!channel\u203a @all 'path: x`",
        '`fields: ["a"]`',
    ]


def test_long_chat_text_is_truncated_at_a_line_boundary():
    text = format_text(Event("1", 0, "t" * 1000, metadata={str(number): "x" * 400 for number in range(10)}), "east")
    assert len(text) <= TEXT_CHARACTERS_MAX
    assert text.endswith("`\N{HORIZONTAL ELLIPSIS}")


@pytest.mark.parametrize(("namespace", "shown"), [("team/", "team/"), ("", "(root)")])
def test_metadata_cannot_replace_or_imitate_the_namespace_in_chat_text(namespace, shown):
    lines = format_text(Event("1", 0, "a/b", namespace=namespace, metadata={"namespace": ""}), "east").splitlines()
    assert lines[1:] == [f"`namespace: {shown}`"]
    metadata = {"namespace": "other/", "namespace ": "other/"}
    assert format_text(Event("1", 0, "a/b", namespace=namespace, metadata=metadata), "east").splitlines()[1:] == [
        f"`namespace: {shown}`",
        "`metadata.namespace: other/`",
        "`metadata.namespace : other/`",
    ]
