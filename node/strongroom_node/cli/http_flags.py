"""The flags shared by all commands that call the server, and their conversion to client settings."""

from collections.abc import Mapping
from typing import Final

from strongroom_client.common.durations import format_duration, parse_duration
from strongroom_client.settings import Settings, check_header, settings_from_environment
from strongroom_node.cli.errors import UsageFailed
from strongroom_node.cli.flags import Flag, Flags

HTTP_OPTIONS: Final = "HTTP Options"


def _declare_flag(name: str, help_text: str, variable: str = "", **options: object) -> Flag:
    if variable:
        help_text += f" The VAULT_{variable} environment variable sets the default."
    return Flag(name, help_text, section=HTTP_OPTIONS)._replace(**options)  # type: ignore[arg-type]  # fields of Flag


HTTP_FLAGS: Final = (
    _declare_flag("address", "The server's address; defaults to https://127.0.0.1:8200.", "ADDR"),
    _declare_flag("agent-address", "The address of an agent, used instead of the server's.", "AGENT_ADDR"),
    _declare_flag(
        "ca-cert",
        "A PEM file with the CA certificate used to verify the server. Takes precedence over -ca-path.",
        "CACERT",
        completion="files",
    ),
    _declare_flag("ca-path", "A directory of PEM files with CA certificates.", "CAPATH", completion="files"),
    _declare_flag(
        "client-cert", "A PEM file with a client certificate; requires -client-key.", "CLIENT_CERT", completion="files"
    ),
    _declare_flag(
        "client-key", "A PEM file with the client certificate's private key.", "CLIENT_KEY", completion="files"
    ),
    _declare_flag("disable-redirects", "Do not follow a redirect.", "DISABLE_REDIRECTS", kind="bool"),
    _declare_flag("header", "A key=value header to send with requests. May be repeated.", kind="key=value"),
    _declare_flag("mfa", "Credentials for the X-Vault-MFA header. May be repeated.", "MFA", kind="strings"),
    _declare_flag("namespace", "The namespace to work in.", "NAMESPACE", aliases=("ns",), completion="namespaces"),
    _declare_flag("non-interactive", "Never prompt for input.", kind="bool"),
    _declare_flag(
        "output-curl-string", "Print an equivalent curl command instead of sending the request.", kind="bool"
    ),
    _declare_flag("output-policy", "Print the policy that the request requires instead of sending it.", kind="bool"),
    _declare_flag("policy-override", "Override a soft-mandatory Sentinel policy.", kind="bool"),
    _declare_flag("reason", "The reason for a request that needs approval, which the approvers see."),
    _declare_flag("tls-server-name", "The name to expect in the server's certificate.", "TLS_SERVER_NAME"),
    _declare_flag(
        "tls-skip-verify",
        "Disable verification of the server's TLS certificate. This is insecure.",
        "SKIP_VERIFY",
        kind="bool",
    ),
    _declare_flag("unlock-key", "The key that unlocks a namespace's API."),
    _declare_flag(
        "wait-for-approval", "If the request needs approval, wait until it is approved and then continue.", kind="bool"
    ),
    _declare_flag("wrap-ttl", 'Wrap the response in a token with this TTL ("30s", "5m").', "WRAP_TTL", kind="string"),
)

_STRING_SETTINGS: Final = {
    "ca-cert": "ca_cert",
    "ca-path": "ca_path",
    "client-cert": "client_cert",
    "client-key": "client_key",
    "namespace": "namespace",
    "tls-server-name": "tls_server_name",
}


def build_client_settings(flags: Flags, environment: Mapping[str, str]) -> Settings:
    """Return the settings from the environment, overridden by the flags. Raises SettingsInvalid or UsageFailed."""
    settings = settings_from_environment(environment)
    string_settings = {
        field: flags.get_string(name) for name, field in _STRING_SETTINGS.items() if flags.is_provided(name)
    }
    settings = settings._replace(**string_settings)  # type: ignore[arg-type]  # all these fields are strings
    if flags.is_provided("address"):
        settings = settings._replace(address=flags.get_string("address"))
    if flags.is_provided("agent-address"):
        settings = settings._replace(address=flags.get_string("agent-address"))
    if flags.is_provided("tls-skip-verify"):
        settings = settings._replace(skip_verify=flags.get_bool("tls-skip-verify"))
    if flags.is_provided("disable-redirects"):
        settings = settings._replace(disable_redirects=flags.get_bool("disable-redirects"))
    wrap_ttl = flags.get_string("wrap-ttl") if flags.is_provided("wrap-ttl") else settings.wrap_ttl
    return settings._replace(wrap_ttl=_normalize_wrap_ttl(wrap_ttl), headers=_build_headers(flags, settings))


def _normalize_wrap_ttl(text: str) -> str:
    try:
        nanoseconds = parse_duration(text) if text else 0
    except ValueError as error:
        raise UsageFailed(f'invalid value "{text}" for flag -wrap-ttl: {error}') from error
    return format_duration(nanoseconds) if nanoseconds > 0 else ""


def _build_headers(flags: Flags, settings: Settings) -> tuple[tuple[str, str], ...]:
    headers = dict(settings.headers)
    if flags.is_provided("mfa"):
        headers["X-Vault-MFA"] = ",".join(flags.get_list("mfa"))
    if flags.get_bool("policy-override"):
        headers["X-Vault-Policy-Override"] = "true"
    if flags.get_string("unlock-key"):
        headers["X-Vault-Unlock-Key"] = flags.get_string("unlock-key")
    if flags.get_string("reason"):
        from strongroom_client.approval import REASON_HEADER, encode_reason

        headers[REASON_HEADER] = encode_reason(flags.get_string("reason"))
    for name, value in flags.get_pairs("header").items():
        check_header(name, value)
        headers[name] = value
    return tuple(headers.items())
