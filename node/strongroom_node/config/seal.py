"""The `seal "TYPE"` stanza, which configures how the root key is protected."""

from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from typing import Any, Final

from strongroom_node.config import values
from strongroom_node.config.decode import Parameter, build_parameter_readers, decode_block
from strongroom_node.config.report import NoticeCollector, SourceLocation
from strongroom_node.hcl import Block, HCLError, Literal, Value

_SETTING_NAMES: Final[Mapping[str, str]] = {
    "shamir": "",
    "static": "current_key_id current_key previous_key_id previous_key",
    "transit": (
        "address token key_name mount_path namespace disable_renewal tls_ca_cert tls_client_cert tls_client_key"
        " tls_server_name tls_skip_verify key_id_prefix"
    ),
    "awskms": (
        "region access_key secret_key session_token shared_creds_filename shared_creds_profile endpoint kms_key_id"
        " web_identity_token_file role_session_name role_arn disallow_env_vars"
    ),
    "azurekeyvault": "tenant_id client_id client_secret environment vault_name key_name resource",
    "gcpckms": "credentials project region key_ring crypto_key user_agent",
    "alicloudkms": "region domain access_key secret_key kms_key_id",
    "ocikms": "key_id crypto_endpoint management_endpoint auth_type_api_key",
    "pkcs11": (
        "lib slot token_label pin key_label default_key_label key_id hmac_key_label default_hmac_key_label"
        " hmac_key_id mechanism hmac_mechanism generate_key force_rw_session max_parallel rsa_encrypt_local"
        " rsa_oaep_hash rsa_oaep_label disable_software_encryption"
    ),
    "kmip": ("kms_key_id endpoint client_cert client_key ca_cert server_name timeout encrypt_alg tls12_ciphers"),
    "ovhcloud": "endpoint kms_id key_id token client_cert client_key ca_cert",
    "tcloudpublic": "key_id region project access_key secret_key identity_endpoint",
}
"""The space-separated setting names of each seal type of Vault 1.15 and OpenBao. Every value is a scalar."""
KNOWN_SEAL_TYPES: Final = frozenset(_SETTING_NAMES)

_COMMON_PARAMETERS: Final = {
    "type": Parameter(values.read_string, "The seal's type, usually written as the block's label."),
    "disabled": Parameter(values.read_boolean, "Marks the old seal in a seal migration."),
    "name": Parameter(values.read_string, "Identifies one of several seals. The default is the type."),
    "priority": Parameter(values.read_integer, "The order in which several seals are tried, starting with 1."),
}


@dataclass(frozen=True, slots=True)
class SealConfig:
    """One seal stanza. `settings` are passed to the seal as written and contain its secrets."""

    type: str = "shamir"
    name: str = ""
    priority: int = 0
    disabled: bool = False
    """Marks the old seal in a seal migration."""
    settings: Mapping[str, Any] = field(default_factory=dict, repr=False)
    location: SourceLocation | None = field(default=None, compare=False)

    @property
    def effective_name(self) -> str:
        """Return the seal's name, which defaults to its type."""
        return self.name or self.type

    @property
    def variable_suffix(self) -> str:
        """Return the name as it ends this seal's own environment variables, in upper case."""
        return "_" + self.effective_name.upper().replace("-", "_")


def decode_seal(block: Block, collector: NoticeCollector) -> SealConfig:
    """Decode one `seal` stanza. Raises HCLError."""
    kind = block.labels[0] if block.labels else ""
    if not kind and isinstance(type_attribute := block.body.find("type"), Literal):
        kind = type_attribute.text
    if not kind:
        raise HCLError(block.position, "seal type must be specified")
    kind = kind.lower()
    valid_keys = _SETTING_NAMES[kind].split() if kind in _SETTING_NAMES else [item.name for item in block.body.items]
    readers: dict[str, tuple[str, Callable[[str, Value], Any]]] = {
        name: (name, values.read_string) for name in valid_keys
    }
    readers |= build_parameter_readers(_COMMON_PARAMETERS)
    settings = decode_block(readers, block.body, collector)
    if kind == "shamir":
        for name in sorted({"name", "priority"} & settings.keys()):
            collector.warn(f'{name} of seal "shamir" has no effect', block.position)
    settings.pop("type", None)
    return SealConfig(
        kind,
        name=settings.pop("name", ""),
        priority=settings.pop("priority", 0),
        disabled=settings.pop("disabled", False),
        settings=settings,
        location=collector.locate(block.position),
    )
