"""Several seals are tried by priority, and a slow one does not hold up the others."""

import asyncio

import pytest
from support.fakes.kms import FakeKMS
from support.samples.seal_sets import UNREACHABLE, combine_seals

from strongroom_node.config.seal import SealConfig
from strongroom_node.seals import seal_set
from strongroom_node.server.seals import create_seals
from strongroom_node.telemetry.metrics import Metrics
from strongroom_storage import codec
from strongroom_storage.seal.copies import SealCopy, decode_copies, encode_copies
from strongroom_storage.seal.errors import CeremonyRejected, SealRefused, SealUnavailable, UnwrapFailed


async def wrap_for(*services):
    copies = [SealCopy(service.name, "fakekms", await service.seal().wrap(b"key")) for service in services]
    return encode_copies(copies, bytes(32))


async def test_second_seal_is_not_called_if_the_first_responds():
    main, other = FakeKMS("main"), FakeKMS("other")
    record = await wrap_for(main, other)
    other.call_count = 0
    assert (await combine_seals(main, other).unwrap(record)).reveal() == b"key"
    assert other.call_count == 0


async def test_next_seal_starts_while_the_first_hangs_and_the_first_is_canceled(monkeypatch):
    main, other = FakeKMS("main"), FakeKMS("other")
    record = await wrap_for(main, other)
    response = asyncio.get_running_loop().create_future()
    monkeypatch.setattr(main, "decrypt", lambda _wrapped: response)
    monkeypatch.setattr(seal_set, "NEXT_SEAL_DELAY_SECONDS", 0)
    assert (await combine_seals(main, other).unwrap(record)).reveal() == b"key"
    assert response.cancelled()


@pytest.mark.parametrize("failure", [UNREACHABLE, SealRefused("denied"), UnwrapFailed("wrong key")])
async def test_failure_is_permanent_only_if_it_is_for_every_seal(failure):
    main, other = FakeKMS("main"), FakeKMS("other")
    record = await wrap_for(main, other)
    main.failure = UnwrapFailed("no such key")
    other.failure = failure
    with pytest.raises(type(failure), match=f'seal "main": no such key; seal "other": {failure}'):
        await combine_seals(main, other).unwrap(record)


async def test_seals_are_ordered_by_priority_and_one_is_initialized_once_its_key_file_appears(tmp_path):
    settings = {"current_key_id": "k", "current_key": f"file://{tmp_path}/key"}
    stanzas = [
        SealConfig("static", name, priority, settings=settings) for name, priority in zip("abc", (0, 2, 1), strict=True)
    ]
    seal, _ = create_seals(stanzas, Metrics(), defer_errors=True)
    assert [member.name for member in seal.members] == ["c", "b", "a"]
    with pytest.raises(SealUnavailable):
        await seal.wrap(b"key")
    (tmp_path / "key").write_text("11" * 32)
    assert (await seal.unwrap(await seal.wrap(b"key"))).reveal() == b"key"


def test_list_that_could_not_be_decoded_is_not_encoded():
    with pytest.raises(CeremonyRejected, match="at most 64"):
        encode_copies([SealCopy("n" * 65, "static", b"blob")], bytes(32))


@pytest.mark.parametrize("entries", [{}, [], [["a", "b", b""]], [["a\n", "b", b"", b""]], [["a", "b", b"", b""]] * 6])
def test_malformed_list_of_copies_is_rejected(entries):
    with pytest.raises(UnwrapFailed, match="unknown format"):
        decode_copies(b"SRK\x03" + bytes(32) + codec.pack(entries))
