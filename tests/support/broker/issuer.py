"""A secrets engine whose credentials are numbered, and whose responses a test scripts."""

import asyncio

from strongroom_node.sdk.api import Creation, Engine, EngineType, Path, Response, Secret, SecretType, Where
from strongroom_node.sdk.errors import NotFound

SOURCE = "issuer/creds/app"
READ_SOURCE = 'path "issuer/*" { capabilities = ["read"] }'
REVOKE_LEASES = 'path "sys/leases/revoke/issuer/*" { capabilities = ["update"] }'
TTL_SECONDS = 900


class Issuer:
    """Responds with `key`, the fields of an STS session and `fields`. There is a lease unless `lease_seconds` is 0."""

    def __init__(self, node) -> None:
        self.read_count = 0
        self.lease_seconds = TTL_SECONDS
        self.fields = {}
        self.error = None
        self.may_respond = asyncio.Event()
        self.may_respond.set()
        self._node = node

    async def issue(self, engine, request) -> Response:
        number = self.read_count = self.read_count + 1
        await self.may_respond.wait()
        if self.error is not None:
            raise self.error
        data = {name: f"MARKED-{name}-{number}" for name in ("key", "access_key", "secret_key", "session_token")}
        if not self.lease_seconds:
            return Response(data=data | self.fields)
        intent = engine.system.prepare_intent(request, Secret("key", ttl=self.lease_seconds))
        async with Creation(intent) as creation:
            await creation.send(lambda: asyncio.sleep(0))
        return await intent.issue_lease(data | self.fields)

    async def list_lease_ttls(self) -> list[int]:
        """Return the remaining seconds of each lease, shortest first."""
        try:
            names = (await self._node.request("list", f"sys/leases/lookup/{SOURCE}")).data["keys"]
        except NotFound:
            return []
        leases = [
            await self._node.request("update", "sys/leases/lookup", lease_id=f"{SOURCE}/{name}") for name in names
        ]
        return sorted(lease.data["ttl"] for lease in leases)


async def mount_issuer(node) -> Issuer:
    """Mount the engine for `SOURCE`."""

    async def revoke(engine, request) -> None:
        return None

    async def renew(engine, request) -> Response:
        return Response(secret=Secret("key"))

    issuer = Issuer(node)
    paths = (Path("creds/{name}", read=issuer.issue, where=Where.ACTIVE, help="Issue a key."),)
    secrets = (SecretType("key", revoke, renew),)
    engine = EngineType(name="issuer", summary="Issues keys.", create=Engine, paths=paths, secrets=secrets)
    node.core.components.plugins.register(engine)
    await node.request("update", "sys/mounts/issuer", type="issuer")
    return issuer
