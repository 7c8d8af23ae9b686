"""A person is listed for a folder exactly if their own token has access there, under generated policies and groups."""

import random
import time
from itertools import product

import pytest
from joserfc import jwt
from support.fakes.kubernetes import public_pem, signing_key
from support.harness.node import store_policy
from support.harness.usage import fetch_review, rule, select_columns, send

from strongroom_node.policy.patterns.matching import is_match
from strongroom_node.policy.samples import narrow_pattern

PEOPLE = {"a": ["g0"], "b": ["g1"], "c+": ["g0", "g2"], "d": []}
"""Each person's external groups. The name `c+` is unsafe in a template."""
SEGMENTS = ("a", "b", "+", "+", "{{identity.entity.name}}")
NAMES = ("a", "b", "d", "ax", "x")
"""The names that rules can have, one that only `a*` matches, and one that only wildcards match."""
CAPABILITIES = (["read"], ["list"], ["read", "list"], ["update"], ["deny"], ["deny"])
POLICIES = ("p0", "p1", "p2", "p3")


async def log_in_people(node):
    """Nest the external groups in two levels of groups with policies, and return each person's token."""
    await node.request("update", "sys/mounts/kv", type="kv")
    await node.request("update", "sys/auth/jwt", type="jwt")
    await node.request("update", "auth/jwt/config", jwt_validation_pubkeys=[public_pem("issuer")])
    role = {"role_type": "jwt", "user_claim": "sub", "groups_claim": "groups", "bound_audiences": ["test"]}
    await node.request("update", "auth/jwt/role/people", **role)
    accessor = node.core.components.mounts.get("auth/jwt/").accessor
    ids = []
    for name, policies in (("g0", ["p0"]), ("g1", []), ("g2", ["p1"])):
        ids.append(
            (await node.request("update", "identity/group", name=name, type="external", policies=policies)).data["id"]
        )
        await node.request("update", "identity/group-alias", name=name, mount_accessor=accessor, canonical_id=ids[-1])
    inner = await node.request("update", "identity/group", name="inner", policies=["p2"], member_group_ids=ids[1:])
    await node.request(
        "update", "identity/group", name="outer", policies=["p3"], member_group_ids=[inner.data["id"], ids[0]]
    )
    tokens = {}
    for name, groups in PEOPLE.items():
        entity = await node.request("update", "identity/entity", name=name, policies=["p1"] if name == "d" else [])
        alias = {"name": name, "mount_accessor": accessor, "canonical_id": entity.data["id"]}
        await node.request("update", "identity/entity-alias", **alias)
        claims = {"sub": name, "groups": groups, "aud": "test", "iat": int(node.time), "exp": int(time.time()) + 600}
        signed = jwt.encode({"alg": "RS256"}, claims, signing_key("issuer"))
        tokens[name] = (await node.request("update", "auth/jwt/login", "", role="people", jwt=signed)).auth.client_token
    return tokens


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
async def test_person_is_listed_for_a_folder_exactly_if_their_own_token_has_access_there(node, seeds):
    tokens = await log_in_people(node)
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
