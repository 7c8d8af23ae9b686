"""The version that the CLI reports. It leads with Vault's version, so that scripts that check it keep working."""

from strongroom_node.version import VAULT_VERSION


def version_line() -> str:
    """Return the first line of `strongroom version`."""
    from importlib.metadata import PackageNotFoundError, version

    try:
        own = version("strongroom")
    except PackageNotFoundError:
        own = "unknown"
    return f"Vault v{VAULT_VERSION} (strongroom {own})"
