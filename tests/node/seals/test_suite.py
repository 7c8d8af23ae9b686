"""The shared seal suite, run against the seals without a service and against the KMS envelope."""

import pytest
from support.fakes.kms import FakeKMS
from support.suites.seal_suite import SealSuite

from strongroom_node.seals.registry import create_seal
from strongroom_node.seals.shamir import ShamirSeal
from strongroom_storage.seal.errors import SealUnavailable


class TestShamir(SealSuite):
    seal = pytest.fixture(lambda _self: ShamirSeal().with_key(bytes(range(32))))
    stranger = pytest.fixture(lambda _self: ShamirSeal().with_key(bytes(32)))
    away = pytest.fixture(lambda _self: ShamirSeal())
    rotate = pytest.fixture(lambda _self: None)


OLD = {"current_key_id": "k1", "current_key": "00" * 32}
NEW = {"current_key_id": "k2", "current_key": "11" * 32, "previous_key_id": "k1", "previous_key": "00" * 32}


class TestStatic(SealSuite):
    seal = pytest.fixture(lambda _self: create_seal("static", OLD))
    stranger = pytest.fixture(lambda _self: create_seal("static", {**OLD, "current_key": "22" * 32}))
    away = pytest.fixture(lambda _self: None)

    @pytest.fixture
    def rotate(self):
        async def rotated():
            return create_seal("static", NEW)

        return rotated


class TestKMS(SealSuite):
    @pytest.fixture
    def service(self):
        return FakeKMS()

    @pytest.fixture
    def seal(self, service):
        return service.seal()

    @pytest.fixture
    def stranger(self):
        return FakeKMS("another").seal()

    @pytest.fixture
    def away(self):
        service = FakeKMS()
        service.failure = SealUnavailable("gone fishing")
        return service.seal()

    @pytest.fixture
    def rotate(self, service, seal):
        async def rotated():
            service.rotate()
            return seal

        return rotated
