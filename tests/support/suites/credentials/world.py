"""A cluster beside its model, and the comparison of the two: each kind of item has a probe that tries to use it."""

from collections.abc import Awaitable, Callable
from contextlib import suppress
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any

from cryptography import x509
from support.harness.clusters.restores import decode_data
from support.suites.credentials.cluster import ModelCluster
from support.suites.credentials.model import CONTAINERS, Item, Model, Snapshot

from strongroom_node.sdk.errors import BadRequest, NotFound, PermissionDenied

if TYPE_CHECKING:
    from support.suites.credentials.access_review import AccessReview

REVIVED = "works, although it has ended"
LOST = "does not work, although it has not ended"
REJECTIONS = (BadRequest, NotFound, PermissionDenied)
"""How a cluster says no. Any other error of a probe is a deviation."""

type Claim = tuple[str, str, str]
"""The kind, path and value of an item. A probe cannot tell apart the items that share these."""


@dataclass(eq=False)
class Backup:
    """A snapshot's archive, and the model's copy. `ancestors` has the earlier backups of the state that it saved."""

    label: str
    archive: bytes
    snapshot: Snapshot
    ancestors: list[Backup]


class World:
    """The state of one history. An operation changes the cluster through the API, and then the model."""

    def __init__(self, cluster: ModelCluster, areas: frozenset[str]) -> None:
        self.cluster = cluster
        self.areas = areas
        self.model = Model()
        self.step_number = 0
        self.backups: list[Backup] = []
        self.ancestors: list[Backup] = []
        """The backups from which the cluster's state descends."""
        self.last_restored: Backup | None = None
        self.report: dict[str, list[str]] = {}
        """The report of the latest restore."""
        self.enabled_again: set[Item] = set()
        self.lease_ids: dict[Item, str] = {}
        self.former_tokens: dict[Item, set[Item]] = {}
        """The token of each detached lease, with its ancestors."""
        self.unpredictable: set[Item] = set()
        """The items about which the manual promises nothing any more."""
        self.scheduled_aliases: set[Item] = set()
        """The aliases of deleted users that have existed ever since the deletion."""
        self.review: AccessReview | None = None
        """Set in the histories that compare the access review with the cluster."""
        self._observations: dict[Claim, bool] = {}

    async def write(self, path: str, /, **fields):
        return await self.cluster.request("update", path, **fields)

    async def read(self, path: str, /, **fields) -> Any:
        return decode_data(await self.cluster.request("read", path, **fields))

    async def delete(self, path: str, /, **fields):
        return await self.cluster.request("delete", path, **fields)

    def add(self, kind: str, parent: Item, name: str = "", value: str = "", **fields) -> Item:
        """Add an item to the model. Its label has the number of the current step."""
        label = f"{kind.replace(' ', '_')}{self.step_number}"
        while any(item.label == label for item in self.model.items):
            label += "'"
        self.model.items.append(item := Item(kind, parent, name, value, label, **fields))
        return item

    async def log_in(self, password: Item) -> tuple[str, Item]:
        """Return a token and its entity, which is new unless the user has an alias."""
        user, mount = password.parent, password.parent.parent
        path = mount.path + user.name.replace("users/", "login/")
        auth = (await self.write(path, password=password.value, token="")).auth
        alias = self.model.find(mount, "alias", user.name)
        entity = next((item for item in self.model.items if item.value == auth.entity_id), None)
        self.model.require(entity is (alias and alias.needs), "logs in as the wrong entity", user)
        if entity is None:
            name = (await self.read(f"{mount.parent.path}identity/entity/id/{auth.entity_id}"))["name"]
            entity = self.add("entity", mount.parent, f"identity/entity/name/{name}", auth.entity_id)
            self.add("alias", mount, user.name, needs=entity, ends_with=frozenset({entity}))
        return auth.client_token, entity

    async def remove_due_aliases(self) -> None:
        """Let the aliases of deleted users expire. One that has returned may stay until its name is used again."""
        self.scheduled_aliases = {alias for alias in self.scheduled_aliases if alias.exists}
        self.unpredictable |= {x.needs for x in self.model.list_retained_aliases() if x not in self.scheduled_aliases}
        while due := [x for x in self.model.list_retained_aliases() if x.removal_time <= self.cluster.clock()]:
            await self.cluster.run_background_work()
            self.model.remove_aliases(*due)

    async def read_names(self, namespace_path: str = "") -> dict[str, str]:
        """Return the names of all mounts by their accessors, and of all namespaces by their IDs."""
        names = {}
        for table, prefix in (("mounts", ""), ("auth", "auth/")):
            mounts = await self.read(f"{namespace_path}sys/{table}")
            names |= {mount["accessor"]: prefix + name for name, mount in mounts.items() if mount["type"] in CONTAINERS}
        with suppress(NotFound):
            children = decode_data(await self.cluster.request("list", f"{namespace_path}sys/namespaces"))
            for name, child in children.get("key_info", {}).items():
                names |= {child["id"]: name} | await self.read_names(namespace_path + name)
        return names

    async def compare(self, *, is_complete: bool) -> None:
        """Probe all items, or only those that are new or should have changed, and record the deviations."""
        claims: dict[Claim, Item] = {}
        for item in self.model.items:
            claim = (item.kind, item.path, item.value)
            is_probed = item.kind in PROBES and item not in self.unpredictable
            if is_probed and (claim not in claims or self.model.should_work(item)):
                claims[claim] = item
        for claim, item in claims.items():
            should_work = self.model.should_work(item)
            if is_complete or self._observations.get(claim) != should_work:
                works = await self._probe(item)
                if item.kind == "lease" and works and not should_work:  # its revocation is asynchronous
                    await self.cluster.run_background_work()
                    works = await self._probe(item)
                self.model.require(works == should_work, REVIVED if works else LOST, item)
                self._observations[claim] = works
        if is_complete:
            names = await self.read_names()
            for item in self.model.items[1:]:
                if item.kind in CONTAINERS:
                    is_right = names.get(item.value) == (item.name if item.exists else None)
                    self.model.require(is_right, LOST if item.exists else REVIVED, item)

    async def _probe(self, item: Item) -> bool:
        try:
            return bool(await PROBES[item.kind](self, item))
        except REJECTIONS:
            return False


