"""The decisions in the records of engines and auth methods, through a restore."""

import pytest
from cryptography import x509
from msgspec.structs import replace
from support.harness.clusters.restores import decode_data

from strongroom_node.engines.database import records as database
from strongroom_node.engines.ldap import records as ldap
from strongroom_node.engines.pki.acme import records as acme
from strongroom_node.engines.transit.record import TransitKey
from strongroom_node.expiration.tasks import TaskStore
from strongroom_node.lease_index.index import LeaseIndex
from strongroom_node.restore.mounts.transit import merge_keys
from strongroom_node.sdk.rotation.passwords import Account, Passwords
from strongroom_node.sdk.tasks import Task

pytestmark = pytest.mark.integration

ROLE = "auth/approle/role/app"


async def create_secret_id(node, **fields) -> str:
    return (await node.write(f"{ROLE}/secret-id", **fields)).data["secret_id"]


async def create_role(node, **fields) -> None:
    await node.write("sys/auth/approle", type="approle")
    await node.write(ROLE, role_id="app", **fields)


async def can_log_in(node, secret_id: str, role_id: str = "app") -> bool:
    return await node.succeeds("update", "auth/approle/login", role_id=role_id, secret_id=secret_id)


async def test_destroyed_and_used_secret_ids_stay_so(node):
    await create_role(node)
    await node.write("sys/auth/approle/tune", user_lockout_config={"lockout_disable": True})
    kept, destroyed, used_up, used_once = [await create_secret_id(node, num_uses=uses) for uses in (0, 0, 1, 2)]
    archive = await node.save()
    await node.write(f"{ROLE}/secret-id/destroy", secret_id=destroyed)
    assert [await can_log_in(node, each) for each in (used_up, used_once)] == [True, True]
    assert "secret IDs (2)" in await node.restore(archive)
    results = [await can_log_in(node, each) for each in (kept, destroyed, used_up, used_once, used_once)]
    assert results == [True, False, False, True, False]
    assert len((await node.request("list", f"{node.prefix}{ROLE}/secret-id")).data["keys"]) == 1


@pytest.mark.parametrize("steps", [[ROLE], [ROLE, "replace"], ["sys/auth/approle"], [ROLE, "sys/auth/approle"]])
async def test_secret_id_returns_with_its_role_or_mount(node, steps):
    await create_role(node)
    secret_id = await create_secret_id(node)
    archive = await node.save()
    for step in steps:
        await (node.write(ROLE, role_id="app") if step == "replace" else node.delete(step))
        if step == ROLE:
            await node.write("auth/approle/tidy/secret-id")
    await node.restore(archive)
    assert await can_log_in(node, secret_id)


@pytest.mark.parametrize("needs_secret_id", [False, True])
async def test_changed_role_id_stays_changed_only_if_it_is_the_whole_credential(root_node, needs_secret_id):
    await create_role(root_node, bind_secret_id=needs_secret_id, token_bound_cidrs=["127.0.0.1"])
    archive = await root_node.save()
    await root_node.write(f"{ROLE}/role-id", role_id="new")
    await root_node.restore(archive)
    assert (await root_node.read(f"{ROLE}/role-id"))["role_id"] == ("app" if needs_secret_id else "new")


async def create_ca(node) -> None:
    await node.write("sys/mounts/pki", type="pki")
    await node.write("pki/root/generate/internal", common_name="ca", issuer_name="ca", key_type="ec", ttl="24h")
    await node.write("pki/roles/r", allow_any_name=True, key_type="ec", ttl="1h")


async def issue(node) -> str:
    return (await node.write("pki/issue/r", common_name="a")).data["serial_number"]


async def read_crl(node, name="crl") -> x509.CertificateRevocationList:
    return x509.load_pem_x509_crl((await node.read(f"pki/cert/{name}"))["certificate"].encode())


async def list_revoked_serials(node) -> set[int]:
    return {entry.serial_number for entry in await read_crl(node)}


def parse_serials(*serials: str) -> set[int]:
    return {int(serial.replace(":", ""), 16) for serial in serials}


