"""The engine `pki-external-ca`: certificates from an ACME CA, such as Let's Encrypt.

`workflow.py` takes an order to its certificate, `renewal.py` orders the next one, and `timing.py` has the bounds that
protect the CA's rate limits.

Sources: https://developer.hashicorp.com/vault/api-docs/secret/pki-external-ca, and where that differs, the requests of
Vault's Terraform provider.
"""

from strongroom_node.engines.pki_external_ca import renewal, workflow
from strongroom_node.engines.pki_external_ca.engine import ExternalCAEngine
from strongroom_node.engines.pki_external_ca.paths import accounts, certificates, dns_providers, lookup, orders, roles
from strongroom_node.engines.pki_external_ca.restore import RESTORE_RULES
from strongroom_node.sdk.engine import EngineType

ENGINE = EngineType(
    name="pki-external-ca",
    summary="Orders and renews certificates from a public CA.",
    create=ExternalCAEngine,
    paths=(*accounts.PATHS, *dns_providers.PATHS, *roles.PATHS, *orders.PATHS, *certificates.PATHS, *lookup.PATHS),
    tasks=(*workflow.TASKS, *renewal.TASKS),
    tear_down=workflow.remove_all_txt_records,
    restore=RESTORE_RULES,
    help="Create an account at an ACME CA, a DNS provider for its challenges, and a role that defines the allowed "
    "names. Then call `new-order`, and read the certificate from `cached`.",
)
