"""The server's startup and shutdown output. No I/O. Lines that tools search for have Vault's wording."""

from collections.abc import Mapping
from typing import Final

from strongroom_node.config.listener import ListenerConfig
from strongroom_node.config.schema import ServerConfig
from strongroom_node.core.bootstrap import PRODUCT_VERSION
from strongroom_node.sdk.parsing.durations import format_duration

STARTED: Final = "==> Vault server started! Log data will stream in below:\n"
RELOAD: Final = "==> Vault reload triggered"
SHUTDOWN: Final = "==> Vault shutdown triggered"
_TITLE_COLUMNS: Final = 24


def format_configuration(rows: Mapping[str, str]) -> str:
    """Format the configuration block, sorted, with right-aligned titles."""
    lines = [f"{title:>{_TITLE_COLUMNS}}: {value}" for title, value in sorted(rows.items())]
    return "\n".join(["==> Vault server configuration:", "", *lines, ""])


def build_configuration_rows(
    config: ServerConfig, environment_names: list[str], python_version: str, *, is_memory_locked: bool
) -> dict[str, str]:
    """Return the rows of the configuration block. Environment variables appear by name only: values may be secret."""
    rows = {
        "Api Address": config.api_addr,
        "Cluster Address": config.cluster_addr,
        "Environment Variables": ", ".join(sorted(environment_names)),
        "Log Level": config.log_level,
        "Mlock": f"supported: true, enabled: {str(is_memory_locked).lower()}",
        "Python Version": python_version,
        "Recovery Mode": "false",
        "Storage": config.storage.type if config.storage is not None else "",
        "Version": f"Vault v{PRODUCT_VERSION}",
    }
    for number, listener in enumerate(config.listeners, 1):
        rows[f"Listener {number}"] = format_listener(listener, config.default_max_request_duration)
    return rows


def format_listener(listener: ListenerConfig, default_request_timeout_seconds: float) -> str:
    """Describe a listener on one line."""
    fields = {"addr": listener.address}
    if listener.type == "tcp":
        fields["cluster address"] = listener.cluster_address
    fields["max_request_duration"] = format_duration(listener.max_request_duration or default_request_timeout_seconds)
    fields["max_request_size"] = str(listener.max_request_size)
    fields["tls"] = "disabled" if listener.tls_disable or listener.type == "unix" else "enabled"
    field_text = ", ".join(f'{name}: "{value}"' for name, value in fields.items())
    return f"{listener.type} ({field_text})"


def format_dev_banner(
    address: str, unseal_key: str, root_token: str, ca_file: str = "", *, has_ui: bool = False
) -> str:
    """Return the dev server's banner: its address, unseal key and root token, with a warning."""
    exports = [f"    $ export VAULT_ADDR='{address}'"]
    if ca_file:
        exports.append(f"    $ export VAULT_CACERT='{ca_file}'")
    return "\n".join(
        [
            "WARNING! dev mode is enabled! All data is in memory and is lost at shutdown. The",
            "server starts unsealed, and has a single unseal key.",
            "",
            *([f"The web UI is at {address}/ui/", ""] if has_ui else []),
            "For the command line:",
            "",
            *exports,
            "",
            "To seal and unseal it, or to log in again:",
            "",
            f"Unseal Key: {unseal_key}",
            f"Root Token: {root_token}",
            "",
            "Development mode should NOT be used in production installations!",
            "",
        ]
    )
