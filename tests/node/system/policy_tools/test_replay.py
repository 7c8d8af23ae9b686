"""`sys/policies/try` predicts what a policy change does to counted requests, and `sys/usage/denials` explains them."""

import random
from collections import Counter

import pytest
from support.harness.node import running_node
from support.harness.usage import create_operator, log_in, pass_time, rule, send

from strongroom_node.policy.mistakes.rules import list_policy_mistakes
from strongroom_node.policy.parse import parse_policy
from strongroom_node.sdk.errors import BadRequest, PermissionDenied
from strongroom_node.usage import counting
from strongroom_node.usage.rollup import DAY, HOUR

READ_TEAM = rule("secret/data/team/*", "read")


async def try_policy(node, text, token="root", **fields):
    return (await node.request("update", "sys/policies/try", token, proposed_policies={"app": text}, **fields)).data


def list_changes(data):
    return [(change["effect"], change["operation"], change["path"], change["requests"]) for change in data["changes"]]


def generate_policy(generator):
    patterns = ["kv/*", "kv/a/*", "kv/+/x", "kv/b*", "kv/a/x", "kv/b/", "kv/c", "kv/{{identity.entity.name}}/*"]
    capabilities = [["deny"], ["read"], ["list"], ["read", "list"], ["read", "list", "delete"], ["delete"]]
    text = "".join(rule(path, *generator.choice(capabilities)) for path in generator.sample(patterns, 4))
    return generate_policy(generator) if list_policy_mistakes(parse_policy("", text), ()) else text


@pytest.mark.integration
async def test_policy_try_lists_exactly_the_requests_whose_decision_changes(node):
    generator = random.Random(4)
    await node.request("update", "sys/mounts/kv", type="kv")
    for name in ("app", "other"):
        await node.policy(name, generate_policy(generator))
    tokens = {}
    for role, policies in {"a": ["app"], "b": ["app", "other"], "c": ["other"], "d": []}.items():
        tokens[role] = await log_in(node, role, *policies)
        entity_id = node.core.components.tokens.lookup(tokens[role]).entity_id
        await node.request("update", f"identity/entity/id/{entity_id}", name=role, policies=["app"] * (role == "d"))
    requests = [
        (operation, f"kv/{folder}/{name}") for operation in ("read", "delete") for folder in "abcd" for name in "xy"
    ]
    requests += [("list", f"kv/{folder}/") for folder in "abcd"]
    sent = Counter()
    for number in range(2000):
        role, (operation, path) = generator.choice("abcd"), generator.choice(requests)
        await send(node, operation, path, tokens[role])
        sent[role, operation, path] += 1
        if number % 20 == 0:
            await pass_time(node, 7 * HOUR)  # 29 days in all

    async def replay():
        decisions = {(role, *request): await send(node, *request, tokens[role]) for role, *request in sent}
        node.core.components.usage.process_counters.drain()
        return decisions

    await node.core.usage.flush()
    before, effects = await replay(), Counter()
    for _ in range(20):
        text = generate_policy(generator)
        changes = (await try_policy(node, text, limit=1000))["changes"]
        await node.policy("app", text)
        after = await replay()
        predicted = {(c["caller"]["role"], c["operation"], c["path"]): (c["effect"], c["requests"]) for c in changes}
        assert predicted == {
            key: ("allowed" if after[key] else "denied", sent[key]) for key in sent if before[key] != after[key]
        }
        effects.update(change["effect"] for change in changes)
        before = after
    assert min(effects["allowed"], effects["denied"]) > 50


async def test_policy_try_changes_nothing_and_reports_the_deciding_line(node):
    await node.policy("app", READ_TEAM)
    token = await log_in(node, "web", "app")
    await send(node, "read", "secret/data/team/db", token)
    data = await try_policy(node, READ_TEAM + rule("secret/data/team/db", "list"))
    assert data["changes"][0]["summary"] == 'Denied by policy "app", line 2: the rule lacks "read".'
    assert data["changes"][0]["caller"]["name"] == "auth/approle/ role web"
    assert await send(node, "read", "secret/data/team/db", token)
    assert list_changes(await try_policy(node, "")) == [("denied", "read", "secret/data/team/db", 2)]
    await pass_time(node, 2 * HOUR)
    assert (await try_policy(node, "", since="1h"))["changes"] == []


