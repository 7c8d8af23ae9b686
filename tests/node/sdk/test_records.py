"""Records: each declared kind as clients use it, and the guarantees of `on_change` and `change`."""

from dataclasses import replace
from types import SimpleNamespace

import msgspec
import pytest
from support.harness.clocks import FakeClock
from support.harness.mounted import Mounted, build_mount, open_memory
from support.suites.record_suite import EXAMPLES, NAMES, check_records, record_paths

from strongroom_node.auth import registry as auth
from strongroom_node.engines import registry as engines
from strongroom_node.engines.identity import declare_identity_engine
from strongroom_node.identity.store import IdentityStore
from strongroom_node.sdk.engine import Engine, EngineType
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.fields import Int, StringList, Text
from strongroom_node.sdk.records import Records, apply_request_fields
from strongroom_node.tokens import engine as tokens
from strongroom_node.tokens.ttl import TTLLimits

SECRETS = [f"secrets/{name}" if name in auth.BUILTIN else name for name in engines.BUILTIN]
"""Names of the secrets engines; some have the name of an auth method."""


def load_type(name, identity=None):
    if name == "identity":
        return declare_identity_engine(identity, {}.get, list)
    if name == "token":
        return replace(tokens.ENGINE, create=_token_engine)
    return engines.load_engine_type(name.removeprefix("secrets/")) if name in SECRETS else auth.load_auth_method(name)


def _token_engine(context):
    limits = SimpleNamespace(get_mount_ttl_limits=lambda _path: TTLLimits(60.0, 60.0))
    return tokens.TokenEngine(context, SimpleNamespace(view=context.view), limits)


@pytest.fixture
async def mount():
    stores = []

    async def mounted(kind):
        clock = FakeClock()
        store = await open_memory(clock)
        stores.append(store)
        if isinstance(kind, str):
            kind = load_type(kind, IdentityStore(store.barrier, clock))
        return Mounted(store, kind, build_mount(kind.name, is_auth=kind.is_auth), clock)

    yield mounted
    for store in stores:
        await store.close()


def test_every_record_type_has_an_example_for_the_shared_suite():
    names = ("identity", "token", *SECRETS, *auth.BUILTIN)
    declared = {name: {path.pattern for path in record_paths(load_type(name).paths)} for name in names}
    assert {name: patterns for name, patterns in declared.items() if patterns} == {
        name: set(examples) for name, examples in EXAMPLES.items()
    }


@pytest.mark.parametrize(
    ("name", "pattern"),
    [(name, pattern) for name, kinds in EXAMPLES.items() for pattern in kinds if isinstance(kinds[pattern], dict)],
)
async def test_each_record_type_passes_the_shared_test_suite(mount, name, pattern):
    mounted = await mount(name)
    path = next(path for path in record_paths(mounted.table.paths) if path.pattern == pattern)
    await check_records(mounted, path, EXAMPLES[name][pattern])
    if path.setting:
        await _check_written_back(mounted, path, EXAMPLES[name][pattern])


async def _check_written_back(mounted, path, example):
    """Assert that a read can be written back. A path without that property must declare `setting=False`."""
    prefix, brace, _ = path.pattern.partition("{")
    relative = prefix + NAMES.get(path.pattern, ("a",))[0] if brace else path.pattern
    await mounted.request("update", relative, example)
    data = await mounted.body("read", relative)
    assert data.keys() <= path.response_fields.keys(), "declare the others as its `response_fields`"
    await mounted.request("update", relative, data)
    assert await mounted.body("read", relative) == data


class Shelf(msgspec.Struct, frozen=True):
    books: tuple[str, ...] = ()
    width: int = 0


def _record_width(tx, key, before, after):
    """Store each shelf's width under a second key, and reject the deletion of a shelf with books."""
    if after is None and before.books:
        raise BadRequest("the shelf is not empty")
    tx.put(f"width/{key}", b"gone" if after is None else b"%d" % after.width)


def _update_shelf(before, request):
    shelf = apply_request_fields(before or Shelf(), request)
    if shelf.width < 0:
        raise BadRequest("width cannot be negative")
    return shelf


SHELVES = Records("shelf/", Shelf, on_change=_record_width, count_max=3)
LIBRARY = EngineType(
    name="library",
    summary="",
    create=Engine,
    paths=SHELVES.paths(
        "shelves/{name}",
        fields={"name": Text(), "books": StringList(), "width": Int()},
        describe=msgspec.structs.asdict,
        build_record=_update_shelf,
        help="Manage shelves.",
    ),
)


async def test_write_keeps_omitted_fields(mount):
    library = await mount(LIBRARY)
    await library.request("update", "shelves/a", {"books": "x,y", "width": 3})
    await library.request("update", "shelves/a", {"width": 4})
    assert await library.body("read", "shelves/a") == {"books": ["x", "y"], "width": 4}
    assert SHELVES.get(library.view, "a") == Shelf(("x", "y"), 4)


async def test_on_change_hook_commits_atomically_with_the_record(mount):
    library = await mount(LIBRARY)
    await library.request("update", "shelves/a", {"books": "x", "width": 3})
    with pytest.raises(BadRequest, match="negative"):
        await library.request("update", "shelves/a", {"width": -1})
    assert library.view.get("width/a") == b"3"
    with pytest.raises(BadRequest, match="not empty"):
        await library.request("delete", "shelves/a")
    await library.request("update", "shelves/a", {"books": []})
    await library.request("delete", "shelves/a")
    assert (library.view.get("shelf/a"), library.view.get("width/a")) == (None, b"gone")
    await library.request("delete", "shelves/b")
    assert library.view.get("width/b") is None, "nothing changed there"


async def test_record_count_is_limited(mount):
    library = await mount(LIBRARY)
    for name in "abc":
        await library.request("update", f"shelves/{name}", {"width": 1})
    with pytest.raises(BadRequest, match="the limit of 3 entries per mount"):
        await library.request("update", "shelves/d", {"width": 1})
    await library.request("update", "shelves/c", {"width": 2})
    await library.request("delete", "shelves/a")
    await library.request("update", "shelves/d", {"width": 1})
