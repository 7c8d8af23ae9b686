"""Find the requests that the same policies decide differently here and in Vault or OpenBao.

See docs/design/migration.md#comparing-policies.
"""
