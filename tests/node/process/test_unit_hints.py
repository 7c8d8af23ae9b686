import pytest

from strongroom_node.process.unit_hints import add_unit_hint


@pytest.mark.parametrize(
    ("message", "setting"),
    [
        ("/srv/a: Read-only file system", "ReadWritePaths"),
        ("/home/a/tls.pem: Permission denied", "ProtectHome"),
        ("/var/tmp/a does not exist", "PrivateTmp"),
        ("[::]:443: Permission denied", "AmbientCapabilities"),
        ("/srv/home/a: Permission denied", ""),
        ("/srv/tmp/a does not exist", ""),
    ],
)
def test_hint_is_added_once_and_only_in_a_unit(monkeypatch, message, setting):
    monkeypatch.delenv("INVOCATION_ID", raising=False)
    assert add_unit_hint(message) == message
    monkeypatch.setenv("INVOCATION_ID", "1")
    explained = add_unit_hint(message)
    assert setting in explained if setting else explained == message
    assert add_unit_hint(explained) == explained