@pytest.mark.parametrize("is_disabled", [False, True])
async def test_revoked_certificates_and_issuers_stay_revoked_even_if_their_mount_is_in_the_trash(node, is_disabled):
    await create_ca(node)
    await node.write("pki/root/generate/internal", common_name="other", issuer_name="other", key_type="ec", ttl="24h")
    earlier, _ = await issue(node), await issue(node)
    archive = await node.save()
    later = await issue(node)
    for serial in (earlier, later):
        await node.write("pki/revoke", serial_number=serial)
    await node.write("pki/issuer/other/revoke")
    if is_disabled:
        await node.delete("sys/mounts/pki")
    assert "revoked certificates (2)" in await node.restore(archive)
    assert await list_revoked_serials(node) == parse_serials(earlier, later)
    assert not await node.succeeds("update", "pki/issuer/other/issue/r", common_name="a")


async def test_revocation_that_waited_for_a_deleted_issuer_completes_when_the_issuer_returns(root_node):
    await create_ca(root_node)
    serial = await issue(root_node)
    archive = await root_node.save()
    await root_node.delete("pki/issuer/ca")
    await root_node.write("pki/revoke", serial_number=serial)
    await root_node.restore(archive)
    assert await list_revoked_serials(root_node) == parse_serials(serial)


@pytest.mark.parametrize(
    ("rotation", "fields"), [("rotate", {}), ("rotate-delta", {"force": True}), ("rotate", {"exact": True})]
)
async def test_crl_number_increases_only_where_the_restore_would_lower_it(node, rotation, fields):
    async def read_number(name="crl") -> int:
        return (await read_crl(node, name)).extensions.get_extension_for_class(x509.CRLNumber).value.crl_number

    await create_ca(node)
    await node.write("pki/config/crl", auto_rebuild=True, enable_delta=True)
    archive, saved_number = await node.save(), await read_number()
    await node.restore(archive, **fields)
    assert await read_number() == saved_number
    for _ in range(2):
        await node.read(f"pki/crl/{rotation}")
        published = await read_number("delta-crl")
        assert await node.restore(archive, **fields) == ""
        assert await read_number() > published


async def change_records(node, mount: str, change) -> None:
    view = node.store.barrier.view(node.core.components.mounts.get(mount).storage_prefix)
    with view.transaction() as tx:
        change(tx)
    await tx.commit()


def get_view(node, mount: str):
    return node.store.barrier.view(node.core.components.mounts.get(mount).storage_prefix)


@pytest.mark.parametrize("change", [{"status": "revoked"}, {"thumbprint": "new"}])
async def test_acme_account_stays_revoked_or_rekeyed_and_a_binding_stays_deleted(root_node, change):
    node = root_node
    await create_ca(node)
    binding = (await node.write("pki/acme/new-eab")).data["id"]
    saved = acme.ACMEAccount(key={}, thumbprint="old", directory="acme/", created=0)
    current = replace(saved, **change)

    def store(tx, account) -> None:
        tx.delete(acme.build_thumbprint_index_key("old", "acme/"))
        tx.put(acme.build_thumbprint_index_key(account.thumbprint, "acme/"), b"a")
        acme.ACCOUNTS.put(tx, "a", None, account)

    await change_records(node, "pki/", lambda tx: store(tx, saved))
    archive = await node.save()
    await change_records(node, "pki/", lambda tx: store(tx, current))
    await node.delete(f"pki/eab/{binding}")
    keys = get_view(node, "pki/").walk("acme")
    await node.restore(archive)
    assert (acme.ACCOUNTS.get(get_view(node, "pki/"), "a"), get_view(node, "pki/").walk("acme")) == (current, keys)


async def test_used_ssh_otp_and_totp_code_stay_used(node):
    for kind in ("ssh", "totp"):
        await node.write(f"sys/mounts/{kind}", type=kind)
    await node.write("ssh/roles/r", key_type="otp", default_user="u", cidr_list="10.0.0.0/8")
    used, unused = [(await node.write("ssh/creds/r", ip="10.0.0.1")).data["key"] for _ in range(2)]
    await node.write("totp/keys/k", generate=True, issuer="i", account_name="a")
    archive = await node.save()
    code = (await node.read("totp/code/k"))["code"]
    await node.write("totp/code/k", code=code)
    await node.write("ssh/verify", otp=used)
    await node.restore(archive)
    assert [await node.succeeds("update", "ssh/verify", otp=otp) for otp in (used, unused)] == [False, True]
    assert not await node.succeeds("update", "totp/code/k", code=code)


