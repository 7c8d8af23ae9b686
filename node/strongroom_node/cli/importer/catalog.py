"""The settings to copy for each mount type, and the data that the source's API does not return."""

from typing import Final, NamedTuple


class SettingSpec(NamedTuple):
    """A configuration path, or with a trailing slash a directory of roles, relative to the mount.

    `kind` is the category under which the import report counts the setting.

    `secret` names a field that the source does not return. The setting uses that secret if the field named by
    `secret_required_if` is set, or always if `secret_required_if` is empty. `must_write_manually` means that every
    write to the target must include the secret, so a setting that uses it is not imported: the operator must write it
    by hand.

    `omitted_defaults` has fields that the source omits when they have these values. `not_configured_error` is part of
    the message of the 400 that a server returns instead of a 404 for a configuration that was never written.

    `adds_policies` means that a login succeeds without the item, and then lacks the item's policies.
    """

    path: str
    kind: str = "roles"
    secret: str = ""
    secret_required_if: str = ""
    must_write_manually: bool = False
    list_path: str = ""
    omitted_defaults: tuple[tuple[str, object], ...] = ()
    not_configured_error: str = ""
    adds_policies: bool = False


def _declare_config(
    path: str, secret: str = "", secret_required_if: str = "", *, must_write_manually: bool = False
) -> SettingSpec:
    return SettingSpec(path, "configurations", secret, secret_required_if, must_write_manually)


_ROLE: Final = SettingSpec("role/")
_ROLES: Final = SettingSpec("roles/")
_GROUPS: Final = SettingSpec("groups/", adds_policies=True)
_USERS: Final = SettingSpec("users/", "users", adds_policies=True)
_KUBERNETES_CONFIG: Final = _declare_config(
    "config", "token_reviewer_jwt", "token_reviewer_jwt_set", must_write_manually=True
)._replace(
    omitted_defaults=(("token_reviewer_jwt_set", True),)  # older servers omit this field
)
_CONSUL_CONFIG: Final = _declare_config("config/access", "token", must_write_manually=True)._replace(
    not_configured_error="haven't been configured"
)

AUTH_SETTINGS: Final[dict[str, tuple[SettingSpec, ...]]] = {
    "approle": (SettingSpec("role/", secret="secret IDs", secret_required_if="bind_secret_id"),),
    "aws": (
        _declare_config("config/client", "secret_key", "access_key", must_write_manually=True),
        _declare_config("config/identity"),
        _declare_config("config/sts/"),
        SettingSpec("config/certificate/", "configurations", list_path="config/certificates/"),
        _declare_config("config/tidy/identity-accesslist"),
        _declare_config("config/tidy/roletag-denylist"),
        _ROLE,
    ),
    "azure": (_declare_config("config", "client_secret", "client_id", must_write_manually=True), _ROLE),
    "cert": (_declare_config("config"), SettingSpec("certs/")),
    "gcp": (
        _declare_config("config", "credentials", "client_email", must_write_manually=True),
        SettingSpec("role/", list_path="roles/"),
    ),
    "github": (_declare_config("config"), _GROUPS._replace(path="map/teams/"), _USERS._replace(path="map/users/")),
    "jwt": (_declare_config("config", "oidc_client_secret", "oidc_client_id", must_write_manually=True), _ROLE),
    "kubernetes": (_KUBERNETES_CONFIG, _ROLE),
    "ldap": (_declare_config("config", "bindpass", "binddn"), _GROUPS, _USERS),
    "okta": (_declare_config("config", "api_token", must_write_manually=True), _GROUPS, _USERS),
    "radius": (_declare_config("config", "secret", must_write_manually=True), _USERS),
    "token": (SettingSpec("roles/", omitted_defaults=(("token_num_uses", 0), ("token_bound_cidrs", ()))),),
    "userpass": (SettingSpec("users/", "users", "the user's password"),),
}

