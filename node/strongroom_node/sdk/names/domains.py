"""Compare a name with the `allowed_domains` of a role that issues or orders certificates. No I/O."""

from collections.abc import Iterator
from typing import NamedTuple

from strongroom_node.sdk.memo import memoize
from strongroom_node.sdk.names.hosts import HOST_CHARACTERS_MAX, ParsedName
from strongroom_node.sdk.parsing.globs import GlobIndex


class DomainMatch(NamedTuple):
    """The ways in which a name matches the allowed domains. The role decides which of them count."""

    is_bare: bool
    """Whether the name, or the domain of an email address, is itself in the list."""
    parent: str
    """The nearest domain that the name is a subdomain of, or ""."""
    glob: str | None


def match_domains(allowed_domains: tuple[str, ...], name: ParsedName) -> DomainMatch:
    """Match a name, ignoring case. Templates must already be expanded."""
    domains, globs = _index_domains(allowed_domains)
    text = name.text.lower()
    parent = next(filter(domains.__contains__, _iter_parent_domains(name)), "")
    return DomainMatch(text in domains or name.mail_domain in domains, parent, globs.find(text))


@memoize
def _index_domains(allowed_domains: tuple[str, ...]) -> tuple[frozenset[str], GlobIndex]:
    domains = [domain.lower() for domain in allowed_domains if domain]
    return frozenset(domains), GlobIndex(domain for domain in domains if "*" in domain)


def _iter_parent_domains(name: ParsedName) -> Iterator[str]:
    """Yield the domains that a name is a subdomain of, up to the length of a valid host name."""
    if name.wildcard:
        yield name.host
    parent = name.host[-HOST_CHARACTERS_MAX - 1 :]
    while parent := parent.partition(".")[2]:
        yield parent