async def test_busy_caller_does_not_push_the_others_beyond_the_limit(node):
    await node.policy("app", READ_TEAM)
    busy = [{"path": f"secret/data/team/{number}", "caller": "busy", "requests": 9 - number} for number in range(5)]
    rows = [*busy, {"path": "secret/data/team/db", "caller": "rare"}]
    requests = [{"operation": "read", "policies": ["app"], **row} for row in rows]
    data = await try_policy(node, "", requests=requests, limit=3)
    assert [change["requests"] for change in data["changes"]] == [9, 8, 1]


async def test_changed_parameter_constraint_is_reported_as_unknown_and_an_unchanged_one_is_not(node):
    constrained = rule("sys/tools/random", "update", extra='allowed_parameters = { "bytes" = [] }')
    await node.policy("app", constrained)
    await node.request("update", "sys/tools/random", await node.token("app"), bytes=4)
    assert (await try_policy(node, READ_TEAM + constrained))["changes"] == []
    assert (await try_policy(node, rule("sys/tools/random", "update")))["changes"] == []
    assert list_changes(await try_policy(node, constrained.replace("bytes", "format"))) == [
        ("unknown", "update", "sys/tools/random", 1)
    ]
    assert (await try_policy(node, ""))["totals"]["denied"] == 1


async def test_policy_try_matches_the_pipeline_on_sudo_case_insensitive_and_policy_exempt_paths(node):
    await node.request("update", "sys/auth/up", type="userpass")
    await node.policy("app", rule("sys/audit", "read", "sudo") + rule("auth/up/users/bob", "read"))
    token = await node.token("app")
    for operation, path in (("read", "sys/audit"), ("read", "auth/up/users/BOB"), ("update", "sys/search")):
        assert await send(node, operation, path, token)
    text = rule("sys/audit", "read") + rule("auth/up/users/Bob", "read")
    assert [change["path"] for change in (await try_policy(node, text))["changes"]] == ["sys/audit"]
    changes = (await try_policy(node, text + rule("sys/search", "deny")))["changes"]
    assert {change["path"] for change in changes} == {"sys/audit", "sys/search"}


@pytest.mark.parametrize(
    ("text", "effects"),
    [(rule("cubbyhole/*", "read"), []), ("", ["denied"]), (rule("cubbyhole/x", "read"), ["unknown"])],
)
async def test_policy_try_evaluates_a_path_that_is_recorded_as_a_prefix(node, text, effects):
    await node.policy("app", rule("cubbyhole/*", "read", "list"))
    await send(node, "read", "cubbyhole/x", await node.token("app"))
    assert list_changes(await try_policy(node, text)) == [(effect, "read", "cubbyhole/*", 1) for effect in effects]


async def test_requests_beyond_the_usage_counter_limit_are_reported_as_unknown(node, monkeypatch):
    await node.policy("app", READ_TEAM)
    token = await node.token("app")
    await send(node, "read", "secret/data/team/a", token)
    monkeypatch.setattr(counting, "COUNTERS_MAX", 0)
    await send(node, "read", "secret/data/team/b", token)
    assert list_changes(await try_policy(node, rule("secret/data/team/a", "read"))) == [
        ("unknown", "read", "secret/*", 1)
    ]


@pytest.mark.guarantee(label="G53")
@pytest.mark.parametrize("mount", ["secret/data/hr", "transit/keys", "hidden-mount"])
async def test_policy_try_and_denial_reports_do_not_reveal_paths_that_are_hidden_from_the_caller(mount):
    async def observe(name):
        async with running_node() as node:
            await node.request("update", "sys/mounts/transit", type="transit")
            await node.request("update", "sys/mounts/hidden-mount", type="kv")
            await node.policy("app", rule("*", "read"))
            token, operator = await node.token("app"), await create_operator(node, READ_TEAM)
            await send(node, "read", f"{mount}/{name}", token)
            await send(node, "delete", f"{mount}/{name}", token)
            texts = ["", rule("*", "read", "delete"), rule("*", "read") + rule(f"{mount}/a*", "deny")]
            reports = [await try_policy(node, text, operator) for text in texts]
            return [*reports, (await node.request("read", "sys/usage/denials", operator)).data]

    reports = await observe("apple")
    assert reports == await observe("pear")
    assert [report["totals"]["hidden"] for report in reports] == [2, 2, 2, 1]
    assert mount not in repr(reports)


