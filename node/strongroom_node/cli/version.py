"""The version that the CLI reports. It starts with Vault's version, so that scripts that check it keep working."""

from strongroom_node.version import VAULT_VERSION, read_build_version


def format_version_line() -> str:
    """Return the first line of `strongroom version`."""
    return f"Vault v{VAULT_VERSION} (strongroom {read_build_version()})"
