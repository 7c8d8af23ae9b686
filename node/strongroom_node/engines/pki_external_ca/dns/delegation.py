"""Find where the TXT value of a challenge belongs, which a CNAME at `_acme-challenge` may move to another zone.

A name's own `rfc2136` provider is asked for the CNAME, because its key selects the public view. All other lookups use
the node's resolver. The end of the chain selects the provider, so no CNAME leads outside a provider's `identifiers`.
"""

import asyncio
import re
from collections.abc import Iterable
from contextlib import suppress
from typing import Final, NamedTuple

import dns.asyncresolver
import dns.exception
import dns.resolver
from dns.rdatatype import RdataType

from strongroom_node.engines.pki_external_ca.dns.client import DNSFailed
from strongroom_node.engines.pki_external_ca.dns.providers import DNSClients, find_provider, index_providers
from strongroom_node.engines.pki_external_ca.dns.rfc2136 import QUERY_TIMEOUT_SECONDS
from strongroom_node.engines.pki_external_ca.engine import ExternalCAEngine
from strongroom_node.engines.pki_external_ca.records import DNS_01, Role, build_challenge_name
from strongroom_node.sdk.names.hosts import HOST_CHARACTERS_MAX

CNAME_CHAIN_MAX: Final = 8
"""Maximum CNAMEs that are followed. A delegation has one or two, and a loop has no end."""

_TARGET: Final = re.compile(r"[a-z0-9_-]{1,63}(?:\.[a-z0-9_-]{1,63})*")
"""Excludes `*`, which would create a wildcard record, and an escaped dot, which would match another domain."""


class ChallengeLocation(NamedTuple):
    """The provider that writes a TXT value, or "" if the caller must, and the end of the CNAME chain, if any."""

    provider: str = ""
    target: str = ""


class ChallengeLocator:
    """The lookups of one step. With `ignores_resolver_failure`, a failed resolver counts as reporting no CNAME."""

    def __init__(self, engine: ExternalCAEngine, *, ignores_resolver_failure: bool = False) -> None:
        self._engine = engine
        self._providers = index_providers(engine.view)
        self._clients = DNSClients(engine)
        self._ignores_resolver_failure = ignores_resolver_failure
        self._has_resolver_failed = False

    async def locate(self, identifier: str) -> ChallengeLocation:
        """Follow the CNAMEs of a name's challenge. Raises DNSFailed."""
        name = build_challenge_name(identifier)
        location = ChallengeLocation(find_provider(self._providers, identifier))
        if not self._providers or len(name) > HOST_CHARACTERS_MAX:
            return location
        for _ in range(CNAME_CHAIN_MAX + 1):
            target = await self._find_cname(name, location.provider)
            if not target or await self._is_from_wildcard(name, location.provider, target):
                return location
            if not _TARGET.fullmatch(target):
                break
            name = target
            location = ChallengeLocation(find_provider(self._providers, identifier, target), target)
        return ChallengeLocation()

    async def _is_from_wildcard(self, name: str, provider: str, target: str) -> bool:
        """Return whether a CNAME comes from a wildcard record, which routes a domain's traffic and delegates nothing.

        Following it would write at the name of a production host, and prove names that no caller controls.
        """
        return await self._find_cname(f"*.{name.partition('.')[2]}".rstrip("."), provider) == target

    async def _find_cname(self, name: str, provider: str) -> str:
        if (target := await self._clients.find_cname(provider, name)) is not None:
            return target
        if self._has_resolver_failed:  # each further lookup could take a whole timeout
            return ""
        try:
            resolver = await self._engine.system.run_blocking(create_resolver)
            answer = await resolver.resolve(
                f"{name}.", RdataType.CNAME, raise_on_no_answer=False, lifetime=QUERY_TIMEOUT_SECONDS
            )
        except dns.resolver.NXDOMAIN:
            return ""
        except (dns.exception.DNSException, OSError, ValueError) as error:  # its text has the resolver's address
            if not self._ignores_resolver_failure:
                raise DNSFailed(f"the node's resolver failed to look up {name}: {type(error).__name__}") from None
            self._has_resolver_failed = True
            return ""
        return next((each.target.to_text(omit_final_dot=True).lower() for each in answer), "")


def create_resolver() -> dns.asyncresolver.Resolver:
    """Create a client of the name servers in `/etc/resolv.conf`."""
    return dns.asyncresolver.Resolver()


async def find_manual_identifier(engine: ExternalCAEngine, role: Role, identifiers: Iterable[str]) -> str:
    """Return a name whose challenge a caller must fulfill, or "". If a lookup fails, only an order can tell."""
    if DNS_01 not in role.allowed_challenge_types:
        return next(iter(identifiers))
    providers = index_providers(engine.view)
    locator = ChallengeLocator(engine)
    with suppress(DNSFailed, TimeoutError):
        async with asyncio.timeout(QUERY_TIMEOUT_SECONDS):  # a request may be waiting
            for identifier in identifiers:
                if not find_provider(providers, identifier) and not (await locator.locate(identifier)).provider:
                    return identifier
    return ""
