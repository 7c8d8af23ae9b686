"""The auth methods without a directory or a cloud SDK, and `auth/aws`."""

from support.suites.differential.areas import AS_WRITTEN, ENTERPRISE, KEPT, LENIENT, NO_EFFECT
from support.suites.differential.case import Case, Step, With
from support.suites.differential.values import CA_PEM, CIDRS, CRL_PEM, PUBLIC_KEY_PEM, RSA_CERTIFICATE_PEM, URL

_APPROLE = (Step("auth/approle/role/$name", {"token_bound_cidrs": "10.0.0.0/8"}),)
_APPROLE_FIELDS = (
    "bind-secret-id",
    "bound-cidr-list",
    "period",
    "policies",
    "secret-id-bound-cidrs",
    "secret-id-num-uses",
    "secret-id-ttl",
    "token-bound-cidrs",
    "token-max-ttl",
    "token-num-uses",
    "token-ttl",
)
_APPROLE_BASES = {"bind-secret-id": True, "secret-id-num-uses": 1, "secret-id-ttl": 60, "token-max-ttl": 60}
_APPROLE_BASES |= {"token-num-uses": 1, "token-ttl": 60, "period": 60, "policies": "a"}
_ARN = "arn:aws:iam::123456789012"
_EC2 = {"auth_type": "ec2", "bound_region": "eu-west-1"}
_GITHUB = {"organization": "shop", "organization_id": 5}

CASES = (
    Case(
        "auth/approle/role/$name",
        values={"bind_secret_id": With("f", token_bound_cidrs="10.0.0.0/8"), "role_id": "ID-$name"},
    ),
    *(
        Case(
            f"auth/approle/role/$name/{path}",
            {path.replace("-", "_"): _APPROLE_BASES.get(path, "10.0.0.0/8")},
            setup=_APPROLE,
        )
        for path in _APPROLE_FIELDS
    ),
    Case(
        "auth/approle/role/$name/role-id",
        {"role_id": "$name"},
        {"role_id": " ID-$name"},
        _APPROLE,
        volatile=("role_id",),
    ),
    Case("auth/aws/config/certificate/$name", {"aws_public_cert": RSA_CERTIFICATE_PEM}, {"type": "identity"}),
    Case("auth/aws/config/client", {"max_retries": 1}, {"access_key": With("AKIA", secret_key="s")}),
    Case(
        "auth/aws/config/identity",
        {"iam_alias": "role_id"},
        {
            "iam_alias": "full_arn",
            "ec2_alias": "image_id",
            "iam_metadata": ["client_arn", "account_id", "client_arn"],
            "ec2_metadata": ["region", "ami_id", "region"],
        },
    ),
    Case("auth/aws/config/sts/$account", {"sts_role": f"{_ARN}:role/a"}, {"sts_role": f"{_ARN}:role/Team/B"}),
    *(
        Case(f"auth/aws/config/tidy/{name}", {"safety_buffer": 60})
        for name in ("identity-accesslist", "identity-whitelist", "roletag-blacklist", "roletag-denylist")
    ),
    Case(
        "auth/aws/role/$name",
        {"auth_type": "iam", "bound_iam_principal_arn": f"{_ARN}:role/a", "resolve_aws_unique_ids": False},
        {
            "bound_iam_principal_arn": [f"{_ARN}:role/B", f" {_ARN}:role/a*", f"{_ARN}:role/B"],
            "inferred_entity_type": With("ec2_instance", inferred_aws_region="eu-west-1"),
        },
    ),
    Case(
        "auth/aws/role/$name",
        _EC2,
        only=(
            "allow_instance_migration",
            "bound_account_id",
            "bound_ami_id",
            "bound_ec2_instance_id",
            "bound_iam_instance_profile_arn",
            "bound_iam_role_arn",
            "bound_region",
            "disallow_reauthentication",
            "role_tag",
        ),
    ),
    Case(
        "auth/cert/certs/$name",
        {"certificate": CA_PEM},
        {
            "required_extensions": ["1.2.3:B*", "1.2.2:a"],
            "allowed_metadata_extensions": ["1.2.3", "1.2.2"],
            "ocsp_servers_override": [URL],
        },
    ),
    Case("auth/cert/config", values={"ocsp_cache_size": "50"}),
    Case("auth/cert/crls/$name", {"crl": CRL_PEM}, only=("crl",)),
    Case("auth/github/config", _GITHUB),
    Case("auth/github/map/teams/$name", {"value": "a"}, {"value": "beta, Alpha,beta"}),
    Case("auth/github/map/users/$name", {"value": "a"}, {"value": "beta, Alpha,beta"}),
    Case(
        "auth/jwt/config",
        {"jwt_validation_pubkeys": [PUBLIC_KEY_PEM]},
        {
            "jwt_validation_pubkeys": f"\n{PUBLIC_KEY_PEM}\n",
            "jwt_supported_algs": "RS256, ES256,RS256",
            "oidc_response_mode": "form_post",
            "oidc_response_types": ["code"],
            "unsupported_critical_cert_extensions": ["1.2.3"],
        },
    ),
    Case(
        "auth/jwt/role/$name",
        {"role_type": "jwt", "user_claim": "sub", "bound_audiences": "a", "bound_subject": "s"},
        {
            "allowed_redirect_uris": With([URL, "http://A/", URL], role_type="oidc"),
            "bound_claims": {"Team": ["B", "a"], "n": "1"},
            "bound_claims_type": "glob",
            "claim_mappings": {"/A/b": "Name"},
            "role_type": With("oidc", allowed_redirect_uris=URL),
        },
    ),
    Case(
        "auth/kubernetes/config",
        {"kubernetes_host": URL, "disable_local_ca_jwt": True, "kubernetes_ca_cert": CA_PEM},
        {"pem_keys": [PUBLIC_KEY_PEM, CA_PEM], "kubernetes_host": "127.0.0.1:1"},
    ),
    Case(
        "auth/kubernetes/role/$name",
        {"bound_service_account_names": "a", "bound_service_account_namespaces": "b"},
        {
            "alias_name_source": "serviceaccount_name",
            "bound_service_account_namespace_selector": '{ "matchLabels": {"Team": "a"} }',
        },
    ),
    Case(
        "auth/radius/config", {"host": "127.0.0.1", "secret": "s"}, {"unregistered_user_policies": "beta, Alpha,beta"}
    ),
    Case("auth/radius/users/$name", {"policies": "a"}),
    Case("auth/token/roles/$name", values={"token_type": "service", "bound_cidrs": CIDRS}),
    Case("auth/userpass/users/$name", {"password": "p"}),
)

