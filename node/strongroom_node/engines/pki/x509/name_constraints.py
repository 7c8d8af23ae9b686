"""Build, combine and evaluate name constraints (RFC 5280, section 4.2.1.10). No I/O."""

import re
import sys
from collections.abc import Iterable, Mapping, Sequence
from ipaddress import ip_network
from typing import Any, Final, NamedTuple

from cryptography.x509.oid import ExtensionOID

from strongroom_node.engines.pki.x509 import der
from strongroom_node.engines.pki.x509.extensions import (
    DNS,
    EMAIL,
    EXCLUDED_SUBTREES,
    IP,
    PERMITTED_SUBTREES,
    URI,
    GeneralName,
    NameConstraints,
    ParsedExtensions,
    decode_name_constraints,
)
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.fields import Field, StringList
from strongroom_node.sdk.names.hosts import is_mailbox, parse_ip_address

SUBTREES_MAX: Final = 1000
"""Maximum total number of items in a request's `permitted_*` and `excluded_*` fields."""
_COMPARISONS_MAX: Final = 2500
"""Maximum number of pairs of permitted subtrees to intersect. That many take about five milliseconds."""

_NAME_TYPES: Final = {
    "dns_domains": (DNS, "DNS domains"),
    "ip_ranges": (IP, "IP ranges in CIDR notation"),
    "email_addresses": (EMAIL, "Email addresses or their domains"),
    "uri_domains": (URI, "Domains of URIs"),
}
FIELDS: Final[dict[str, Field]] = {
    f"{kind}_{suffix}": StringList(f"{description} that the CA {rule}.", max_items=SUBTREES_MAX, max_length=64 << 10)
    for kind, rule in (("permitted", "is restricted to"), ("excluded", "may not issue for"))
    for suffix, (_, description) in _NAME_TYPES.items()
}
_DOMAIN: Final = re.compile(r"(?:\.?[!-)+-\-/-~]+(?:\.[!-)+-\-/-~]+)*)?")
"""Non-empty labels of visible ASCII without `*`, after an optional dot. An empty constraint matches every name."""


class DNSConstraints(NamedTuple):
    """The DNS constraints of a CA, in lower case. If `permitted` is empty, every name that is not excluded is valid."""

    permitted: frozenset[str] = frozenset()
    excluded: frozenset[str] = frozenset()

    def find_violations(self, hosts: Iterable[str]) -> list[str]:
        """Return the hosts that violate the constraints."""
        if not (self.permitted or self.excluded):
            return []
        return [
            host
            for host in hosts
            if (self.permitted and not _is_in_subtrees(host, self.permitted)) or _is_in_subtrees(host, self.excluded)
        ]


def _is_in_subtrees(host: str, domains: frozenset[str]) -> bool:
    """Return whether a host matches a constraint. One with a leading dot matches only subdomains, as in OpenSSL."""
    host = host.lower()
    labels = host.split(".")
    parent_domains = (".".join(labels[start:]) for start in range(1, len(labels) + 1))
    return host in domains or any(parent in domains or f".{parent}" in domains for parent in parent_domains)


def decode_dns_constraints(extensions: ParsedExtensions) -> DNSConstraints:
    """Return the DNS constraints of a stored issuer. Earlier releases did not limit their number."""
    return DNSConstraints(
        *(
            frozenset(name.content.decode("latin-1").lower() for name in names if name.tag == DNS)
            for names in decode_name_constraints(extensions, limit=sys.maxsize)
        )
    )


def parse_name_constraints(fields: Mapping[str, Any]) -> NameConstraints:
    """Build name constraints from the `permitted_*` and `excluded_*` fields of a request. Raises BadRequest."""
    if sum(len(fields.get(field) or ()) for field in FIELDS) > SUBTREES_MAX:
        raise BadRequest(f"the permitted_* and excluded_* fields have more than {SUBTREES_MAX} items together")
    return NameConstraints(
        *(
            tuple(
                _parse_subtree(f"{kind}_{suffix}", tag, text)
                for suffix, (tag, _) in _NAME_TYPES.items()
                for text in fields.get(f"{kind}_{suffix}") or ()
            )
            for kind in ("permitted", "excluded")
        )
    )


