"""The versions that the server and the CLI report: the compatible version of Vault, and that of this build."""

from functools import cache
from typing import Final

VAULT_VERSION: Final = "1.21.0"
"""The Vault version that is reported to clients.

Clients choose features by this version: the Terraform provider omits every field that needs a later one.

Raise it only when the fields of the later version work. Vault 2.0 also requires a token for rekeying and for
generating a root token, which would break existing programs.
"""

BUILD_REPLACED: Final = "another version of Strongroom was installed while this node was running; restart the node"


@cache
def read_build_version() -> str:
    """Return the package's version as of the first call, such as `0.4.0`; see `build_version.py`."""
    return _read_installed_version()


def is_build_replaced() -> bool:
    """Return whether a new child process would run another version than this process, or find none."""
    return read_build_version() != _read_installed_version()


def _read_installed_version() -> str:
    from importlib.metadata import PackageNotFoundError, version  # noqa: PLC0415 -- too slow for every CLI command

    try:
        return version("strongroom")
    except PackageNotFoundError:
        return "unknown"
