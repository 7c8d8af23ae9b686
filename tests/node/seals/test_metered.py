"""A counted seal is the seal it counts, and loses no call."""

import pytest
from support.fakes.kms import FakeKMS
from support.suites.seal_suite import KEY, SealSuite

from strongroom_node.seals.metered import MeteredSeal
from strongroom_storage.seal.errors import SealUnavailable


def counted(service, calls=None):
    ticks = iter(range(1000))
    return MeteredSeal(
        service.seal(), lambda *call: None if calls is None else calls.append(call), lambda: float(next(ticks))
    )


class TestCounted(SealSuite):
    service = pytest.fixture(lambda _self: FakeKMS())
    stranger = pytest.fixture(lambda _self: counted(FakeKMS("another")))
    away = pytest.fixture(lambda _self: None)

    @pytest.fixture
    def seal(self, service):
        return counted(service)

    @pytest.fixture
    def rotate(self, service, seal):
        async def rotated():
            service.rotate()
            return seal

        return rotated


async def test_every_call_is_counted():
    service, calls = FakeKMS(), []
    seal = counted(service, calls)
    blob = await seal.wrap(KEY)
    await seal.unwrap(blob)
    service.failure = SealUnavailable("gone")
    for call in (seal.wrap(KEY), seal.unwrap(blob)):
        with pytest.raises(SealUnavailable):
            await call
    assert calls == [("encrypt", 1.0, False), ("decrypt", 1.0, False), ("encrypt", 1.0, True), ("decrypt", 1.0, True)]
    assert (seal.kind, seal.stores_keys, repr(seal)) == ("fakekms", True, repr(service.seal()))
