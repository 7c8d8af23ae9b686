"""`sys/move` transfers whole histories or nothing, under the caller's policies."""

import asyncio

import pytest
from support.harness.kv_tools import build_policy, create_token, dump_folder, get, list_records, put

from strongroom_node.audit.broker import AuditFailed
from strongroom_node.sdk.errors import BadRequest, NotFound, PermissionDenied, RequestError
from strongroom_node.system.kv_tools import move as move_module
from strongroom_node.system.kv_tools import move_readers
from strongroom_node.system.kv_tools.move import MoveSize

MOVER = {
    "sys/move": "update",
    "secret/metadata/team/*": "list read delete",
    "secret/data/team/*": "read",
    "secret/undelete/team/*": "update",
    "secret/data/shop/*": "create update",
    "secret/metadata/shop/*": "create",
}


@pytest.fixture
async def team(node):
    """Fill `secret/team/` with every kind of version, and return its dump."""
    await node.request("update", "sys/mounts/other", type="kv-v2")
    await put(node, "secret/team/db", *range(1, 13))
    await put(node, "secret/team/sub/api", "a", "b", "c")
    await put(node, "secret/teammate", "stays")
    await node.request("update", "secret/metadata/team/empty", custom_metadata={"owner": "ops"})
    await node.request("update", "secret/destroy/team/db", versions=[5])
    await node.request("update", "secret/delete/team/sub/api", versions=[2])
    node.time += 60
    return await dump_folder(node, "secret/team/")


async def move(node, source="secret/team/", target="secret/shop/", token="root", **options):
    return (await node.request("update", "sys/move", token, to=target, **{"from": source}, **options)).data


async def reject(node, kind, *arguments, **options):
    """Return the message of a move that fails and changes nothing."""
    before = [await dump_folder(node, mount) for mount in ("secret/", "other/")]
    with pytest.raises(kind) as raised:
        await move(node, *arguments, **options)
    assert [await dump_folder(node, mount) for mount in ("secret/", "other/")] == before
    return raised.value.messages[0]


@pytest.mark.parametrize("copy", [False, True])
@pytest.mark.parametrize("target", ["secret/shop/", "other/shop/", "other/"])
async def test_moved_folder_keeps_all_versions_and_timestamps(node, team, target, copy):
    record_count = len(list_records(node, "secret/"))
    plan = await move(node, target=target, copy=copy, dry_run=True)
    assert (plan["secrets"], plan["versions"], await dump_folder(node, target)) == (3, 13, {})
    assert await move(node, target=target, copy=copy) | {"policies": [], "unsynced": 0} == plan
    assert await dump_folder(node, target) == team
    assert await dump_folder(node, "secret/team/") == (team if copy else {})
    assert await get(node, "secret/teammate") == "stays"
    journal_count = 1 if target.startswith("secret/") else 2
    added_count = 15 if copy else journal_count
    assert len(list_records(node, "secret/") + list_records(node, "other/")) == record_count + added_count


async def test_a_copy_shares_no_data_with_its_source(node, team):
    await move(node, copy=True)
    await node.request("delete", "secret/metadata/team/db")
    assert await dump_folder(node, "secret/shop/") == team


@pytest.mark.parametrize(
    ("source", "target", "arrives_at"),
    [
        ("secret/team/db", "secret/team/db2", "secret/team/db2"),
        ("secret/team/db", "secret/team/db/main", "secret/team/db/main"),
        ("secret/team/db", "other/shop/", "other/shop/db"),
        ("secret/team/db", "other", "other/db"),
        ("secret/team/", "secret/shop", "secret/shop/db"),
        ("secret/team/", "secret/", "secret/db"),
        ("secret", "other/all/", "other/all/team/db"),
    ],
)
async def test_source_and_target_paths_resolve_as_in_mv(node, team, source, target, arrives_at):
    await move(node, source, target)
    assert (await get(node, arrives_at), await get(node, "secret/team/db")) == (12, None)


