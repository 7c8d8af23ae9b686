"""A minimal item of each built-in engine and auth method, for the tests of the generated pages."""

import trustme

PEM = trustme.CA().cert_pem.bytes().decode()
ARN = "arn:aws:iam::123456789012:role/app"
# For each type: its list, and the fields of a minimal item. The last value must appear on the item's page.
ITEMS = {
    "aws": ("roles", {"credential_type": "assumed_role", "role_arns": ARN}),
    "database": (
        "config",
        {
            "plugin_name": "postgresql-database-plugin",
            "verify_connection": False,
            "connection_url": "postgresql://{{username}}:{{password}}@127.0.0.1:1/app",
        },
    ),
    "consul": ("roles", {"consul_policies": "readers"}),
    "nomad": ("role", {"policies": "readers"}),
    "kubernetes": ("roles", {"allowed_kubernetes_namespaces": "shop", "service_account_name": "deployer"}),
    "ldap": ("role", {"creation_ldif": "dn: cn=a\ncn: a", "deletion_ldif": "dn: cn=a\nchangetype: delete"}),
    "pki": ("roles", {"allowed_domains": "example.org"}),
    "pki-external-ca": (
        "config/dns/rfc2136",
        {
            "identifiers": "example.test",
            "tsig_key_name": "acme",
            "tsig_secret": "czNjcmV0",
            "nameserver": "127.0.0.1:1",
        },
    ),
    "rabbitmq": ("roles", {"tags": "monitoring"}),
    "ssh": ("roles", {"key_type": "ca", "allow_user_certificates": True, "default_user": "deploy"}),
    "totp": ("keys", {"key": "JBSWY3DPEHPK3PXPJBSWY3DPEHPK3PXP", "issuer": "Example"}),
    "transit": ("keys", {"type": "ed25519"}),
    "auth/approle": ("role", {"token_policies": "team"}),
    "auth/aws": ("role", {"resolve_aws_unique_ids": False, "bound_iam_principal_arn": ARN}),
    "auth/azure": ("role", {"bound_group_ids": "team"}),
    "auth/cert": ("certs", {"certificate": PEM, "token_policies": "team"}),
    "auth/gcp": ("role", {"type": "gce", "bound_projects": "shop"}),
    "auth/github": ("map/teams", {"value": "team"}),
    "auth/jwt": ("role", {"role_type": "jwt", "bound_audiences": "app", "user_claim": "email"}),
    "auth/kubernetes": ("role", {"bound_service_account_names": "app", "bound_service_account_namespaces": "shop"}),
    "auth/ldap": ("groups", {"policies": "team"}),
    "auth/oidc": ("role", {"allowed_redirect_uris": "http://127.0.0.1:1/back", "user_claim": "email"}),
    "auth/okta": ("groups", {"policies": "team"}),
    "auth/radius": ("users", {"policies": "team"}),
    "auth/userpass": ("users", {"password": "pw", "token_policies": "team"}),
    "auth/token": ("roles", {"allowed_policies": "team"}),
    "identity": ("entity/name", {"policies": "team"}),
}
