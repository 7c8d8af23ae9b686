"""Count the root namespace's secrets and aliases by mount, and its tokens by auth method, policy and TTL."""

import asyncio
import math
from collections import Counter
from collections.abc import AsyncIterator, Mapping
from typing import Final

from strongroom_node.engines.kv.catalog import SECRET_KEY_PREFIXES, is_kv_mount
from strongroom_node.expiration.key_scan import count_keys, iter_key_pages
from strongroom_node.identity.keys import ALIAS_NAME
from strongroom_node.lease_index.lease import DECODE_ERRORS
from strongroom_node.sdk.mount import Mount
from strongroom_node.sdk.token import TokenEntry
from strongroom_node.telemetry.metrics import MetricReading, choose_ttl_bucket
from strongroom_node.telemetry.series import Labels
from strongroom_node.tokens.keys import TOKEN_ID_PREFIX
from strongroom_node.tokens.record import decode_entry
from strongroom_storage.scope import Scope

TOKEN_PAGE_SIZE: Final = 32
"""Tokens that are decrypted without yielding. Each costs several times as much as listing a key."""

COUNTED_POLICIES_MAX: Final = 10_000
"""Bounds the memory of a scan, because a token can name policies that do not exist. 20 times the default of series."""


async def scan_breakdown(scope: Scope, mounts: Mapping[str, Mount], series_max: int) -> list[MetricReading]:
    """Return each gauge's `series_max` largest series, as Vault does. Raises StorageError."""
    gauges = await _count_by_mount(scope, mounts) | await _count_tokens(scope, mounts)
    return [
        MetricReading(name, count, (*labels, ("namespace", "root")))
        for name, counts in gauges.items()
        for labels, count in counts.most_common(series_max)
    ]


async def _count_by_mount(scope: Scope, mounts: Mapping[str, Mount]) -> dict[str, Counter[Labels]]:
    secrets: Counter[Labels] = Counter()
    aliases: Counter[Labels] = Counter()
    for mount in list(mounts.values()):
        mount_label = ("mount_point", mount.path)
        if is_kv_mount(mount):
            for prefix in SECRET_KEY_PREFIXES:
                secrets[(mount_label,)] += await count_keys(scope.view(mount.storage_prefix), prefix)
        elif mount.is_auth and (count := await count_keys(scope.view("identity/"), ALIAS_NAME + mount.accessor)):
            aliases[("auth_method", mount.type), mount_label] = count
        await asyncio.sleep(0)  # counting a single page does not yield
    return {"secret.kv.count": secrets, "identity.entity.alias.count": aliases}


async def _count_tokens(scope: Scope, mounts: Mapping[str, Mount]) -> dict[str, Counter[Labels]]:
    methods: Counter[Labels] = Counter()
    policies: Counter[Labels] = Counter()
    ttls: Counter[Labels] = Counter()
    async for entry in _iter_tokens(scope):
        methods[(("auth_method", _find_mount_type(mounts, entry.path)),)] += 1
        ttls[(("creation_ttl", choose_ttl_bucket(entry.creation_ttl or math.inf)),)] += 1
        for policy in entry.policies:
            labels = (("policy", policy),)
            if len(policies) < COUNTED_POLICIES_MAX or labels in policies:
                policies[labels] += 1
    return {"token.count.by_auth": methods, "token.count.by_policy": policies, "token.count.by_ttl": ttls}


async def _iter_tokens(scope: Scope) -> AsyncIterator[TokenEntry]:
    """Yield the readable tokens. The reads bypass the cache, so that they do not evict the tokens in use."""
    view = scope.view(TOKEN_ID_PREFIX)
    async for keys in iter_key_pages(view, "", page_size=TOKEN_PAGE_SIZE):
        for key in keys:
            try:
                yield decode_entry(view.get(key) or b"")
            except DECODE_ERRORS:
                continue


def _find_mount_type(mounts: Mapping[str, Mount], path: str) -> str:
    end = 0
    while end := path.find("/", end) + 1:
        if mount := mounts.get(path[:end]):
            return mount.type
    return "unknown"
