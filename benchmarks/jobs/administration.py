"""An administrator's listings, reviews, revocations and deletions."""

import os
import shutil
from itertools import batched, count, repeat

from support.harness.usage import FOLDER

from benchmarks.jobs.clients import enable_mounts
from benchmarks.jobs.folders import LISTINGS
from benchmarks.jobs.job import Bound, Job, Rounds, list_secrets, list_writes
from benchmarks.jobs.workspace import Request, Workspace
from benchmarks.macro.certificates import create_ca, sign_leaves
from benchmarks.macro.peers import AUDIT, OURS

TEAM_SIZE = 25
SAVES = 20
AUDITOR_RULES = 'path "*" { capabilities = ["read", "update", "list", "sudo"] }'


def list_mounts(space: Workspace, size: int) -> Rounds:
    enable_mounts(space, size)
    return repeat(space.plan_command("secrets list -format=yaml"))


def list_revocations(space: Workspace, mount: str, size: int) -> list[Request]:
    """Create a CA that rebuilds its CRL only periodically, and return the requests that revoke its certificates."""
    ca = create_ca(space.peer, 0, mount)
    space.write(f"{mount}/config/crl", auto_rebuild=True)
    return [("POST", f"{mount}/revoke", {"certificate": pem}) for pem in sign_leaves(*ca, size)]


def revoke_certificates(space: Workspace, size: int) -> Rounds:
    for number in count():
        yield space.plan_requests(list_revocations(space, f"pki{number}", size))


def download_crl(space: Workspace, size: int) -> Rounds:
    space.prepare(list_revocations(space, "pki", size))
    space.peer.request("GET", "pki/crl/rotate")
    return repeat(space.plan_requests(100 * [("GET", "pki/crl", None)], connections=1))


def write_audit_log(space: Workspace, mebibytes: int) -> None:
    """Leave a log of reads in the client's directory."""
    writes = list_writes("kv/data/app", 1000)
    space.prepare(writes)
    reads = [("GET", path, None) for _, path, _ in writes]
    while space.peer.audit_log.stat().st_size < mebibytes << 20:
        space.prepare(reads, space.peer.token)
    space.peer.request("DELETE", AUDIT)
    shutil.copy(space.peer.audit_log, space.directory / "reads.log")
    space.peer.enable_audit()


def try_policy(space: Workspace, size: int) -> Rounds:
    write_audit_log(space, size)
    (space.directory / "bench.hcl").write_text('path "kv/*" { capabilities = ["create", "read", "update"] }')
    return repeat(space.plan_command("policy try -audit=reads.log bench bench.hcl"))


def hash_file(space: Workspace, size: int) -> Rounds:
    with (space.directory / "file").open("wb") as file:
        file.writelines(repeat(os.urandom(1 << 20), size))
    return repeat(space.plan_program(["sha256sum", "file"]))


def create_company(space: Workspace, size: int) -> list[str]:
    """Create entities in teams, each with three rules below `FOLDER` from nested groups. Return their IDs."""

    def write_policy(name: str, path: str) -> None:
        space.write(f"sys/policies/acl/{name}", policy=f'path "{FOLDER}{path}/*" {{ capabilities = ["read"] }}')

    space.mount_kv(FOLDER.partition("/")[0])
    space.prepare(("POST", "identity/entity", {"name": f"person{number}"}) for number in range(size))
    entity_ids = space.peer.request("LIST", "identity/entity/id")["data"]["keys"]
    space.write("sys/auth/jwt", type="jwt")  # OpenBao has no built-in LDAP
    space.write("auth/jwt/role/staff", role_type="jwt", user_claim="sub", bound_audiences=["staff"])
    accessor = space.peer.request("GET", "sys/auth/jwt")["data"]["accessor"]
    aliases = ({"name": each, "canonical_id": each, "mount_accessor": accessor} for each in entity_ids)
    space.prepare(("POST", "identity/entity-alias", alias) for alias in aliases)
    team_ids = []
    for team, members in enumerate(batched(entity_ids, TEAM_SIZE, strict=False)):
        name = f"team{team}"
        write_policy(name, name)
        team_ids.append(
            space.write("identity/group", name=name, policies=[name], member_entity_ids=members)["data"]["id"]
        )
    write_policy("home", "people/{{identity.entity.name}}")
    write_policy("shared", "shared")
    space.write("identity/group", name="all", policies=["home", "shared"], member_group_ids=team_ids)
    return entity_ids


def review_access(space: Workspace, size: int) -> Rounds:
    create_company(space, size)
    return repeat(
        space.plan_command(f"policy review -format=csv {FOLDER}", VAULT_TOKEN=space.create_token(AUDITOR_RULES))
    )


def read_entities(space: Workspace, size: int) -> Rounds:
    entity_ids = create_company(space, size)
    return repeat(space.plan_requests(("GET", f"identity/entity/id/{entity_id}", None) for entity_id in entity_ids))


