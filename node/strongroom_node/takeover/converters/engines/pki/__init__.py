"""The PKI engine."""

from typing import Final

from strongroom_node.differences import engines
from strongroom_node.engines.pki.paths.revoke import LEASE
from strongroom_node.takeover.context import ConvertedLease, MountConverter, SourceLease, SourceMount
from strongroom_node.takeover.converters.engines.pki.acme import convert_acme
from strongroom_node.takeover.converters.engines.pki.certificates import convert_certificates
from strongroom_node.takeover.converters.engines.pki.config import convert_config
from strongroom_node.takeover.converters.engines.pki.crls import convert_crls
from strongroom_node.takeover.converters.engines.pki.issuers import convert_issuers, has_several_signers
from strongroom_node.takeover.converters.engines.pki.roles import convert_roles
from strongroom_node.takeover.items import Item


def convert(mount: SourceMount) -> None:
    """Convert a mount. Each step reads what the earlier ones have written."""
    convert_config(mount)
    convert_issuers(mount)
    convert_roles(mount)
    convert_certificates(mount)
    convert_crls(mount)
    convert_acme(mount)
    if has_several_signers(mount.view):
        mount.report_change("issuers", engines.PKI_BODY_ISSUER.takeover.reason)


def convert_lease(_mount: SourceMount, _item: Item, lease: SourceLease) -> ConvertedLease:
    """Convert the lease of a certificate."""
    return ConvertedLease(LEASE.name, {"serial_number": lease.internal.text("serial_number")})


CONVERTER: Final = MountConverter(
    convert, convert_lease=convert_lease, reuse_inputs=("config/issuer", "config/key", "config/ca_bundle")
)
