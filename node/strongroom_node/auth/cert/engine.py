"""A cert mount and its caches."""

from dataclasses import dataclass

from cryptography import x509

from strongroom_node.auth.cert.ocsp import OCSPCache
from strongroom_node.auth.cert.records import CONFIG, CRLS, ROLES, Config, Role, StoredCRL
from strongroom_node.auth.cert.trust import TrustAnchors
from strongroom_node.sdk.concurrency.pacing import iter_time_sliced
from strongroom_node.sdk.crypto.certificates import is_ca_certificate, read_certificates
from strongroom_node.sdk.engine import MountContext
from strongroom_node.sdk.internal.caching_engine import CachingEngine
from strongroom_node.sdk.web.engine import WebEngine


@dataclass(frozen=True, slots=True, eq=False)
class LoadedRole:
    """A role with its parsed certificates. `responders` are additional certificates that may sign OCSP responses."""

    role: Role
    certificates: tuple[x509.Certificate, ...]
    trust_anchors: TrustAnchors
    responders: tuple[x509.Certificate, ...]


class CertEngine(WebEngine, CachingEngine):
    """A cert mount. Its OCSP cache and CRL refresh schedule are in memory and may be lost at any time."""

    def __init__(self, context: MountContext) -> None:
        super().__init__(context)
        self.ocsp_cache = OCSPCache()
        self.crl_refresh_times: dict[str, float] = {}
        """The next refresh time of each CRL, by name."""

    def sweep_caches(self) -> None:
        """Evict the expired OCSP results."""
        self.ocsp_cache.evict_expired(self.system.now())

    def get_config(self) -> Config:
        """Return the mount's configuration."""
        return CONFIG.get(self.view) or Config()

    def get_role(self, name: str) -> LoadedRole | None:
        """Return the role with this lowercase name, or None."""
        return self.view.get_cached(ROLES.prefix + name, load_role)

    async def load_roles(self) -> dict[str, LoadedRole]:
        """Return all roles by name."""
        roles = {name: self.get_role(name) async for name in iter_time_sliced(ROLES.names(self.view), cost=5)}
        return {name: role for name, role in roles.items() if role is not None}

    async def load_crls(self) -> dict[str, StoredCRL]:
        """Return all CRLs by name."""
        return await CRLS.load_all(self.view)


def load_role(data: bytes) -> LoadedRole | None:
    """Decode a stored role and parse its certificates.

    Return None if one is malformed, which an earlier version of `cryptography` may have accepted. Such a role admits
    no client, and must not fail the logins with other roles.
    """
    role = ROLES.decode(data)
    try:
        responders = read_certificates(role.ocsp_ca_certificates) if role.ocsp_ca_certificates else ()
        certificates = read_certificates(role.certificate)
    except ValueError:
        return None
    # As in Vault, the chain that follows a client certificate is not trusted: it would admit every client of that CA.
    anchors = certificates if is_ca_certificate(certificates[0]) else certificates[:1]
    return LoadedRole(role, certificates, TrustAnchors(anchors), responders)
