"""Build the chain from each issuer to its root. No I/O."""

from collections.abc import Mapping
from typing import Final

from strongroom_node.engines.pki.x509.certificate import ParsedCertificate
from strongroom_node.engines.pki.x509.subjects import DistinguishedName

CHAIN_LENGTH_MAX: Final = 16
"""Maximum number of certificates in a chain. No known verifier accepts a longer one."""

SignatureChecks = dict[tuple[str, str], bool]
"""Results of signature checks, by the ids of the child and of the possible parent."""


def find_chains(
    issuers: Mapping[str, ParsedCertificate],
    previous_chains: Mapping[str, tuple[str, ...]] | None = None,
    signature_checks: SignatureChecks | None = None,
) -> dict[str, tuple[str, ...]]:
    """Return for each issuer the ids from the issuer itself up to its most distant ancestor.

    A cross-signed CA gives its children several possible parents: a self-signed one is preferred, then the one that
    expires last. `previous_chains` is this function's result from before issuers were added or removed. It shows
    which signatures were verified, so an issuer whose parent still exists is only verified against the new issuers.
    `signature_checks` is a cache that this function reads and fills.
    """
    previous_chains = previous_chains or {}
    results = {} if signature_checks is None else signature_checks

    def verify(child: str, parent: str) -> bool:
        if (child, parent) not in results:
            results[child, parent] = issuers[child].is_signed_by(issuers[parent])
        return results[child, parent]

    by_subject: dict[DistinguishedName, list[str]] = {}
    for issuer_id in sorted(issuers, key=lambda issuer_id: _rank_issuer(issuers[issuer_id]))[::-1]:
        by_subject.setdefault(issuers[issuer_id].subject, []).append(issuer_id)
    parents: dict[str, str | None] = {}
    for issuer_id, certificate in issuers.items():
        if certificate.issuer == certificate.subject:
            continue
        parent = next(iter(previous_chains.get(issuer_id, ())[1:]), None)
        candidates = by_subject.get(certificate.issuer, [])
        if issuer_id in previous_chains and (parent is None or parent in issuers):
            candidates = [other for other in candidates if other == parent or other not in previous_chains]
        parents[issuer_id] = next((other for other in candidates if other == parent or verify(issuer_id, other)), None)
    return {issuer_id: _follow_parents(issuer_id, parents) for issuer_id in issuers}


def _rank_issuer(certificate: ParsedCertificate) -> tuple[bool, float]:
    return certificate.subject == certificate.issuer, certificate.not_valid_after_utc.timestamp()


def _follow_parents(issuer_id: str, parents: Mapping[str, str | None]) -> tuple[str, ...]:
    chain = [issuer_id]
    while len(chain) < CHAIN_LENGTH_MAX and (parent := parents.get(chain[-1])) is not None and parent not in chain:
        chain.append(parent)
    return tuple(chain)
