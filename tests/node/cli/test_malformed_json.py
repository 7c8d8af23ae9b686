"""Commands that decode a streamed response themselves report malformed JSON without a traceback."""

import io
from types import SimpleNamespace

import pytest
from wsproto.connection import Connection, ConnectionType
from wsproto.events import TextMessage

from strongroom_node.cli.commands import events
from strongroom_node.cli.errors import CommandFailed

NESTED = "[" * 15_000


@pytest.mark.parametrize("body", [b"{,}", b'{"data": "\xff"}', NESTED.encode()], ids=["syntax", "utf8", "nesting"])
@pytest.mark.parametrize(
    ("command", "path"),
    [
        ("operator raft snapshot verify {}", "sys/storage/raft/snapshot-verify"),
        ("kv undo -from={} secret/a", "sys/undo/snapshot"),
    ],
)
def test_malformed_response_to_a_snapshot_upload_is_reported(strongroom, vault, tmp_path, command, path, body):
    vault.add_response("PUT", path, body)
    file = tmp_path / "backup.snap"
    file.write_bytes(b"archive")
    assert "the server's response is invalid" in strongroom(*(word.format(file) for word in command.split())).err


@pytest.mark.parametrize("message", ["{,}", "{}", "[]", NESTED], ids=["syntax", "no id", "list", "nesting"])
def test_malformed_event_ends_a_resumable_subscription(message):
    frame = Connection(ConnectionType.SERVER).send(TextMessage(message))
    subscriber = events._Subscriber(None, "*", {}, "position")
    with pytest.raises(CommandFailed, match="invalid event"):
        list(subscriber._iter_messages(None, SimpleNamespace(fp=io.BytesIO(frame))))
