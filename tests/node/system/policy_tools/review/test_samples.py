"""Sample paths find each rule that gives access below a folder, and no other. test_model.py covers who has the rules."""

import random
from itertools import product

import pytest
from support.harness.node import store_policy
from support.harness.usage import fetch_review, log_in, rule, select_columns, send

from strongroom_node.policy.patterns.matching import is_match
from strongroom_node.policy.samples import narrow_pattern

SEGMENTS = ("a", "b", "+", "+", "{{identity.entity.name}}")
NAMES = ("a", "b", "d", "ax", "x")
"""The names that rules can have, one that only `a*` matches, and one that only wildcards match."""
CAPABILITIES = (["read"], ["list"], ["read", "list"], ["update"], ["deny"], ["deny"])
POLICIES = ("p0", "p1", "p2")


def generate_rule(generator):
    segments = [generator.choice(("kv", "kv", "kv", "+")), *generator.choices(SEGMENTS, k=generator.randint(0, 2))]
    ending = generator.choice(("", "", "/*", "/*", "/", "/a*"))
    return rule("/".join(segments) + ending, *generator.choice(CAPABILITIES))


def iter_requests(folder):
    """Yield a request for every class of paths below a folder, down to one level below the deepest rule."""
    yield "list", folder
    for depth in range(1, 6 - folder.count("/")):
        for names in product(NAMES if depth + folder.count("/") < 5 else ("x",), repeat=min(depth, 1)):
            for parents in product(NAMES, repeat=depth - 1):
                path = folder + "/".join((*parents, *names))
                yield "read", path
                yield "list", path + "/"


@pytest.mark.parametrize(
    "seeds",
    [
        pytest.param(range(8), marks=pytest.mark.integration, id="few"),
        pytest.param(range(8, 300), marks=[pytest.mark.slow, pytest.mark.timeout(900)], id="many"),
    ],
)
async def test_rows_cover_exactly_the_paths_that_generated_rules_allow(node, seeds):
    await node.request("update", "sys/mounts/kv", type="kv")
    tokens = {}
    for name, role, policies in (("a", "a", POLICIES), ("c+", "c", POLICIES[1:])):  # `c+` is unsafe in a template
        tokens[name] = await log_in(node, role, *policies)
        entity_id = node.core.components.tokens.lookup(tokens[name]).entity_id
        await node.request("update", f"identity/entity/id/{entity_id}", name=name)
    outcomes = set()
    for seed in seeds:
        generator = random.Random(seed)
        texts = {name: "".join(generate_rule(generator) for _ in range(generator.randint(1, 3))) for name in POLICIES}
        for name, text in texts.items():
            await store_policy(node.core.components, name, text)
        folder = generator.choice(("kv/a/", "kv/a/", "kv/b/", "kv/a/b/", "kv/x/"))
        rows = (await fetch_review(node, folder))["rows"]
        for (name, token), operation in product(tokens.items(), ("read", "list")):
            patterns = [row["path"] for row in rows if row["identity"] == name and operation in row["capabilities"]]
            paths = [path for each, path in iter_requests(folder) if each == operation]
            allowed_paths = [path for path in paths if await send(node, operation, path, token)]
            assert bool(patterns) == bool(allowed_paths), (seed, name, operation, folder, texts)
            for path in allowed_paths if operation == "read" else ():
                assert any(is_match(pattern, path, path.split("/")) for pattern in patterns), (seed, name, path, texts)
            outcomes.add(bool(patterns))
    assert outcomes == {False, True}


@pytest.mark.parametrize(
    ("rules", "folder", "expected"),
    [
        ({"kv/hr/*": "read", "kv/hr/+": "deny", "kv/hr/+/+": "deny"}, "kv/hr/", [("kv/hr/*", "read")]),
        ({"kv/+/*": "read", "kv/hr/*": "deny"}, "kv/hr/", []),
        ({"kv/hr/*": "read", "kv/hr/\ue000*": "deny"}, "kv/hr/", [("kv/hr/*", "read")]),
        ({"kv/*": "read", "kv/hr/*": "update"}, "kv/hr/", [("kv/hr/*", "update")]),
        ({"kv/hr": "read list"}, "kv/hr/", [("kv/hr/", "list")]),
        ({"+/+/+/": "list", "kv/+/+": "deny", "kv/+/b": "read"}, "kv/hr/", [("kv/hr/+/", "list"), ("kv/hr/b", "read")]),
        ({"kv/hr//a": "read"}, "kv/hr/", []),
        ({"kv/hr-eu/*": "read", "kv/HR/*": "read"}, "kv/hr/", []),
        ({"auth/approle/role/web/*": "update"}, "auth/approle/role/Web/", [("auth/approle/role/Web/*", "update")]),
        ({"auth/approle/role/Web": "read", "auth/approle/role/web": "deny"}, "auth/approle/", []),
        ({"sys/audit": "read"}, "sys/", []),
        ({"sys/audit": "read sudo"}, "sys/", [("sys/audit", "read sudo")]),
        ({"sys/auth/+": "update"}, "sys/auth/", [("sys/auth/+/", "update")]),
    ],
)
async def test_row_has_what_the_acl_still_allows_of_a_rule(node, rules, folder, expected):
    await node.request("update", "sys/auth/approle", type="approle")
    await store_policy(node.core.components, "p", "".join(rule(path, *names.split()) for path, names in rules.items()))
    await node.request("update", "identity/entity", name="ann", policies=["p"])
    rows = select_columns(await fetch_review(node, folder), "policy", "path", "capabilities")
    assert [row[1:] for row in rows if row[0] == "p"] == expected


@pytest.mark.parametrize(
    ("pattern", "expected"),
    [
        ("*", "kv/hr/*"),
        ("kv/h*", "kv/hr/*"),
        ("+/+/db", "kv/hr/db"),
        ("kv/{{identity.groups.names./hr.name}}/db", "kv/hr/db"),
        ("kv/x{{identity.entity.name}}/db", None),
        ("kv/hr-*", None),
        ("kv/h/*", None),
        ("k*/hr/db", None),
        ("kv", None),
    ],
)
def test_pattern_is_narrowed_to_the_folder(pattern, expected):
    assert narrow_pattern(pattern, "kv/hr/") == expected
