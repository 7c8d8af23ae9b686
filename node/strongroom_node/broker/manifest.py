"""What a program must know about a broker, and the environment that tells it. No I/O."""

import json
import re
from collections.abc import Mapping
from dataclasses import dataclass
from fnmatch import fnmatchcase
from typing import Final

import msgspec

from strongroom_node.broker.config import is_variable_name
from strongroom_node.broker.targets import Authority, parse_authority

MANIFEST_PATH: Final = b"/broker.json"
PLACEHOLDER: Final = "strongroom-broker-placeholder"
BUNDLE_VARIABLES: Final = (
    *("SSL_CERT_FILE", "REQUESTS_CA_BUNDLE", "CURL_CA_BUNDLE", "GIT_SSL_CAINFO"),
    *("NODE_EXTRA_CA_CERTS", "npm_config_cafile", "NPM_CONFIG_CAFILE"),
)
"""Always set, because a machine without further settings needs them."""
TOOL_CA_VARIABLES: Final = (
    *("AWS_CA_BUNDLE", "BUNDLE_SSL_CA_CERT", "CARGO_HTTP_CAINFO", "CLOUDSDK_CORE_CUSTOM_CA_CERTS_FILE"),
    *("CODEX_CA_CERTIFICATE", "COMPOSER_CAFILE", "CONDA_SSL_VERIFY", "DENO_CERT", "GRPC_DEFAULT_SSL_ROOTS_FILE_PATH"),
    *("HEX_CACERTS_PATH", "HTTPLIB2_CA_CERTS", "HTTPS_CA_FILE", "JULIA_SSL_CA_ROOTS_PATH", "MAMBA_SSL_VERIFY"),
    *("NIX_SSL_CERT_FILE", "PERL_LWP_SSL_CA_FILE", "PIP_CERT", "PNPM_CONFIG_CAFILE", "POETRY_CERTIFICATES_*_CERT"),
    *("YARN_CAFILE", "YARN_CA_FILE_PATH", "YARN_HTTPS_CA_FILE_PATH"),
)
"""An inherited one overrides `BUNDLE_VARIABLES` for its tool.

A pattern such as `*_CA_FILE` would also match the CAs with which a program verifies its own clients.
"""
PEM_CERTIFICATE: Final = re.compile(r"-----BEGIN CERTIFICATE-----[A-Za-z0-9+/=\s]+-----END CERTIFICATE-----", re.ASCII)


@dataclass(frozen=True, slots=True)
class Manifest:
    """A broker's CA, the hosts whose tunnels it decrypts, and the variables that get a placeholder."""

    ca_pem: str
    authorities: frozenset[Authority]
    placeholder_names: frozenset[str]

    def encode(self) -> bytes:
        """Return the JSON document that a shared broker serves."""
        hosts = sorted(authority.with_port for authority in self.authorities)
        return json.dumps({"ca": self.ca_pem, "hosts": hosts, "env": sorted(self.placeholder_names)}).encode()

    def build_variables(self, proxy_url: str, bundle_path: str, inherited: Mapping[str, str]) -> dict[str, str]:
        """Return the variables that a program gets in addition to the inherited ones, or in their place."""
        exemptions = ["localhost", "127.0.0.1", "::1"]
        # Plain HTTP must still reach internal hosts. npm sends it to `HTTPS_PROXY`, and others to `HTTP_PROXY`.
        exemptions += (inherited.get("no_proxy") or inherited.get("NO_PROXY", "")).replace(",", " ").split()
        no_proxy = ",".join(entry for entry in dict.fromkeys(exemptions) if not self._covers_service(entry))
        return {
            **dict.fromkeys(sorted(self.placeholder_names), PLACEHOLDER),
            **dict.fromkeys(BUNDLE_VARIABLES, bundle_path),
            **dict.fromkeys(("HTTPS_PROXY", "https_proxy"), proxy_url),
            **dict.fromkeys(("NO_PROXY", "no_proxy"), no_proxy),
            "NODE_USE_ENV_PROXY": "1",
        }

    def _covers_service(self, entry: str) -> bool:
        """Return whether an entry of `NO_PROXY` could send a service's requests past the broker.

        Clients differ: requests takes an entry for any suffix of a name, and Go accepts a port and a leading `*.`.
        """
        suffix = re.sub(r":[0-9]+\Z", "", entry.lower()).strip("*.")
        return any(authority.host.endswith(suffix) for authority in self.authorities)


def is_tool_ca_variable(name: str) -> bool:
    """Return whether a variable selects the CAs of one tool. Yarn and pnpm ignore its case."""
    name = name.upper()
    is_client_certificate = name.endswith("_CLIENT_CERT")  # Poetry's pattern matches it too
    return not is_client_certificate and any(fnmatchcase(name, pattern) for pattern in TOOL_CA_VARIABLES)


@dataclass(frozen=True, slots=True)
class _Document:
    ca: str
    hosts: list[str]
    env: list[str]


def decode_manifest(content: bytes) -> Manifest | None:
    """Decode what a shared broker has served, or return None if it is invalid. Unknown members are ignored."""
    try:
        document = msgspec.json.decode(content, type=_Document)
    except ValueError, RecursionError:
        return None
    authorities = [parse_authority(host) for host in document.hosts]
    is_one_certificate = PEM_CERTIFICATE.fullmatch(document.ca.strip())
    if not is_one_certificate or None in authorities or not all(map(is_variable_name, document.env)):
        return None
    return Manifest(document.ca, frozenset(filter(None, authorities)), frozenset(document.env))
