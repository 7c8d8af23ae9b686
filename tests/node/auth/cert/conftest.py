"""A cert mount, and an authority that it may be told of."""

import pytest
from support.harness.mounted import Clock, Mounted, a_mount, open_memory
from support.samples.certificates import Authority

from strongroom_node.auth.cert import ENGINE


class CertMount(Mounted):
    """A mount with shorter words for what these tests do."""

    async def role(self, name, authority, **given):
        await self.request("update", f"certs/{name}", {"certificate": authority.pem, **given})

    async def login(self, issued, name="", address="127.0.0.1"):
        data = {"name": name} if name else {}
        response = await self.request("update", "login", data, certificates=issued.chain, address=address)
        return response.login


@pytest.fixture(scope="session")
def authority():
    return Authority()


@pytest.fixture
async def cert():
    clock = Clock()
    store = await open_memory(clock)
    yield CertMount(store, ENGINE, a_mount("cert", is_auth=True), clock)
    await store.close()
