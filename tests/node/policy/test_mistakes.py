"""A write rejects a policy that cannot do what its author means. A stored one keeps working, and is listed."""

import pytest
from msgspec.structs import replace
from support.harness.catalog import list_paths
from support.harness.namespaces import create_namespaces
from support.harness.node import running_node, store_policy
from support.harness.polling import wait_until
from support.harness.problems import read_problems
from support.harness.raft_node import Body, running_raft_node

from strongroom_node.policy.mistakes.kv_paths import KV_V2_PREFIXES, RESTRICTIONS_CHECKED_MAX
from strongroom_node.policy.mistakes.rules import list_policy_mistakes
from strongroom_node.policy.parse import parse_policy
from strongroom_node.runtime.problems import rejected_records
from strongroom_node.sdk.errors import BadRequest

SNAPSHOT = "sys/storage/raft/snapshot"
DENY = 'capabilities = ["deny"]'
READ = 'capabilities = ["read"]'
LITERAL_STAR = f'path "secret/data/*" {{ {READ} }}\npath "secret/data/shop/*/db" {{ {DENY} }}'
UNKNOWN_KEY = 'length = 8\nrule "charset" {\n charset = "ab1"\n min_chars = 4\n}'


@pytest.fixture
async def node():
    async with running_node() as running:
        yield running


def list_mistakes(path, body):
    return list_policy_mistakes(parse_policy("p", f'path "{path}" {{\n{body}\n}}'), ())


@pytest.mark.parametrize(
    ("path", "intended"),
    [
        ("kv/*/db", "kv/+/db"),
        ("*/db", "+/db"),
        ("kv/*/*/db*", "kv/+/+/db*"),
        ("kv/shop-*/*", "kv/+/*"),
        ("kv/**", "kv/*"),
        ("kv/**/db", "kv/+/db"),
        ("kv/*/", "kv/+/"),
        ("kv/*-prod", "kv/+"),
        ("kv/*.key", "kv/+"),
        ("kv/app*db", "kv/+"),
        ("kv/*prod*", "kv/*"),
        ("kv/tls-*.example.com", "kv/+"),
        ("kv/*.example.com/*/key", "kv/*.example.com/+/key"),
        ("kv/+-prod/*", "kv/+/*"),
        ("kv/app_+/db", "kv/+/db"),
        ("kv/app-+-prod", "kv/+"),
        ("kv/app.+", "kv/+"),
    ],
)
def test_denial_with_a_false_wildcard_is_a_mistake_whose_suggestion_is_none(path, intended):
    (mistake,) = list_mistakes(path, DENY)
    assert mistake.startswith(f'path "{path}" restricts nothing')
    assert mistake.endswith(f'as in "{intended}"')
    assert not list_mistakes(intended, DENY)


@pytest.mark.parametrize(
    "restriction",
    [
        "denied_parameters = { ttl = [] }",
        "allowed_parameters = { ttl = [] }",
        'required_parameters = ["ttl"]',
        'min_wrapping_ttl = "1s"',
        'max_wrapping_ttl = "1h"',
        "pagination_limit = 5",
        'mfa_methods = ["totp"]',
        'list_scan_response_keys_filter_path = "kv/{{ .key }}"',
    ],
)
def test_any_restriction_with_a_literal_star_is_a_mistake(restriction):
    assert list_mistakes("kv/*/db", f"{READ}\n{restriction}")
    assert not list_mistakes("kv/+/db", f"{READ}\n{restriction}")


def test_grant_with_a_literal_star_is_no_mistake():
    assert not list_mistakes("kv/*/db", READ)


@pytest.mark.parametrize(
    "path",
    [
        *("*", "+", "kv/+/+/a*", "kv/certs/*.example.com", "kv/*.example.*", "kv/*.{{identity.entity.name}}"),
        *("kv/c++/*", "kv/c++-17", "kv/+4930123", "kv/canal+/db", "kv/ann+test@example.com", "kv/+aGk+"),
        *("sys/events/subscribe/kv*/data-write", "team/sys/events/subscribe/*-write"),
    ],
)
def test_denial_of_a_plausible_name_with_a_star_or_plus_is_no_mistake(path):
    assert not list_mistakes(path, DENY)


@pytest.mark.parametrize(
    ("path", "text", "message"),
    [
        ("sys/policies/acl/p", LITERAL_STAR, 'as in "secret/data/shop/+/db"'),
        ("sys/policy/p", LITERAL_STAR, "restricts nothing"),
        (
            "sys/policies/acl/p",
            f'path "a" {{\n{READ}\ncontrol_group = {{ ttl = "1h" }}\n}}',
            "control_group is invalid",
        ),
        ("sys/policies/password/p", UNKNOWN_KEY, "unknown key min_chars; a policy has length and rule blocks"),
        ("sys/policies/password/p", 'minimum = 9\nlength = 8\nrule "charset" { charset = "a" }', "unknown key minimum"),
    ],
)
async def test_policy_with_a_mistake_is_not_stored(node, path, text, message):
    error = await node.expect_error("update", path, policy=text)
    assert type(error) is BadRequest
    assert message in str(error)
    await node.expect_error("read", path)


async def store_mistakes(components):
    """Store both policies as a takeover does."""
    policies = components.policies
    with policies._acl_policies.transaction() as tx:
        policies.put_in_transaction(tx, "shop", LITERAL_STAR)
        policies.put_password_policy_in_transaction(tx, "digits", UNKNOWN_KEY, "")
    await tx.commit()


