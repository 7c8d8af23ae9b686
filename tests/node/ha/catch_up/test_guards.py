"""What a catch-up rejects, what it needs consent for, and what it preserves."""

import asyncio
import base64
import contextvars
import os
import uuid

import bcrypt
import pytest
from msgspec.structs import replace
from support.harness.namespaces import Accounts
from support.harness.raft_node import Body
from support.takeover.catch_up import LiveSource, convert_in_this_process, held_node
from support.takeover.storage import encode_protobuf, encrypt, pack_snapshot
from support.takeover.tokens import put_lease, put_token

from strongroom_node.audit.table import DeviceTable, create_device
from strongroom_node.backup.snapshots.restorer import SnapshotRestorer
from strongroom_node.ha.catch_up.ledger import CATCH_UP_PREFIX
from strongroom_node.sdk.errors import BadRequest, InvalidToken, NotFound, PermissionDenied, Unavailable
from strongroom_node.sdk.request import Operation, Request

pytestmark = pytest.mark.integration

CATCH_UP = "sys/takeover/catch-up"
WRITES = "sys/takeover/writes/"


@pytest.fixture
def source():
    source = LiveSource()
    source.write_secret("a", "old")
    source.token = put_token(source)
    return source


@pytest.fixture
async def node(source, tmp_path, monkeypatch):
    convert_in_this_process(monkeypatch)
    async with held_node(source, source.save_snapshot(), tmp_path) as node:
        source.write_secret("a", "new")
        yield node


async def expect_rejection(node, snapshot, message, kind=BadRequest):
    with pytest.raises(kind, match=message):
        await node.catch_up(snapshot)
    assert await node.read_secret("a") == "old"


async def create_token(node, **fields):
    return (await node.request("update", "auth/token/create", **fields)).auth.client_token


async def test_child_process_converts_the_snapshot_and_leaves_no_file(node, source, monkeypatch):
    monkeypatch.undo()
    assert (await node.catch_up(source.save_snapshot()))["applied"]
    assert await node.read_secret("a") == "new"
    data = (await node.request("read", "sys/takeover")).data
    assert (data["state"], data["source"]["raft_index"]) == ("held", source.raft_index)
    assert not list(node.store.stages.directory.rglob("scratch"))
    await node.request("update", "kv/data/a", data={"value": "here"})
    assert not node.failures


@pytest.mark.guarantee(label="G6")
async def test_unsuitable_snapshot_is_rejected(node, source):
    snapshot = source.save_snapshot()
    await expect_rejection(node, snapshot[:-100], "truncated")
    await expect_rejection(node, b"[1]\n" + snapshot, "not a JSON list of paths")
    await expect_rejection(node, LiveSource().save_snapshot(), "another cluster")
    source.raft_index = 6
    await expect_rejection(node, source.save_snapshot(), "older than this cluster's data")
    source.raft_index = 20
    source.wrap = lambda checksums: encode_protobuf({1: encrypt(os.urandom(32), checksums)})
    await expect_rejection(node, pack_snapshot(source.build_files()), "was modified")


@pytest.mark.smoke
async def test_catch_up_is_repeatable_but_never_goes_back(node, source):
    older, newer = source.save_snapshot(), source.save_snapshot()
    assert (await node.catch_up(newer))["applied"]
    assert (await node.catch_up(newer))["applied"]
    with pytest.raises(BadRequest, match="older"):
        await node.catch_up(older)


async def test_plan_and_missing_consent_change_nothing(node, source):
    source.mount("cloud/", "alicloud")
    snapshot = source.save_snapshot()
    assert not (await node.catch_up(snapshot, ["cloud/"], f"{CATCH_UP}/plan"))["applied"]
    data = await node.catch_up(snapshot, ["cloud"])
    assert (data["applied"], data["unaccepted_omissions"], await node.read_secret("a")) == (False, ["cloud/"], "old")
    assert (await node.catch_up(snapshot, ["cloud/"]))["applied"]


