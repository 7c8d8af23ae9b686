"""`MeteredSeal` behaves like the seal that it wraps, and records every call."""

import pytest
from support.fakes.kms import FakeKMS
from support.suites.seal_suite import KEY, SealSuite

from strongroom_node.seals.metered import MeteredSeal
from strongroom_storage.seal.errors import SealUnavailable


def create_metered_seal(service, calls=None):
    ticks = iter(range(1000))
    return MeteredSeal(
        service.seal(), lambda *call: None if calls is None else calls.append(call), lambda: float(next(ticks))
    )


class TestMetered(SealSuite):
    service = pytest.fixture(lambda _self: FakeKMS())
    stranger = pytest.fixture(lambda _self: create_metered_seal(FakeKMS("another")))
    away = pytest.fixture(lambda _self: None)

    @pytest.fixture
    def seal(self, service):
        return create_metered_seal(service)

    @pytest.fixture
    def rotate(self, service, seal):
        async def rotated():
            service.rotate()
            return seal

        return rotated


async def test_every_wrap_and_unwrap_call_is_recorded_in_metrics():
    service, calls = FakeKMS(), []
    seal = create_metered_seal(service, calls)
    blob = await seal.wrap(KEY)
    await seal.unwrap(blob)
    service.failure = SealUnavailable("gone")
    for call in (seal.wrap(KEY), seal.unwrap(blob)):
        with pytest.raises(SealUnavailable):
            await call
    assert calls == [("encrypt", 1.0, False), ("decrypt", 1.0, False), ("encrypt", 1.0, True), ("decrypt", 1.0, True)]
    assert (seal.kind, seal.stores_keys, repr(seal)) == ("fakekms", True, repr(service.seal()))
