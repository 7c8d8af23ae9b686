"""Converters of entities, groups, login MFA and the OIDC provider.

Identity records can restrict access: an entity may be disabled, and a group may have a `deny` policy or require MFA.
Such a record is therefore never just dropped. If it cannot be converted, it is stored in a form that denies access. If
it cannot even be decoded, the takeover fails, as Vault's unseal would.
"""