async def test_acknowledged_writes_are_discarded_only_with_consent(node, source):
    await node.request("update", "kv/data/b", data={"value": "here"})
    await node.request("update", "sys/policies/acl/p", policy='path "a" { capabilities = ["read"] }')
    await node.request("update", "auth/token/revoke-self", token=source.token)
    await node.request("update", "sys/namespaces/team")
    await node.request("update", "team/sys/mounts/kv", type="kv")
    areas = ["auth/token/", "kv/", "sys/namespaces/", "sys/policies/", "team/sys/mounts/"]
    data = await node.catch_up(source.save_snapshot())
    assert (data["applied"], data["unaccepted_omissions"]) == (False, [WRITES + area for area in areas])
    assert await node.read_secret("b") == "here"
    assert (await node.catch_up(source.save_snapshot(), data["unaccepted_omissions"]))["applied"]
    assert isinstance(await node.expect_error("read", "kv/data/b"), NotFound)
    await node.request("read", "auth/token/lookup-self", token=source.token)
    assert (await node.catch_up(source.save_snapshot()))["applied"]


@pytest.mark.parametrize("names_own_lease", [False, True])
async def test_own_token_or_lease_does_not_exempt_a_write_to_carried_data(node, source, names_own_lease):
    source.mount("db/", "database")
    internal = {"secret_type": "creds", "username": "u", "role": "app", "db_name": "pg"}
    carried = put_lease(source, "db/creds/app", internal, source.token)
    assert (await node.catch_up(source.save_snapshot()))["applied"]
    Accounts().install(node)
    await node.request("update", "sys/mounts/accounts", type="accounts")
    fields = {"lease_id": (await node.request("read", "accounts/own")).secret.lease_id} if names_own_lease else {}
    assert (await node.request("update", f"sys/leases/revoke/{carried}", **fields)).status == 202
    await node.request("update", "kv/data/b", token=await create_token(node), data={"value": "here"})
    data = await node.catch_up(source.save_snapshot())
    assert data["unaccepted_omissions"] == [WRITES + area for area in ("kv/", "sys/leases/", "sys/mounts/")]


async def test_operators_own_session_needs_no_consent_and_survives(node, source):
    operator, other, ended = [await create_token(node, ttl="1h") for _ in range(3)]
    await node.request("update", "auth/token/revoke-self", token=ended)
    await node.request("update", "auth/token/renew-self", token=source.token)
    await node.expect_error("update", "kv/data/a", data={"value": "rejected"}, options={"cas": 9})
    await node.request("update", "sys/storage/raft/autopilot/configuration", min_quorum=5)
    for _ in range(2):
        node.time += 5
        assert (await node.catch_up(source.save_snapshot(), token=operator))["applied"]
    assert (await node.request("read", "sys/storage/raft/autopilot/configuration")).data["min_quorum"] == 5
    assert isinstance(await node.expect_error("read", "auth/token/lookup-self", token=other), InvalidToken)
    await node.request("update", "sys/takeover/activate", token=operator)


@pytest.mark.parametrize("is_child", [False, True])
async def test_callers_token_does_not_survive_its_revocation_in_the_source(node, source, is_child):
    token = await create_token(node) if is_child else source.root_token
    source.records = {key: value for key, value in source.records.items() if not key.startswith("sys/token/id/")}
    assert (await node.catch_up(source.save_snapshot(), token=token))["applied"]
    assert isinstance(await node.expect_error("read", "auth/token/lookup-self", token=token), InvalidToken)


async def test_token_of_a_source_whose_clock_is_ahead_does_not_count_as_this_clusters_own(node, source):
    token = put_token(source, policies=["root"], ttl=0, lease=None, creation_time=int(node.time) + 600)
    assert (await node.catch_up(source.save_snapshot()))["applied"]
    source.records = {key: value for key, value in source.records.items() if not key.startswith("sys/token/id/")}
    assert (await node.catch_up(source.save_snapshot(), token=token))["applied"]
    assert isinstance(await node.expect_error("read", "auth/token/lookup-self", token=token), InvalidToken)


async def test_clock_skew_does_not_decide_which_revocation_needs_consent(node, source):
    carried = put_token(source, creation_time=int(node.time) + 600)
    assert (await node.catch_up(source.save_snapshot()))["applied"]
    node.time -= 60
    for token, unaccepted in ((await create_token(node), []), (carried, [f"{WRITES}auth/token/"])):
        await node.request("update", "auth/token/revoke-self", token=token)
        data = await node.catch_up(source.save_snapshot(), path=f"{CATCH_UP}/plan")
        assert data["unaccepted_omissions"] == unaccepted


