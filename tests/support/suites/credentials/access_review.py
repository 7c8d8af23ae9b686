"""Compare the access review and `sys/who` with what each person's own tokens and a fresh login can read.

The cluster is the reference here, so the model needs no rules about policies. `operations/access.py` changes them.
"""

import time
from collections import defaultdict
from collections.abc import AsyncIterator
from contextlib import suppress
from typing import NamedTuple

from joserfc import jwt
from support.fakes.kubernetes import public_pem, signing_key
from support.harness.usage import rule
from support.servers.slapd import ADMIN, ADMIN_PASSWORD, GROUPS, PEOPLE
from support.suites.credentials.model import Deviation, Item
from support.suites.credentials.world import REJECTIONS, World

from strongroom_node.sdk.errors import NotFound, UnsupportedPath
from strongroom_node.sdk.response import Auth

FOLDER = "safe/prod/"
SECRET = FOLDER + "db"
CONDITIONS = {
    "needs_approval": 'control_group { factor "lead" { identity { group_names = ["leads"] \n approvals = 1 } } }',
    "needs_mfa": 'mfa_methods = ["phone"]',
}
POLICIES = {
    "reads": rule(FOLDER + "*", "read"),
    "denies": rule(FOLDER + "*", "deny"),
    "gated": rule(FOLDER + "*", "read", extra=CONDITIONS["needs_approval"]),
}
DIRECTORY_GROUPS = {"ann": ("dev", "ops"), "bob": ("dev",), "eve": ()}
"""The people of the real directory, with their groups."""
VERDICTS = ("allowed", "needs_mfa", "needs_approval", "possible", "denied")
"""From the widest. Only a report says `possible`."""

WRONGLY_LISTED = "is listed with more access than it has"
WRONGLY_OMITTED = "is listed with less access than it has"


class Subject(NamedTuple):
    """A person or application that can log in. `item` is the user or role, or None for a provider's user."""

    namespace: Item
    mount_path: str
    name: str
    item: Item | None = None

    @property
    def label(self) -> str:
        return self.item.label if self.item else f"{self.name}@{self.mount_path.split('/')[1]}"


