"""The PKI engine."""

from typing import Final

from strongroom_node.engines.pki import issuance, role_policy
from strongroom_node.engines.pki.x509 import (
    algorithms,
    csr,
    extensions,
    keypair,
    policies,
    signer,
    subjects,
    template,
    validity,
)
from strongroom_node.handback.context import HandbackConverter, HandbackMount, VaultSecret
from strongroom_node.handback.converters.engines.pki.acme import convert_acme
from strongroom_node.handback.converters.engines.pki.certificates import convert_certificates
from strongroom_node.handback.converters.engines.pki.config import convert_config
from strongroom_node.handback.converters.engines.pki.crls import convert_crls
from strongroom_node.handback.converters.engines.pki.issuers import convert_issuers
from strongroom_node.handback.converters.engines.pki.roles import convert_roles
from strongroom_node.handback.items import HandbackItem
from strongroom_node.lease_index.lease import Lease

NOT_RETURNED: Final = (
    *(algorithms.RSASignatureOptions, csr.CSR, extensions.Extension, extensions.GeneralName, issuance.SigningIssuer),
    *(keypair.KeySpec, policies.CertificatePolicy, role_policy.CertificateRequest),
    *(signer.IssuedCertificate, subjects.DistinguishedName, template.ApprovedRequest, template.CertificateTemplate),
    *(validity.ValidityLimits, validity.ValidityPeriod, validity.ValidityRequest),
)
"""Values that exist only during a request."""


def convert(mount: HandbackMount) -> None:
    """Convert a mount."""
    convert_config(mount)
    issuers = convert_issuers(mount)
    convert_roles(mount)
    convert_certificates(mount, issuers)
    convert_crls(mount, issuers)
    convert_acme(mount)


def convert_lease(_mount: HandbackMount, _item: HandbackItem, lease: Lease) -> VaultSecret:
    """Convert the lease of a certificate."""
    return VaultSecret("pki", {"serial_number": lease.internal["serial_number"]})


CONVERTER: Final = HandbackConverter(convert, convert_lease=convert_lease)