@pytest.mark.parametrize("removed", ["nothing", "entity", "auth method"])
async def test_callers_login_does_not_survive_the_removal_of_its_entity_or_auth_method(node, source, removed):
    people = source.mount("auth/people/", "userpass")
    identity = source.mount("identity/", "identity")
    password_hash = base64.b64encode(bcrypt.hashpw(b"secret", bcrypt.gensalt(4))).decode()
    source.put("sys/policy/operator", {"Raw": 'path "sys/takeover/*" { capabilities = ["update", "sudo"] }'})
    for name in ("ann", "new"):
        people.put(f"user/{name}", {"PasswordHash": password_hash, "token_policies": ["operator"]})
    entity = {2: str(uuid.UUID(int=1)), 3: "ann", 1: {1: str(uuid.UUID(int=2)), 4: people.accessor, 7: "ann"}}
    entity[5] = {1: int(node.time) + 600}  # its creation time: the source's clock is ahead
    identity.put("packer/buckets/0", encode_protobuf({2: [{1: entity[2], 2: {2: entity}}]}))
    assert (await node.catch_up(source.save_snapshot()))["applied"]
    name = "new" if removed == "nothing" else "ann"  # this login creates an entity, which no snapshot has
    token = (await node.request("update", f"auth/people/login/{name}", token="", password="secret")).auth.client_token
    if removed == "entity":
        del source.records[f"{identity.prefix}packer/buckets/0"]
    elif removed == "auth method":
        source.tables["core/auth"].remove(people.entry)
        source.put("core/auth", {"entries": source.tables["core/auth"]})
        source.records = {key: value for key, value in source.records.items() if not key.startswith(people.prefix)}
    assert (await node.catch_up(source.save_snapshot(), token=token))["applied"]
    assert isinstance(await node.try_read("auth/token/lookup-self", token), dict) == (removed == "nothing")


async def test_unwrapping_another_token_needs_consent_because_a_catch_up_could_make_it_usable_again(node, source):
    request = Request(Operation.READ, "kv/data/a", token=node.token, remote_address="127.0.0.1", query={}, wrap_ttl=60)
    body = {"token": (await node.core.dispatcher.handle(request)).wrap_info.token}
    await node.request("update", "sys/wrapping/unwrap", token=await create_token(node), body=body)
    assert (await node.catch_up(source.save_snapshot()))["unaccepted_omissions"] == [f"{WRITES}sys/wrapping/"]


async def test_what_a_plugin_on_trial_may_have_stored_is_discarded_only_with_consent(node, source):
    await node.core.components.takeover_hold.start_trial(node.core.components.mounts.get("kv/"), "kv/")
    assert (await node.catch_up(source.save_snapshot()))["unaccepted_omissions"] == [f"{WRITES}kv/"]


async def test_credentials_issued_on_hold_are_revoked_first_or_stop_the_catch_up(node, source):
    accounts = Accounts().install(node)
    await node.request("update", "sys/mounts/db", type="accounts")
    leases = [(await node.request("read", "db/own")).secret.lease_id for _ in range(2)]
    await node.request("update", "sys/leases/renew", lease_id=leases[0])
    await node.request("update", "sys/leases/revoke", lease_id=leases[1])
    consent = [f"{WRITES}sys/mounts/"]
    data = await node.catch_up(source.save_snapshot())
    assert (data["unaccepted_omissions"], data["own_leases"], accounts.existing) == (consent, 1, {leases[0]})
    accounts.is_down = True
    with pytest.raises(Unavailable, match="cannot be revoked now"):
        await node.catch_up(source.save_snapshot(), consent)
    accounts.is_down = False
    assert await node.read_secret("a") == "old"
    assert (await node.catch_up(source.save_snapshot(), consent))["applied"]
    assert accounts.existing == set()


async def test_no_write_credential_or_activation_is_acknowledged_during_a_catch_up(node, source, monkeypatch):
    accounts = Accounts().install(node)
    await node.request("update", "sys/mounts/db", type="accounts")
    errors = []

    async def send_requests():
        errors.append(await node.expect_error("update", "kv/data/b", data={"value": "here"}))
        errors.append(await node.expect_error("read", "db/own"))
        errors.append(await node.expect_error("update", "sys/takeover/activate"))
        errors.append(await node.expect_error("update", "sys/takeover/activate/db"))
        assert await node.read_secret("a") == "old"
        assert isinstance(await node.expect_error("read", "kv/data/b"), NotFound)

    convert_in_this_process(monkeypatch, lambda: asyncio.create_task(send_requests(), context=contextvars.Context()))
    assert (await node.catch_up(source.save_snapshot(), [f"{WRITES}sys/mounts/"]))["applied"]
    assert ["a catch-up is replacing" in str(error) for error in errors] == [True] * 4
    assert accounts.existing == set()


