"""`sys/search` returns each visible match once, and nothing about hidden names."""

import asyncio
import base64
import itertools
import random

import pytest
from support.harness.kv_tools import create_token, put
from support.harness.node import store_policy
from support.suites.acl_oracle import oracle_capabilities, oracle_deciding_pattern

from strongroom_node.sdk.errors import BadRequest
from strongroom_node.system.kv_tools import search as search_module


async def search(node, token="root", **query):
    return (await node.request("update", "sys/search", token, **query)).data


async def search_pages(node, token="root", **query):
    pages = [await search(node, token, **query)]
    while pages[-1]["next"]:
        pages.append(await search(node, token, after=pages[-1]["next"], **query))
    return pages


async def find_paths(node, token="root", **query):
    return [result["path"] for page in await search_pages(node, token, **query) for result in page["results"]]


async def write_v1_secrets(node, names):
    await node.request("update", "sys/mounts/v1", type="kv")
    with node.core.components.router.find("v1/").engine.view.transaction() as tx:
        for name in names:
            tx.put(f"unversioned/{name}", b'{"k":"v"}')
    await tx.commit()


async def test_search_matches_names_in_kv_v1_and_v2_but_never_values(node):
    await write_v1_secrets(node, ["prod/Stripe_hook", "prod/other"])
    await node.request("update", "secret/data/shop/stripe-key", data={"k": "v"})
    await node.request("update", "secret/data/shop/db", data={"stripe": "stripe"})
    await node.request("delete", "secret/data/shop/stripe-key")
    versioned, plain = (await search(node, text="STRIPE"))["results"]
    assert versioned == {
        "path": "secret/shop/stripe-key",
        "mount": "secret/",
        "name": "shop/stripe-key",
        "kv_version": 2,
        "version": 1,
        "updated_time": "2023-11-14T22:13:20Z",
        "deleted": True,
    }
    assert (plain["path"], plain["kv_version"], plain["version"]) == ("v1/prod/Stripe_hook", 1, None)
    assert await find_paths(node, text="key shop") == ["secret/shop/stripe-key"]
    assert await find_paths(node, path="/v1/prod", limit=1) == ["v1/prod/Stripe_hook", "v1/prod/other"]
    assert await find_paths(node, path="v1/" + "x" * 600) == []


async def test_asterisk_in_a_search_term_matches_any_text(node):
    await write_v1_secrets(node, ["prod/eu/db", "prod/db", "db/prod/x", "prod/us/1/DB", "a*b"])
    assert await find_paths(node, text="prod/*/db") == ["v1/prod/eu/db", "v1/prod/us/1/DB"]
    assert await find_paths(node, text="prod/*/db eu") == ["v1/prod/eu/db"]
    assert await find_paths(node, text="a*b") == ["v1/a*b"]


async def test_search_finds_secrets_during_an_unfinished_kv_upgrade(node):
    await write_v1_secrets(node, ["a", "b"])
    await node.request("update", "sys/mounts/v1/tune", options={"version": "2"})
    assert await find_paths(node, path="v1") == ["v1/a", "v1/b"]


async def test_metadata_is_neither_shown_nor_matched_without_the_read_capability(node):
    await node.request("update", "secret/data/a", data={"k": "v"})
    await node.request("update", "secret/metadata/a", custom_metadata={"owner": "payments"})
    await node.policy("list", 'path "secret/metadata/*" { capabilities = ["list"] }')
    token = await node.token("list")
    assert await find_paths(node, where={"owner": "payments"}) == ["secret/a"]
    assert await find_paths(node, where={"owner": "other"}) == []
    assert await find_paths(node, token, where={"owner": "payments"}) == []
    assert [(result["name"], result["version"]) for result in (await search(node, token))["results"]] == [("a", None)]


@pytest.mark.parametrize(
    ("rules", "expected"),
    [
        ({"secret/data/*": "read"}, []),
        ({"secret/+/*": "read list", "secret/metadata/prod/links/": "deny"}, ["secret/prod/shop/db"]),
        ({"secret/metadata/*": "list", "secret/metadata/prod/": "deny"}, []),
        ({"secret/metadata/*": "list", "secret/metadata/prod/": "read"}, []),
        ({"secret/+/*": "list", "secret/metadata/prod/": "read"}, []),
        ({"secret/metadata/+/shop/*": "list", "secret/metadata/": "deny"}, []),
        ({"secret/metadata/prod/shop/*": "list", "secret/metadata/prod/": "deny"}, ["secret/prod/shop/db"]),
        ({"secret/metadata/prod/sh*": "list"}, ["secret/prod/shop/db"]),
        ({"secret/data/+/shop/*": "read", "secret/metadata/+/shop/*": "list"}, ["secret/prod/shop/db"]),
    ],
)
async def test_only_names_in_listable_folders_are_found(node, rules, expected):
    await put(node, "secret/prod/links/3f9a", 1)
    await put(node, "secret/prod/shop/db", 1)
    assert await find_paths(node, await create_token(node, rules), path="secret") == expected


async def test_a_subfolder_of_an_unlistable_folder_is_searched_when_the_caller_names_it(node):
    await put(node, "secret/links/3f9a/db", 1)
    token = await create_token(node, {"secret/metadata/*": "list", "secret/metadata/links/": "deny"})
    assert await find_paths(node, token, path="secret/links") == []
    assert await find_paths(node, token, path="secret/links/3f9a") == ["secret/links/3f9a/db"]