def _parse_subtree(field: str, tag: int, text: str) -> GeneralName:
    if tag == IP:
        try:
            network = ip_network(text, strict=False) if "/" in text and "%" not in text else None
        except ValueError:
            network = None
        if network is not None:
            return GeneralName(IP, network.network_address.packed + network.netmask.packed)
        expected = "an IP range such as 10.0.0.0/8"
    elif tag == EMAIL and "@" in text:
        if is_mailbox(text):
            return GeneralName(EMAIL, text.encode())
        expected = "an email address or a domain"
    elif _DOMAIN.fullmatch(text) and not (tag == URI and parse_ip_address(text)):
        return GeneralName(tag, text.encode())
    else:
        expected = "a domain in ASCII without a wildcard, such as example.com or .example.com"
    raise BadRequest(f'invalid {field} value: "{text[:200]}" is not {expected}')


def combine_name_constraints(first: NameConstraints, second: NameConstraints) -> NameConstraints:
    """Return constraints that allow a name only if `first` and `second` both allow it.

    Raises BadRequest if their permitted subtrees of one name type do not overlap.
    """
    permitted: list[GeneralName] = []
    for tag in dict.fromkeys(name.tag for name in (*first.permitted, *second.permitted)):
        left, right = ([name for name in constraints.permitted if name.tag == tag] for constraints in (first, second))
        permitted += _intersect(left, right) if left and right else left + right
    return NameConstraints(tuple(dict.fromkeys(permitted)), tuple(dict.fromkeys(first.excluded + second.excluded)))


def _intersect(left: Sequence[GeneralName], right: Sequence[GeneralName]) -> list[GeneralName]:
    """Intersect two lists of one name type. Any two subtrees are either disjoint or nested."""
    if len(left) * len(right) > _COMPARISONS_MAX:
        raise BadRequest("the request and the CSR both permit too many subtrees to combine; list them in only one")
    common = [name for name in left if any(_contains(other, name) for other in right)]
    common += [name for name in right if any(_contains(other, name) for other in left)]
    if not common:  # an empty list would permit everything
        raise BadRequest("the permitted subtrees of the request and of the CSR do not overlap")
    return common


def _contains(outer: GeneralName, inner: GeneralName) -> bool:
    if outer.tag == IP:
        size = len(outer.content) // 2
        if len(inner.content) != 2 * size:
            return False
        mask, inner_mask = int.from_bytes(outer.content[size:]), int.from_bytes(inner.content[size:])
        difference = int.from_bytes(outer.content[:size]) ^ int.from_bytes(inner.content[:size])
        return inner_mask & mask == mask and not difference & mask
    if outer.tag not in {DNS, EMAIL, URI} or b"@" in outer.content:
        return outer == inner
    domain, name = outer.content.lower(), inner.content.lower().rpartition(b"@")[2]
    if not domain or domain.startswith(b"."):
        return name.endswith(domain)
    # Without a leading dot, only a DNS constraint includes subdomains.
    return name == domain or (outer.tag == DNS and name.endswith(b"." + domain))


def encode_name_constraints(constraints: NameConstraints) -> bytes:
    """Encode the nameConstraints extension, marked critical. `constraints` must not be empty."""
    members = [
        der.encode_element(tag, b"".join(der.encode_element(der.SEQUENCE, der.encode_element(*name)) for name in names))
        for tag, names in ((PERMITTED_SUBTREES, constraints.permitted), (EXCLUDED_SUBTREES, constraints.excluded))
        if names
    ]
    value = der.encode_element(der.SEQUENCE, b"".join(members))
    return der.encode_raw_extension(ExtensionOID.NAME_CONSTRAINTS, value, critical=True)
