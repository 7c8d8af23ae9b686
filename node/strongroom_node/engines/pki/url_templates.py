"""Select the AIA, CRL and OCSP URLs for an issuer's certificates, and expand their templates."""

import re
from typing import Any, Final

from strongroom_node.engines.pki.engine import LoadedIssuer, PKIEngine
from strongroom_node.engines.pki.records import CertificateURLs, ClusterURLs
from strongroom_node.sdk.errors import BadRequest

URL_LIST_NAMES: Final = (
    "issuing_certificates",
    "crl_distribution_points",
    "delta_crl_distribution_points",
    "ocsp_servers",
)
_TEMPLATE: Final = re.compile(r"\{\{\s*(issuer_id|cluster_path|cluster_aia_path)\s*\}\}")


def expand_url(text: str, issuer_id: str, cluster: ClusterURLs) -> str:
    """Expand the templates in a URL. Raise BadRequest if one has no value."""
    values = {"issuer_id": issuer_id, "cluster_path": cluster.path, "cluster_aia_path": cluster.aia_path}

    def resolve_placeholder(match: re.Match[str]) -> str:
        if not values[match[1]]:
            raise BadRequest(f"unable to expand {{{{{match[1]}}}}} in a URL: it has no value; see config/cluster")
        return values[match[1]]

    return _TEMPLATE.sub(resolve_placeholder, text)


def expand_urls(urls: CertificateURLs, issuer_id: str, cluster: ClusterURLs) -> CertificateURLs:
    """Return the URLs with their templates expanded, as they appear in certificates. Raises BadRequest."""
    if not urls.enable_templating:
        return urls
    lists: dict[str, Any] = {
        name: tuple(expand_url(url, issuer_id, cluster) for url in getattr(urls, name)) for name in URL_LIST_NAMES
    }
    return CertificateURLs(**lists)


def resolve_issuer_urls(engine: PKIEngine, issuer_id: str, issuer: LoadedIssuer) -> CertificateURLs:
    """Return the URLs for an issuer's certificates: its own if it has any, otherwise the mount's."""
    issuer_urls = issuer.stored.urls
    if issuer_urls is None or not issuer_urls.has_urls:
        issuer_urls = engine.get_mount_urls()
    return (
        expand_urls(issuer_urls, issuer_id, engine.get_cluster_config())
        if issuer_urls.enable_templating
        else issuer_urls
    )