def is_visible(rules, read_prefixes, list_prefix, name):
    """Apply the documented rule with the independent ACL model."""

    def is_denied(path, is_list):
        return rules.get(oracle_deciding_pattern(rules.items(), path, is_list)) == {"deny"}

    def join(segments):
        return list_prefix + "".join(f"{segment}/" for segment in segments)

    def may_list(*segments):
        return "list" in oracle_capabilities(rules.items(), join(segments))

    folders = name.split("/")[:-1]
    for depth in range(len(folders)):
        above, below = folders[:depth], folders[depth + 1 :]
        is_unknown = not may_list(*above) and may_list(*above, "other", *below)
        if is_unknown and (may_list(*above, "other", "other", *below) or is_denied(join(above), True)):
            return False
    return may_list(*folders) and not any(is_denied(prefix + name, False) for prefix in read_prefixes)


@pytest.mark.integration
async def test_search_returns_exactly_the_paths_that_the_token_may_see_under_random_policies(node, monkeypatch):
    monkeypatch.setattr(search_module, "NAMES_PER_PAGE", 3)  # so that hidden folders are skipped
    names = sorted("/".join(components) for depth in (1, 2, 3) for components in itertools.product("ab", repeat=depth))
    await write_v1_secrets(node, names)
    for name in names:
        await node.request("update", f"secret/data/{name}", data={"k": "v"})
    generator, token, visible_total = random.Random(2), await node.token("random"), 0
    for _ in range(500):
        rules = {}
        for _ in range(generator.randint(1, 6)):
            start = generator.choice(["v1", "secret/data", "secret/metadata", "secret/+"])
            pattern = "/".join([start, *generator.choices("ab+", k=generator.randint(0, 2))])
            pattern = (pattern + generator.choice(["", "/", "*", "/*", "/*"])).replace("+*", "*")
            rules[pattern] = {generator.choice(["read", "list", "list", "update", "deny"])}
        text = "".join(f'path "{p}" {{ capabilities = ["{c}"] }}\n' for p, (c,) in rules.items())
        await store_policy(node.core.components, "random", text)
        prefixes = ("secret/data/", "secret/metadata/")
        expected = [f"secret/{name}" for name in names if is_visible(rules, prefixes, prefixes[1], name)]
        expected += [f"v1/{name}" for name in names if is_visible(rules, ["v1/"], "v1/", name)]
        assert await find_paths(node, token, limit=generator.randint(2, 20)) == expected, rules
        visible_total += len(expected)
    assert visible_total > 1000


@pytest.mark.guarantee(label="G53")
@pytest.mark.integration
@pytest.mark.parametrize("limit", [1, 2, 3])
async def test_pages_and_cursors_do_not_depend_on_hidden_secrets(node, limit):
    await node.policy("app", 'path "secret/metadata/+/open/" { capabilities = ["list"] }')
    token = await node.token("app")
    for name in ("b/open/x", "d/open/x"):
        await node.request("update", f"secret/data/{name}", data={"k": "v"})
    before = await search_pages(node, token, limit=limit)
    assert sum(len(page["results"]) for page in before) == 2
    await write_v1_secrets(node, ["open"])
    for name in ("a/hidden", "b/open2", "c/hidden", "e/hidden"):
        await node.request("update", f"secret/data/{name}", data={"k": "v"})
    assert await search_pages(node, token, limit=limit) == before


@pytest.fixture
async def ticks(node):
    """Advance the clock by 0.1 s whenever another task gets a turn, and count those turns."""
    turns = []

    async def tick():
        while True:
            node.time += 0.1
            turns.append(node.time)
            await asyncio.sleep(0)

    task = asyncio.create_task(tick())
    yield turns
    task.cancel()


@pytest.mark.integration
async def test_large_search_yields_to_the_event_loop_stops_at_its_deadline_and_returns_each_match_once(node, ticks):
    names = sorted(f"folder{number % 7}/name{number}" for number in range(10_000))
    await write_v1_secrets(node, names)
    start = node.time
    first = await search(node, text="77", limit=1000)
    assert first["next"]
    assert search_module.DEADLINE_SECONDS <= node.time - start < search_module.DEADLINE_SECONDS + 1
    ticks.clear()
    assert await find_paths(node, text="77", limit=1000) == [f"v1/{name}" for name in names if "77" in name]
    assert len(ticks) >= len(names) // search_module.NAMES_PER_PAGE


@pytest.mark.usefixtures("ticks")
@pytest.mark.integration
async def test_cursor_does_not_reveal_an_unlistable_path_and_is_valid_only_for_the_same_token_and_query(node):
    await write_v1_secrets(node, [*(f"hidden{'x' * (number // 500)}{number}" for number in range(8000)), "z/open/x"])
    await node.policy("app", 'path "v1/+/open/" { capabilities = ["list"] }')
    token = await node.token("app")
    *empty, last = await search_pages(node, token)
    assert len(empty) > 1
    assert [result["path"] for result in last["results"]] == ["v1/z/open/x"]
    assert len({len(page["next"]) for page in empty}) == 1
    assert not any(b"hidden" in base64.urlsafe_b64decode(page["next"]) for page in empty)
    for caller, query in ((token, {"path": "v1/z"}), (await node.token("app"), {})):
        assert isinstance(
            await node.expect_error("update", "sys/search", caller, after=empty[0]["next"], **query), BadRequest
        )


@pytest.mark.parametrize("body", [{"limit": 0}, {"limit": 1001}, {"after": "x"}, {"after": "ü"}, {"path": "a\0"}])
async def test_invalid_requests_are_rejected(node, body):
    assert isinstance(await node.expect_error("update", "sys/search", **body), BadRequest)
