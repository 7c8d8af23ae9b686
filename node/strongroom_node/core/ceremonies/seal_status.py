"""The state of each of a cluster's seals as this node knows it, for `sys/seal-backend-status` and the metrics."""

from collections.abc import Collection, Mapping
from dataclasses import dataclass
from typing import Any

from strongroom_node.core.ceremonies.root_key_store import RootKeyStore
from strongroom_node.sdk.parsing.timestamps import format_rfc3339
from strongroom_node.seals.seal_set import list_members


@dataclass(frozen=True, slots=True)
class SealState:
    """One seal. `unhealthy_seconds` is None unless its checks fail. Only configured, enabled seals are checked."""

    name: str
    has_copy: bool
    unhealthy_seconds: float | None = None
    is_configured: bool = True
    is_disabled: bool = False

    @property
    def is_checked(self) -> bool:
        """Return whether this node uses the seal."""
        return self.is_configured and not self.is_disabled

    @property
    def is_healthy(self) -> bool:
        """Return whether the seal passed its latest check on this node."""
        return self.is_checked and self.unhealthy_seconds is None


def list_seal_states(
    key_store: RootKeyStore, unhealthy_seconds: Mapping[str, float], names_without_copy: Collection[str]
) -> list[SealState]:
    """Return the configured seals by priority, then those that only other nodes configure, then the disabled one."""
    stored = key_store.stored
    members = list_members(key_store.seal)
    copies = stored.list_copies() if stored.is_multiseal else ()
    if stored.is_multiseal:
        holders = [member.name for member in members if (copy := member.find_copy(copies)) and not copy.is_stale]
        holders = [name for name in holders if name not in names_without_copy]
    else:  # only one seal has a copy; of several with the stored type, it is the one that passes its checks
        holders = [member.name for member in members if stored.seal_type in {"", member.seal.kind}]
        holders = sorted(set(holders) - set(names_without_copy), key=lambda name: (name in unhealthy_seconds, name))
        holders = holders[:1] if key_store.active_seal is key_store.seal else []
    states = [SealState(member.name, member.name in holders, unhealthy_seconds.get(member.name)) for member in members]
    configured_copies = [member.find_copy(copies) for member in members]
    states += [
        SealState(copy.name, not copy.is_stale, is_configured=False) for copy in copies if copy not in configured_copies
    ]
    if key_store.old_seal is not None:
        states.append(SealState(list_members(key_store.old_seal)[0].name, has_copy=False, is_disabled=True))
    return states


def is_fully_wrapped(states: Collection[SealState]) -> bool:
    """Return whether every seal that is not disabled has a copy of the current root key."""
    return all(state.has_copy for state in states if not state.is_disabled)


def build_backend_status(states: Collection[SealState], now: float) -> dict[str, Any]:
    """Return the body of `sys/seal-backend-status`, which is unauthenticated. `now` is Unix time."""

    def build_since_field(seconds: float | None) -> dict[str, str]:
        return {} if seconds is None else {"unhealthy_since": format_rfc3339(now - seconds)}

    outages = [state.unhealthy_seconds for state in states if state.unhealthy_seconds is not None]
    backends = [
        {
            "name": state.name,
            "configured": state.is_configured,
            "disabled": state.is_disabled,
            "healthy": state.is_healthy,
            **build_since_field(state.unhealthy_seconds),
        }
        for state in states
    ]
    return {
        "healthy": not outages,
        **build_since_field(max(outages, default=None)),
        "backends": backends,
        "fully_wrapped": is_fully_wrapped(states),
    }
