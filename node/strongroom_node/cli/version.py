"""The version this program answers with: Vault's, so that scripts which look for it go on working."""

from strongroom_node.version import VAULT_VERSION


def version_line() -> str:
    """The first line of `strongroom version`."""
    from importlib.metadata import PackageNotFoundError, version

    try:
        own = version("strongroom")
    except PackageNotFoundError:
        own = "unknown"
    return f"Vault v{VAULT_VERSION} (strongroom {own})"
