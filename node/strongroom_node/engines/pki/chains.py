"""Build the chain from each issuer to its root. Pure."""

from collections.abc import Mapping
from typing import Final

from strongroom_node.engines.pki.x509.certificate import ParsedCertificate
from strongroom_node.engines.pki.x509.subjects import DistinguishedName

CHAIN_LENGTH_MAX: Final = 16
"""No known verifier accepts a longer chain."""

SignatureChecks = dict[tuple[str, str], bool]
"""Results of signature checks, by the ids of the child and of the possible parent."""


def find_chains(
    issuers: Mapping[str, ParsedCertificate],
    previous: Mapping[str, tuple[str, ...]] | None = None,
    verified: SignatureChecks | None = None,
) -> dict[str, tuple[str, ...]]:
    """Return for each issuer the ids from the issuer itself up to its most distant ancestor.

    A cross-signed CA gives its children several possible parents: a self-signed one is preferred, then the one that
    expires last. `previous` has the chains from before issuers were added or removed. They record which signatures
    were verified, so an issuer whose parent is still there is only verified against the new issuers.
    `verified` is a cache that this function reads and fills.
    """
    previous = previous or {}
    results = {} if verified is None else verified

    def verify(child: str, parent: str) -> bool:
        if (child, parent) not in results:
            results[child, parent] = issuers[child].is_signed_by(issuers[parent])
        return results[child, parent]

    by_subject: dict[DistinguishedName, list[str]] = {}
    for name in sorted(issuers, key=lambda name: _rank_issuer(issuers[name]))[::-1]:
        by_subject.setdefault(issuers[name].subject, []).append(name)
    parents: dict[str, str | None] = {}
    for name, certificate in issuers.items():
        if certificate.issuer == certificate.subject:
            continue
        parent = next(iter(previous.get(name, ())[1:]), None)
        candidates = by_subject.get(certificate.issuer, [])
        if name in previous and (parent is None or parent in issuers):
            candidates = [other for other in candidates if other == parent or other not in previous]
        parents[name] = next((other for other in candidates if other == parent or verify(name, other)), None)
    return {name: _follow_parents(name, parents) for name in issuers}


def _rank_issuer(certificate: ParsedCertificate) -> tuple[bool, float]:
    return certificate.subject == certificate.issuer, certificate.not_valid_after_utc.timestamp()


def _follow_parents(name: str, parents: Mapping[str, str | None]) -> tuple[str, ...]:
    chain = [name]
    while len(chain) < CHAIN_LENGTH_MAX and (parent := parents.get(chain[-1])) is not None and parent not in chain:
        chain.append(parent)
    return tuple(chain)
