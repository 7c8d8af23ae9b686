"""Converts an auto-auth `method` block to one of the client's login methods."""

from collections.abc import Callable, Mapping
from typing import Any, Final

from strongroom_client import auth
from strongroom_client.settings import Settings
from strongroom_node.agent.config.schema import MethodConfig, VaultConfig
lazy from strongroom_client.auth.gcp_login import JWT_TTL_SECONDS_DEFAULT

_Builder = Callable[[Mapping[str, Any], str], auth.LoginMethod]

_FILE_SETTINGS: Final = (
    "role_id_file_path", "secret_id_file_path", "path", "token_path", "password_file_path", "token_file_path",
)  # fmt: skip
_PERIOD_SETTINGS: Final = ("jwt_read_period", "password_read_period", "reload_period")
_FILE_POLL_INTERVAL_SECONDS_DEFAULT: Final = 1.0


def _build_approle(config: Mapping[str, Any], mount: str) -> auth.LoginMethod:
    return auth.approle(
        role_id_file=config["role_id_file_path"],
        secret_id_file=config["secret_id_file_path"],
        mount=mount,
        remove_secret_id_file=config["remove_secret_id_file_after_reading"],
        wrapping_path=config["secret_id_response_wrapping_path"],
    )


def _build_aws(config: Mapping[str, Any], mount: str) -> auth.LoginMethod:
    names = ("region", "header_value", "access_key", "secret_key", "session_token")
    return auth.aws(config["role"], mount=mount, **{name: config[name] for name in names})


def _build_azure(config: Mapping[str, Any], mount: str) -> auth.LoginMethod:
    if config["authenticate_from_environment"]:  # as in Vault, environment variables then select the identity
        return auth.azure(config["role"], config["resource"], mount=mount, from_environment=True, scope=config["scope"])
    selectors = {name: config[name] for name in ("client_id", "object_id")}
    return auth.azure(config["role"], config["resource"], mount=mount, **selectors)


def _build_gcp(config: Mapping[str, Any], mount: str) -> auth.LoginMethod:
    options = {name: config[name] for name in ("type", "service_account", "credentials")}
    ttl_seconds = config["jwt_exp"] * 60 or JWT_TTL_SECONDS_DEFAULT
    return auth.gcp(config["role"], mount=mount, jwt_ttl_seconds=ttl_seconds, **options)


def _build_jwt(config: Mapping[str, Any], mount: str) -> auth.LoginMethod:
    return auth.jwt(
        config["role"],
        jwt_file=config["path"],
        mount=mount,
        remove_file=config["remove_jwt_after_reading"],
        follow_symlinks=config["remove_jwt_follows_symlinks"],
    )


def _build_password(config: Mapping[str, Any], mount: str) -> auth.LoginMethod:
    return auth.userpass(
        config["username"],
        password_file=config["password_file_path"],
        mount=mount,
        remove_file=config["remove_password_after_reading"],
    )


_BUILDERS: Final[Mapping[str, _Builder]] = {
    "approle": _build_approle,
    "aws": _build_aws,
    "azure": _build_azure,
    "cert": lambda config, mount: auth.cert(config["name"], mount=mount, reload=config["reload"]),
    "gcp": _build_gcp,
    "github": lambda config, mount: auth.github(token_file=config["token_file_path"], mount=mount),
    "jwt": _build_jwt,
    "kubernetes": lambda config, mount: auth.kubernetes(config["role"], token_file=config["token_path"], mount=mount),
    "ldap": _build_password,
    "radius": _build_password,
    "token_file": lambda config, _mount: auth.token_file(config["token_file_path"]),
    "userpass": _build_password,
}


def build_login_method(method: MethodConfig) -> auth.LoginMethod:
    """Create the login method. No file is read before the first login. Raises SettingsInvalid."""
    return _BUILDERS[method.type](method.settings, _split_mount_path(method.mount_path)[1])


def _split_mount_path(path: str) -> tuple[str, str]:
    """Split a path such as `team/auth/approle` into namespace and mount. Without a namespace, `auth/` is optional."""
    namespace, separator, mount = f"/{path}".partition("/auth/")
    return (namespace.strip("/"), mount) if separator else ("", path)


def build_login_settings(method: MethodConfig, vault: VaultConfig, settings: Settings) -> Settings:
    """Return the connection settings for logins. A method may have its own namespace, and `cert` its own TLS files."""
    # If `settings` and the `vault` block differ, a flag or environment variable set the namespace and takes precedence.
    if method.namespace and settings.namespace == vault.namespace:
        settings = settings._replace(namespace=method.namespace)
    if (child := _split_mount_path(method.mount_path)[0]) and method.type != "token_file":
        parent = settings.namespace.strip("/")
        settings = settings._replace(namespace=child if parent in ("", "root") else f"{parent}/{child}")
    if method.type != "cert":
        return settings
    if method.settings["ca_cert"]:
        settings = settings._replace(ca_cert=method.settings["ca_cert"], ca_cert_pem="", ca_path="")
    if method.settings["client_cert"]:
        return settings._replace(client_cert=method.settings["client_cert"], client_key=method.settings["client_key"])
    return settings


def list_credential_files(method: MethodConfig, settings: Settings) -> list[str]:
    """List the files whose change means that there are new credentials."""
    if method.type == "cert":
        return [settings.client_cert, settings.client_key] if method.settings["reload"] else []
    return [method.settings[name] for name in _FILE_SETTINGS if method.settings.get(name)]


def get_file_poll_interval(method: MethodConfig) -> float:
    """Return the interval in seconds at which to check the credential files."""
    periods = (method.settings[name] for name in _PERIOD_SETTINGS if method.settings.get(name))
    return float(next(periods, _FILE_POLL_INTERVAL_SECONDS_DEFAULT))
