"""Fixtures for the cert auth method: a mount and a CA."""

import pytest
from support.harness.clocks import FakeClock
from support.harness.mounted import Mounted, build_mount, open_memory
from support.samples.certificates import SampleCA

from strongroom_node.auth.cert import ENGINE


class CertMount(Mounted):
    """A cert mount with helpers that write roles and log in."""

    async def role(self, name, ca, **fields):
        await self.request("update", f"certs/{name}", {"certificate": ca.pem, **fields})

    async def login(self, issued, name="", address="127.0.0.1"):
        data = {"name": name} if name else {}
        response = await self.request("update", "login", data, certificates=issued.chain, address=address)
        return response.login


@pytest.fixture(scope="session")
def ca():
    return SampleCA()


@pytest.fixture
async def cert():
    clock = FakeClock()
    store = await open_memory(clock)
    yield CertMount(store, ENGINE, build_mount("cert", is_auth=True), clock)
    await store.close()
