"""A `pki-external-ca` mount in an in-process node, with a fake CA and zone, on a clock that the test advances."""

from contextlib import asynccontextmanager, suppress

from support.fakes.public_ca.ca import FakeCA
from support.fakes.public_ca.zone import ZONE, running_fake_zone
from support.harness.connection_guard import disable_name_resolution
from support.harness.due_work import revoke_all_due
from support.harness.node import running_node

from strongroom_node.sdk.acme.keys import compute_dns_value
from strongroom_node.sdk.errors import NotFound

NAME = f"www.{ZONE}"
ROLE_FIELDS = {
    "acme_account_name": "main",
    "allowed_domains": [ZONE],
    "allowed_domain_options": ["bare_domains", "subdomains", "wildcards"],
}


class ExternalCAMount:
    """The mount `public`. `configure` adds the account `main`, the provider `zone` and the role `web`."""

    def __init__(self, node, ca, zone):
        self.node, self.ca, self.zone = node, ca, zone
        self.http_responses = {}
        """The caller's responses to HTTP-01 challenges, by token."""
        ca.validate = self._validate

    def _validate(self, challenge_type, name, token, key_authorization):
        if challenge_type == "dns-01":
            return compute_dns_value(key_authorization) in self.zone.resolve_values(f"_acme-challenge.{name}")
        return self.http_responses.get(token) == key_authorization

    @property
    def engine(self):
        components = self.node.core.components
        return components.router.get_route(components.mounts.all()["public/"]).engine

    async def call(self, operation, path, token="root", /, **fields):
        """Send a request to the mount, and return its data."""
        response = await self.node.request(operation, f"public/{path}", token, fields)
        return None if response is None else response.data

    async def find(self, operation, path, token="root", /, **fields):
        """Like `call`, but return None for a 404."""
        with suppress(NotFound):
            return await self.call(operation, path, token, **fields)

    async def configure(self, **role_fields):
        await self.call("update", "config/acme-account/main", directory_url=self.ca.directory_url)
        await self.call("update", "config/dns/rfc2136/zone", **self.zone.provider_fields)
        await self.call("update", "role/web", **ROLE_FIELDS | role_fields)

    async def run(self, seconds=0.0):
        """Let time pass, and run each task when it is due."""
        end_time = self.node.time + seconds
        while (due_time := await revoke_all_due(self.node.core.components.expiration)) is not None:
            if due_time > end_time:
                break
            self.node.time = max(self.node.time, due_time) + 0.001
        self.node.time = max(self.node.time, end_time)

    async def order(self, *identifiers, token="root", role="web", seconds=20, **fields):
        """Create an order, run it for some seconds, and return its status."""
        fields = fields or {"identifiers": list(identifiers or [NAME])}
        order_id = (await self.call("update", f"role/{role}/new-order", token, **fields))["order_id"]
        await self.run(seconds)
        return await self.read_status(order_id)

    async def read_status(self, order_id):
        return await self.find("read", f"lookup/order/{order_id}")

    async def read_cached(self, *identifiers, token="root", **fields):
        return await self.call("read", "role/web/cached", token, identifiers=list(identifiers or [NAME]), **fields)


@asynccontextmanager
async def running_mount(monkeypatch, **config):
    disable_name_resolution(monkeypatch)
    async with running_fake_zone(monkeypatch) as zone, running_node(**config) as node, FakeCA(node.now) as ca:
        await node.request("update", "sys/mounts/public", type="pki-external-ca")
        yield ExternalCAMount(node, ca, zone)
