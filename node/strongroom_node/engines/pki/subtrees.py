"""Which host names an authority may vouch for, by its own certificate (RFC 5280, section 4.2.1.10). Pure."""

from collections.abc import Iterable
from typing import NamedTuple

from cryptography import x509


class Subtrees(NamedTuple):
    """Domains with all that is below them, in lower case."""

    permitted: tuple[str, ...] = ()
    """If there are any, no other names are."""
    excluded: tuple[str, ...] = ()

    def outside(self, hosts: Iterable[str]) -> list[str]:
        """The hosts that clients refuse."""
        if not (self.permitted or self.excluded):
            return []
        return [
            host
            for host in hosts
            if (self.permitted and not _is_below(host, self.permitted)) or _is_below(host, self.excluded)
        ]


def _is_below(host: str, domains: Iterable[str]) -> bool:
    return any(not domain or f".{host.lower()}".endswith("." + domain.removeprefix(".")) for domain in domains)


def subtrees(certificate: x509.Certificate) -> Subtrees:
    """What a certificate says of host names."""
    try:
        found = certificate.extensions.get_extension_for_class(x509.NameConstraints).value
    except x509.ExtensionNotFound:
        return Subtrees()
    return Subtrees(_domains(found.permitted_subtrees), _domains(found.excluded_subtrees))


def _domains(names: Iterable[x509.GeneralName] | None) -> tuple[str, ...]:
    return tuple(name.value.lower() for name in names or () if isinstance(name, x509.DNSName))
