"""What each type of mount holds: the settings to copy, and what the API does not return."""

from typing import Final, NamedTuple


class SettingSpec(NamedTuple):
    """A configuration path, or with a trailing slash a directory of roles, relative to the mount.

    `secret` names a field that the source does not return. It is needed if the field `secret_if` is set, or always if
    that is empty. With `is_manual`, the target needs it in every write, so the setting is then left to the operator.
    `absent_means` has fields that the source omits when they have these values. `absent_error` is part of the
    message of the 400 that a server returns instead of a 404 for a configuration that was never written.
    """

    path: str
    kind: str = "roles"
    secret: str = ""
    secret_if: str = ""
    is_manual: bool = False
    list_path: str = ""
    absent_means: tuple[tuple[str, object], ...] = ()
    absent_error: str = ""


def _config(path: str, secret: str = "", secret_if: str = "", *, is_manual: bool = False) -> SettingSpec:
    return SettingSpec(path, "configurations", secret, secret_if, is_manual)


_ROLE: Final = SettingSpec("role/")
_ROLES: Final = SettingSpec("roles/")
_KUBERNETES_CONFIG: Final = _config("config", "token_reviewer_jwt", "token_reviewer_jwt_set", is_manual=True)._replace(
    absent_means=(("token_reviewer_jwt_set", True),)  # older servers do not say whether they have one
)
_CONSUL_CONFIG: Final = _config("config/access", "token", is_manual=True)._replace(
    absent_error="haven't been configured"
)

AUTH_SETTINGS: Final[dict[str, tuple[SettingSpec, ...]]] = {
    "approle": (SettingSpec("role/", secret="secret IDs", secret_if="bind_secret_id"),),
    "aws": (
        _config("config/client", "secret_key", "access_key", is_manual=True),
        _config("config/identity"),
        _config("config/sts/"),
        SettingSpec("config/certificate/", "configurations", list_path="config/certificates/"),
        _config("config/tidy/identity-accesslist"),
        _config("config/tidy/roletag-denylist"),
        _ROLE,
    ),
    "azure": (_config("config", "client_secret", "client_id", is_manual=True), _ROLE),
    "cert": (_config("config"), SettingSpec("certs/")),
    "gcp": (_config("config", "credentials", "client_email", is_manual=True), SettingSpec("role/", list_path="roles/")),
    "github": (_config("config"), SettingSpec("map/teams/"), SettingSpec("map/users/", "users")),
    "jwt": (_config("config", "oidc_client_secret", "oidc_client_id", is_manual=True), _ROLE),
    "kubernetes": (_KUBERNETES_CONFIG, _ROLE),
    "ldap": (_config("config", "bindpass", "binddn"), SettingSpec("groups/"), SettingSpec("users/", "users")),
    "okta": (_config("config", "api_token", is_manual=True), SettingSpec("groups/"), SettingSpec("users/", "users")),
    "radius": (_config("config", "secret", is_manual=True), SettingSpec("users/", "users")),
    "token": (SettingSpec("roles/", absent_means=(("token_num_uses", 0), ("token_bound_cidrs", ()))),),
    "userpass": (SettingSpec("users/", "users", "the user's password"),),
}

ENGINE_SETTINGS: Final[dict[str, tuple[SettingSpec, ...]]] = {
    "aws": (_config("config/root", "secret_key", "access_key", is_manual=True), _config("config/lease"), _ROLES),
    "azure": (_config("config", "client_secret", "client_id", is_manual=True), _ROLES),
    "consul": (_CONSUL_CONFIG, _ROLES),
    "database": (_config("config/", "password"), _ROLES),
    "gcp": (_config("config", "credentials", is_manual=True),),
    "kubernetes": (_config("config", "service_account_jwt", is_manual=True), _ROLES),
    "kv-v1": (),
    "kv-v2": (_config("config"),),
    "ldap": (_config("config", "bindpass", is_manual=True), _ROLE),
    "nomad": (_config("config/access", "token", is_manual=True), _config("config/lease"), _ROLE),
    "pki": (_config("config/urls"), _config("config/cluster"), _config("config/crl"), _ROLES),
    "rabbitmq": (_config("config/lease"), _ROLES),
    "ssh": (_ROLES, _config("config/zeroaddress")),
    "totp": (),
    "transit": (_config("config/keys"),),
}

_STATIC_ROLE: Final = "static role: creating it rotates the credential, so create it at the cutover"
_CEL_ROLE: Final = "CEL role: not supported, so replace it with an ordinary role"
_GCP_ACCOUNT: Final = "GCP account: writing it calls GCP, so write it again once the mount has credentials"

AUTH_OMISSIONS: Final[dict[str, dict[str, str]]] = {
    "aws": {"roletag-denylist/": "denied role tag: the key that signs tags is not returned, so issue new tags"},
    "cert": {"crls/": "CRL: the source returns only its serial numbers, so upload it again"},
    "jwt": {"cel/role/": _CEL_ROLE},
}
ENGINE_OMISSIONS: Final[dict[str, dict[str, str]]] = {
    "aws": {"static-roles/": _STATIC_ROLE},
    "database": {"static-roles/": _STATIC_ROLE},
    "gcp": dict.fromkeys(("rolesets/", "static-accounts/", "impersonated-accounts/"), _GCP_ACCOUNT),
    "ldap": {"static-role/": _STATIC_ROLE, "library/": "library set: create it at the cutover"},
    "pki": {
        "issuers/": "issuer, its key, certificates, and ACME and tidy settings: import the CA, or sign a new one",
        "cel/roles/": _CEL_ROLE,
    },
    "rabbitmq": {"config/connection": "the source does not return the connection: write it again"},
    "ssh": {
        "config/ca": "the CA's private key: write your copy of it, or generate a CA and distribute it",
        "issuers/": "SSH issuer: its private key is not returned, so import your copy under the same name",
    },
    "totp": {"keys/": "TOTP key: the source does not return it, so enroll again"},
}
"""What cannot be copied, by type and path. A path with a trailing slash is listed, and each name is reported."""

_MFA: Final = "login MFA: set it up again; until then, logins on the target need no second factor"
SYSTEM_OMISSIONS: Final = {
    "auth/token/": "tokens and their cubbyholes: clients must log in again",
    "sys/leases": "leases: keep the source running until they have expired",
    "sys/config": "CORS, audited request headers and other server settings: set them again",
    "sys/audit": "audit devices: enable them on the target",
}
SYSTEM_LISTINGS: Final = {
    "sys/namespaces/": "namespace: import it separately with -from-namespace",
    "sys/quotas/rate-limit/": "quota: create it again",
    "sys/quotas/lease-count/": "quota: create it again",
    "sys/policies/egp/": "Sentinel policy: not supported",
    "sys/policies/rgp/": "Sentinel policy: not supported",
    "sys/mfa/method/": "step-up MFA method: create it below identity/mfa/method/, with its name as method_name",
    "identity/mfa/login-enforcement/": _MFA,
    "identity/oidc/role/": "identity token role: its signing key is not returned, so create both again",
    "identity/oidc/client/": "OIDC client: its secret and signing key cannot be set, so create it again",
}
"""Directories that not every source has."""
