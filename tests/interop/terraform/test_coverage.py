"""Every resource and data source of the provider is in a configuration, or is excluded here for a reason."""

import json
import re
from fnmatch import fnmatchcase
from pathlib import Path

import pytest

from strongroom_node.auth import registry as auth_registry
from strongroom_node.engines import registry as engine_registry

pytestmark = pytest.mark.interop

SCHEMAS = {"resource": "resource_schemas", "data": "data_source_schemas", "ephemeral": "ephemeral_resource_schemas"}

MISSING_ENGINES = {
    "ad": ["ad_*"],
    "alicloud": ["alicloud_secret_*", "alicloud_access_credentials"],
    "mongodbatlas": ["mongodbatlas_*"],
    "terraform": ["terraform_*"],
}
MISSING_AUTH_METHODS = {name: [f"{name}_auth_*"] for name in ("alicloud", "cf", "oci")}

EXCLUSIONS = {
    "Strongroom lacks the engine": [pattern for patterns in MISSING_ENGINES.values() for pattern in patterns],
    "Strongroom lacks the auth method": [pattern for patterns in MISSING_AUTH_METHODS.values() for pattern in patterns],
    "engines and auth methods of Vault Enterprise": [
        *(
            "azure_*static*",
            "keymgmt_*",
            "kmip_*",
            "os_secret_*",
            "saml_*",
            "scep_*",
            "spiffe_*",
            "transform_*",
        ),
    ],
    "features of Vault Enterprise": [
        *("config_ui_custom_message", "egp_policy", "managed_keys", "mfa_*", "quota_lease_count"),
        *("rgp_policy", "rotation_policy", "transit_cmac", "pki_secret_backend_cert_metadata"),
        *("pki_secret_backend_config_cmpv2", "pki_secret_backend_config_est", "pki_secret_backend_config_scep"),
    ],
    "every write or read calls GCP, which the servers of these tests cannot reach": [
        *("gcp_secret_roleset", "gcp_secret_*_account", "gcp_oauth2_access_token", "gcp_service_account_key"),
    ],
    "Strongroom does not sync to GitHub or Vercel": ["secrets_sync_g[hi]*", "secrets_sync_vercel_*"],
    "Strongroom runs no plugins in containers": ["plugin_runtime*"],
    "they need a plugin binary, so tests/interop/plugins tests them": ["plugin", "plugin_pinned_version"],
    "they call Azure, which is a fake only in the engine's own tests": [
        "azure_secret_backend_role",
        "azure_access_credentials",
    ],
    "the provider verifies the credentials at the real AWS and takes no endpoint; the ephemeral resource is tested": [
        "data.aws_access_credentials"
    ],
}
"""Patterns of names without `vault_`. A pattern covers resources, data sources and ephemeral resources, unless it names a kind."""

PATTERNS = [pattern if "." in pattern else f"*.{pattern}" for patterns in EXCLUSIONS.values() for pattern in patterns]


def list_tested():
    directories = map(Path(__file__).with_name, ("configurations", "external_ca"))
    text = "".join(path.read_text() for directory in directories for path in directory.glob("*.tf"))
    return {f"{kind}.{name}" for kind, name in re.findall(r'^(\w+) "vault_(\w+)"', text, re.MULTILINE)}


def test_every_resource_and_data_source_of_the_provider_is_tested_or_excluded(initialized_terraform):
    (schema,) = json.loads(initialized_terraform.run("providers", "schema", "-json"))["provider_schemas"].values()
    offered = {f"{kind}.{name.removeprefix('vault_')}" for kind, key in SCHEMAS.items() for name in schema[key]}
    matches = {pattern: {name for name in offered if fnmatchcase(name, pattern)} for pattern in PATTERNS}
    assert [pattern for pattern, names in matches.items() if not names] == []
    assert list_tested() == offered.difference(*matches.values())


def test_no_built_in_engine_or_auth_method_is_listed_as_missing():
    assert not MISSING_ENGINES.keys() & engine_registry.BUILTIN.keys()
    assert not MISSING_AUTH_METHODS.keys() & auth_registry.BUILTIN.keys()
