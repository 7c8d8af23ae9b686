"""The settings of each auto-auth method, under Vault's names."""

from collections.abc import Callable, Mapping
from functools import partial
from typing import Any, Final, NamedTuple

from strongroom_node.agent.config.schema import SERVICE_ACCOUNT_TOKEN_PATH
from strongroom_node.config import values
from strongroom_node.hcl import Value


class MethodSetting(NamedTuple):
    """One setting of a method's `config` block. `description` is None if the setting is accepted but ignored."""

    read: Callable[[str, Value], Any]
    description: str | None
    default: Any = ""
    is_required: bool = False


_string_setting: Final = partial(MethodSetting, values.read_string)
_required_string: Final = partial(_string_setting, is_required=True)
_boolean_setting: Final = partial(MethodSetting, values.read_boolean, default=False)

_IGNORED: Final = _string_setting(None)
REPLACEMENTS: Final = {
    "credential_poll_interval": "credentials are looked up for each login",
    "remove_password_follows_symlinks": "to delete the link's target, name the target in password_file_path",
}
"""The advice in the warning about a setting without effect."""
_ROLE: Final = _required_string("The role to log in with.")
_READ_PERIOD: Final = MethodSetting(
    values.read_duration, "How often to check for new credentials; 0 for the default of 1s.", 0.0
)
_REMOVE_AFTER_READING: Final = _boolean_setting("Delete the file once the server accepts it.", default=True)

_PASSWORD_METHOD_SETTINGS: Final = {
    "username": _required_string("The user to log in as."),
    "password_file_path": _required_string("The file with the password."),
    "remove_password_after_reading": _REMOVE_AFTER_READING,
    "remove_password_follows_symlinks": _IGNORED,
    "password_read_period": _READ_PERIOD,
}

METHODS: Final[Mapping[str, Mapping[str, MethodSetting]]] = {
    "approle": {
        "role_id_file_path": _required_string("The file with the role ID."),
        "secret_id_file_path": _string_setting("The file with the secret ID."),
        "remove_secret_id_file_after_reading": _REMOVE_AFTER_READING,
        "secret_id_response_wrapping_path": _string_setting(
            "Expect a wrapping token with this creation path in the secret ID file."
        ),
    },
    "aws": {
        "type": _string_setting("Must be `iam`.", "iam"),
        "role": _ROLE,
        "access_key": _string_setting("The access key ID, instead of the machine's own credentials."),
        "secret_key": _string_setting("The secret access key."),
        "session_token": _string_setting("The session token of temporary credentials."),
        "region": _string_setting("The region of the STS endpoint that the login is signed for."),
        "header_value": _string_setting("The value of `X-Vault-AWS-IAM-Server-ID`, if the server requires one."),
        "nonce": _IGNORED,
        "credential_poll_interval": _IGNORED,
    },
    "azure": {
        "role": _ROLE,
        "resource": _required_string("The resource for which the access token is requested."),
        "object_id": _string_setting("Selects a managed identity by its object ID."),
        "client_id": _string_setting("Selects a managed identity by its client ID."),
        "scope": _string_setting("The scope of the access token, with `authenticate_from_environment`."),
        "authenticate_from_environment": _boolean_setting(
            "Use the environment's identity instead of a virtual machine's."
        ),
    },
    "cert": {
        "name": _string_setting("The certificate role to log in with; by default any that matches."),
        "ca_cert": _string_setting("A PEM file with the CAs that verify the server, instead of the `vault` block's."),
        "client_cert": _string_setting("A PEM file with the client certificate, instead of the `vault` block's."),
        "client_key": _string_setting("A PEM file with the client certificate's key."),
        "reload": _boolean_setting(
            "Read the certificate and the key again for each login, and check them for changes."
        ),
        "reload_period": _READ_PERIOD,
    },
    "gcp": {
        "type": _string_setting(
            "`gce` or `iam`. `iam` requires the optional dependency group `gcp`, and is implied by `credentials` "
            "or `service_account`."
        ),
        "role": _ROLE,
        "credentials": _string_setting("For `iam`: a JSON key, instead of the Application Default Credentials."),
        "service_account": _string_setting("The service account to log in as."),
        "jwt_exp": MethodSetting(
            values.read_integer, "For `iam`: the JWT's lifetime in minutes; 0 for the default of 15.", 0
        ),
        "project": _IGNORED,
    },
    "github": {"token_file_path": _required_string("The file with the GitHub token.")},
    "jwt": {
        "path": _required_string("The file with the JWT."),
        "role": _ROLE,
        "remove_jwt_after_reading": _REMOVE_AFTER_READING,
        "remove_jwt_follows_symlinks": _boolean_setting("If the file is a symbolic link, delete its target."),
        "jwt_read_period": _READ_PERIOD,
    },
    "kubernetes": {
        "role": _ROLE,
        "token_path": _string_setting("The file with the service account's token.", SERVICE_ACCOUNT_TOKEN_PATH),
    },
    "ldap": _PASSWORD_METHOD_SETTINGS,
    "radius": _PASSWORD_METHOD_SETTINGS,
    "token_file": {"token_file_path": _required_string("The file with an existing token.")},
    "userpass": _PASSWORD_METHOD_SETTINGS,
}

_UNSUPPORTED_METHODS: Final = frozenset({"alicloud", "cf", "kerberos", "oci", "pcf"})


def explain_unsupported(method_type: str) -> str:
    """Explain why a method that is not in `METHODS` cannot be used."""
    if method_type == "oidc":
        return 'auth method "oidc" requires a browser; use "jwt"'
    problem = f'"{method_type}" is not supported' if method_type in _UNSUPPORTED_METHODS else "is unknown"
    return f"auth method {problem}; use one of {', '.join(METHODS)}"
