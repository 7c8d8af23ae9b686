"""The URL, CRL and auto-tidy settings of a PKI mount."""

from contextlib import suppress
from string import punctuation
from typing import Any, Final
from urllib.parse import quote, urlsplit

import msgspec

from strongroom_node.engines.pki.engine import CLUSTER_CONFIG, CRL_CONFIG, DEFAULT_CRL_CONFIG, URLS
from strongroom_node.engines.pki.paths.crl import validate_crl_config
from strongroom_node.engines.pki.paths.tidy import AUTO_TIDY, AutoTidyConfig, TidyOptions
from strongroom_node.engines.pki.records import CertificateURLs, ClusterURLs, CRLConfig
from strongroom_node.engines.pki.url_templates import URL_LIST_NAMES
from strongroom_node.sdk.parsing.durations import format_duration
from strongroom_node.takeover.context import SourceMount
from strongroom_node.takeover.converters.corrections import Corrections
from strongroom_node.takeover.converters.structs import read_struct
from strongroom_node.takeover.fields import JSONFields
from strongroom_node.takeover.items import Item

_CRL_DURATIONS: Final = ("expiry", "ocsp_expiry", "auto_rebuild_grace_period", "delta_rebuild_interval")


def convert_config(mount: SourceMount) -> None:
    """Convert the settings.

    The URLs are essential, because clients cannot check the revocation of certificates that are issued without them.
    """
    if record := mount.get("urls"):
        with mount.item("config/urls", is_essential=True) as item:
            URLS.put(item.tx, "", None, read_urls(item, item.read_json(record)))
    if record := mount.get("config/cluster"):
        with mount.item("config/cluster") as item:
            CLUSTER_CONFIG.put(item.tx, "", None, _read_cluster(item.read_json(record)))
    if record := mount.get("config/crl"):
        with mount.item("config/crl") as item:
            CRL_CONFIG.put(item.tx, "", None, _read_crl_config(Corrections(mount, item), item.read_json(record)))
    if record := mount.get("config/auto-tidy"):
        with mount.item("config/auto-tidy") as item:
            AUTO_TIDY.put(item.tx, "", None, _read_auto_tidy(item.read_json(record)))
    mount.discard("config/auto-tidy-last-run")


def read_urls(item: Item, fields: JSONFields) -> CertificateURLs:
    """Read a mount's or issuer's URLs. They are kept verbatim, even without a scheme, to match old certificates."""
    urls = read_struct(fields, CertificateURLs)
    encoded = {name: tuple(map(_encode_url, getattr(urls, name))) for name in URL_LIST_NAMES}
    for name in URL_LIST_NAMES:
        if encoded[name] != getattr(urls, name):
            item.report_change(f"its {name} are encoded as ASCII, which a certificate requires")
    return msgspec.structs.replace(urls, **encoded)


def _encode_url(url: str) -> str:
    if url.isascii():
        return url
    with suppress(ValueError):
        host = urlsplit(url).netloc
        url = url.replace(host, host.encode("idna").decode(), 1)
    return quote(url, safe=punctuation)


def _read_cluster(fields: JSONFields) -> ClusterURLs:
    urls = {name: fields.text(name) for name in ("path", "aia_path")}
    return ClusterURLs(
        path=urls["path"].rstrip("/"),
        aia_path=urls["aia_path"].rstrip("/"),
        urls_with_trailing_slash={name: url for name, url in urls.items() if url.endswith("/")},
    )


def _read_crl_config(corrections: Corrections, fields: JSONFields) -> CRLConfig:
    fields.ignore("version")
    config = read_struct(
        fields,
        CRLConfig,
        max_crl_entries=fields.integer("max_crl_entries") or DEFAULT_CRL_CONFIG.max_crl_entries,
        **{name: fields.text(name) or getattr(DEFAULT_CRL_CONFIG, name) for name in _CRL_DURATIONS},
    )
    if fields.text("expiry") and fields.seconds("expiry") < 1:
        corrections.item.report_change("its expiry is set to the default, because each CRL expired at once")
        config = msgspec.structs.replace(config, expiry=DEFAULT_CRL_CONFIG.expiry)
    return corrections.validate_struct(config, validate_crl_config)


def _read_auto_tidy(fields: JSONFields) -> AutoTidyConfig:
    fields.ignore("tidy_cert_metadata", "tidy_cmpv2_nonce_store")  # neither kind of data exists here
    defaults = AutoTidyConfig()
    options = read_struct(
        fields,
        TidyOptions,
        page_size=fields.integer("page_size") or defaults.options.page_size,
        pause_duration=format_duration(fields.seconds("pause_duration")),
        **_read_durations(fields, defaults.options, "safety_buffer"),
    )
    return read_struct(fields, AutoTidyConfig, options=options, **_read_durations(fields, defaults, "_duration"))


def _read_durations(fields: JSONFields, defaults: msgspec.Struct, suffix: str) -> dict[str, Any]:
    """Read the durations whose names end with `suffix`. A zero or missing duration gets its default."""
    names = (name for name in defaults.__struct_fields__ if name.endswith(suffix))
    return {name: int(fields.seconds(name)) or getattr(defaults, name) for name in names}