class AccessReview:
    """The part of a history's state that only the review needs, and its check."""

    def __init__(self, world: World) -> None:
        self.world = world
        self.provider_users: set[Subject] = set()
        """Those who have logged in."""
        self.claims: dict[Subject, tuple[str, tuple[str, ...]]] = {}
        """The role and the groups of each JWT user's last login."""
        self.kept_tokens: set[str] = set()
        """The tokens that are no items of the model, and stay live anyway."""

    @classmethod
    async def start(cls, world: World, ldap_url: str) -> AccessReview:
        review = cls(world)
        await review.prepare(world.model.root)
        for kind in ("ldap", "jwt"):
            await world.write(f"sys/auth/{kind}", type=kind)
        directory = {"binddn": ADMIN, "bindpass": ADMIN_PASSWORD, "userdn": PEOPLE, "groupdn": GROUPS}
        await world.write("auth/ldap/config", url=ldap_url, token_policies=["app"], **directory)
        await world.write("auth/jwt/config", jwt_validation_pubkeys=[public_pem("issuer")])
        role = {"role_type": "jwt", "user_claim": "sub", "groups_claim": "groups", "bound_audiences": ["test"]}
        for name in ("staff", "guests"):
            await world.write(f"auth/jwt/role/{name}", token_policies=["app"], **role)
        group_ids = []
        for kind, name in (("ldap", "dev"), ("jwt", "sales")):
            group_ids.append((await world.write("identity/group", name=name, type="external")).data["id"])
            accessor = (await world.read(f"sys/auth/{kind}"))["accessor"]
            await world.write("identity/group-alias", name=name, mount_accessor=accessor, canonical_id=group_ids[-1])
        await world.write("identity/group/name/inner", member_group_ids=group_ids)
        return review

    async def prepare(self, namespace: Item) -> None:
        """Give a namespace the secret, the policies, and a group `inner` within a group `outer`."""
        world, prefix = self.world, namespace.path
        with suppress(NotFound, UnsupportedPath):
            if await world.read(prefix + SECRET):
                return
        await world.write(f"{prefix}sys/mounts/safe", type="kv")
        await world.write(prefix + SECRET, value="x")
        for name, text in POLICIES.items():
            await world.write(f"{prefix}sys/policies/acl/{name}", policy=text)
        inner = await world.write(f"{prefix}identity/group", name="inner")
        await world.write(f"{prefix}identity/group", name="outer", member_group_ids=[inner.data["id"]])

    def list_subjects(self) -> list[Subject]:
        """Return the users and roles, and the providers' users that have logged in."""
        items = [x for x in self.world.model.items if x.kind in {"user", "role"} and x.exists]
        local = [Subject(x.parent.parent, x.parent.name, x.name.partition("/")[2], x) for x in items]
        return local + sorted(self.provider_users, key=lambda subject: subject.label)

    async def find_entity_id(self, subject: Subject) -> str:
        prefix = subject.namespace.path
        accessor = (await self.world.read(f"{prefix}sys/{subject.mount_path.removesuffix('/')}"))["accessor"]
        name = subject.item.name if subject.item and subject.item.kind == "role" else subject.name  # the role ID
        response = await self.world.write(
            f"{prefix}identity/lookup/entity", alias_name=name, alias_mount_accessor=accessor
        )
        return response.data["id"] if response and response.data else ""

    async def log_in(self, subject: Subject, role: str = "") -> Auth:
        world, path = self.world, subject.namespace.path + subject.mount_path
        if subject.item and subject.item.kind == "user":
            token, _ = await world.log_in(world.model.find(subject.item, "password", ""))
            return world.cluster.issued_tokens[token][1]
        if subject.item:
            secret_id = (await world.write(f"{subject.item.path}/secret-id", num_uses=1)).data["secret_id"]
            return (await world.write(f"{path}login", token="", role_id=subject.item.name, secret_id=secret_id)).auth
        if subject.mount_path == "auth/ldap/":
            return (await world.write(f"{path}login/{subject.name}", token="", password=f"{subject.name}-pw")).auth
        last_role, groups = self.claims[subject]
        claims = {"sub": subject.name, "groups": list(groups), "aud": "test", "iat": int(world.cluster.clock())}
        signed = jwt.encode({"alg": "RS256"}, claims | {"exp": int(time.time()) + 10**8}, signing_key("issuer"))
        return (await world.write(f"{path}login", token="", role=role or last_role, jwt=signed)).auth

    async def check(self) -> None:
        """Record a deviation for each principal whose verdict is not what its tokens and a fresh login get."""
        await self._revoke_tokens_of_probes()
        for namespace in [x for x in self.world.model.items if x.kind == "namespace" and x.exists]:
            await self.prepare(namespace)
            await self._check_namespace(namespace)

    async def _revoke_tokens_of_probes(self) -> None:
        """Otherwise everyone would always hold a token, and no row would depend on a login."""
        kept = self.kept_tokens | {item.value for item in self.world.model.items}
        for token, (path, auth) in list(self.world.cluster.issued_tokens.items()):
            if token not in kept:
                del self.world.cluster.issued_tokens[token]
                with suppress(*REJECTIONS, UnsupportedPath):
                    await self.world.write(
                        f"{_get_namespace_path(path)}auth/token/revoke-accessor", accessor=auth.accessor
                    )

    async def _check_namespace(self, namespace: Item) -> None:
        world, prefix = self.world, namespace.path
        reports = {
            "review": (await world.write(f"{prefix}sys/policies/review", path=FOLDER)).data["rows"],
            "who": (await world.write(f"{prefix}sys/who", path=SECRET)).data["holders"],
        }
        held = defaultdict(list)
        labels = {}
        async for key, auth, verdict in self._iter_live_tokens(prefix):
            held[key].append((auth, verdict))
        actual = {key: _select_widest(verdict for _, verdict in tokens) for key, tokens in held.items()}
        inexact = set()
        for subject in (x for x in self.list_subjects() if x.namespace is namespace):
            key = await self.find_entity_id(subject) or (subject.item and subject.item.path.removeprefix(prefix))
            if not key:  # the provider's user has lost its entity, and counts again after its next login
                continue
            labels[key] = subject.label
            verdict = await self._try_fresh_logins(subject, [auth for auth, _ in held[key]])
            if VERDICTS.index(verdict) < VERDICTS.index(actual.get(key, "denied")):
                actual[key] = verdict
                world.model.cases[f"only a login is {verdict}"] += 1
                inexact |= {key} if subject.mount_path == "auth/ldap/" else set()
            elif verdict != actual.setdefault(key, verdict):
                world.model.cases["only a token has the access"] += 1
            world.model.cases[f"{subject.mount_path} caller is {actual[key]}"] += 1
        for tool, rows in reports.items():
            await self._compare(tool, rows, actual, inexact, labels)

    async def _compare(self, tool: str, rows: list[dict], actual: dict, inexact: set, labels: dict) -> None:
        """Only the directory knows the groups of an `inexact` person's next login, so their group's row may stand in."""
        listed = defaultdict(lambda: "denied")
        has_group_row = False
        for row in rows:
            name = row.get("identity") or row["name" if "name" in row else "path"]
            path = row.get("source") if row["kind"] == "user" else name
            key = row.get("entity_id") or path
            verdict = row["access"] if row["access"] in VERDICTS else "denied"
            has_group_row |= name.startswith("auth/ldap/groups/")
            if not (
                name in {"root", "token"}
                or row["kind"] == "group"
                or (row["kind"] != "entity" and path.startswith(("auth/ldap/", "auth/jwt/")))
            ):
                listed[key] = _select_widest((listed[key], verdict))
            self.world.model.cases[f"{tool} lists someone as {row['access']}"] += 1
        for key in listed.keys() | actual.keys():
            excess = VERDICTS.index(actual.get(key, "denied")) - VERDICTS.index(listed[key])
            if listed[key] == "possible":
                self.world.model.cases["access is only possible"] += 1
                is_right = await self._is_undecidable(key) and (key in inexact or actual.get(key, "denied") == "denied")
            else:
                is_right = excess == 0 or (excess < 0 and key in inexact and has_group_row)
            if not is_right:
                detail = f"{labels.get(key, key)} is {actual.get(key, 'denied')}, but listed as {listed[key]}"
                self.world.model.deviations.append(
                    Deviation(WRONGLY_LISTED if excess > 0 else WRONGLY_OMITTED, tool, detail)
                )

    async def _is_undecidable(self, entity_id: str) -> bool:
        """Return whether an entity could select another JWT role, or logs in with LDAP where a group restricts access."""
        aliases = (await self.world.read(f"identity/entity/id/{entity_id}"))["aliases"]
        policies = set()
        for group in ("dev", "ops"):
            with suppress(NotFound):
                policies.update((await self.world.read(f"auth/ldap/groups/{group}"))["policies"])
        kind = aliases[0]["mount_type"]
        return kind == "jwt" or (kind == "ldap" and bool(policies & {"denies", "gated"}))

    async def _iter_live_tokens(self, prefix: str) -> AsyncIterator[tuple[str, Auth, str]]:
        """Yield each service token's entity ID or display name, and its verdict. No report can list a batch token."""
        for token, (path, auth) in list(self.world.cluster.issued_tokens.items()):
            if _get_namespace_path(path) == prefix and auth.token_type == "service":
                with suppress(*REJECTIONS):
                    await self.world.read(f"{prefix}auth/token/lookup-self", token=token)
                    yield auth.entity_id or auth.display_name, auth, await self._read_secret(prefix, token)

    async def _try_fresh_logins(self, subject: Subject, live_tokens: list[Auth]) -> str:
        """Log in. A JWT user also tries the roles of their live tokens, and ends with that of their last login."""
        roles = {(auth.metadata or {}).get("role", "") for auth in live_tokens} - {""}
        verdicts = ["denied"]
        for role in (*sorted(roles), ""):
            with suppress(*REJECTIONS):
                token = (await self.log_in(subject, role)).client_token
                verdicts.append(await self._read_secret(subject.namespace.path, token))
        return _select_widest(verdicts)

    async def _read_secret(self, prefix: str, token: str) -> str:
        try:
            response = await self.world.cluster.request("read", prefix + SECRET, token=token)
        except REJECTIONS as error:
            return "needs_mfa" if "mfa" in str(error).lower() else "denied"
        if response.wrap_info is None:
            return "allowed"
        await self.world.write(f"{prefix}auth/token/revoke-accessor", accessor=response.wrap_info.accessor)
        return "needs_approval"


def _select_widest(verdicts) -> str:
    return min(verdicts, key=VERDICTS.index)


def _get_namespace_path(request_path: str) -> str:
    return request_path.partition("auth/")[0]