@pytest.mark.parametrize("first_version", [1, 2, 3])
async def test_transit_key_stays_rotated_and_its_retired_versions_stay_retired(node, first_version):
    async def encrypt() -> str:
        return decode_data(await node.write("transit/encrypt/k", plaintext="YQ=="))["ciphertext"]

    await node.write("sys/mounts/transit", type="transit")
    old = await encrypt()
    archive = await node.save()
    for _ in range(2):
        await node.write("transit/keys/k/rotate")
    new = await encrypt()
    await node.write("transit/keys/k/config", min_decryption_version=3, min_encryption_version=3)
    await node.write("transit/keys/k/trim", min_available_version=first_version)
    await node.restore(archive)
    assert [await node.succeeds("update", "transit/decrypt/k", ciphertext=each) for each in (old, new)] == [False, True]
    await node.succeeds("update", "transit/keys/k/config", min_decryption_version=1)
    assert await node.succeeds("update", "transit/decrypt/k", ciphertext=old) == (first_version < 3)


def test_transit_versions_of_two_histories_are_not_mixed():
    restored = TransitKey(id="a", type="aes256-gcm96", creation_times=(1, 2))
    current = replace(restored, creation_times=(1, 3, 4), min_decryption_version=3)
    assert merge_keys(restored, current) == replace(restored, min_decryption_version=2)


async def test_destroyed_kv_version_and_replaced_transit_key_return(node):
    await node.write("sys/mounts/kv", type="kv-v2")
    await node.write("kv/data/a", data={"k": "v"})
    await node.write("sys/mounts/transit", type="transit")
    ciphertext = decode_data(await node.write("transit/encrypt/k", plaintext=""))["ciphertext"]
    await node.write("transit/keys/k/config", deletion_allowed=True)
    archive = await node.save()
    await node.write("kv/destroy/a", versions=[1])
    await node.delete("transit/keys/k")
    for path in ("transit/keys/k", "transit/keys/k/rotate"):
        await node.write(path)
    assert await node.restore(archive) == ""
    assert (await node.read("kv/data/a"))["data"] == {"k": "v"}
    assert await node.succeeds("update", "transit/decrypt/k", ciphertext=ciphertext)


@pytest.mark.parametrize(
    ("kind", "key", "stays_deleted"),
    [
        ("cert", "crl/", False),
        ("aws", "roletag-denylist/", True),
        ("aws", "identity-accesslist/", True),
        ("oidc", "state/ffffffffffffffff/", True),
    ],
)
async def test_denials_of_an_auth_method_stay(root_node, kind, key, stays_deleted):
    node, mount = root_node, f"auth/{kind}/"
    await node.write(f"sys/auth/{kind}", type=kind)
    await node.core.duties.stop()
    node.core.active_duties.restart = lambda: None
    await change_records(node, mount, lambda tx: tx.put(key + "earlier", b"1"))
    archive = await node.save()
    await change_records(node, mount, lambda tx: (tx.delete(key + "earlier"), tx.put(key + "later", b"1")))
    await node.restore(archive)
    assert get_view(node, mount).list_page(key) == (["later"] if stays_deleted else ["earlier", "later"])


def build_role(password="old", changed_at=10.0, username="app", pending="") -> database.StaticRole:
    account = Account(username=username, password=password)
    passwords = Passwords.for_account(account, pending_password=pending, changed_at=changed_at)
    return database.StaticRole(db_name="db", username=username, passwords=passwords, rotation_period=changed_at + 3600)


@pytest.mark.parametrize(
    ("current", "is_kept"),
    [
        (build_role("new", 20.0), True),
        (build_role(pending="new"), True),
        (replace(build_role(), rotation_period=7200.0), False),
        (build_role("initial", 0.0), False),
        (build_role("new", 20.0, username="other"), False),
        (None, False),
    ],
)
async def test_static_role_keeps_a_later_password_of_the_same_user_with_its_task(root_node, current, is_kept):
    node = root_node
    await node.write("sys/mounts/db", type="database")
    tasks = TaskStore(LeaseIndex(node.store.barrier), node.clock)
    task_key = f"{node.core.components.mounts.get('db/').accessor}/rotate-role/app"
    saved_task, current_task = Task(at=node.clock() + 100), Task(at=node.clock() + 200)

    def store(tx, role, task) -> None:
        database.STATIC_ROLES.put(tx, "app", None, role)
        tasks.put(tx, task_key, task)

    await change_records(node, "db/", lambda tx: store(tx, build_role(), saved_task))
    archive = await node.save()
    await change_records(node, "db/", lambda tx: store(tx, current, current_task))
    await node.restore(archive)
    expected = (current, current_task) if is_kept else (build_role(), saved_task)
    assert (database.STATIC_ROLES.get(get_view(node, "db/"), "app"), tasks.get(task_key)) == expected