@pytest.mark.parametrize(
    ("source", "target", "kind", "message"),
    [
        ("secret/team/", "secret/team/", BadRequest, "must differ, but both are secret/team/"),
        ("secret/team/", "secret/team/old/", BadRequest, "of secret/team/db is inside the source secret/team/"),
        ("secret/team/db", "secret/teammate", BadRequest, "secret/teammate already exists"),
        ("secret/team/", "secret/" + "x" * 440 + "/", BadRequest, "x/sub/api is too long"),
        ("secret/" + "x" * 600 + "/", "other/", BadRequest, "is too long"),
        ("secret/team", "secret/shop", NotFound, "ends with a slash"),
        ("secret/none/", "secret/shop/", NotFound, "no secret at secret/none/"),
        ("secret/team/", "secret/a//b/", BadRequest, "segments"),
        ("secret/team/", "secret/../", BadRequest, "segments"),
        ("secret/team/", "secret/a\x00/", BadRequest, "control characters"),
        ("secret/team/", "", BadRequest, "to is required"),
        ("secret/team/", "cubbyhole/a/", BadRequest, "not in a KV mount"),
        ("secret/team/", "none/a/", BadRequest, "not in a KV mount"),
    ],
    ids=lambda value: str(value)[:20],
)
async def test_an_invalid_move_names_the_cause_and_changes_nothing(node, team, source, target, kind, message):
    assert message in await reject(node, kind, source, target)


async def test_move_from_a_kv_v1_mount_is_rejected_until_the_mount_is_upgraded(node, team):
    await node.request("update", "sys/mounts/old", type="kv")
    await node.request("update", "old/a", value="v1")
    assert "enable-versioning" in await reject(node, BadRequest, "old/", "secret/old/")
    await node.request("update", "sys/mounts/old/tune", options={"version": "2"})
    await move(node, "old/", "secret/old/")
    assert await get(node, "secret/old/a") == "v1"


@pytest.mark.parametrize(
    ("source", "copy", "expected"),
    [
        ("secret/team/", False, {"mixed": (2, 1), "shop": (3, 0), "team": (0, 3)}),
        ("secret/team/", True, {"mixed": (2, 0), "shop": (3, 0)}),
        ("secret/team/db", False, {"mixed": (0, 1), "shop": (1, 0), "team": (0, 1)}),
    ],
)
async def test_dry_run_lists_the_policies_that_gain_or_lose_access(node, team, source, copy, expected):
    for name, rules in {
        "team": {"secret/data/team/*": "read"},
        "shop": {"secret/data/shop/*": "read"},
        "mixed": {"secret/data/team/db": "read", "secret/data/shop/*": "read", "secret/data/shop/db": "deny"},
        "both": {"secret/*": "read"},
        "writer": {"secret/data/shop/*": "create"},
    }.items():
        await node.policy(name, build_policy(rules))
    policies = (await move(node, source, copy=copy, dry_run=True))["policies"]
    assert {one["name"]: (one["gains"], one["losses"]) for one in policies} == expected


async def test_policy_comparison_needs_sudo_on_sys_who_and_is_skipped_if_it_needs_too_many_comparisons(
    node, team, monkeypatch
):
    for rules, expected in (({"sys/who": "update"}, True), ({"sys/who": "update sudo"}, False)):
        plan = await move(node, token=await create_token(node, MOVER | rules), dry_run=True)
        assert (plan["policies"] is None) == expected
    monkeypatch.setattr(move_readers, "COMPARISONS_MAX", 2)
    assert (await move(node, dry_run=True))["policies"] is None


async def test_the_documented_policy_allows_a_move(node, team):
    await move(node, token=await create_token(node, MOVER))
    assert await dump_folder(node, "secret/shop/") == team


@pytest.mark.parametrize(
    ("rules", "message"),
    [
        ({"secret/metadata/team/*": "delete"}, '"list" on secret/metadata/team/'),
        ({"secret/metadata/team/empty": "list read"}, '"delete" on secret/metadata/team/empty'),
        ({"secret/data/shop/sub/*": "update"}, '"create" on secret/data/shop/sub/api'),
        ({"secret/data/team/*": "list"}, 'lacks "read" on secret/data/team/db'),
        ({"secret/data/team/*": "list", "secret/data/shop/*": "create read"}, 'lacks "read" on secret/data/team/db'),
        ({"secret/data/team/e*": "update"}, 'lacks "read" on secret/data/team/empty'),
        ({"secret/metadata/team/*": "list delete"}, 'lacks "read" on secret/metadata/team/db'),
        ({"secret/data/shop/*": "create"}, 'lacks "update" on secret/data/shop/db'),
        ({"secret/metadata/shop/*": "deny"}, 'lacks "create" on secret/metadata/shop/empty'),
        ({"secret/undelete/team/*": "read"}, 'lacks "update" on secret/undelete/team/sub/api'),
    ],
)
async def test_one_denied_path_stops_the_whole_move(node, team, rules, message):
    assert message in await reject(node, PermissionDenied, token=await create_token(node, MOVER | rules))