ENGINE_SETTINGS: Final[dict[str, tuple[SettingSpec, ...]]] = {
    "aws": (
        _declare_config("config/root", "secret_key", "access_key", must_write_manually=True),
        _declare_config("config/lease"),
        _ROLES,
    ),
    "azure": (_declare_config("config", "client_secret", "client_id", must_write_manually=True), _ROLES),
    "consul": (_CONSUL_CONFIG, _ROLES),
    "database": (_declare_config("config/", "password"), _ROLES),
    "gcp": (_declare_config("config", "credentials", must_write_manually=True),),
    "kubernetes": (_declare_config("config", "service_account_jwt", must_write_manually=True), _ROLES),
    "kv-v1": (),
    "kv-v2": (_declare_config("config"),),
    "ldap": (_declare_config("config", "bindpass", must_write_manually=True), _ROLE),
    "nomad": (
        _declare_config("config/access", "token", must_write_manually=True),
        _declare_config("config/lease"),
        _ROLE,
    ),
    "pki": (_declare_config("config/urls"), _declare_config("config/cluster"), _declare_config("config/crl"), _ROLES),
    "rabbitmq": (_declare_config("config/lease"), _ROLES),
    "ssh": (_ROLES, _declare_config("config/zeroaddress")),
    "totp": (),
    "transit": (_declare_config("config/keys"),),
}

_STATIC_ROLE_REASON: Final = "static role: creating it rotates the credential, so create it at the cutover"
_CEL_ROLE_REASON: Final = "CEL role: not supported, so replace it with an ordinary role"
_GCP_ACCOUNT_REASON: Final = "GCP account: writing it calls GCP, so write it again once the mount has credentials"

AUTH_OMISSIONS: Final[dict[str, dict[str, str]]] = {
    "aws": {"roletag-denylist/": "denied role tag: the key that signs tags is not returned, so issue new tags"},
    "cert": {"crls/": "CRL: the source returns only its serial numbers, so upload it again"},
    "jwt": {"cel/role/": _CEL_ROLE_REASON},
}
ENGINE_OMISSIONS: Final[dict[str, dict[str, str]]] = {
    "aws": {"static-roles/": _STATIC_ROLE_REASON},
    "database": {"static-roles/": _STATIC_ROLE_REASON},
    "gcp": dict.fromkeys(("rolesets/", "static-accounts/", "impersonated-accounts/"), _GCP_ACCOUNT_REASON),
    "ldap": {"static-role/": _STATIC_ROLE_REASON, "library/": "library set: create it at the cutover"},
    "pki": {
        "issuers/": "issuer, its key, certificates, and ACME and tidy settings: import the CA, or create a new one",
        "cel/roles/": _CEL_ROLE_REASON,
    },
    "rabbitmq": {"config/connection": "the source does not return the connection settings: configure them again"},
    "ssh": {
        "config/ca": "the CA's private key: import your own copy, or generate a CA and distribute it",
        "issuers/": "SSH issuer: its private key is not returned, so import your copy under the same name",
    },
    "totp": {"keys/": "TOTP key: the source does not return it, so enroll again"},
}
"""What cannot be copied, by type and path. A path with a trailing slash is listed, and each name is reported."""

_LOGIN_MFA_REASON: Final = "login MFA: set it up again; until then, logins on the target need no second factor"
SYSTEM_OMISSIONS: Final = {
    "auth/token/": "tokens and their cubbyholes: clients must log in again",
    "sys/leases": "leases: keep the source running until they have expired",
    "sys/config": "CORS, audited request headers and other server settings: set them again",
    "sys/audit": "audit devices: enable them on the target",
}
SYSTEM_OMISSIONS_BY_LIST_PATH: Final = {
    "sys/namespaces/": "namespace: import it separately with -from-namespace",
    "sys/quotas/rate-limit/": "quota: create it again",
    "sys/quotas/lease-count/": "quota: create it again",
    "sys/policies/egp/": "Sentinel policy: not supported",
    "sys/policies/rgp/": "Sentinel policy: not supported",
    "sys/mfa/method/": "step-up MFA method: create it below identity/mfa/method/, with its name as method_name",
    "identity/mfa/login-enforcement/": _LOGIN_MFA_REASON,
    "identity/oidc/role/": "identity token role: its signing key is not returned, so create both again",
    "identity/oidc/client/": "OIDC client: its secret and signing key cannot be set, so create it again",
}
"""The importer lists each of these paths and reports every key as not imported. A source may lack some of the paths."""