NOT_COMPARED = {
    "/auth/aws/roletag-*list/{}": "holds signed role tags",
    "/auth/jwt/oidc/callback": "is a login",
    "/auth/oidc/*": "is `auth/jwt` under another name",
    "/auth/token/lookup*": "changes nothing",
}

_AWS_ROLE = "auth/aws/role/$name"
_CLIENT_FIELDS = "disable_automated_rotation|identity_token_ttl|role_arn|rotation_policy"

EXPECTED = {
    "auth/approle/*/*-cidr-list|auth/approle/*/secret-id-bound-cidrs * create-empty status": (
        "An empty list removes the restriction, as it does on the role's own path."
    ),
    "auth/approle/*/policies|auth/approle/*/period token_* untidy policies|period": (
        "Vault also sets the deprecated field. We return it only if the write has used it, as on the role's own path."
    ),
    "auth/approle/*/policies token_policies untidy token_policies": AS_WRITTEN,
    "auth/aws/config/client|auth/aws/config/identity allowed_sts_header_values|*_metadata untidy *": AS_WRITTEN,
    f"auth/aws/config/client {_CLIENT_FIELDS} untidy *": ENTERPRISE,
    f"{_AWS_ROLE} allow_instance_migration|disallow_reauthentication|role_tag create-* status": LENIENT,
    "auth/cert/certs/$name lease untidy|null ttl|token_ttl": "`lease` is a duration, and sets only `token_ttl`.",
    "auth/cert/config * unset|untidy enable_metadata_on_failures|role_cache_size": NO_EFFECT,
    "auth/cert/config ocsp_cache_size *null|*empty status": LENIENT,
    "auth/cert/crls/$name - delete status": "Deleting an absent object succeeds, as on every other path.",
    "auth/github/config base_url *null|*empty base_url": "Vault appends a slash to the empty URL, which breaks logins.",
    "auth/github/config organization_id *null|*empty status": "If GitHub is unreachable, the first login stores the ID.",
    "auth/github/map/* - unset|delete read-status": "An absent mapping is 404, where Vault returns an empty 200.",
    "auth/jwt/config|auth/radius/config default_role|host untidy *": AS_WRITTEN,
    "auth/jwt/role/$name bound_claims_type omitted *": KEPT,
    "auth/radius/config port *null|*empty port": "Port 0 cannot work, so it selects the default.",
    "auth/radius/config unregistered_user_policies untidy *": "Policy names are normalized. Vault keeps even spaces.",
    "auth/token/roles/$name token_type *empty status": LENIENT,
}