@pytest.mark.parametrize(
    ("path", "capability", "constraint"),
    [
        ("data/team/*", "read", 'min_wrapping_ttl = "1s"'),
        ("data/team/*", "read", 'denied_parameters = { "version" = [] }'),
        ("data/shop/*", "create", 'denied_parameters = { "data" = [{ "value" = 12 }] }'),
        ("metadata/shop/*", "create", 'denied_parameters = { "custom_metadata" = [] }'),
    ],
)
async def test_copy_is_denied_under_a_rule_with_parameter_or_wrapping_constraints(
    node, team, path, capability, constraint
):
    token = await create_token(node, MOVER, f'path "secret/{path}" {{ capabilities = ["{capability}"] {constraint} }}')
    assert "has constraints" in await reject(node, PermissionDenied, token=token, copy=True)


@pytest.mark.parametrize(
    "metadata",
    [{"custom_metadata": {"a": "b"}}, {"max_versions": 2}, {"cas_required": True}, {"delete_version_after": 9}],
)
async def test_copy_needs_access_to_the_target_metadata_path_only_if_the_secret_has_non_default_metadata(
    node, team, metadata
):
    token = await create_token(node, MOVER | {"secret/metadata/shop/*": "deny"})
    await move(node, "secret/team/db", "secret/shop/plain", token, copy=True)
    await node.request("update", "secret/metadata/team/db", **metadata)
    assert "secret/metadata/shop/db" in await reject(node, PermissionDenied, "secret/team/db", token=token, copy=True)


async def test_copy_of_a_single_secret_needs_neither_the_delete_nor_the_list_capability(node, team):
    token = await create_token(node, MOVER | {"secret/metadata/team/*": "read"})
    await move(node, "secret/team/db", token=token, copy=True)
    assert await get(node, "secret/shop/db") == 12


@pytest.mark.guarantee(label="G53")
@pytest.mark.parametrize("rules", [{"secret/metadata/team/sub/*": "delete"}, {"secret/data/team/sub/api": "deny"}])
async def test_move_of_a_folder_with_a_hidden_secret_is_denied_without_revealing_its_name(node, team, rules):
    message = await reject(node, PermissionDenied, token=await create_token(node, MOVER | rules))
    assert message == "permission denied: the token lacks permission to list or read every secret below secret/team/"


@pytest.mark.parametrize(
    ("source", "target"), [("secret/hr/", "secret/shop/"), ("secret/hr/x", "secret/shop/x"), ("secret/team/db", "hr/x")]
)
async def test_a_denial_is_the_same_whether_or_not_the_path_exists(node, team, source, target):
    token = await create_token(node, MOVER)
    message = await reject(node, PermissionDenied, source, target, token)
    await node.request("update", "sys/mounts/hr", type="kv-v2")
    await put(node, "secret/hr/x", 1)
    await put(node, "hr/x", 1)
    assert await reject(node, PermissionDenied, source, target, token) == message


@pytest.fixture
def small_limits(monkeypatch):
    monkeypatch.setattr(move_module, "UNBATCHED_SIZE_MAX", MoveSize(2, 100, 1 << 20))
    monkeypatch.setattr(move_module, "BATCH_SIZE_MAX", MoveSize(1, 100, 1 << 20))


@pytest.mark.parametrize("copy", [False, True])
async def test_a_batched_transfer_resumes_with_or_without_its_cursor(node, team, small_limits, copy):
    assert "use -batched" in await reject(node, BadRequest, copy=copy, dry_run=True)
    options = {"target": "other/shop/", "copy": copy, "batched": True}
    assert (await move(node, **options))["secrets"] == 1
    plan = await move(node, **options, dry_run=True)
    assert (plan["secrets"], plan["already_copied"]) == (2, int(copy))
    cursor = (await move(node, **options))["next"]
    assert "not a valid cursor" in await reject(node, BadRequest, batched=True, after=cursor)
    assert (await move(node, **options, after=cursor))["next"] == ""
    assert await dump_folder(node, "other/shop/") == team
    assert await dump_folder(node, "secret/team/") == (team if copy else {})


async def test_batched_transfer_checks_all_secrets_before_the_first_batch(node, team, small_limits):
    await put(node, "secret/shop/sub/api", "taken")
    assert "secret/shop/sub/api already exists" in await reject(node, BadRequest, batched=True, copy=True)


