"""The URL, CRL and auto-tidy settings of a PKI mount."""

from typing import Final

from strongroom_node.engines.pki.engine import CLUSTER_CONFIG, CRL_CONFIG, DEFAULT_CRL_CONFIG, URLS
from strongroom_node.engines.pki.paths.tidy import AUTO_TIDY, STATUS, AutoTidyConfig, TidyOptions, TidyStatus
from strongroom_node.engines.pki.records import CertificateURLs, ClusterURLs, CRLConfig
from strongroom_node.handback.context import HandbackMount
from strongroom_node.handback.converters.engines.missing_fields import report_unless_default
from strongroom_node.handback.go_values import to_nanoseconds
from strongroom_node.handback.items import HandbackItem
from strongroom_node.handback.layout import Layout
from strongroom_node.sdk.parsing.durations import parse_duration

NOT_RETURNED: Final = (TidyStatus,)
"""The target keeps the status of a tidy operation only in memory."""

_URLS: Final = Layout(
    CertificateURLs,
    copied="issuing_certificates crl_distribution_points delta_crl_distribution_points ocsp_servers enable_templating",
)
_CLUSTER: Final = Layout(ClusterURLs, copied="path aia_path", custom="urls_with_trailing_slash")
_CRL_CONFIG: Final = Layout(
    CRLConfig,
    copied="""expiry disable ocsp_disable ocsp_expiry auto_rebuild auto_rebuild_grace_period enable_delta
    delta_rebuild_interval allow_expired_cert_revocation max_crl_entries""",
    changed={
        name: f"{name} is dropped, because only Vault Enterprise has it"
        for name in ("cross_cluster_revocation", "unified_crl", "unified_crl_on_existing_paths")
    },
)
_AUTO_TIDY: Final = Layout(
    AutoTidyConfig,
    copied="enabled",
    durations="interval_duration min_startup_backoff_duration max_startup_backoff_duration",
    custom="options",
)
_TIDY_OPTIONS: Final = Layout(
    TidyOptions,
    copied="""maintain_stored_certificate_counts page_size publish_stored_certificate_count_metrics tidy_acme
    tidy_cert_store tidy_expired_issuers tidy_invalid_certs tidy_move_legacy_ca_bundle tidy_revoked_certs
    tidy_revoked_cert_issuer_associations tidy_revocation_queue tidy_cross_cluster_revoked_certs""",
    durations="acme_account_safety_buffer issuer_safety_buffer safety_buffer revocation_queue_safety_buffer",
    custom="pause_duration revoked_safety_buffer",
)


def convert_config(mount: HandbackMount) -> None:
    """Convert the settings.

    The URLs are essential, because clients cannot check the revocation of certificates that are issued without them.
    """
    if record := mount.get(URLS.prefix):
        with mount.item("config/urls", is_essential=True) as item:
            item.put("urls", _URLS.encode(item.decode(record, _URLS)))
    if record := mount.get(CLUSTER_CONFIG.prefix):
        with mount.item("config/cluster") as item:
            cluster = item.decode(record, _CLUSTER)
            item.put("config/cluster", _CLUSTER.encode(cluster) | cluster.urls_with_trailing_slash)
    if record := mount.get(CRL_CONFIG.prefix):
        with mount.item("config/crl") as item:
            _convert_crl_config(mount, item, item.decode(record, _CRL_CONFIG))
    if record := mount.get(AUTO_TIDY.prefix):
        with mount.item("config/auto-tidy") as item:
            _convert_auto_tidy(mount, item, item.decode(record, _AUTO_TIDY))
    mount.discard(STATUS.prefix)


def _convert_crl_config(mount: HandbackMount, item: HandbackItem, config: CRLConfig) -> None:
    if not mount.handback.is_openbao:
        report_unless_default(mount, item, config, "allow_expired_cert_revocation")
    elif config.max_crl_entries != DEFAULT_CRL_CONFIG.max_crl_entries:
        report_unless_default(mount, item, config, "max_crl_entries")
    item.put("config/crl", _CRL_CONFIG.encode(config) | {"version": 1})


def _convert_auto_tidy(mount: HandbackMount, item: HandbackItem, config: AutoTidyConfig) -> None:
    options = config.options
    if mount.handback.is_openbao:
        report_unless_default(mount, item, config, "min_startup_backoff_duration", "max_startup_backoff_duration")
        queue_options = "tidy_revocation_queue", "tidy_cross_cluster_revoked_certs", "revocation_queue_safety_buffer"
        report_unless_default(mount, item, options, *queue_options)
    else:
        report_unless_default(mount, item, options, "page_size", "revoked_safety_buffer", "tidy_invalid_certs")
    durations = {
        "pause_duration": to_nanoseconds(parse_duration(options.pause_duration)),
        "revoked_safety_buffer": to_nanoseconds(options.revoked_safety_buffer) or None,
    }
    item.put("config/auto-tidy", _AUTO_TIDY.encode(config) | _TIDY_OPTIONS.encode(options) | durations)