async def probe_token(world: World, token: Item) -> object:
    return await world.read(f"{token.path}auth/token/lookup-self", token=token.value)


async def probe_secret_id(world: World, secret_id: Item) -> object:
    role = secret_id.parent
    return await world.write(f"{role.parent.path}login", role_id=role.name, secret_id=secret_id.value, token="")


async def probe_lease(world: World, lease: Item) -> bool:
    """Return whether the database has the user and the cluster its lease; of an ended one, whether either remains."""
    has_user = lease.value in world.cluster.database.users
    if has_user != lease.works:
        return has_user
    return bool(await world.write(f"{lease.parent.parent.path}sys/leases/lookup", lease_id=world.lease_ids[lease]))


async def probe_certificate(world: World, certificate: Item) -> bool:
    """Return whether the mount knows the certificate, and the CRL of its CA lacks it."""
    await world.read(f"{certificate.path}cert/{certificate.value}")
    crl = x509.load_pem_x509_crl((await world.read(f"{certificate.needs.path}/crl"))["crl"].encode())
    return crl.get_revoked_certificate_by_serial_number(int(certificate.value.replace(":", ""), 16)) is None


async def probe_ciphertext(world: World, ciphertext: Item) -> object:
    return await world.write(ciphertext.path.replace("/keys/", "/decrypt/"), ciphertext=ciphertext.value)


async def probe_entity(world: World, entity: Item) -> bool:
    return not (await world.read(f"{entity.parent.path}identity/entity/id/{entity.value}"))["disabled"]


async def probe_secret(world: World, secret: Item) -> bool:
    return (await world.read(secret.path))["data"] == {"value": secret.value}


async def probe_policy(world: World, policy: Item) -> bool:
    return (await world.read(policy.path))["policy"] == policy.value


async def probe_database_role(world: World, role: Item) -> bool:
    return (await world.read(role.path))["creation_statements"] == [role.value]


async def probe_existence(world: World, item: Item) -> object:
    return await world.read(item.path)


PROBES: dict[str, Callable[[World, Item], Awaitable[object]]] = {
    "password": World.log_in,
    "token": probe_token,
    "batch token": probe_token,
    "secret ID": probe_secret_id,
    "lease": probe_lease,
    "certificate": probe_certificate,
    "ciphertext": probe_ciphertext,
    "entity": probe_entity,
    "secret": probe_secret,
    "policy": probe_policy,
    "database role": probe_database_role,
    **dict.fromkeys(("user", "role", "CA", "group"), probe_existence),
}
"""An item works if its probe returns a true value, and does not if the probe is rejected."""
