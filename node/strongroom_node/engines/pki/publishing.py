"""When revocation lists are made, and where they are kept.

A list belongs to an authority: a name with its key, whatever certificates it has had. Its entries stand encoded in
parts, by the week in which their certificates end. A part only grows, and the list's head says how many bytes of each
belong to it: so the old list stays whole until the new head is there, and a new one needs few records.
"""

import asyncio
from collections.abc import Iterable
from typing import Final, NamedTuple

from strongroom_node.engines.pki import records
from strongroom_node.engines.pki.engine import CRL_SIGNING, OpenIssuer, PKIEngine
from strongroom_node.engines.pki.lists import ALGORITHMS, Signing, make_frame, opening, whole_list, whole_opening
from strongroom_node.engines.pki.records import Delta, ListHead
from strongroom_node.engines.pki.signing import Signer, SigningWay
from strongroom_node.sdk.durations import parse_duration
from strongroom_node.sdk.errors import BadRequest, Unavailable
from strongroom_storage.transaction import Transaction

LISTS: Final = "list/"
REVOKED: Final = "revoked/"
WEEK_SECONDS: Final = 7 * 24 * 3600
PART_BYTES_MAX: Final = 64 << 10
"""Of a part that may still grow: a revocation writes one anew."""

NEW_MAX: Final = 2_000
"""New entries that one list takes up: 30 ms of work in one transaction. More of them take several lists."""
WEEKS_MAX: Final = 64
"""Weeks of which one list takes up new entries: each may write a part anew, and a transaction has 8 MiB at most."""
DELTA_ENTRIES_MAX: Final = 15_000
"""A delta with more is no shorter than what it saves; a complete list is made then."""

_PARTS_A_TURN: Final = 8
"""Parts that are read before other requests have their turn: 0.5 ms."""
_CONFLICTS_MAX: Final = 10
NO_SIGNER: Final = (
    "Issuer equivalency set with associated keys lacked an issuer with CRL Signing KeyUsage; refusing to rebuild CRL "
    "for this group of issuers"
)


class Lister(NamedTuple):
    """Who signs the lists of an authority, and how."""

    signer: Signer
    way: SigningWay


def head_of(engine: PKIEngine, authority: str) -> ListHead | None:
    """The complete list of an authority, without its entries."""
    return engine.view.get_checked(f"{LISTS}{authority}/head", records.decode_head)


def delta_of(engine: PKIEngine, authority: str) -> Delta | None:
    """What was revoked since."""
    return engine.view.get_checked(f"{LISTS}{authority}/delta", records.decode_delta)


async def find_delta(engine: PKIEngine, authority: str) -> Delta | None:
    """Return a CA's delta CRL, or None if the CA has no CRL.

    Like Vault, we serve a signed, empty one while delta CRLs are disabled; `vault pki health-check` fails without it.
    It is signed on first use and cached, so that revocations do not pay for it.
    """
    if not authority:
        return None
    delta, head = delta_of(engine, authority), head_of(engine, authority)
    if delta is not None or head is None:
        return delta
    cached = engine.empty_deltas.get(authority)
    if cached is None or cached[0] != head:
        lister = find_lister(engine, authority)
        if lister is None:
            return None
        cached = engine.empty_deltas[authority] = head, await _sign_empty_delta(engine, lister, head)
    return cached[1]


def new_key(authority: str, ends: int, serial: str) -> str:
    """Where an entry stands until a complete list has it."""
    return f"{LISTS}{authority}/new/{max(0, ends) // WEEK_SECONDS:08x}/{serial}"


def put_new(tx: Transaction, authority: str, ends: int, serial: str, encoded: bytes) -> None:
    """Put an entry among those that the next list takes up."""
    tx.put(new_key(authority, ends, serial), encoded)


def pieces(engine: PKIEngine, authority: str, head: ListHead) -> Iterable[bytes]:
    """The bytes of a list, part by part."""
    yield head.opening
    if not head.is_disabled:
        for key, size in head.parts:
            yield _part(engine, authority, key)[:size]
    yield head.closing


def _part(engine: PKIEngine, authority: str, key: str) -> bytes:
    return engine.view.get(f"{LISTS}{authority}/part/{key}") or b""


def lister_of(engine: PKIEngine, name: str, usage: str) -> Lister:
    """An issuer that signs lists or OCSP answers. Raises BadRequest if it may not, or cannot."""
    issuer = engine.issuer(name)
    algorithm = issuer.stored.revocation_signature_algorithm
    return Lister(engine.signer(name, issuer, usage), SigningWay(*ALGORITHMS.get(algorithm, (256, False))))


