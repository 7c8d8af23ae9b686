"""Differences in auth methods and identity."""

from typing import Final

from strongroom_node.differences.row import MOUNT_OMITTED, NO_EFFECT, NOT_COMPARED, SAME, Action, Difference, Effect

DELETED_USER_OR_ROLE: Final = Difference(
    request="Use a token whose [user or role is deleted](reference/auth/README.md#delete-a-user-or-role)",
    strongroom="Rejected",
    vault="Accepted",
    openbao="Accepted",
    takeover=NO_EFFECT,
    handback=NO_EFFECT,
)
NAMESAKE: Final = Difference(
    request="Log in as a `userpass` user that was deleted, and created again ten minutes or more later",
    strongroom="A new entity",
    vault="The former entity, with its groups",
    openbao="The former entity, with its groups",
    takeover=NO_EFFECT,
    handback=NO_EFFECT,
    is_tested=False,  # a probe would have to wait that long
)
LOST_POLICY: Final = Difference(
    request="Use a token whose user has lost a policy, or renew one with a policy that its role has lost",
    strongroom="Rejected",
    vault="Accepted",
    openbao="Accepted",
    takeover=NO_EFFECT,
    handback=NO_EFFECT,
)
DISABLED_ENTITY_DELETION: Final = Difference(
    request="Delete a disabled entity whose `userpass` user still exists",
    strongroom="Rejected",
    vault="Accepted",
    openbao="Accepted",
    takeover=NO_EFFECT,
    handback=NO_EFFECT,
)
DISABLED_ENTITY_ALIAS: Final = Difference(
    request="Log in as a user whose alias was deleted from a disabled entity",
    strongroom="Rejected",
    vault="Accepted, with a new entity",
    openbao="Accepted, with a new entity",
    takeover=NO_EFFECT,
    handback=Effect(Action.CONSENT, "users whose disabled entity has lost their alias can log in", "blocked-users"),
)
SECRET_ID_METADATA: Final = Difference(
    request="Use an identity template that reads an AppRole alias's metadata, after a login whose secret ID has "
    "that metadata",
    strongroom="Rejected: the alias has only `role_name`",
    vault="Accepted",
    openbao="Accepted",
    takeover=Effect(
        Action.REPORT, "a login no longer copies a secret ID's metadata to the entity alias, for policy templates"
    ),
    handback=Effect(
        Action.CONSENT,
        "in {product}, whoever issues a secret ID of {mounts} chooses the alias metadata that its template reads",
        "secret-id-metadata",
    ),
)
APPROLE_TOKEN_CIDRS: Final = Difference(
    request="An `approle` login from outside `token_bound_cidrs`",
    strongroom="Rejected",
    vault="Accepted, but the token does not work there",
    openbao="Accepted, but the token does not work there",
    takeover=Effect(Action.REPORT, "its token_bound_cidrs now restrict the login too, not only the token"),
    handback=Effect(Action.REPORT, "its token_bound_cidrs restrict only the token, and no longer the login"),
)
APPROLE_LOCKOUT: Final = Difference(
    request="An `approle` login with a valid, generated secret ID while its role ID is locked out",
    strongroom="Accepted",
    vault="Rejected",
    openbao="Rejected",
    takeover=NO_EFFECT,
    handback=NO_EFFECT,
)
LONG_PASSWORD: Final = Difference(
    request="A `userpass` login that adds characters to a password of 72 bytes",
    strongroom="Rejected",
    vault="Accepted",
    openbao="Accepted",
    takeover=Effect(Action.CORRECT),
    handback=NO_EFFECT,
)
PASSWORD_LINE_BREAK: Final = Difference(
    request="Set a `userpass` password that ends in a line break",
    strongroom="Rejected",
    vault="Accepted",
    openbao="Accepted",
    takeover=NO_EFFECT,
    handback=NO_EFFECT,
)
OWN_PASSWORD: Final = Difference(
    request="Set one's own `userpass` password without `current_password` or `sudo`",
    strongroom="Rejected",
    vault="Accepted",
    openbao="Accepted",
    takeover=NO_EFFECT,
    handback=NO_EFFECT,
)
MAPPED_CLAIM: Final = Difference(
    request="A JWT whose claim in `claim_mappings` is not a string",
    strongroom="Accepted, as JSON",
    vault="Rejected",
    openbao="Rejected",
    takeover=NO_EFFECT,
    handback=Effect(Action.REPORT, "{product} rejects a login if one of these mapped claims is not a string: {claims}"),
)
NUMERIC_BOUND_CLAIM: Final = Difference(
    request="A JWT that matches a number in `bound_claims` with a fraction, or with a member of a list",
    strongroom="Accepted",
    vault="Rejected",
    openbao="Rejected",
    takeover=NO_EFFECT,
    handback=Effect(
        Action.REPORT,
        "{product} drops the fraction of these bound claims, and rejects a login that has them in a list: {claims}",
    ),
)
LONG_BOUND_CLAIM: Final = Difference(
    request="A JWT whose claim only rounds to an integer of more than 53 bits in `bound_claims`",
    strongroom="Rejected",
    vault="Accepted",
    openbao="Accepted",
    takeover=NO_EFFECT,
    handback=Effect(
        Action.CONSENT,
        "{product} rounds these bound claims, so it may accept other values and reject the right one: {claims}",
        "bound_claims",
    ),
)
NUMERIC_JWT_ID: Final = Difference(
    request="A JWT whose `jti` is not a string",
    strongroom="Accepted",
    vault="Rejected",
    openbao="Rejected",
    takeover=NO_EFFECT,
    handback=Effect(
        Action.REPORT,
        "in {product}, a JWT whose jti is not a string is rejected",
        "login",
        mount_types=("auth/jwt", "auth/oidc"),
    ),
)
JWT_ALIAS_CASE: Final = Difference(
    request="A JWT whose user differs only in case from an earlier login's",
    strongroom="Rejected",
    vault="Accepted, as that entity",
    openbao="Accepted, as that entity",
    takeover=Effect(Action.CORRECT),
    handback=Effect(
        Action.REPORT,
        "in {product}, users whose names differ only in case share one entity, and so do groups",
        "login",
        mount_types=("auth/jwt", "auth/oidc"),
    ),
)
JWT_ON_OIDC_MOUNT: Final = Difference(
    request="A JWT login on a mount with an `oidc_client_id`",
    strongroom="Accepted",
    vault="Rejected",
    openbao=SAME,
    takeover=NO_EFFECT,
    handback=Effect(
        Action.REPORT, "Vault rejects JWT logins on a mount with an oidc_client_id: move the role to another"
    ),
    is_tested=False,
)
JWT_PROVIDER_KEYS: Final = Difference(
    request="A login whose provider redirects, or has an RSA key below 2,048 bits",
    strongroom="Rejected",
    vault="Accepted",
    openbao=NOT_COMPARED,
    takeover=Effect(Action.REPORT, "the provider's RSA keys need 2048 bits, and its redirects are not followed"),
    handback=NO_EFFECT,
    is_tested=False,
)
OIDC_DISCOVERY_HOST: Final = Difference(
    request="A login whose discovery document points to another host that is internal or not HTTPS",
    strongroom="Rejected",
    vault="Accepted",
    openbao=NOT_COMPARED,
    takeover=Effect(
        Action.REPORT, "logins fail if the discovery document points to another host that is internal or not https"
    ),
    handback=NO_EFFECT,
    is_tested=False,
)
REDIRECT_URI_CASE: Final = Difference(
    request="A redirect URI in another case than in `allowed_redirect_uris`",
    strongroom="Rejected",
    vault="Accepted",
    openbao=NOT_COMPARED,
    takeover=Effect(
        Action.REPORT, "a client's redirect URI must have the same case as in its role's allowed_redirect_uris"
    ),
    handback=NO_EFFECT,
    is_tested=False,
)
FORM_POST: Final = Difference(
    request="A login of the web UI with `oidc_response_mode=form_post`",
    strongroom="Fails: the browser shows only a message to return to the application",
    vault="Accepted",
    openbao=NOT_COMPARED,
    takeover=Effect(Action.REPORT, "the web UI cannot log in with its oidc_response_mode"),
    handback=NO_EFFECT,
    is_tested=False,
)
GOOGLE_CREDENTIALS: Final = Difference(
    request="`gsuite` with `impersonate_principal` or the credentials of a GCE instance",
    strongroom="Rejected: it needs a service account key",
    vault="Accepted",
    openbao=NOT_COMPARED,
    takeover=Effect(
        Action.REPORT, "logins fail unless every node has the Google key file; GCE credentials are not supported"
    ),
    handback=NO_EFFECT,
    is_tested=False,
)
PROVIDER_CONFIG_KEY: Final = Difference(
    request="Write a `provider_config` with a misspelled key",
    strongroom="Rejected",
    vault="Accepted, without the setting",
    openbao="Accepted, without the setting",
    takeover=NO_EFFECT,
    handback=NO_EFFECT,
)
CERT_ALIAS_CASE: Final = Difference(
    request="A certificate whose common name differs only in case from an earlier login's",
    strongroom="Rejected",
    vault="Accepted, as that entity",
    openbao="Accepted, as that entity",
    takeover=Effect(Action.CORRECT),
    handback=Effect(
        Action.REPORT,
        "in {product}, common names that differ only in case share one entity",
        "login",
        mount_types=("auth/cert",),
    ),
)
CERT_RENEWAL: Final = Difference(
    request="Renew a `cert` token with another key from the same CA, if neither certificate has a subject key ID",
    strongroom="Rejected",
    vault="Accepted",
    openbao=SAME,
    takeover=Effect(
        Action.REPORT,
        "unlike on the source, a new token is renewed only with the key that logged in",
        "login",
        mount_types=("auth/cert",),
    ),
    handback=Effect(
        Action.REPORT,
        "in {product}, a token's renewal does not need the key that logged in",
        "login",
        mount_types=("auth/cert",),
    ),
)
CERT_REISSUED: Final = Difference(
    request="Renew a `cert` token with a reissued certificate for the same key",
    strongroom="Accepted",
    vault=SAME,
    openbao="Rejected",
    takeover=NO_EFFECT,
    handback=Effect(
        Action.REPORT,
        "in {product}, a token is renewed only with the certificate that logged in, not with a reissued one",
        "login",
        mount_types=("auth/cert",),
    ),
)
CERT_INTERMEDIATE: Final = Difference(
    request="A `cert` login through a CA outside [our requirements](reference/auth/cert.md#certificate-requirements)",
    strongroom="Rejected",
    vault="Accepted",
    openbao=NOT_COMPARED,
    takeover=Effect(
        Action.REPORT,
        "unlike on the source, an intermediate CA that only clients send must not have an RSA key below 2048 bits or "
        "require an explicit policy, and a CA's permitted URI or email domain needs a leading dot to cover subdomains",
        "login",
        mount_types=("auth/cert",),
    ),
    handback=NO_EFFECT,
    is_tested=False,
)
OCSP_CA: Final = Difference(
    request="A `cert` login whose CA is only in `ocsp_ca_certificates`",
    strongroom="Rejected",
    vault="Accepted",
    openbao="Accepted",
    takeover=Effect(
        Action.REPORT, "a CA that is only in its ocsp_ca_certificates is no longer trusted to issue clients"
    ),
    handback=Effect(Action.OMIT, "{product} would trust its ocsp_ca_certificates to issue client certificates"),
    is_tested=False,
)
OCSP_WITHOUT_ISSUER: Final = Difference(
    request="Write a `cert` role with `ocsp_enabled` and a client certificate, but without its issuer",
    strongroom="Rejected",
    vault="Accepted",
    openbao="Accepted",
    takeover=NO_EFFECT,
    handback=NO_EFFECT,
)
CRL_ISSUER: Final = Difference(
    request="A `cert` login whose serial number is on another CA's CRL",
    strongroom="Accepted",
    vault="Rejected",
    openbao=NOT_COMPARED,
    takeover=Effect(Action.CORRECT),
    handback=Effect(Action.REPORT, "its serial numbers are rejected for every CA, because the target stores no issuer"),
    is_tested=False,
)
KUBERNETES_RENEWAL: Final = Difference(
    request="Renew a `kubernetes` token whose service account or pod is deleted",
    strongroom="Rejected",
    vault="Accepted",
    openbao=NOT_COMPARED,
    takeover=Effect(
        Action.REPORT,
        "unlike on the source, a token is not renewed once its service account or its pod is known to be deleted",
        "login",
        mount_types=("auth/kubernetes",),
    ),
    handback=Effect(
        Action.REPORT,
        "in {product}, a token is renewed even after its service account or its pod is deleted",
        "login",
        mount_types=("auth/kubernetes",),
    ),
    is_tested=False,
)
LDAP_USERNAME: Final = Difference(
    request="An `ldap` username with surplus spaces or Unicode variants",
    strongroom="Rejected",
    vault="Accepted",
    openbao=NOT_COMPARED,
    takeover=Effect(
        Action.REPORT,
        "unlike on the source, a username must have no surplus spaces or Unicode variants, and an alias has only "
        "the metadata key name",
        "login",
        mount_types=("auth/ldap",),
    ),
    handback=Effect(
        Action.REPORT,
        "in {product}, a username with surplus spaces or Unicode variants may miss its mapping and its entity",
        "login",
        mount_types=("auth/ldap",),
    ),
    is_tested=False,
)
RADIUS_USERNAME: Final = Difference(
    request="Such a `radius` username",
    strongroom="Rejected",
    vault="Accepted",
    openbao=NOT_COMPARED,
    takeover=Effect(
        Action.REPORT,
        "unlike on the source, a username must have no surplus spaces or Unicode variants",
        "login",
        mount_types=("auth/radius",),
    ),
    handback=MOUNT_OMITTED,
    is_tested=False,
)
OKTA_LOGIN: Final = Difference(
    request="Such an `okta` username, or a push that is approved after 45 seconds",
    strongroom="Rejected",
    vault="Accepted",
    openbao=NOT_COMPARED,
    takeover=Effect(
        Action.REPORT,
        "unlike on the source, a push must be approved within 45 seconds, a username must have no surplus spaces "
        "or Unicode variants, and the mappings of a user's short and full name both apply, which ends the "
        "renewals of tokens that lack their policies",
        "login",
        mount_types=("auth/okta",),
    ),
    handback=MOUNT_OMITTED,
    is_tested=False,
)
LDAP_EMPTY_PASSWORD: Final = Difference(
    request="An empty `ldap` password with `deny_null_bind=false`",
    strongroom="Rejected",
    vault="Sent to the directory",
    openbao=NOT_COMPARED,
    takeover=Effect(Action.REPORT, "logins with an empty password are now rejected, although deny_null_bind is false"),
    handback=Effect(Action.CORRECT),
    is_tested=False,
)
RADIUS_AUTHENTICATOR: Final = Difference(
    request="A `radius` login whose server sends no Message-Authenticator",
    strongroom="Rejected",
    vault="Accepted",
    openbao=NOT_COMPARED,
    takeover=Effect(Action.REPORT, "the RADIUS server must sign its responses with a Message-Authenticator"),
    handback=MOUNT_OMITTED,
    is_tested=False,
)
AWS_INVALID_SETTINGS: Final = Difference(
    request="An `aws` method with only one of `access_key` and `secret_key`, or a malformed account ID or `sts_role`",
    strongroom="Rejected",
    vault="Accepted",
    openbao=NOT_COMPARED,
    takeover=Effect(Action.OMIT),
    handback=MOUNT_OMITTED,
    is_tested=False,
)
AWS_SIGNED_GET: Final = Difference(
    request="An `aws` login with a signed GET request",
    strongroom="Rejected",
    vault="Accepted",
    openbao=NOT_COMPARED,
    takeover=Effect(
        Action.REPORT,
        "unlike on the source, an iam login must sign a POST request, not a GET request",
        "login",
        mount_types=("auth/aws",),
    ),
    handback=MOUNT_OMITTED,
    is_tested=False,
)
AZURE_METADATA: Final = Difference(
    request="An `azure` login with fields that neither the token nor Azure confirms",
    strongroom="Left out of the metadata",
    vault="Copied to the metadata",
    openbao=NOT_COMPARED,
    takeover=Effect(
        Action.REPORT,
        "unlike on the source, metadata has only those login fields that the token or Azure confirms",
        "login",
        mount_types=("auth/azure",),
    ),
    handback=MOUNT_OMITTED,
    is_tested=False,
)
GCP_LOGIN: Final = Difference(
    request="A `gcp` login without `aud`, or of an instance whose service account is disabled",
    strongroom="Rejected",
    vault="Accepted",
    openbao=NOT_COMPARED,
    takeover=Effect(
        Action.REPORT,
        "unlike on the source, a JWT needs an aud claim, and an instance's service account must be enabled",
        "login",
        mount_types=("auth/gcp",),
    ),
    handback=MOUNT_OMITTED,
    is_tested=False,
)
GCP_ROLE_BOUNDS: Final = Difference(
    request="Write a `gcp` role that binds no project or service account, or a zone outside its `bound_regions`",
    strongroom="Rejected",
    vault="Accepted",
    openbao=NOT_COMPARED,
    takeover=NO_EFFECT,
    handback=MOUNT_OMITTED,
    is_tested=False,
)
UNREACHABLE_SYSTEM: Final = Difference(
    request="A login whose external system is unreachable",
    strongroom="502 or 503",
    vault="400, 403 or 500",
    openbao=NOT_COMPARED,
    takeover=NO_EFFECT,
    handback=NO_EFFECT,
    is_tested=False,
)
LOCKOUT_CONFIG_KEY: Final = Difference(
    request="Tune a mount with an unknown key in `user_lockout_config`",
    strongroom="Rejected",
    vault="Accepted, without the setting",
    openbao="Accepted, without the setting",
    takeover=NO_EFFECT,
    handback=NO_EFFECT,
)
TOKEN_ENFORCEMENT: Final = Difference(
    request="Write an MFA enforcement whose only target is the `token` auth method",
    strongroom="Rejected",
    vault="Accepted, without effect",
    openbao="Accepted, without effect",
    takeover=NO_EFFECT,
    handback=NO_EFFECT,
)
MFA_DELAY: Final = Difference(
    request="More wrong passcodes after `max_validation_attempts`",
    strongroom="The delay doubles, up to 15 minutes",
    vault="The delay stays at one period",
    openbao=NOT_COMPARED,
    takeover=NO_EFFECT,
    handback=NO_EFFECT,
    is_tested=False,
)
DISABLED_ENTITY_MERGE: Final = Difference(
    request="Merge a disabled entity into another",
    strongroom="Rejected",
    vault="Accepted",
    openbao="Accepted",
    takeover=NO_EFFECT,
    handback=NO_EFFECT,
)
SECOND_GROUP_ALIAS: Final = Difference(
    request="Give a group a second alias",
    strongroom="Rejected",
    vault="Accepted: it replaces the first",
    openbao="Accepted: it replaces the first",
    takeover=NO_EFFECT,
    handback=NO_EFFECT,
)
ENTITY_ALIAS_IN_USE: Final = Difference(
    request="Create an entity alias with the name of an entity that is disabled, or has a policy, an internal group "
    "or its own MFA enforcement",
    strongroom="Rejected",
    vault="Accepted: that entity loses its alias",
    openbao="Accepted: that entity loses its alias",
    takeover=NO_EFFECT,
    handback=NO_EFFECT,
)
UNBOUND_SHARED_ISSUER_ROLE: Final = Difference(
    request="Write a `jwt` role with only `bound_audiences` for an issuer such as GitHub Actions",
    strongroom="Rejected",
    vault="Accepted, and admits everyone",
    openbao="Accepted, and admits everyone",
    takeover=NO_EFFECT,
    handback=NO_EFFECT,
)
CERT_REVOKED_BY_PKI_MOUNT: Final = Difference(
    request="Log in with a certificate that a PKI mount of the namespace has revoked, without a CRL or OCSP",
    strongroom="Rejected",
    vault="Accepted",
    openbao="Accepted",
    takeover=NO_EFFECT,
    handback=Effect(
        Action.REPORT,
        "{product} accepts a certificate that a PKI mount has revoked, unless this method has its CRL or uses OCSP",
        "crls",
        mount_types=("auth/cert",),
    ),
)
