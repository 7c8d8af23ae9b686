"""The version of Vault that the server and the CLI report."""

from typing import Final

VAULT_VERSION: Final = "1.21.0"
"""Clients choose features by this version: the Terraform provider omits every field that needs a later one.

Raise it only when the fields of the later version work. Vault 2.0 also requires a token for rekeying and for
generating a root token, which would break existing programs.
"""