def find_lister(engine: PKIEngine, authority: str, usage: str = CRL_SIGNING) -> Lister | None:
    """An issuer of an authority that may sign lists, the default one first."""
    known = engine.issuers()
    for name in sorted(known.names, key=lambda name: name != known.default):
        issuer = engine.issuer(name)
        if issuer.authority == authority and issuer.stored.key and usage in issuer.stored.usage:
            return lister_of(engine, name, usage)
    return None


def authorities(engine: PKIEngine) -> dict[str, OpenIssuer]:
    """Each authority of the mount that has a key here, with one of its issuers."""
    found = (engine.issuer(name) for name in engine.issuers().names)
    return {issuer.authority: issuer for issuer in found if issuer.stored.key}


# --- making lists


async def publish_missing(engine: PKIEngine) -> None:
    """Make the first list of each authority that has none: to be called when one has come, or has got its key."""
    for authority in authorities(engine):
        if head_of(engine, authority) is None and find_lister(engine, authority) is not None:
            await publish(engine, authority)


async def publish_with(engine: PKIEngine, authority: str, key: str) -> None:
    """Make a list that has a new entry. Those that wait together share one."""
    async with engine.publishing:
        if engine.view.index_of(key):
            await publish(engine, authority)


async def publish(engine: PKIEngine, authority: str) -> None:
    """Make a complete list, and a delta that says nothing yet. Raises BadRequest if nobody may sign it."""
    lister = find_lister(engine, authority)
    if lister is None:
        raise BadRequest(f"{NO_SIGNER}: {authority}")
    conflicts = 0
    while not (is_whole := await _publish(engine, authority, lister)):
        conflicts += is_whole is None
        if conflicts == _CONFLICTS_MAX:
            raise Unavailable("other revocation lists were made at the same time, again and again; try again later")


async def _publish(engine: PKIEngine, authority: str, lister: Lister) -> bool | None:
    """One try: whether the list took up all new entries, or None if another list was made meanwhile."""
    folder, config, now = f"{LISTS}{authority}/", engine.list_config(), engine.now()
    before = head_of(engine, authority)
    waiting = [] if config.disable else engine.view.walk(folder + "new", limit=NEW_MAX)
    taken = _of_first_weeks(waiting)
    changed, sizes = _grown(engine, authority, before, taken)
    over = _over(before) - {name.partition("/")[0] for name in taken}
    parts = tuple((key, size) for key, size in sorted(sizes.items()) if key.partition("/")[0] not in over)
    number = _next_number(engine, authority, before)
    ends = now + int(parse_duration(config.expiry))
    frame = await engine.run(lister.signer.private, make_frame, lister.signer, lister.way, number, (now, ends))
    length = 0 if config.disable else sum(size for _, size in parts)
    signing = Signing(lister.signer, lister.way)
    signing.update(opening(frame, length))
    for at, (key, size) in enumerate(() if config.disable else parts):
        signing.update((changed.get(key) or _part(engine, authority, key))[:size])
        if at % _PARTS_A_TURN == _PARTS_A_TURN - 1:
            await asyncio.sleep(0)
    signing.update(frame.after)
    signature = await engine.run(lister.signer.private, signing.sign)
    start, end = whole_opening(frame, length, signature)
    head = ListHead(
        number=number, made=now, ends=ends, opening=start, closing=end, parts=parts, is_disabled=config.disable
    )
    delta = await _sign_empty_delta(engine, lister, head) if config.enable_delta else None
    with engine.view.transaction() as tx:
        if tx.get_checked(folder + "head", records.decode_head) != before:
            return None
        for key, content in changed.items():
            tx.put(f"{folder}part/{key}", content)
        for key in taken:
            tx.delete(f"{folder}new/{key}")
        for key in sizes.keys() - dict(parts).keys():
            tx.delete(f"{folder}part/{key}")
        tx.put(folder + "head", records.encode(head))
        if delta is not None:
            tx.put(folder + "delta", records.encode(delta))
        else:
            tx.delete(folder + "delta")
    await tx.commit()
    return len(taken) == len(waiting) < NEW_MAX


def _of_first_weeks(names: list[str]) -> list[str]:
    """The new entries that one list takes up, of those that wait; they stand in the order of their weeks."""
    weeks = list(dict.fromkeys(name.partition("/")[0] for name in names))
    return names if len(weeks) <= WEEKS_MAX else [name for name in names if name < weeks[WEEKS_MAX]]


