"""Namespaces on an in-process node: creating them, their administrators, and an engine with external accounts."""

import pathlib
import sys
from dataclasses import dataclass, field

from support.harness.due_work import run_due_jobs

from strongroom_node.sdk.engine import Engine, EngineType, SecretType
from strongroom_node.sdk.errors import SystemUnreachable
from strongroom_node.sdk.path import Path, Where
from strongroom_node.sdk.request import Operation, Request
from strongroom_node.sdk.response import Response, Secret

EVERYTHING = 'path "*" { capabilities = ["create", "read", "update", "patch", "delete", "list", "scan", "sudo"] }'


async def create_namespaces(node, *paths: str) -> list[str]:
    """Create namespaces such as `a` and `a/c`, parents first, and return their IDs."""
    ids = []
    for path in paths:
        parent, slash, name = path.rpartition("/")
        ids.append((await node.request("update", f"{parent}{slash}sys/namespaces/{name}")).data["id"])
    return ids


async def create_token(node, prefix: str, rules: str = EVERYTHING, name: str = "admin", **wishes) -> str:
    """Return a token of the namespace at `prefix` (`a/`, or "" for root) with a policy and `default`."""
    await node.request("update", f"{prefix}sys/policies/acl/{name}", policy=rules)
    return (await node.request("update", f"{prefix}auth/token/create", policies=[name], **wishes)).auth.client_token


async def request_in(node, header: str, operation: str, path: str, token: str = "root", /, **data):
    """Send a request with a namespace header."""
    request = Request(Operation(operation), path, data, "r", token, "127.0.0.1", namespace=header)
    return await node.core.dispatcher.handle(request)


async def run_due_work(node, seconds: float = 0.0) -> None:
    """Advance the clock, and do all work that is due in namespaces other than root."""
    node.time += seconds
    await run_due_jobs(node.core.namespaces.scheduler)


def list_keys(node, prefix: str = "") -> list[str]:
    """Return the store's keys below a prefix."""
    return node.core.store.barrier.root_view.walk(prefix)


def with_small_cache(folder: pathlib.Path) -> pathlib.Path:
    """Return a `strongroom` command whose server keeps only two namespaces open."""
    program = folder / "small-cache"
    program.write_text(
        f"#!{sys.executable}\nimport sys\nfrom strongroom_node.cli.main import main\n"
        "from strongroom_node.namespaces import tree\ntree.OPEN_NAMESPACES_MAX = 2\nsys.exit(main())\n"
    )
    program.chmod(0o700)
    return program


@dataclass
class Accounts:
    """An external system, and the engine type `accounts` whose `creds` creates an account in it."""

    existing: set[str] = field(default_factory=set)
    is_down: bool = False
    is_tear_down_broken: bool = False
    torn_down: set[str] = field(default_factory=set)
    """The full paths of the mounts whose objects without a lease were deleted."""

    def install(self, node) -> Accounts:
        kind = EngineType(
            name="accounts",
            summary="Creates accounts.",
            create=Engine,
            paths=(
                Path("creds", read=self._create, where=Where.ACTIVE),
                Path("own", read=self._create, where=Where.ACTIVE, issues_own_credentials=True),
            ),
            secrets=(SecretType("account", revoke=self._revoke, renew=self._renew, account_field="name"),),
            tear_down=self._tear_down,
        )
        node.core.namespaces.register(lambda _runtime: kind)
        return self

    async def _create(self, engine, request):
        secret = Secret("account", ttl=600, renewable=True)
        intent = engine.system.prepare_intent(request, secret)
        secret.internal = {"name": intent.lease_id}
        await intent.begin()
        await intent.check()
        self.existing.add(intent.lease_id)
        return await intent.issue_lease({})

    async def _tear_down(self, engine):
        if self.is_tear_down_broken:
            raise KeyError("a defect of the engine")
        self.torn_down.add(engine.system.namespace.path + engine.mount.path)

    async def _renew(self, _engine, _request):
        return Response(secret=Secret("account", ttl=600, renewable=True))

    async def _revoke(self, _engine, request):
        if self.is_down:
            raise SystemUnreachable("the accounts are unreachable")
        self.existing.discard(request.secret_data["name"])
