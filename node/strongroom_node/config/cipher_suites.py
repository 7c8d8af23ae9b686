"""Supported and retired TLS cipher suites, under the names that Go and Vault use."""

from typing import Final

SUPPORTED_SUITES: Final = {
    "TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256": "ECDHE-RSA-AES128-GCM-SHA256",
    "TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384": "ECDHE-RSA-AES256-GCM-SHA384",
    "TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305": "ECDHE-RSA-CHACHA20-POLY1305",
    "TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256": "ECDHE-RSA-CHACHA20-POLY1305",
    "TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256": "ECDHE-ECDSA-AES128-GCM-SHA256",
    "TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384": "ECDHE-ECDSA-AES256-GCM-SHA384",
    "TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305": "ECDHE-ECDSA-CHACHA20-POLY1305",
    "TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256": "ECDHE-ECDSA-CHACHA20-POLY1305",
}
"""The configurable TLS 1.2 suites, mapped to OpenSSL's names."""

TLS_13_SUITES: Final = frozenset({"TLS_AES_128_GCM_SHA256", "TLS_AES_256_GCM_SHA384", "TLS_CHACHA20_POLY1305_SHA256"})
"""The TLS 1.3 suites, which are always enabled, as in Go."""

RETIRED_SUITES: Final = frozenset(
    f"TLS_{exchange}_WITH_{cipher}"
    for exchange in ("RSA", "ECDHE_RSA", "ECDHE_ECDSA")
    for cipher in (
        "RC4_128_SHA",
        "3DES_EDE_CBC_SHA",
        "AES_128_CBC_SHA",
        "AES_256_CBC_SHA",
        "AES_128_CBC_SHA256",
        "AES_256_CBC_SHA384",
        *(("AES_256_CBC_SHA256", "AES_128_GCM_SHA256", "AES_256_GCM_SHA384") if exchange == "RSA" else ()),
    )
)
"""Suites without forward secrecy or without an AEAD. Older guides still list them together with secure ones."""