@pytest.mark.parametrize(
    ("mount", "path", "secret_name", "fields"),
    [
        ("aws", "config/root", "secret_key", {"access_key": "AKIA"}),
        ("auth/aws", "config/client", "secret_key", {"access_key": "AKIA"}),
        ("azure", "config", "client_secret", {"subscription_id": "s", "tenant_id": "t", "client_id": "c"}),
        ("auth/azure", "config", "client_secret", {"resource": "r", "tenant_id": "t", "client_id": "c"}),
        ("ldap", "config", "bindpass", {"url": "ldap://127.0.0.1:1", "binddn": "cn=a"}),
        ("auth/ldap", "config", "bindpass", {"url": "ldap://127.0.0.1:1", "binddn": "cn=a"}),
        (
            "database",
            "config/db",
            "password",
            {
                "plugin_name": "postgresql-database-plugin",
                "connection_url": "postgresql://{{username}}:{{password}}@127.0.0.1:1/db",
                "username": "root",
                "verify_connection": False,
            },
        ),
    ],
)
async def test_changed_root_credential_stays_changed(root_node, mount, path, secret_name, fields):
    node = root_node
    await node.write(f"sys/{mount}" if "/" in mount else f"sys/mounts/{mount}", type=mount.removeprefix("auth/"))
    await node.write(f"{mount}/{path}", **fields, **{secret_name: "old-secret"})
    archive = await node.save()
    await node.write(f"{mount}/{path}", **fields, **{secret_name: "new-secret"})
    await change_records(node, f"{mount}/", lambda tx: tx.put("root-key-deletion/old-1", b"key"))
    assert "rotated credentials (1)" in await node.restore(archive)
    view = get_view(node, f"{mount}/")
    assert b"new-secret" in view.get(path)
    assert view.get("root-key-deletion/old-1")


@pytest.mark.parametrize(("password", "expected"), [("reset", "reset"), ("initial", "rotated")])
async def test_root_password_that_replaced_a_rotated_one_stays_unless_it_is_the_initial_one(
    root_node, password, expected
):
    node = root_node
    fields = {
        "plugin_name": "postgresql-database-plugin",
        "connection_url": "postgresql://{{username}}:{{password}}@127.0.0.1:1/db",
        "username": "root",
        "verify_connection": False,
    }

    def rotate(tx) -> None:
        config = database.CONFIGS.get(tx, "db")
        root = Passwords.for_account(Account(username="root", password="rotated"), changed_at=node.clock())
        database.CONFIGS.put(tx, "db", config, config.with_rotation_step(root))

    await node.write("sys/mounts/db", type="database")
    await node.write("db/config/db", **fields, password="initial")
    await change_records(node, "db/", rotate)
    archive = await node.save()
    if password == "initial":
        await node.delete("db/config/db")
    await node.write("db/config/db", **fields, password=password)
    await node.restore(archive)
    assert database.CONFIGS.get(get_view(node, "db/"), "db").root.current_account.password == expected


async def test_bindpass_that_replaced_a_rotated_one_stays(root_node, monkeypatch):
    async def is_bind_accepted(_config, _name, *passwords) -> bool:
        return "reset" in passwords

    def rotate(tx) -> None:
        config = ldap.CONFIG.get(tx)
        account = replace(config.passwords.current_account, password="rotated")
        passwords = Passwords.for_account(account, changed_at=node.clock())
        ldap.CONFIG.put(tx, "", config, replace(config, passwords=passwords))

    node = root_node
    monkeypatch.setattr("strongroom_node.engines.ldap.config.is_bind_accepted", is_bind_accepted)
    await node.write("sys/mounts/ldap", type="ldap")
    await node.write("ldap/config", url="ldap://127.0.0.1:1", binddn="cn=a", bindpass="initial")
    await change_records(node, "ldap/", rotate)
    archive = await node.save()
    await node.write("ldap/config", bindpass="reset")
    await node.restore(archive)
    assert ldap.CONFIG.get(get_view(node, "ldap/")).passwords.current_account.password == "reset"
