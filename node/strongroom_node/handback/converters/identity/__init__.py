"""The handback of entities, groups, login MFA and the OIDC provider.

Identity records can restrict access: an entity may be disabled, and a group may have a `deny` policy or require MFA.
So an entity, group or enforcement always returns, if necessary in a form that rejects logins. If one cannot even be
decoded, the handback fails.
"""
