"""The static seal: the sources of its key, which must never appear in errors."""

import base64

import pytest

from strongroom_node.config.notices import collect_notices
from strongroom_node.config.schema import ServerConfig
from strongroom_node.config.seal import SealConfig
from strongroom_node.seals.static import create_seal, read_key
from strongroom_storage.seal.errors import SealConfigInvalid, UnwrapFailed

KEY = bytes(range(200, 232))


@pytest.mark.parametrize(
    "content",
    [
        KEY,
        KEY.hex().encode(),
        KEY.hex().upper().encode() + b"\n",
        base64.b64encode(KEY) + b"\r\n",
        base64.urlsafe_b64encode(KEY),
        base64.b64encode(KEY).rstrip(b"="),
    ],
)
def test_key_file_accepts_raw_hex_and_base64_keys(tmp_path, content):
    path = tmp_path / "key"
    path.write_bytes(content)
    assert read_key("current_key", f"file://{path}").reveal() == KEY


def test_key_can_come_from_the_environment_or_the_setting():
    encoded = base64.b64encode(KEY).decode()
    assert read_key("current_key", "env://SEAL_KEY", {"SEAL_KEY": encoded}).reveal() == KEY
    assert read_key("current_key", encoded).reveal() == KEY
    assert read_key("current_key", "x" * 32).reveal() == b"x" * 32


@pytest.mark.parametrize("value", ["", "short", "00" * 31, "00" * 33, base64.b64encode(b"x" * 31).decode(), "é" * 20])
def test_invalid_key_is_rejected_without_echoing_it(value):
    with pytest.raises(SealConfigInvalid, match="current_key must be a 32-byte key") as raised:
        read_key("current_key", value)
    assert not value or value not in str(raised.value)


@pytest.mark.parametrize("value", ["file:///no/such/file", "file:///", "file://\x00", "env://NOT_SET", "env://"])
def test_unreadable_key_source_is_reported(value):
    with pytest.raises(SealConfigInvalid, match="previous_key: "):
        read_key("previous_key", value, {})


def test_infinite_key_file_is_rejected_after_a_bounded_read():
    with pytest.raises(SealConfigInvalid, match="32-byte key"):
        read_key("current_key", "file:///dev/zero")


@pytest.mark.parametrize(
    ("settings", "message"),
    [
        ({}, "current_key_id is required"),
        ({"current_key_id": "a"}, "current_key is required"),
        ({"current_key": "00" * 32}, "current_key_id is required"),
        ({"current_key_id": 1, "current_key": "00" * 32}, "current_key_id must be a string"),
        ({"previous_key": "00" * 32}, "must be set together"),
        ({"previous_key_id": "b"}, "must be set together"),
        ({"previous_key_id": "a", "previous_key": "11" * 32}, "must differ"),
    ],
)
def test_invalid_stanza_is_rejected(settings, message):
    good = {} if "is required" in message else {"current_key_id": "a", "current_key": "00" * 32}
    with pytest.raises(SealConfigInvalid, match=message) as raised:
        create_seal({**good, **settings})
    assert "00" * 32 not in str(raised.value)


async def test_blob_wrapped_with_the_previous_key_unwraps_and_is_reported_as_outdated():
    old = create_seal({"current_key_id": "a", "current_key": "00" * 32})
    blob = await old.wrap(b"root key")
    new = create_seal(
        {"current_key_id": "b", "current_key": "11" * 32, "previous_key_id": "a", "previous_key": "00" * 32}
    )
    assert (await new.unwrap(blob)).reveal() == b"root key"
    assert not new.is_current(blob)
    assert new.is_current(await new.wrap(b"root key"))
    with pytest.raises(UnwrapFailed, match="'b', which is neither current_key_id nor previous_key_id"):
        await old.unwrap(await new.wrap(b"root key"))
    assert "00" * 8 not in repr(new)


def test_path_without_the_file_scheme_gets_a_hint(tmp_path):
    path = tmp_path / "seal.key"
    path.write_bytes(KEY)
    with pytest.raises(SealConfigInvalid, match=f"this is a path: write file://{path}$"):
        read_key("current_key", str(path))


@pytest.mark.parametrize(
    ("value", "advice"),
    [("/absent/seal.key", "write file:///PATH"), ("/" + "Q" * 40, "write file:///PATH"), ("$KEY", "write env://NAME")],
)
def test_value_that_may_be_a_mistyped_key_gets_a_hint_and_is_not_echoed(value, advice):
    with pytest.raises(SealConfigInvalid, match=advice) as error:
        read_key("current_key", value)
    assert value not in str(error.value)


def test_literal_key_that_looks_like_a_file_path_gets_a_warning():
    seal = SealConfig("static", settings={"current_key": "/etc/strongroom/keys/my-seal.key"})
    (notice,) = collect_notices(ServerConfig(seals=(seal,)), {})
    assert "current_key looks like a path, but is used as a literal key" in str(notice)


def test_name_of_a_file_is_not_taken_for_a_key_of_its_length(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    name = "./" + "k" * 30
    assert read_key("current_key", name).reveal() == name.encode()
    (tmp_path / name).write_bytes(KEY)
    with pytest.raises(SealConfigInvalid, match="is the name of a file"):
        read_key("current_key", name)
    assert read_key("current_key", f"string://{name}").reveal() == name.encode()