async def test_write_in_flight_is_not_acknowledged_once_a_catch_up_has_started(node, monkeypatch):
    ledger = node.core.components.takeover_hold.catch_up
    record_write = ledger.record_write

    async def start_catch_up_and_record(area):
        with ledger.block_writes():
            with pytest.raises(Unavailable, match="a catch-up is replacing"), ledger.block_writes():
                pass
            await record_write(area)

    monkeypatch.setattr(ledger, "record_write", start_catch_up_and_record)
    assert isinstance(await node.expect_error("update", "kv/data/b", data={"value": "here"}), Unavailable)


async def test_impossible_catch_up_is_rejected_before_its_body_is_read(node, monkeypatch):
    assert "no snapshot provided" in str(await node.expect_error("update", CATCH_UP))
    await node.core.components.takeover_hold.start({}, node.time, is_recovery=True)
    monkeypatch.delattr(SnapshotRestorer, "rebuild_state")
    await expect_rejection(node, b"unread", "not created by a takeover of a Raft snapshot")


async def test_rotation_of_our_key_during_a_catch_up_aborts_it(node, source, monkeypatch):
    convert_in_this_process(monkeypatch, node.store.barrier.keyring.rotate)
    await expect_rejection(node, source.save_snapshot(), "keys were rotated", Unavailable)
    convert_in_this_process(monkeypatch)
    assert (await node.catch_up(source.save_snapshot()))["applied"]
    assert await node.read_secret("a") == "new"


async def test_change_of_the_leadership_term_during_a_catch_up_aborts_it(node, source, monkeypatch):
    async def change_term():
        patch.setattr(type(node.store.log), "active_term", property(lambda _log: 99), raising=False)

    convert_in_this_process(monkeypatch, change_term)
    with monkeypatch.context() as patch, pytest.raises(Unavailable, match="no longer the active node"):
        await node.catch_up(source.save_snapshot())
    assert await node.read_secret("a") == "old"


@pytest.mark.parametrize(("path", "message"), [("activate", "not on hold"), ("activate/kv", "activated mounts")])
async def test_activation_erases_the_sources_keys_and_ends_catch_ups(node, source, path, message):
    await node.request("update", f"sys/takeover/{path}")
    barrier = node.store.barrier
    assert barrier.view(CATCH_UP_PREFIX).walk() == []
    values = [barrier.root_view.get(f"core/takeover/{key}") for key in barrier.view("core/takeover/").walk()]
    assert not any(key in (value or b"") for value in values for key in (source.root_key, source.unseal_key))
    await expect_rejection(node, source.save_snapshot(), message)


async def test_audit_devices_keep_their_ids_and_declared_ones_their_salts(node, source):
    options = {"file_path": "discard"}
    source.put("core/audit", {"entries": [{"path": "old/", "type": "file", "uuid": "u", "options": options}]})
    table = DeviceTable(node.store.barrier)
    assert (await node.catch_up(source.save_snapshot()))["applied"]
    await node.core.duties.stop()  # they would remove a declared device that has no stanza
    declared = replace(create_device("declared/", "file", "", options, local=False), is_declared=True)
    await table.add(declared)
    before = table.all()
    node.core.audit_manager.declared.apply_or_log = lambda: asyncio.sleep(0)
    assert (await node.catch_up(source.save_snapshot()))["applied"]
    assert (table.all()["old/"].uuid, table.all()["declared/"]) == (before["old/"].uuid, declared)


async def test_catch_up_needs_sudo_and_obeys_a_denial_of_restores(node, source):
    rules = 'path "sys/takeover/*" { capabilities = [%s] }'
    denial = '\npath "sys/storage/raft/snapshot" { capabilities = ["deny"] }'
    for policy in (rules % '"update"', rules % '"update", "sudo"' + denial):
        await node.request("update", "sys/policies/acl/p", policy=policy)
        token = await create_token(node, policies=["p"])
        for path in (CATCH_UP, f"{CATCH_UP}/plan"):
            error = await node.expect_error("update", path, token=token, upload=Body(source.save_snapshot()))
            assert isinstance(error, PermissionDenied)


@pytest.mark.guarantee(label="G6")
async def test_sources_keys_cannot_be_read_through_the_raw_endpoint(node):
    object.__setattr__(node.core.components.config, "raw_endpoint", True)
    assert "cannot access" in str(await node.expect_error("read", f"sys/raw/{CATCH_UP_PREFIX}source"))
