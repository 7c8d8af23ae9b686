"""The `aws`, `azure`, `gcp` and `transit` engines, and the `azure`, `gcp` and `okta` auth methods, without a cloud."""

from support.fakes.gcp import FakeGCP
from support.suites.differential.areas import AS_WRITTEN, ENTERPRISE, KEPT, LENIENT
from support.suites.differential.case import Case, Step, With

_ARN = "arn:aws:iam::123456789012"
_POLICY = '{ "Version": "2012-10-17",\n "Statement": [{"Effect": "Allow", "Action": "s3:*", "Resource": "*"}] }\n'
_ASSUMED = {"credential_type": "assumed_role", "role_arns": f"{_ARN}:role/a"}
_AZURE = {"tenant_id": "t", "client_id": "c", "client_secret": "s"}
_IAM = FakeGCP().iam
_KEY_FILE = _IAM.add_key(_IAM.add_account("vault")).file
_METADATA = {
    "iam_alias": "unique_id",
    "gce_alias": "instance_id",
    "iam_metadata": ["role", "project_id"],
    "gce_metadata": ["zone", "role"],
}
_GCE_FIELDS = ("bound_instance_groups", "bound_labels", "bound_regions", "bound_zones")

CASES = (
    Case("auth/azure/config", {**_AZURE, "resource": "https://r.test/"}, {"environment": "azurechinacloud"}),
    Case("auth/azure/role/$name", {"bound_subscription_ids": "s", "bound_group_ids": "g"}),
    Case(
        "auth/gcp/config", {"credentials": _KEY_FILE}, {**_METADATA, "custom_endpoint": {"iam": "https://127.0.0.1:1/"}}
    ),
    Case("auth/gcp/role/$name", {"type": "iam", "bound_service_accounts": "a@shop.test"}),
    Case(
        "auth/gcp/role/$name",
        {"type": "gce", "bound_projects": "p", "bound_zones": "z"},
        {"bound_labels": ["b:2", "a:1"]},
        only=_GCE_FIELDS,
    ),
    Case("auth/okta/config", {"org_name": "shop"}, {"base_url": "Okta.Test"}),
    Case("auth/okta/groups/$name", {"policies": "a"}),
    Case("auth/okta/users/$name", {"policies": "a"}),
    Case("aws/config/lease", {"lease": "1h", "lease_max": "2h"}, {"lease": "90m", "lease_max": "90m"}),
    Case("aws/config/root", {"access_key": "AKIA", "secret_key": "s"}),
    Case(
        "aws/roles/$name",
        {"credential_type": "iam_user", "policy_arns": f"{_ARN}:policy/a"},
        {
            "default_sts_ttl": With("90m", **_ASSUMED),
            "external_id": With("Mixed-Case", **_ASSUMED),
            "max_sts_ttl": With("90m", **_ASSUMED),
            "mfa_serial_number": With(f"{_ARN}:mfa/A", credential_type="session_token", policy_arns=[]),
            "permissions_boundary_arn": f"{_ARN}:policy/B",
            "policy_arns": With([f"{_ARN}:policy/B", f" {_ARN}:policy/a", f"{_ARN}:policy/B"], policy_document=_POLICY),
            "policy_document": _POLICY,
            "role_arns": With([f"{_ARN}:role/B", f"{_ARN}:role/a"], **_ASSUMED),
            "session_tags": With({"Key": " Value "}, **_ASSUMED),
            "user_path": "/Team/",
        },
    ),
    Case("azure/config", {**_AZURE, "subscription_id": "s"}, {"environment": "azurechinacloud"}),
    Case("gcp/config", {"credentials": _KEY_FILE}),
    Case("transit/cache-config", {"size": 10}, {"size": "20"}),
    Case("transit/config/keys"),
    Case(
        "transit/keys/$name",
        values={
            "type": "ed25519",
            "convergent_encryption": With("1", derived=True),
            "key_size": With("40", type="hmac"),
        },
        volatile=("keys.1", "keys.1.public_key", "keys.1.hybrid_public_key"),
    ),
    Case(
        "transit/keys/$name/config",
        setup=(Step("transit/keys/$name"),),
        read="transit/keys/$name",
        volatile=("keys.1",),
    ),
)

NOT_COMPARED = {
    "/aws/creds/{}": "issues a credential",
    "/aws/sts/{}": "issues a credential",
    "/aws/static-roles/{}": "creates a key in AWS",
    "/gcp/*/{}*": "calls GCP",
}

_HALF_A_CREDENTIAL = "Vault stores half of a credential, which destroys the working one or selects the node's identity."

EXPECTED = {
    "*/config|aws/config/root identity_token_ttl|rotation_policy|service_account_email untidy *": ENTERPRISE,
    "aws/config/root disable_automated_rotation|role_arn untidy *": ENTERPRISE,
    "auth/azure/config max_retries|*retry_delay|root_password_ttl null|omitted *": KEPT,
    "aws/config/root username_template omitted username_template": KEPT,
    "transit/config/keys disable_upsert omitted disable_upsert": KEPT,
    "transit/keys/* managed_key_* untidy status": "Vault ignores it, and generates a key outside the HSM.",
    "auth/azure/config client_id *null|*empty status": _HALF_A_CREDENTIAL,
    "aws/config/root access_key|secret_key *null|*empty status": _HALF_A_CREDENTIAL,
    "auth/gcp/role/* bound_instance_groups|bound_labels|bound_regions|bound_zones create-* status": LENIENT,
    "auth/gcp/role/* bound_regions untidy status": "We reject a zone outside the regions, which Vault would admit.",
    "aws/config/lease lease|lease_max *empty status": LENIENT,
    "azure/config environment *null|*empty status": LENIENT,
    "gcp/config credentials create-* status": LENIENT,
    "auth/gcp/config *_metadata untidy *_metadata": AS_WRITTEN,
    "auth/gcp/config - unset *_alias": "We show the default, which Vault omits until the first write.",
    "auth/gcp/role/* max_jwt_exp create-empty max_jwt_exp": "Zero selects the default. On Vault, no login would pass.",
    "auth/gcp/role/* bound_instance_group|bound_region|bound_zone|service_accounts untidy status": (
        "Vault ignores this deprecated field here, so the role would lack a restriction that its author wrote."
    ),
    "auth/okta/config org_name null|empty org*": "An empty name would break every login, so the stored one stays.",
    "aws/config/root - base username_template": "Vault's default cuts off the random part of a long name.",
    "azure/config - unset|delete *": "hvac's tests expect exactly the five fields of older versions of Vault.",
}
