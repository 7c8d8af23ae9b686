"""The settings of each auto-auth method, under Vault's names."""

from collections.abc import Callable, Mapping
from typing import Any, Final, NamedTuple

from strongroom_node.agent.config.schema import SERVICE_ACCOUNT_TOKEN_PATH
from strongroom_node.config import values
from strongroom_node.hcl import Value


class MethodSetting(NamedTuple):
    """One setting of a method's `config` block."""

    read: Callable[[str, Value], Any]
    default: Any = ""
    is_required: bool = False
    has_effect: bool = True


_TEXT: Final = MethodSetting(values.read_string)
_REQUIRED: Final = MethodSetting(values.read_string, is_required=True)
_TRUE: Final = MethodSetting(values.read_boolean, default=True)
_FALSE: Final = MethodSetting(values.read_boolean, default=False)
_IGNORED: Final = MethodSetting(values.read_string, has_effect=False)
_PERIOD: Final = MethodSetting(values.read_duration, 0.0)

_PASSWORD: Final = {
    "username": _REQUIRED,
    "password_file_path": _REQUIRED,
    "remove_password_after_reading": _TRUE,
    "remove_password_follows_symlinks": _IGNORED,
    "password_read_period": _PERIOD,
}

METHODS: Final[Mapping[str, Mapping[str, MethodSetting]]] = {
    "approle": {
        "role_id_file_path": _REQUIRED,
        "secret_id_file_path": _TEXT,
        "remove_secret_id_file_after_reading": _TRUE,
        "secret_id_response_wrapping_path": _TEXT,
    },
    "aws": {
        "type": MethodSetting(values.read_string, "iam"),
        "role": _REQUIRED,
        "access_key": _TEXT,
        "secret_key": _TEXT,
        "session_token": _TEXT,
        "region": _TEXT,
        "header_value": _TEXT,
        "nonce": _IGNORED,
        "credential_poll_interval": _IGNORED,
    },
    "azure": {
        "role": _REQUIRED,
        "resource": _REQUIRED,
        "object_id": _TEXT,
        "client_id": _TEXT,
        "scope": _TEXT,
        "authenticate_from_environment": _FALSE,
    },
    "cert": {
        "name": _TEXT,
        "ca_cert": _TEXT,
        "client_cert": _TEXT,
        "client_key": _TEXT,
        "reload": _FALSE,
        "reload_period": _PERIOD,
    },
    "gcp": {
        "type": _TEXT,
        "role": _REQUIRED,
        "credentials": _TEXT,
        "service_account": _TEXT,
        "jwt_exp": MethodSetting(values.read_integer, 0),
        "project": _IGNORED,
    },
    "github": {"token_file_path": _REQUIRED},
    "jwt": {
        "path": _REQUIRED,
        "role": _REQUIRED,
        "remove_jwt_after_reading": _TRUE,
        "remove_jwt_follows_symlinks": _FALSE,
        "jwt_read_period": _PERIOD,
    },
    "kubernetes": {"role": _REQUIRED, "token_path": MethodSetting(values.read_string, SERVICE_ACCOUNT_TOKEN_PATH)},
    "ldap": _PASSWORD,
    "radius": _PASSWORD,
    "token_file": {"token_file_path": _REQUIRED},
    "userpass": _PASSWORD,
}

_NOT_IN_SERVER: Final = frozenset({"alicloud", "cf", "kerberos", "oci", "pcf"})


def explain_unsupported(method_type: str) -> str:
    """Explain why a method that is not in `METHODS` cannot be used."""
    if method_type == "oidc":
        return 'auth method "oidc" needs a browser; use "jwt"'
    problem = "is not supported" if method_type in _NOT_IN_SERVER else "is unknown"
    return f'auth method "{method_type}" {problem}; use one of {", ".join(METHODS)}'
