"""Converters of entities, groups, login MFA and the OIDC provider.

Identity also restricts: an entity may be disabled, and a group may have a `deny` policy or require MFA. Nothing that
restricts is therefore simply left out. What cannot be carried is stored in a form that denies access, and what cannot
even be decoded stops the takeover, as it would stop Vault's unseal.
"""
