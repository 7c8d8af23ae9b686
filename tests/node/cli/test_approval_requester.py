"""`approval list` and `show` say who is behind a token without an entity."""

import pytest

from strongroom_node.cli.commands.approval import _format_requester


@pytest.mark.parametrize(
    ("fields", "expected"),
    [
        ({}, "token"),  # Vault's response
        ({"is_requester_unknown": True}, "token (unknown requester)"),
        (
            {"request_creators": [{"id": "1", "name": "bob"}, {"id": "2", "name": ""}]},
            "token (token created by bob, 2)",
        ),
    ],
)
def test_requester_without_an_entity_is_shown_with_its_creators_or_as_unknown(fields, expected):
    assert _format_requester({"request_entity": {"name": ""}, "request_display_name": "token", **fields}) == expected