def _next_number(engine: PKIEngine, authority: str, head: ListHead | None) -> int:
    """Lists and deltas are counted together (RFC 5280, section 5.2.3)."""
    delta = delta_of(engine, authority)
    return 1 + max(0 if head is None else head.number, 0 if delta is None else delta.number)


def _over(head: ListHead | None) -> set[str]:
    """Weeks that were over when the last list was made.

    An entry stays until it was on a list that was made after its certificate had ended (RFC 5280, section 3.3). So a
    week that gets new entries stays once more.
    """
    if head is None or head.is_disabled:
        return set()
    weeks = {key.partition("/")[0] for key, _ in head.parts}
    return {week for week in weeks if (int(week, 16) + 1) * WEEK_SECONDS <= head.made}


def _grown(
    engine: PKIEngine, authority: str, head: ListHead | None, taken: list[str]
) -> tuple[dict[str, bytes], dict[str, int]]:
    """The parts that new entries change, and the size of every part."""
    sizes = {} if head is None else dict(head.parts)
    grown: dict[str, bytearray] = {}
    last: dict[str, int] = {}
    for key in sizes:
        week, _, number = key.partition("/")
        last[week] = max(last.get(week, 0), int(number, 16))
    for name in taken:
        week = name.partition("/")[0]
        key = f"{week}/{last.setdefault(week, 0):04x}"
        if sizes.get(key, 0) >= PART_BYTES_MAX:
            last[week] += 1
            key = f"{week}/{last[week]:04x}"
        if key not in grown:
            grown[key] = bytearray(_part(engine, authority, key)[: sizes.get(key, 0)])
        grown[key] += engine.view.get(f"{LISTS}{authority}/new/{name}") or b""
        sizes[key] = len(grown[key])
    return {key: bytes(content) for key, content in grown.items()}, sizes


async def publish_delta(engine: PKIEngine, authority: str) -> None:
    """Sign a delta CRL with the revocations since the complete CRL, or rebuild that one if there are too many."""
    async with engine.publishing:  # concurrent delta CRLs would get the same number
        folder, now = f"{LISTS}{authority}/", engine.now()
        head, lister = head_of(engine, authority), find_lister(engine, authority)
        names = engine.view.walk(folder + "new", limit=DELTA_ENTRIES_MAX)
        if head is None or lister is None or len(names) >= DELTA_ENTRIES_MAX:
            await publish(engine, authority)
            return
        number = _next_number(engine, authority, head)
        entries = tuple(engine.view.get(f"{folder}new/{name}") or b"" for name in names)
        validity = now, now + int(parse_duration(engine.list_config().expiry))
        delta = await engine.run(lister.signer.private, _sign_delta, lister, head.number, number, validity, entries)
        with engine.view.transaction() as tx:
            if tx.get_checked(folder + "head", records.decode_head) == head:
                tx.put(folder + "delta", records.encode(delta))
        await tx.commit()


async def _sign_empty_delta(engine: PKIEngine, lister: Lister, head: ListHead) -> Delta:
    """Sign the delta CRL that goes with a new complete CRL. Both have the same number (RFC 5280, section 5.2.3)."""
    validity = head.made, head.ends
    return await engine.run(lister.signer.private, _sign_delta, lister, head.number, head.number, validity, ())


def _sign_delta(lister: Lister, base: int, number: int, validity: tuple[int, int], entries: tuple[bytes, ...]) -> Delta:
    frame = make_frame(lister.signer, lister.way, number, validity, base)
    signed = whole_list(lister.signer, lister.way, frame, entries)
    return Delta(number=number, made=validity[0], ends=validity[1], list=signed)


async def keep_current(engine: PKIEngine) -> None:
    """Make anew what ends soon, and deltas that are due. Called about once a minute on the active node.

    Also lists that lack an entry whose request should have made them: its node stopped before that.
    """
    config, now = engine.list_config(), engine.now()
    grace = parse_duration(config.auto_rebuild_grace_period)
    expiry = parse_duration(config.expiry)
    for authority in authorities(engine):
        await asyncio.sleep(0)  # each CA looks at all issuers
        if find_lister(engine, authority) is None:
            continue
        head, delta = head_of(engine, authority), delta_of(engine, authority)
        is_by_time = config.auto_rebuild or config.disable
        lacks_some = not is_by_time and bool(engine.view.walk(f"{LISTS}{authority}/new", limit=1))
        if head is None or lacks_some or head.ends - now < min(grace, expiry / 2):
            await publish(engine, authority)
        elif config.enable_delta and (
            delta is None or now - delta.made >= parse_duration(config.delta_rebuild_interval)
        ):
            await publish_delta(engine, authority)