async def test_stored_mistake_keeps_working_and_is_a_note_until_it_is_corrected(node):
    await store_mistakes(node.core.components)
    await node.request("update", "secret/data/shop/eu/db", data={"a": "1"})
    assert await node.request("read", "secret/data/shop/eu/db", await node.token("shop"))
    assert len((await node.request("read", "sys/policies/password/digits/generate")).data["password"]) == 8
    notes = await read_problems(node.core, "record_rejected")
    assert [(note["subject"], note["severity"], note["runbook"]) for note in notes] == [
        ("sys/policies/acl/shop", "note", None),
        ("sys/policies/password/digits", "note", None),
    ]
    assert 'a write would reject it: path "secret/data/shop/*/db" restricts nothing' in notes[0]["summary"]
    response = await node.request("read", "sys/problems")
    assert response.data["notes"] == notes
    assert "record_rejected" not in str(response.data["problems"])
    assert "record_rejected" not in str([list(collect()) for collect in node.core.host.metrics.collectors])
    await node.policy("shop", LITERAL_STAR.replace("/*/", "/+/"))
    await node.request("delete", "sys/policies/password/digits")
    assert not await read_problems(node.core, "record_rejected")


async def test_only_noted_policies_are_parsed_again_after_a_write(node, monkeypatch):
    await store_mistakes(node.core.components)
    await node.policy("correct", f'path "sys/*" {{ {DENY} }}')
    notes = await read_problems(node.core, "record_rejected")
    names = set()
    monkeypatch.setattr(
        rejected_records, "parse_policy", lambda name, text: names.add(name) or parse_policy(name, text)
    )
    await node.request("update", "secret/data/a", data={"a": "1"})
    assert await read_problems(node.core, "record_rejected") == notes
    assert names == {"shop"}


async def test_note_beyond_the_limit_appears_once_the_others_are_corrected(node, monkeypatch):
    monkeypatch.setattr(rejected_records, "PROBLEMS_PER_CODE_MAX", 0)
    await store_mistakes(node.core.components)
    for path in ("sys/policies/acl/shop", "sys/policies/password/digits"):
        assert [note["subject"] for note in await read_problems(node.core, "record_rejected")] == [path]
        await node.request("delete", path)


async def test_noted_role_stays_listed_after_other_writes(node):
    await node.request("update", "sys/auth/approle", type="approle")
    await node.request("update", "auth/approle/role/once", token_num_uses=1)
    mounts = node.core.components.mounts
    mount = mounts.get("auth/approle/")
    await mounts.replace(mount, replace(mount, config=replace(mount.config, token_type="batch")))
    (note,) = await read_problems(node.core, "record_rejected")
    await node.request("update", "auth/approle/role/other")
    assert await read_problems(node.core, "record_rejected") == [note]
    await node.request("update", "auth/approle/role/once", token_num_uses=0)
    assert not await read_problems(node.core, "record_rejected")


async def test_denial_without_data_in_kv_version_2_is_rejected_and_a_stored_one_is_a_note(node):
    text = f'path "secret/shop/*" {{ {DENY} }}'
    assert "matches nothing" in str(await node.expect_error("update", "sys/policies/acl/lost", policy=text))
    await store_policy(node.core.components, "lost", text)
    await node.request("update", "sys/mounts/old", type="kv")
    await node.policy("version-1", text.replace("secret/", "old/"))
    await node.policy("both", f'path "secret/shop/*" {{ {DENY} }}\npath "secret/data/shop/*" {{ {DENY} }}')
    await node.policy("grant", f'path "secret/shop/*" {{ {READ} }}\npath "sys/*" {{ {DENY} }}')
    (note,) = await read_problems(node.core, "record_rejected")
    assert note["subject"] == "sys/policies/acl/lost"
    assert note["summary"].endswith("Did you mean secret/data/shop/*?")


async def test_stored_mistake_of_a_namespace_is_a_note(node):
    await create_namespaces(node, "team")
    tree = node.core.namespaces
    (namespace_id,) = tree.store.records_view.walk()
    with tree.keep_open(namespace_id) as runtime:
        await store_mistakes(runtime.components)
    subjects = [note["subject"] for note in await read_problems(node.core, "record_rejected")]
    assert subjects == ["team/sys/policies/acl/shop", "team/sys/policies/password/digits"]


@pytest.mark.integration
async def test_stored_role_of_an_auth_method_is_a_note_also_after_a_restore(tmp_path):
    async with running_raft_node(tmp_path) as node:
        await node.request("update", "sys/auth/approle", type="approle")
        await node.request("update", "auth/approle/role/once", token_num_uses=1)
        mounts = node.core.components.mounts
        mount = mounts.get("auth/approle/")
        await mounts.replace(mount, replace(mount, config=replace(mount.config, token_type="batch")))
        response = await node.request("read", SNAPSHOT)
        archive = b"".join([chunk async for chunk in response.stream.pieces])
        await node.request("delete", "auth/approle/role/once")
        assert not await read_problems(node.core, "record_rejected")
        await node.request("update", SNAPSHOT, upload=Body(archive))
        await wait_until(lambda: "problems" in node.core.duties)
        (note,) = await read_problems(node.core, "record_rejected")
    assert (note["mount"], note["subject"]) == ("auth/approle/", "auth/approle/role/once")
    assert "token_num_uses" in note["summary"]


async def test_known_prefixes_are_those_of_kv_version_2(node):
    routes = [
        url.split("/")[1] for url, path in list_paths(node) if url.startswith("secret/") and not path.accepts_any_fields
    ]
    assert sorted(set(routes)) == list(KV_V2_PREFIXES)


def test_number_of_checked_restrictions_is_bounded():
    text = "".join(f'path "kv/{number}" {{ {DENY} }}\n' for number in range(RESTRICTIONS_CHECKED_MAX + 1))
    assert len(list_policy_mistakes(parse_policy("p", text), {"kv/"})) == RESTRICTIONS_CHECKED_MAX
