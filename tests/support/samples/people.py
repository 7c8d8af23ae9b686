"""People with entities and tokens on an in-process node, for the tests of offboarding."""

from support.harness.due_work import revoke_all_due
from support.harness.namespaces import EVERYTHING, Accounts, create_namespaces, run_due_work

from strongroom_node.sdk.errors import PermissionDenied


class People:
    """A node with the namespace `team/`. Both it and root have `kv/`, `db/` and a policy that allows everything."""

    def __init__(self, node):
        self.node = node
        self.accounts = Accounts().install(node)

    async def set_up(self):
        [self.team_id] = await create_namespaces(self.node, "team")
        for prefix in ("", "team/"):
            await self.write(prefix + "sys/policies/acl/all", policy=EVERYTHING)
            await self.write(prefix + "sys/mounts/kv", type="kv-v2")
            await self.write(prefix + "sys/mounts/db", type="accounts")
            await self.write(prefix + "kv/data/db", data={"password": "hunter2"})
            await self.write(prefix + "auth/token/roles/people", allowed_entity_aliases=["*"], orphan=True)
        self.ann = await self.log_in("ann")
        self.bob = await self.log_in("bob")
        return self

    async def write(self, path, token="root", /, **data):
        return await self.node.request("update", path, token, **data)

    async def log_in(self, name, prefix="", **fields):
        """Return the `Auth` of an orphan token with the entity of that name."""
        fields = {"policies": ["all"], **fields}
        auth = (await self.write(prefix + "auth/token/create/people", entity_alias=name, **fields)).auth
        await self.write(f"{prefix}identity/entity/id/{auth.entity_id}", name=name)
        return auth

    async def create_token(self, parent, path="auth/token/create", **fields):
        return (await self.write(path, parent, **{"policies": ["all"], **fields})).auth.client_token

    async def share(self, token, prefix=""):
        response = await self.write(prefix + "sys/wrapping/share", token, path="kv/data/db", data={"a": "b"})
        return response.wrap_info.token

    async def is_valid(self, token, prefix=""):
        try:
            await self.node.request("read", prefix + "kv/data/db", token)
        except PermissionDenied:
            return False
        return True

    def is_stored(self, token):
        """Return whether a token has a usable record, whatever the state of its entity."""
        return self.node.core.components.descendants.lookup_token(token) is not None

    async def start(self, auth, *, is_deleted=False):
        """Commit only the first step of an offboarding, as if the active node had failed after it."""
        components = self.node.core.components
        engine = components.router.find("identity/").engine
        with engine.store.view.transaction() as tx:
            engine.start_offboarding(tx, engine.store.get_entity(auth.entity_id))
        await tx.commit()
        if is_deleted:
            await self.node.request("delete", f"identity/entity/id/{auth.entity_id}")
        return engine

    async def offboard(self, auth, token="root", prefix=""):
        return await self.write(f"{prefix}sys/offboard/{auth.entity_id}", token)

    async def enable(self, auth):
        await self.write(f"identity/entity/id/{auth.entity_id}", disabled=False)

    async def run_due_work(self, seconds=0.0):
        await run_due_work(self.node, seconds)
        await revoke_all_due(self.node.core.components.expiration)
        await run_due_work(self.node)