@pytest.mark.integration
async def test_secret_above_the_transaction_limit_can_only_be_moved_within_its_mount(node, team):
    await put(node, "secret/team/large", *["x" * 900_000] * 10)
    assert "secret/team/large exceed 8 MiB" in await reject(node, BadRequest, target="other/", batched=True)
    assert (await move(node))["secrets"] == 4


async def test_move_changes_nothing_if_auditing_one_of_its_secrets_fails(node, team, monkeypatch):
    audit = node.core.components.audit
    responses = []

    async def audit_request(request, **_options):
        request.audited = True
        if request.path == "secret/data/shop/empty":
            raise AuditFailed("the spool is full")

    async def audit_response(request, response, error):
        responses.append((request.path, type(error)))

    monkeypatch.setattr(type(audit), "is_enabled", True)
    monkeypatch.setattr(audit, "audit_request", audit_request)
    monkeypatch.setattr(audit, "audit_response", audit_response)
    await reject(node, AuditFailed)
    assert ("secret/metadata/team/db", AuditFailed) in responses


@pytest.mark.parametrize("delay", range(8))
@pytest.mark.parametrize("path", ["secret/team/db", "secret/team/new", "other/db"])
async def test_write_concurrent_with_a_move_is_not_lost(node, team, path, delay):
    async def write():
        for _ in range(delay):
            await asyncio.sleep(0)
        await put(node, path, "concurrent")

    result, _ = await asyncio.gather(move(node, target="other/"), write(), return_exceptions=True)
    source, target = await dump_folder(node, "secret/team/"), await dump_folder(node, "other/")
    assert sum(values.count("concurrent") for _, values in (*source.values(), *target.values())) == 1
    if isinstance(result, RequestError):
        assert path != "secret/team/db"
    holder = source if isinstance(result, RequestError) else target
    assert (holder["sub/api"], holder["empty"], 12 in holder["db"][1]) == (team["sub/api"], team["empty"], True)


@pytest.mark.parametrize("guess", ["a", "z"])
async def test_error_does_not_reveal_the_sort_position_of_a_hidden_name(node, team, guess):
    await put(node, "secret/team/sub/m/private", "hidden")
    await put(node, f"secret/team/sub/{guess}/x", "probe")
    await put(node, f"secret/shop/sub/{guess}/x", "taken")
    rules = MOVER | {"secret/metadata/team/sub/+/private": "deny"}
    assert "every secret below" in await reject(node, PermissionDenied, token=await create_token(node, rules))


@pytest.mark.parametrize("guess", ["a", "z"])
async def test_cursor_does_not_reveal_the_sort_position_of_a_denied_path(node, team, small_limits, guess):
    token = await create_token(node, MOVER | {"secret/metadata/team/e/+/private": "deny"})
    cursor = (await move(node, token=token, batched=True))["next"]
    for name in ("m/private", f"{guess}/x", f"{guess}/y"):
        await put(node, f"secret/team/e/{name}", 1)
    for _ in range(3):  # the two probes, and "empty"
        cursor = (await move(node, token=token, batched=True, after=cursor))["next"]
    assert "every secret below" in await reject(node, PermissionDenied, token=token, batched=True, after=cursor)


@pytest.mark.parametrize(
    ("limit", "message"),
    [(MoveSize(100, 2, 1 << 20), "use -batched"), (MoveSize(100, 100, 20), "versions of secret/team/db exceed")],
)
async def test_copy_that_exceeds_any_transaction_limit_is_rejected(node, team, monkeypatch, limit, message):
    monkeypatch.setattr(move_module, "UNBATCHED_SIZE_MAX", limit)
    assert message in await reject(node, BadRequest, copy=True)


async def test_copy_whose_total_size_exceeds_the_transaction_limit_needs_the_batched_flag(node, monkeypatch):
    await node.request("update", "sys/mounts/other", type="kv-v2")
    monkeypatch.setattr(move_module, "UNBATCHED_SIZE_MAX", MoveSize(100, 100, 15_000))
    for name in ("a", "b"):
        await put(node, f"secret/team/{name}", "x" * 10_000)
    assert "use -batched" in await reject(node, BadRequest, copy=True)


async def test_denial_to_list_a_folder_does_not_reveal_whether_it_has_secrets(node, team):
    token = await create_token(node, MOVER | {"secret/metadata/team/*": "read delete"})
    for folder in ("team/sub/", "team/none/"):
        with pytest.raises(PermissionDenied, match=f'lacks "list" on secret/metadata/{folder}'):
            await move(node, f"secret/{folder}", token=token)