async def test_policy_try_needs_sudo_and_update_on_the_policy(node):
    for text in (rule("sys/policies/try", "update", "sudo"), rule("sys/policies/*", "update")):
        await node.policy("operator", text)
        with pytest.raises(PermissionDenied):
            await try_policy(node, "", await node.token("operator"))


async def test_supplied_requests_are_evaluated_without_usage_tracking():
    async with running_node(tracks_usage=False) as node:
        await node.policy("app", READ_TEAM)
        supplied = {"operation": "read", "path": "secret/data/team/db", "policies": [], "identity_policies": ["app"]}
        data = await try_policy(node, "", requests=[supplied | {"requests": 3, "entity_id": "elsewhere"}])
        assert list_changes(data) == [("denied", "read", "secret/data/team/db", 3)]
        with pytest.raises(BadRequest, match="disable_usage_tracking"):
            await try_policy(node, "")


@pytest.mark.parametrize(
    ("text", "fields", "message"),
    [
        ("path {", {}, "failed to parse policy"),
        ("", {"since": "1000h"}, "at most 30 days"),
        ("", {"limit": 0}, "limit must be"),
        ("", {"requests": [{"path": "a"}]}, "requests is invalid"),
        ("", {"requests": [{"operation": "fly", "path": "a", "policies": []}]}, "operation of each request"),
        ("", {"requests": [], "since": "1h"}, '"requests" and "since" are mutually exclusive'),
    ],
)
async def test_invalid_input_is_rejected_with_its_cause(node, text, fields, message):
    with pytest.raises(BadRequest, match=message):
        await try_policy(node, text, **fields)


async def test_denials_are_grouped_by_caller_and_explained_under_the_current_policies(node):
    await node.policy("app", READ_TEAM)
    token = await log_in(node, "web", "app")
    await send(node, "read", "secret/data/old", token)
    await pass_time(node, 2 * DAY)
    for _ in range(3):
        await send(node, "delete", "secret/data/team/db", token)
    await send(node, "read", "secret/data/team/db", "expired")
    first, second = (await node.request("read", "sys/usage/denials")).data["denials"]
    assert (first["caller"]["role"], first["requests"], first["reason"]) == ("web", 3, "missing_capability")
    assert (second["caller"]["name"], second["path"], second["reason"]) == (
        "unauthenticated",
        "secret/data/*",
        "invalid_token",
    )
    await node.policy("app", READ_TEAM + first["suggested_rule"])
    assert (await node.request("read", "sys/usage/denials", limit=1)).data["denials"][0]["allowed"]


@pytest.mark.parametrize(
    ("path", "fields", "is_held"),
    [
        ("auth/token/roles/any", {"allowed_policies_glob": ["*"]}, False),
        ("auth/token/roles/web", {"allowed_policies": ["app"]}, True),
        ("identity/group", {"policies": ["app"]}, True),
        ("auth/token/create", {"policies": ["app"]}, True),
        ("auth/token/create", {"policies": ["application"]}, False),
    ],
)
async def test_policy_try_reports_a_missing_policy_and_whether_it_is_assigned(node, path, fields, is_held):
    await node.request("update", path, **fields)
    assert (await try_policy(node, READ_TEAM))["unknown_policies"] == [{"name": "app", "is_held": is_held}]
    await node.policy("app", READ_TEAM)
    assert (await try_policy(node, ""))["unknown_policies"] == []


async def test_a_report_does_not_name_a_secret_that_the_caller_may_read_but_not_list(node):
    await send(node, "read", "secret/data/links/3f9a", await log_in(node, "web", "app"))
    for rules, is_named in ((rule("secret/data/*", "read"), False), (rule("secret/metadata/*", "list"), True)):
        data = (await node.request("read", "sys/usage/denials", await create_operator(node, rules))).data
        assert ("3f9a" in repr(data), data["totals"]["hidden"]) == (is_named, int(not is_named))
