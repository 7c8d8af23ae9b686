"""Fuzzing: any request either succeeds or raises a request error."""

import asyncio
import base64
import json
from contextlib import suppress
from functools import cache

import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st
from support.harness.clocks import FakeClock
from support.harness.mounted import build_mount, open_memory
from support.harness.transit import Transit

from strongroom_node.engines.transit import ENGINE, versions, wrapping
from strongroom_node.engines.transit.key_types import KEY_TYPES
from strongroom_node.sdk.errors import RequestError
from strongroom_storage.errors import InputRefused

pytestmark = pytest.mark.integration

KEYS = ("aes256-gcm96", "derived", "ed25519", "ecdsa-p256", "rsa-2048", "hmac")
WORDS = st.sampled_from(
    [
        *KEYS,
        "",
        "none",
        "aGk=",
        "vault:v1:aGk=",
        "vault:v1:MAYCAQECAQE=",
        "plaintext",
        "sha2-512",
        "pkcs1v15",
        "jws",
        "hash",
        "latest",
        "signing-key",
        "public-key",
        "encryption-key",
        "1",
        "-1",
        "2h",
        "hex",
    ]
)
VALUES = st.one_of(
    WORDS,
    st.text(max_size=8),
    st.integers(-2, 3),
    st.integers(),
    st.booleans(),
    st.floats(),
    st.none(),
    st.lists(
        st.dictionaries(st.sampled_from(["plaintext", "ciphertext", "input", "signature", "hmac", "context"]), WORDS)
    ),
    st.lists(WORDS, max_size=2),
    st.dictionaries(WORDS, WORDS, max_size=2),
)
OPERATIONS = ("read", "update", "delete", "list")


@cache
def generate_wrapping_key():
    return versions.encode(versions.generate_key_material(KEY_TYPES["rsa-2048"], 0))


async def create_keys(transit):
    for name in KEYS:
        await transit.key(
            name,
            type={"derived": "aes256-gcm96"}.get(name, name),
            derived=name == "derived",
            exportable=True,
            allow_plaintext_backup=True,
            **({"key_size": 32} if name == "hmac" else {}),
        )
    with transit.view.transaction() as tx:
        tx.put(wrapping.WRAPPING_KEY, generate_wrapping_key())
    await tx.commit()


def requests_for(path):
    """Return a strategy for requests to one path, with its captures filled and any of its fields."""
    names = [name for name in path.all_fields if name not in path.captures and name != "type"]
    return st.tuples(
        st.just(path.pattern),
        st.sampled_from([operation for operation in OPERATIONS if getattr(path, operation) is not None]),
        st.fixed_dictionaries({name: WORDS.filter(bool) for name in path.captures}),
        st.dictionaries(st.sampled_from(names), VALUES, max_size=5) if names else st.just({}),
    )


REQUESTS = st.lists(st.one_of(*(requests_for(path) for path in ENGINE.paths)), min_size=1, max_size=12)


@settings(max_examples=40, deadline=None, suppress_health_check=[HealthCheck.too_slow])
@given(REQUESTS)
def test_arbitrary_requests_raise_only_request_errors(requests):
    async def test():
        clock = FakeClock()
        store = await open_memory(clock)
        transit = Transit(store, ENGINE, build_mount("transit"), clock)
        await create_keys(transit)
        for pattern, operation, captured, fields in requests:
            with suppress(RequestError, InputRefused):
                await transit.body(operation, pattern.format(**captured), fields)
        clock.advance(1e6)
        await ENGINE.periodic(transit.engine)
        await store.close()

    asyncio.run(test())


SHAPES = {
    "aes256-gcm96": {},
    "xchacha20-poly1305": {"derived": True},
    "aes128-gcm96": {"derived": True, "convergent_encryption": True},
    "ed25519": {},
    "ecdsa-p256": {},
    "rsa-2048": {},
    "hmac": {"key_size": 32},
}
CHANGES = (None, True, False, 0, 1, 2, -1, 6, 1 << 70, 0.5, "", "1", "AAAA", "%", [], ["AAAA"], {}, {"1": {}}, "gone")


def walk_paths(document, before=()):
    """Yield the path of every value in a JSON document."""
    entries = document.items() if isinstance(document, dict) else enumerate(document)
    for name, value in entries:
        yield (*before, name)
        if isinstance(value, (dict, list)):
            yield from walk_paths(value, (*before, name))


def replace_value(document, path, value):
    """Return a copy of the document with the value at `path` replaced or deleted."""
    document = json.loads(json.dumps(document))
    parent = document
    for name in path[:-1]:
        parent = parent[name]
    if value == "gone":
        del parent[path[-1]]
    else:
        parent[path[-1]] = value
    return document


@cache
def create_backups():
    """Return a backup with two versions for each key shape."""

    async def create():
        clock = FakeClock()
        store = await open_memory(clock)
        transit = Transit(store, ENGINE, build_mount("transit"), clock)
        by_type = {}
        for kind, shape in SHAPES.items():
            await transit.key("k", type=kind, exportable=True, allow_plaintext_backup=True, **shape)
            await transit.post("keys/k/rotate")
            await transit.post("keys/k/config", deletion_allowed=True)
            by_type[kind] = json.loads(base64.b64decode((await transit.get("backup/k"))["backup"]))
            await transit.request("delete", "keys/k")
        await store.close()
        return by_type

    return asyncio.run(create())


USES = (
    ("read", "keys/k", {}),
    ("update", "encrypt/k", {"plaintext": "aGk=", "context": "YQ=="}),
    ("update", "encrypt/k", {"plaintext": "aGk=", "context": "YQ==", "key_version": 1}),
    ("update", "sign/k", {"input": "aGk=", "context": "YQ=="}),
    ("update", "hmac/k", {"input": "aGk="}),
    ("update", "keys/k/rotate", {}),
    ("read", "export/hmac-key/k", {}),
    ("read", "export/signing-key/k", {}),
    ("read", "export/encryption-key/k", {}),
    ("read", "export/certificate-chain/k", {}),
    ("read", "backup/k", {}),
    ("update", "keys/k/csr", {}),
    ("update", "keys/k/config", {"deletion_allowed": True}),
    ("delete", "keys/k", {}),
)


async def restore_and_use(document):
    """Restore a backup and, if that succeeds, use the key in every way."""
    clock = FakeClock()
    store = await open_memory(clock)
    transit = Transit(store, ENGINE, build_mount("transit"), clock)
    text = base64.b64encode(json.dumps(document).encode()).decode()
    with suppress(RequestError, InputRefused):
        await transit.request("update", "restore/k", {"backup": text})
        for operation, path, fields in USES:
            with suppress(RequestError, InputRefused):
                await transit.body(operation, path, fields)
        assert not transit.view.walk("")
    await store.close()


@settings(max_examples=100, deadline=None, suppress_health_check=[HealthCheck.too_slow])
@given(st.data())
def test_mutated_backup_raises_only_request_errors(data):
    document = create_backups()[data.draw(st.sampled_from(sorted(SHAPES)))]
    for _ in range(data.draw(st.integers(1, 3))):
        if paths := list(walk_paths(document)):
            document = replace_value(document, data.draw(st.sampled_from(paths)), data.draw(st.sampled_from(CHANGES)))
    asyncio.run(restore_and_use(document))
