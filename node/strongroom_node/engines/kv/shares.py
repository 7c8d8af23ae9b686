"""Withdraw the share links to values that are erased.

A link records its secret's ID, which a move within the mount keeps, and its creation time, which every move keeps. A
copy keeps that time too, so erasing one in another mount also withdraws the earlier links to its original.
A link of KV v1 or of release 0.10.0 records only a path, so it is withdrawn as soon as its secret gets another one.
"""

from collections import defaultdict
from collections.abc import Callable, Container, Iterable
from itertools import chain

from strongroom_node.engines.kv.engine import KVEngine
from strongroom_node.engines.kv.record import SecretMetadata
from strongroom_node.sdk.concurrency.pacing import iter_time_sliced
from strongroom_node.sdk.system import ShareSource

type ErasedSecret = tuple[str, SecretMetadata, int]
"""A secret's last path, its record, and the time in microseconds until which it was at that path."""


async def withdraw_shares(
    engine: KVEngine, erased: Iterable[ErasedSecret], version_numbers: Container[int] | None = None
) -> None:
    """Withdraw the links to KV v2 secrets, or only those to some of their versions. Those of a namesake stay."""
    by_creation: defaultdict[int, list[ErasedSecret]] = defaultdict(list)
    async for path, secret, until in iter_time_sliced(erased):
        by_creation[secret.created].append((path, secret, until))
    matches_by_path = await _load_path_filter(chain.from_iterable(by_creation.values()))

    def is_erased(link: ShareSource) -> bool:
        if not link.secret_created:  # it may be to any version
            return matches_by_path(link)
        if version_numbers is not None and link.version not in version_numbers:
            return False
        return any(
            link.secret_id == secret.id or link.path == f"data/{path}"
            if link.path
            else link.shared_at < secret.at_path_since
            for path, secret, _ in by_creation.get(link.secret_created, ())
        )

    await _withdraw(engine, is_erased)


async def withdraw_path_only_shares(engine: KVEngine, leaving: Iterable[ErasedSecret]) -> None:
    """Withdraw the links that would lose track of secrets that are about to get another path."""
    matches_by_path = await _load_path_filter(leaving)
    await _withdraw(engine, lambda link: not link.secret_created and matches_by_path(link))


async def withdraw_unversioned_shares(engine: KVEngine, path: str) -> None:
    """Withdraw the links to a KV v1 secret."""
    await _withdraw(engine, lambda link: link.path == path)


async def _load_path_filter(secrets: Iterable[ErasedSecret]) -> Callable[[ShareSource], bool]:
    """Return a test for the links that were created at the path of one of these secrets during its life."""
    periods_by_path: defaultdict[str, list[range]] = defaultdict(list)
    async for path, secret, until in iter_time_sliced(secrets):
        periods_by_path[f"data/{path}"].append(range(secret.created, until + 1))
        periods_by_path[path].append(range(secret.created + 1))  # in KV v1, until the upgrade created its record
    return lambda link: any(link.shared_at in period for period in periods_by_path.get(link.path, ()))


async def _withdraw(engine: KVEngine, is_erased: Callable[[ShareSource], bool]) -> None:
    await engine.system._withdraw_shares(is_erased)  # noqa: SLF001  -- not part of the plugin API
