"""The versions that the server and the CLI report: the compatible version of Vault, and that of this build."""

from typing import Final

VAULT_VERSION: Final = "1.21.0"
"""The Vault version that is reported to clients.

Clients choose features by this version: the Terraform provider omits every field that needs a later one.

Raise it only when the fields of the later version work. Vault 2.0 also requires a token for rekeying and for
generating a root token, which would break existing programs.
"""


def read_build_version() -> str:
    """Return the installed package's version, such as `0.4.0`; see `build_version.py`."""
    from importlib.metadata import PackageNotFoundError, version  # noqa: PLC0415 -- too slow for every CLI command

    try:
        return version("strongroom")
    except PackageNotFoundError:
        return "unknown"
