"""The AIA, CRL distribution point and OCSP URLs in certificates, and the mount's external URL."""

import re
from typing import Any, Final
from urllib.parse import urlsplit

import msgspec

from strongroom_node.engines.pki import records
from strongroom_node.engines.pki.engine import CLUSTER_CONFIG, URLS, PKIEngine
from strongroom_node.engines.pki.records import CertificateURLs, ClusterURLs
from strongroom_node.engines.pki.url_templates import (
    URL_LIST_NAMES,
    expand_urls,
)
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.fields import Bool, Field, StringList, Text
from strongroom_node.sdk.path import Path
from strongroom_node.sdk.records import apply_request_fields
from strongroom_node.sdk.request import Request
from strongroom_node.sdk.response import Response

URL_BYTES_MAX: Final = 2048
URLS_MAX: Final = 16

NO_AIA_WARNING: Final = (
    "This mount hasn't configured any authority information access (AIA) fields; this may make it harder for systems "
    "to find missing certificates in the chain or to validate revocation status of certificates. Consider updating "
    "/config/urls or the newly generated issuer with this information."
)
_VISIBLE_ASCII: Final = re.compile(r"[!-~]+")


def is_url(text: str) -> bool:
    """Return whether the text is a URL with a scheme and either a host or an absolute path."""
    if len(text) > URL_BYTES_MAX or _VISIBLE_ASCII.fullmatch(text) is None:
        return False
    try:
        url_parts = urlsplit(text)
    except ValueError:
        return False
    return bool(url_parts.scheme) and bool(url_parts.netloc or url_parts.path.startswith("/"))


def update_urls(before: CertificateURLs, request: Request, templating_field: str) -> CertificateURLs:
    """Apply a request's changes to the URLs. Raises BadRequest.

    `templating_field` is the name of the request field that enables URL templates.
    """
    changes: dict[str, Any] = {name: tuple(request.fields[name]) for name in URL_LIST_NAMES if request.has(name)}
    if request.has(templating_field):
        changes["enable_templating"] = request.fields[templating_field]
    after = msgspec.structs.replace(before, **changes)
    example = ClusterURLs(path="https://example.com/v1/pki", aia_path="http://example.com/v1/pki")
    expanded_urls = expand_urls(after, "00000000-0000-4000-8000-000000000000", example)
    for name in URL_LIST_NAMES:
        if len(getattr(after, name)) > URLS_MAX:
            raise BadRequest(f"{name} has more than {URLS_MAX} URLs")
        for unexpanded_url, url in zip(getattr(after, name), getattr(expanded_urls, name), strict=True):
            if not is_url(url):
                raise BadRequest(
                    f"invalid URL found in Authority Information Access (AIA) parameter {name}: {unexpanded_url[:200]}"
                )
    return after


async def read_urls(engine: PKIEngine, _request: Request) -> Response | None:
    """Return the mount's URLs."""
    return Response(data=records.describe_record(engine.get_mount_urls()))


async def write_urls(engine: PKIEngine, request: Request) -> Response | None:
    """Update the URLs that the request provides."""
    after = await URLS.update_from_request(
        engine,
        request,
        lambda before, url_request: update_urls(before or CertificateURLs(), url_request, "enable_templating"),
    )
    return Response(data=records.describe_record(after))


async def read_cluster(engine: PKIEngine, _request: Request) -> Response | None:
    """Return the mount's external URLs."""
    return Response(data=_describe_cluster(engine.get_cluster_config()))


async def write_cluster(engine: PKIEngine, request: Request) -> Response | None:
    """Update the external URLs that the request provides."""
    return Response(data=_describe_cluster(await CLUSTER_CONFIG.update_from_request(engine, request, _update_cluster)))


def _update_cluster(before: ClusterURLs | None, request: Request) -> ClusterURLs:
    changes = {name: request.fields[name].rstrip("/") for name in ("path", "aia_path") if request.has(name)}
    for name, url in changes.items():
        if url and not is_url(url):
            raise BadRequest(f"invalid, non-URL {name} given to cluster: {url[:200]}")
    before = before or ClusterURLs()
    original_urls = before.urls_with_trailing_slash | {name: request.fields[name] for name in changes}
    return apply_request_fields(
        before,
        request,
        **changes,
        urls_with_trailing_slash={name: url for name, url in original_urls.items() if url[-1:] == "/"},
    )


def _describe_cluster(cluster: ClusterURLs) -> dict[str, str]:
    return {"path": cluster.path, "aia_path": cluster.aia_path, **cluster.urls_with_trailing_slash}


FIELDS: Final[dict[str, Field]] = {
    "issuing_certificates": StringList("URLs of the issuer's certificate."),
    "crl_distribution_points": StringList("URLs of the CRL distribution points."),
    "delta_crl_distribution_points": StringList("URLs of the delta CRL distribution points."),
    "ocsp_servers": StringList("URLs of the OCSP responders."),
}

PATHS = (
    Path(
        "config/urls",
        fields={**FIELDS, "enable_templating": Bool("Whether to expand templates such as `{{issuer_id}}`.")},
        read=read_urls,
        update=write_urls,
        help="Configure the URLs that are encoded in certificates.",
        title="URLs in certificates",
    ),
    Path(
        "config/cluster",
        fields={
            "path": Text("External URL of the mount, which ACME requires: https://…/v1/pki."),
            "aia_path": Text("External URL of the mount for AIA resources, which are fetched without TLS."),
        },
        read=read_cluster,
        update=write_cluster,
        help="Configure the mount's external URLs.",
        title="External URLs",
    ),
)
