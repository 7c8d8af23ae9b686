"""Environment variables for specific seal types. No I/O: the caller passes the environment.

As in Vault, the environment takes precedence over the stanza, with Vault's two exceptions for `transit`. The stanza's
address or token is kept, because `VAULT_ADDR` and `VAULT_TOKEN` are often set for the CLI. TLS settings come either
from the stanza or from the environment, never from both.

A disabled stanza takes only its missing settings from the environment. Otherwise, in a migration between seals of the
same type, the old and the new seal would become identical.
"""

from collections.abc import Mapping, Sequence
from dataclasses import replace
from typing import Final

from strongroom_node.config.seal import SealConfig
from strongroom_node.config.sources import read_variable

_HSM_SETTINGS: Final = (
    "lib slot token_label pin key_label key_id mechanism generate_key force_rw_session rsa_oaep_hash hmac_key_label"
)
_VAULT_VARIABLES: Final[Mapping[str, Mapping[str, str]]] = {
    "awskms": {"kms_key_id": "AWSKMS_SEAL_KEY_ID"},
    "azurekeyvault": {"vault_name": "AZUREKEYVAULT_VAULT_NAME", "key_name": "AZUREKEYVAULT_KEY_NAME"},
    "gcpckms": {"key_ring": "GCPCKMS_SEAL_KEY_RING", "crypto_key": "GCPCKMS_SEAL_CRYPTO_KEY"},
    "pkcs11": {name: f"HSM_{name.upper()}" for name in _HSM_SETTINGS.split()},
    "transit": {
        "address": "ADDR",
        "token": "TOKEN",
        "key_name": "TRANSIT_SEAL_KEY_NAME",
        "mount_path": "TRANSIT_SEAL_MOUNT_PATH",
        "namespace": "NAMESPACE",
        "disable_renewal": "TRANSIT_SEAL_DISABLE_RENEWAL",
        "tls_ca_cert": "CACERT",
        "tls_client_cert": "CLIENT_CERT",
        "tls_client_key": "CLIENT_KEY",
        "tls_server_name": "TLS_SERVER_NAME",
        "tls_skip_verify": "SKIP_VERIFY",
    },
}
"""Maps each setting to its variable, without the prefix `BAO_` or `VAULT_`."""

_PROVIDER_VARIABLES: Final[Mapping[str, Mapping[str, tuple[str, ...]]]] = {
    "awskms": {
        "region": ("AWS_REGION", "AWS_DEFAULT_REGION"),
        "access_key": ("AWS_ACCESS_KEY_ID",),
        "secret_key": ("AWS_SECRET_ACCESS_KEY",),
        "session_token": ("AWS_SESSION_TOKEN",),
        "endpoint": ("AWS_KMS_ENDPOINT",),
    },
    "azurekeyvault": {
        "tenant_id": ("AZURE_TENANT_ID",),
        "client_id": ("AZURE_CLIENT_ID",),
        "client_secret": ("AZURE_CLIENT_SECRET",),
        "environment": ("AZURE_ENVIRONMENT",),
        "resource": ("AZURE_AD_RESOURCE",),
    },
    "gcpckms": {"credentials": ("GOOGLE_CREDENTIALS",), "project": ("GOOGLE_PROJECT",), "region": ("GOOGLE_REGION",)},
}
"""Maps each setting to the provider's own variables; the first one that is set wins."""

_STANZA_PRECEDENCE_SETTINGS: Final = frozenset({"address", "token"})
_AWS_CREDENTIAL_SETTINGS: Final = frozenset({"access_key", "secret_key", "session_token"})
"""AWS credentials, which must all come from one source: a mix of two key pairs cannot sign a request."""


def select_seal_variables(
    seal: SealConfig, seals: Sequence[SealConfig], environ: Mapping[str, str]
) -> Mapping[str, str]:
    """Return the variables that apply to one of the configured `seals`, without the suffix `_NAME`.

    Enabled seals of the same type read only variables with their suffix, because a shared one would give them the same
    key. Any other seal with a name prefers such a variable, so that removing its sibling changes nothing.
    """
    suffixes = (f"_{seal.effective_name}", seal.variable_suffix)
    own_variables = {
        name.removesuffix(suffix): value
        for suffix in suffixes
        for name, value in environ.items()
        if name.endswith(suffix)
    }
    if not seal.disabled and sum(other.type == seal.type and not other.disabled for other in seals) > 1:
        return own_variables
    return {**environ, **own_variables} if seal.name else environ


def apply_seal_environment(seal: SealConfig, environ: Mapping[str, str]) -> SealConfig:
    """Return the stanza with the environment variables of its seal type applied."""
    stanza_settings = {name: value for name, value in seal.settings.items() if value}
    if str(stanza_settings.get("disallow_env_vars", "")).lower() in {"true", "1", "t"}:
        return seal
    environment_settings = _read_variables(seal.type, environ)
    preserved_names = set(stanza_settings) if seal.disabled else _STANZA_PRECEDENCE_SETTINGS & set(stanza_settings)
    if seal.type == "transit" and any(name.startswith("tls_") for name in seal.settings):
        preserved_names |= {name for name in environment_settings if name.startswith("tls_")}
    if seal.type == "awskms":
        if seal.disabled and _AWS_CREDENTIAL_SETTINGS & set(stanza_settings):
            preserved_names |= _AWS_CREDENTIAL_SETTINGS
        elif {"access_key", "secret_key"} <= set(environment_settings):
            # Clear the stanza's session token, which is valid only with the stanza's keys.
            environment_settings = dict.fromkeys(_AWS_CREDENTIAL_SETTINGS, "") | environment_settings
        else:
            preserved_names |= _AWS_CREDENTIAL_SETTINGS
    environment_settings = {name: value for name, value in environment_settings.items() if name not in preserved_names}
    return replace(seal, settings={**seal.settings, **environment_settings}) if environment_settings else seal


def _read_variables(seal_type: str, environ: Mapping[str, str]) -> dict[str, str]:
    variable_values = {
        name: read_variable(environ, suffix) for name, suffix in _VAULT_VARIABLES.get(seal_type, {}).items()
    }
    values_by_name = {name: value[1] for name, value in variable_values.items() if value is not None}
    for name, variables in _PROVIDER_VARIABLES.get(seal_type, {}).items():
        value = next((environ[variable] for variable in variables if environ.get(variable)), "")
        if value:
            values_by_name[name] = value
    return values_by_name
