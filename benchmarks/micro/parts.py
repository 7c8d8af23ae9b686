"""Microbenchmarks of a single node's components."""

import hashlib
import hmac
import itertools
import json

import lmdb
import msgspec
from cryptography.hazmat.primitives.ciphers.aead import AESGCM

from benchmarks.micro.case import CaseContext, Work, case
from strongroom_cluster.journal import FileJournal
from strongroom_node import hcl
from strongroom_node.lease_index.index import LeaseIndex
from strongroom_node.policy.acl import compile_policies
from strongroom_node.policy.parse import parse_policy
from strongroom_node.sdk.request import Operation
from strongroom_storage.crypto.aead import AEAD
from strongroom_storage.crypto.frame import open_frame, seal_frame

KEY = bytes(range(32))
VALUE = KEY * 32  # 1 KiB
PATH = "kv/data/app/17"
POLICY = "".join(
    f'path "{mount}/data/app-{number}{end}" {{ capabilities = ["read", "list"] }}\n'
    for mount in ("kv", "team", "shared")
    for number, end in enumerate(["", "/*", "/+/x"] * 6)
)


# --- unavoidable library calls -----------------------------------------------------------------------


@case("AES-256-GCM: decrypt 1 KiB", is_floor=True)
def _(_context: CaseContext) -> Work:
    cipher, nonce = AESGCM(KEY), bytes(12)
    sealed = cipher.encrypt(nonce, VALUE, b"")
    return lambda: cipher.decrypt(nonce, sealed, b"")


@case("LMDB: read 1 KiB", is_floor=True)
def _(context: CaseContext) -> Work:
    environment = lmdb.open(str(context.folder), map_size=1 << 26)
    with environment.begin(write=True) as writer:
        for number in range(1000):
            writer.put(b"%d" % number, VALUE)
    get = environment.begin().get
    return lambda: get(b"500")


@case("JSON: decode and encode 1 KiB", is_floor=True)
def _(_context: CaseContext) -> Work:
    text = json.dumps({"data": {"value": "v" * 1024}}).encode()
    decode, encode = msgspec.json.Decoder().decode, msgspec.json.Encoder().encode
    return lambda: encode(decode(text))


@case("HMAC-SHA256 of a token", is_floor=True)
def _(_context: CaseContext) -> Work:
    return lambda: hmac.digest(KEY, b"hvs.abcdefghijklmnopqrstuvwx", hashlib.sha256)


# --- storage -----------------------------------------------------------------------------------------


@case("frame: encrypt 1 KiB")
def _(_context: CaseContext) -> Work:
    key = AEAD(KEY)
    return lambda: seal_frame(key, 1, b"a/path", VALUE)


@case("frame: decrypt 1 KiB")
def _(_context: CaseContext) -> Work:
    key = AEAD(KEY)
    frame = seal_frame(key, 1, b"a/path", VALUE)
    return lambda: open_frame(key, b"a/path", frame)


@case("barrier: read 1 KiB", budget_us=6)
async def _(context: CaseContext) -> Work:
    view = context.node.core.components.barrier.view("bench/")
    with view.transaction() as tx:
        tx.put("key", VALUE)
    await tx.commit()
    return lambda: view.get("key")


@case("barrier: a page of 100 names of 1,000", budget_us=5000)
async def _(context: CaseContext) -> Work:
    view = context.node.core.components.barrier.view("bench/")
    with view.transaction() as tx:
        for number in range(1000):
            tx.put(f"many/{number:04d}", b"")
    await tx.commit()
    return lambda: view.list_page("many", after="0500", limit=100)


@case("barrier: write 1 KiB, alone")
def _(context: CaseContext) -> Work:
    return _build_writer(context)


@case("barrier: write 1 KiB, 32 at once", budget_us=80, concurrency=32)
def _(context: CaseContext) -> Work:
    return _build_writer(context)


def _build_writer(context: CaseContext) -> Work:
    view = context.node.core.components.barrier.view("bench/")
    numbers = itertools.cycle(range(1000))

    async def write() -> None:
        with view.transaction() as tx:
            tx.put(f"written/{next(numbers)}", VALUE)
        await tx.commit()

    return write


@case("journal: append and sync 1 KiB")
def _(context: CaseContext) -> Work:
    journal = FileJournal(context.folder)
    indexes = itertools.count(1)

    def append() -> None:
        journal.append(next(indexes), 1, VALUE)
        journal.sync()

    return append


# --- the node ----------------------------------------------------------------------------------------


@case("HCL: parse a policy of 54 rules")
def _(_context: CaseContext) -> Work:
    return lambda: hcl.parse(POLICY)


@case("ACL: compile 54 rules")
def _(_context: CaseContext) -> Work:
    policy = parse_policy("bench", POLICY)
    return lambda: compile_policies([policy])


@case("ACL: decide by a wildcard of 54 rules")
def _(_context: CaseContext) -> Work:
    acl = compile_policies([parse_policy("bench", POLICY)])
    return lambda: acl.check(Operation.READ, "team/data/app-4/a/b")


@case("router: find mount and path")
def _(context: CaseContext) -> Work:
    router = context.node.core.components.router

    def find() -> object:
        route = router.find(PATH)
        return route.match(PATH[len(route.mount.path) :], Operation.READ)

    return find


@case("lease index: the next 100 of 1,000 to expire")
async def _(context: CaseContext) -> Work:
    index = LeaseIndex(context.node.core.components.barrier)
    with index.view.transaction() as tx:
        for number in range(1000):
            index.set_due(tx, f"kv/creds/{number}", 0.0, context.node.now() + 1e6 + number)
    await tx.commit()
    return lambda: index.list_due(100)


@case("pipeline: read a secret, without HTTP")
def _(context: CaseContext) -> Work:
    async def read() -> None:
        await context.node.request("read", PATH)

    return read


@case("pipeline: write a secret, without HTTP")
def _(context: CaseContext) -> Work:
    async def write() -> None:
        await context.node.request("update", PATH, data={"value": "v" * 1024})

    return write


@case("pipeline: encrypt 1 KiB, without HTTP")
def _(context: CaseContext) -> Work:
    plaintext = "A" * 1364 + "AA=="

    async def encrypt() -> None:
        await context.node.request("update", "transit/encrypt/bench", plaintext=plaintext)

    return encrypt
