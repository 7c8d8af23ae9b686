"""The configured DNS providers, and the choice of one for a name. A provider is referred to as `<type>/<name>`."""

from collections.abc import Mapping
from typing import Any, Final

from strongroom_node.engines.pki_external_ca.dns.client import DNSClient, DNSFailed
from strongroom_node.engines.pki_external_ca.dns.rfc2136 import RFC2136Client, RFC2136Config
from strongroom_node.engines.pki_external_ca.dns.route53 import Route53Client, Route53Config
from strongroom_node.engines.pki_external_ca.engine import ExternalCAEngine
from strongroom_node.engines.pki_external_ca.records import CHALLENGE_PREFIX, TXTRecord
from strongroom_node.sdk.records import Records
from strongroom_storage.view import StorageView

PROVIDERS_MAX: Final = 100
"""Maximum providers of one type in a mount. Each choice compares a name with all their identifiers."""

RFC2136_PROVIDERS: Final = Records("dns/rfc2136/", RFC2136Config, count_max=PROVIDERS_MAX)
ROUTE53_PROVIDERS: Final = Records("dns/aws-route53/", Route53Config, count_max=PROVIDERS_MAX)
_RECORDS_BY_TYPE: Final[dict[str, Records[Any]]] = {"aws-route53": ROUTE53_PROVIDERS, "rfc2136": RFC2136_PROVIDERS}


def list_matching_patterns(identifier: str, target: str = "") -> list[str]:
    """List the entries of a provider's `identifiers` that would match a name, the most specific first.

    If the name's challenge is delegated, only the CNAME's `target` counts.
    """
    name = target or identifier
    labels = name.split(".")
    exact_names = [name, target.removeprefix(CHALLENGE_PREFIX)] if target else [name]
    return [*exact_names, *(".".join(("*", *labels[start:])) for start in range(1, len(labels) + 1))]


def index_providers(view: StorageView) -> dict[str, str]:
    """Map each pattern to the first provider that lists it."""
    providers: dict[str, str] = {}
    for provider_type, records in _RECORDS_BY_TYPE.items():
        for name, config in records.all(view).items():
            for pattern in config.identifiers:
                providers.setdefault(pattern, f"{provider_type}/{name}")
    return providers


def find_provider(providers: Mapping[str, str], identifier: str, target: str = "") -> str:
    """Return the provider in the index with the most specific match for a name or its CNAME's target, or ""."""
    return next(filter(None, map(providers.get, list_matching_patterns(identifier, target))), "")


class DNSClients:
    """The clients of one task run, which share their lookups of zones and credentials."""

    def __init__(self, engine: ExternalCAEngine) -> None:
        self._engine = engine
        self._clients: dict[RFC2136Config | Route53Config, DNSClient] = {}

    def find(self, record: TXTRecord) -> DNSClient | None:
        """Return the client for a record, or None if its provider was deleted, or no longer covers its name."""
        config = self._load_config(record.provider)
        patterns = list_matching_patterns(record.identifier, record.target)
        return None if config is None or set(config.identifiers).isdisjoint(patterns) else self._get_client(config)

    def require(self, record: TXTRecord) -> DNSClient:
        """Return the client for a record. Raises DNSFailed."""
        if (client := self.find(record)) is None:
            name = record.target or record.identifier
            raise DNSFailed(f"the DNS provider {record.provider} was deleted, or no longer covers {name}")
        return client

    async def find_cname(self, provider: str, name: str) -> str | None:
        """Return a CNAME's target at a provider, "" if it has none, or None if it cannot tell. Raises DNSFailed."""
        config = self._load_config(provider) if provider else None
        return None if config is None else await self._get_client(config).find_cname(name)

    def _load_config(self, provider: str) -> RFC2136Config | Route53Config | None:
        provider_type, _, name = provider.partition("/")
        return _RECORDS_BY_TYPE[provider_type].get(self._engine.view, name)

    def _get_client(self, config: RFC2136Config | Route53Config) -> DNSClient:
        if config not in self._clients:
            if isinstance(config, RFC2136Config):
                self._clients[config] = RFC2136Client(config, self._engine.system)
            else:
                self._clients[config] = Route53Client(config, self._engine.system)
        return self._clients[config]