def save_group(space: Workspace, size: int) -> Rounds:
    """Read a group, and write its members back without the first, if it is unchanged. OpenBao ignores that condition."""
    path = "identity/group/name/staff"
    space.prepare(("POST", "identity/entity", {"name": f"person{number}"}) for number in range(size))
    space.write(path, member_entity_ids=space.peer.request("LIST", "identity/entity/id")["data"]["keys"])
    cluster = space.peer.cluster

    def save() -> None:
        for _ in range(SAVES):
            current = cluster.root(cluster["n0"], "GET", path)
            body = {"member_entity_ids": current.data["member_entity_ids"][1:]}
            headers = {"If-Match": current.headers["ETag"] if space.peer.name == OURS else "*"}
            if (reply := cluster["n0"].request("POST", path, body, cluster.token, headers)).status >= 300:
                raise SystemExit(f"a save failed: {reply.errors}")

    return repeat(save)


def list_trash(space: Workspace, size: int) -> Rounds:
    space.prepare(list_writes("kv/data/app", size))
    space.prepare(("DELETE", f"kv/metadata/app/{name}", None) for name, _ in list_secrets(size))
    return repeat(space.plan_command("trash list", VAULT_TOKEN=space.create_token(AUDITOR_RULES)))


def create_role_tokens(space: Workspace, role: str, size: int) -> None:
    space.write(f"auth/token/roles/{role}", allowed_policies=["bench"], orphan=True)
    space.prepare(size * [("POST", f"auth/token/create/{role}", {"ttl": "1h"})])


def revoke_prefix(space: Workspace, size: int) -> Rounds:
    for number in count():
        create_role_tokens(space, f"role{number}", size)
        yield space.plan_requests(
            [("PUT", f"sys/leases/revoke-prefix/auth/token/create/role{number}", {"sync": True})], 1
        )


def delete_role(space: Workspace, size: int) -> Rounds:
    """Delete a role, and wait until the server has removed its tokens."""
    cluster = space.peer.cluster
    for number in count():
        create_role_tokens(space, f"role{number}", size)
        delete = space.plan_requests([("DELETE", f"auth/token/roles/role{number}", None)], 1)
        leases = f"sys/leases/lookup/auth/token/create/role{number}/?limit=1"

        def delete_and_wait(delete=delete, leases=leases) -> None:
            delete()
            cluster.wait(lambda: cluster["n0"].request("LIST", leases, token=cluster.token).status == 404, "revocation")

        yield delete_and_wait


def disable_mount(space: Workspace, size: int) -> Rounds:
    for number in count():
        space.mount_kv(f"old{number}")
        space.prepare(list_writes(f"old{number}/data/app", size))
        yield space.plan_command(f"secrets disable old{number}")


def restore_mount(space: Workspace, size: int) -> Rounds:
    space.mount_kv("old")
    space.prepare(list_writes("old/data/app", size))
    while True:
        space.peer.request("DELETE", "sys/mounts/old")
        yield space.plan_command("secrets restore -yes old/")


def enable_mount(space: Workspace, _size: int) -> Rounds:
    for number in count():
        yield space.plan_command(f"secrets enable -path=new{number} kv-v2")


def delete_namespace(space: Workspace, size: int) -> Rounds:
    """Delete a namespace with as many tokens as secrets, and wait until it is gone."""
    cluster = space.peer.cluster
    for number in count():
        name = f"team{number}"
        space.write(f"sys/namespaces/{name}")
        space.write(f"{name}/sys/mounts/kv", type="kv")
        space.prepare(list_writes(f"{name}/kv/app", size))
        space.prepare(size * [("POST", f"{name}/auth/token/create", {"policies": ["default"], "ttl": "1h"})])
        delete = space.plan_requests([("DELETE", f"sys/namespaces/{name}", None)], 1)

        def delete_and_wait(delete=delete, path=f"sys/namespaces/{name}") -> None:
            delete()
            cluster.wait(lambda: cluster["n0"].request("GET", path, token=cluster.token).status == 404, "the deletion")

        yield delete_and_wait


HASH = Bound("`sha256sum` of as many bytes", hash_file)
ENTITY_READS = Bound("a read of each entity, on eight connections", read_entities)
PREFIX = Bound("revoking their prefix", revoke_prefix)
ENABLE = Bound("`secrets enable`", enable_mount)

JOBS = (
    Job("yaml", "`secrets list -format=yaml`", "mounts", 500, 50, list_mounts, target=1.1),
    Job("crl", "100 downloads of a DER CRL", "entries", 5000, 500, download_crl, target=1.8),
    Job("try", "`policy try -audit`", "MiB", 117, 12, try_policy, HASH, 0.4),
    Job("review", "`policy review`", "entities", 500, 5000, review_access, ENTITY_READS),
    Job("save-group", f"{SAVES} conditional saves of a group", "members", 500, 5000, save_group),
    Job("trash", "`trash list`", "secrets", 1000, 10_000, list_trash, LISTINGS),
    Job("revoke-certificates", "Certificate revocations", "certificates", 5000, 500, revoke_certificates),
    Job("revoke-prefix", "Revoking a prefix", "tokens", 1000, 10_000, revoke_prefix),
    Job("delete-role", "Deleting a role", "tokens", 1000, 10_000, delete_role, PREFIX),
    Job("disable", "`secrets disable`", "secrets", 2000, 20_000, disable_mount),
    Job("restore-mount", "`secrets restore`", "secrets", 2000, 20_000, restore_mount, ENABLE),
    Job("delete-namespace", "Deleting a namespace", "secrets and tokens", 1000, 10_000, delete_namespace),
)
