"""The configured DNS providers, and the choice of one for a name. A provider is referred to as `<type>/<name>`."""

from collections.abc import Iterable
from typing import Any, Final

from strongroom_node.engines.pki_external_ca.dns.client import DNSClient, DNSFailed
from strongroom_node.engines.pki_external_ca.dns.rfc2136 import RFC2136Client, RFC2136Config
from strongroom_node.engines.pki_external_ca.dns.route53 import Route53Client, Route53Config
from strongroom_node.engines.pki_external_ca.engine import ExternalCAEngine
from strongroom_node.engines.pki_external_ca.records import DNS_01, Role, TXTRecord
from strongroom_node.sdk.records import Records
from strongroom_storage.view import StorageView

PROVIDERS_MAX: Final = 100
"""Maximum providers of one type in a mount. Each choice compares a name with all their identifiers."""

RFC2136_PROVIDERS: Final = Records("dns/rfc2136/", RFC2136Config, count_max=PROVIDERS_MAX)
ROUTE53_PROVIDERS: Final = Records("dns/aws-route53/", Route53Config, count_max=PROVIDERS_MAX)
_RECORDS_BY_TYPE: Final[dict[str, Records[Any]]] = {"aws-route53": ROUTE53_PROVIDERS, "rfc2136": RFC2136_PROVIDERS}


def list_matching_patterns(identifier: str) -> list[str]:
    """List the entries of a provider's `identifiers` that would match a name, the most specific first."""
    labels = identifier.split(".")
    return [identifier, *(".".join(("*", *labels[start:])) for start in range(1, len(labels) + 1))]


def _index_providers(view: StorageView) -> dict[str, str]:
    """Map each pattern to the first provider that lists it."""
    providers: dict[str, str] = {}
    for provider_type, records in _RECORDS_BY_TYPE.items():
        for name, config in records.all(view).items():
            for pattern in config.identifiers:
                providers.setdefault(pattern, f"{provider_type}/{name}")
    return providers


def find_provider(view: StorageView, identifier: str) -> str:
    """Return the provider with the most specific match for a name, or ""."""
    providers = _index_providers(view)
    return next(filter(None, map(providers.get, list_matching_patterns(identifier))), "")


def find_manual_identifier(view: StorageView, role: Role, identifiers: Iterable[str]) -> str:
    """Return a name whose challenge a caller must fulfill, or "" if providers fulfill all."""
    patterns = _index_providers(view).keys() if DNS_01 in role.allowed_challenge_types else set[str]()
    return next((name for name in identifiers if patterns.isdisjoint(list_matching_patterns(name))), "")


class DNSClients:
    """The clients of one task run, which share their lookups of zones and credentials."""

    def __init__(self, engine: ExternalCAEngine) -> None:
        self._engine = engine
        self._clients: dict[RFC2136Config | Route53Config, DNSClient] = {}

    def find(self, record: TXTRecord) -> DNSClient | None:
        """Return the client for a record, or None if its provider was deleted, or no longer covers its name."""
        provider_type, _, name = record.provider.partition("/")
        config = _RECORDS_BY_TYPE[provider_type].get(self._engine.view, name)
        if config is None or set(config.identifiers).isdisjoint(list_matching_patterns(record.identifier)):
            return None
        if config not in self._clients:
            client_type = RFC2136Client if isinstance(config, RFC2136Config) else Route53Client
            self._clients[config] = client_type(config, self._engine.system)
        return self._clients[config]

    def require(self, record: TXTRecord) -> DNSClient:
        """Return the client for a record. Raises DNSFailed."""
        if (client := self.find(record)) is None:
            raise DNSFailed(f"the DNS provider {record.provider} was deleted, or no longer covers {record.identifier}")
        return client
