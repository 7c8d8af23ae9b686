"""A record for every path that the web UI edits in a generated form.

Most cases are those of the comparison with Vault. The others need an external system, or have credentials that those
cases leave out. A function returns the variables of its cases, after it has prepared the external system.
"""

import json
import re
import secrets
from dataclasses import replace

from support.fakes.aws.strict import running_strict_aws
from support.fakes.azure.graph import GROUP_MEMBERS, OWNED_APPLICATIONS
from support.fakes.azure.tenant import SUBSCRIPTION, TENANT
from support.fakes.directories import FakeGoogle
from support.fakes.gcp.discovery import PROJECT
from support.fakes.gcp.mounts import KEY_ADMIN, PROJECT_NAME, SCOPE, format_bindings
from support.fakes.openid import running_provider
from support.fakes.public_ca.threaded import running_fake_ca
from support.servers.databases.postgres import ADMIN, ADMIN_PASSWORD
from support.servers.managed_directory import create_managed_tree
from support.servers.moto import running_moto
from support.suites.differential import areas
from support.suites.differential.case import Case, Step
from support.suites.differential.values import CA_PEM, SSH_PRIVATE_KEY, SSH_PUBLIC_KEY


def prepare_provider(node, request, stack):
    provider = stack.enter_context(running_provider())
    return {"url": provider.address, "ca": provider.certificate, "key_file": FakeGoogle({}, {}).key_file}


def prepare_postgres(node, request, stack):
    return {"address": request.getfixturevalue("postgres").address}


def prepare_directory(node, request, stack):
    tree = node.run(create_managed_tree(request.getfixturevalue("slapd")))
    return tree.config


def prepare_gcp(node, request, stack):
    gcp = request.getfixturevalue("gcp")
    gcp.clock.attach(node.node)
    permissions = [f"iam.serviceAccounts.{verb}" for verb in ("create", "delete", "list", "update", "getAccessToken")]
    root = gcp.iam.add_account("strongroom", [*permissions, *KEY_ADMIN, "*.getIamPolicy", "*.setIamPolicy"])
    return {"key_file": gcp.iam.add_key(root).file, "email": gcp.iam.add_account("app").email}


def prepare_azure(node, request, stack):
    azure = request.getfixturevalue("azure")
    azure.clock.attach(node.node)
    root = azure.add_application(OWNED_APPLICATIONS, GROUP_MEMBERS)
    azure.graph.add_group("ops")
    azure.arm.assign(root, "User Access Administrator")
    return {"client_id": root.client_id, "client_secret": root.client_secret}


def prepare_aws(node, request, stack):
    moto = stack.enter_context(running_moto())
    moto.call("iam", "CreateUser", UserName="app")
    address = stack.enter_context(running_strict_aws(moto)).address
    request.getfixturevalue("monkeypatch").setenv("AWS_ENDPOINT_URL", address)
    return {}


def prepare_public_ca(node, request, stack):
    return {"url": stack.enter_context(running_fake_ca()).directory_url}


_ACME_ACCOUNT = Step("pki-external-ca/config/acme-account/$name", {"directory_url": "$url"})
_OIDC = {
    "oidc_discovery_url": "$url",
    "oidc_discovery_ca_pem": "$ca",
    "oidc_client_id": "app",
    "oidc_client_secret": "s3cret",
}
_OIDC_VALUES = {"oidc_response_mode": "form_post", "oidc_response_types": ["code"], "jwt_supported_algs": ["RS256"]}
_GOOGLE = {"provider": "gsuite", "gsuite_service_account": "$key_file", "gsuite_admin_impersonate": "a@shop.test"}
_POSTGRESQL = {
    "plugin_name": "postgresql-database-plugin",
    "connection_url": "postgresql://{{username}}:{{password}}@$address/app?sslmode=disable",
    "username": ADMIN,
    "password": ADMIN_PASSWORD,
    "allowed_roles": "*",
}
_PASSWORD_IN_URL = {
    "plugin_name": "postgresql-database-plugin",
    "connection_url": f"postgresql://{ADMIN}:{ADMIN_PASSWORD}@$address/app?sslmode=disable",
}
_DATABASE_USER = f"form_{secrets.token_hex(4)}"
_CREATE_USER = {"db_name": "$name", "creation_statements": f"CREATE ROLE {_DATABASE_USER} LOGIN", "default_ttl": "1h"}
_LDAP = (Step("ldap/config", {name: f"${name}" for name in ("url", "certificate", "userdn", "binddn", "bindpass")}),)
_GCP = (Step("gcp/config", {"credentials": "$key_file"}),)
_BINDINGS = {"bindings": format_bindings({PROJECT_NAME: ["roles/viewer"]}), "token_scopes": SCOPE}
_AZURE = {"subscription_id": SUBSCRIPTION, "tenant_id": TENANT, "client_id": "$client_id"}
_AZURE_ROLE = {
    "azure_roles": json.dumps([{"role_name": "Reader", "scope": f"/subscriptions/{SUBSCRIPTION}"}]),
    "azure_groups": json.dumps([{"group_name": "ops"}]),
}
_SSH_CA = Step(
    "ssh/issuers/import", {"private_key": SSH_PRIVATE_KEY, "public_key": SSH_PUBLIC_KEY}, {"issuer": "issuer_id"}
)

EXTERNAL_CASES = {
    prepare_provider: (
        Case("auth/oidc/config", _OIDC, _OIDC_VALUES),
        Case("auth/jwt/config", _OIDC, {**_OIDC_VALUES, "provider_config": _GOOGLE}),
    ),
    prepare_public_ca: (
        Case(
            _ACME_ACCOUNT.path,
            _ACME_ACCOUNT.body,
            {"email_contacts": ["a@shop.test", "b@shop.test"], "trusted_ca": CA_PEM},
        ),
        Case(
            "pki-external-ca/role/$name",
            {"acme_account_name": "$name"},
            {"allowed_domain_options": ["globs", "wildcards"], "allowed_challenge_types": ["dns-01", "http-01"]},
            (_ACME_ACCOUNT,),
        ),
    ),
    prepare_postgres: (
        Case("database/config/$name", _POSTGRESQL, {"username_template": "{{random 8}}"}),
        Case("database/config/$name", _PASSWORD_IN_URL, only=("allowed_roles", "max_open_connections")),
        Case(
            "database/static-roles/$name",
            {"db_name": "$name", "username": _DATABASE_USER, "rotation_period": "1h"},
            {"rotation_statements": ["ALTER ROLE \"{{name}}\" PASSWORD '{{password}}'"]},
            (
                Step("database/config/$name", _POSTGRESQL),
                Step("database/roles/creator", _CREATE_USER),
                Step("database/creds/creator", method="GET"),
            ),
        ),
    ),
    prepare_directory: (
        Case("ldap/static-role/$name", {"username": "app", "rotation_period": "1h"}, setup=_LDAP),
        Case("ldap/library/$name", {"service_account_names": "desk1,desk2"}, setup=_LDAP),
    ),
    prepare_gcp: (
        Case("gcp/roleset/$name", {"project": PROJECT, **_BINDINGS}, setup=_GCP),
        Case("gcp/static-account/$name", {"service_account_email": "$email", **_BINDINGS}, setup=_GCP),
        Case("gcp/impersonated-account/$name", {"service_account_email": "$email", "token_scopes": SCOPE}, setup=_GCP),
    ),
    prepare_azure: (
        Case(
            "azure/roles/$name",
            _AZURE_ROLE,
            setup=(Step("azure/config", {**_AZURE, "client_secret": "$client_secret"}),),
        ),
    ),
    prepare_aws: (
        Case(
            "aws/static-roles/$name",
            {"username": "app", "rotation_period": "1h"},
            setup=(Step("aws/config/root", {"access_key": "AKIAIOSFODNN7EXAMPLE", "secret_key": "s3cret"}),),
        ),
    ),
}
"""The cases that need an external system, by the function that prepares it."""

_COMPARED = [case for name in areas.NAMES for case in areas.load_area(name).CASES if not case.probes]
_ELSEWHERE = re.compile(
    r"database/config/"  # a save verifies the connection
    r"|rabbitmq/config/connection|ssh/config/ca|secret/|sys/(?!quotas/|policies/password/)"  # no generated editor
)
_ROLE = next(case for case in _COMPARED if case.path == "auth/jwt/role/$name")

_SYNC = {"secret_name_template": "app-{{.MountAccessor}}-{{.SecretPath}}-{{.SecretKey}}"}

_PASSKEY = {"rp_id": "a.test", "allowed_origins": ["https://a.test", "https://b.a.test"]}
LOCAL_CASES = (
    *(case for case in _COMPARED if not _ELSEWHERE.match(case.path)),
    replace(_ROLE, path="auth/oidc/role/$name"),
    Case("ssh/issuer/$issuer", setup=(_SSH_CA,)),
    Case("ssh/config/issuers", {"default": "$issuer"}, setup=(_SSH_CA,)),
    Case(
        "identity/mfa/method/webauthn/$method",
        _PASSKEY,
        {"method_name": "New-$name"},
        (Step("identity/mfa/method/webauthn", _PASSKEY, {"method": "method_id"}),),
    ),
    Case(
        "identity/scim/client/$name",
        {"access_grant_principal": "$entity"},
        setup=(Step("identity/entity", {"name": "$name"}, {"entity": "id"}),),
    ),
    Case(
        "pki-external-ca/config/dns/rfc2136/$name",
        {"identifiers": ["a.test"], "nameserver": "127.0.0.1:1", "tsig_key_name": "acme", "tsig_secret": "czNjcmV0"},
    ),
    Case(
        "pki-external-ca/config/dns/aws-route53/$name",
        {"identifiers": ["a.test"], "access_key_id": "AKIA", "secret_access_key": "s3cret"},
        {"hosted_zone_id": "Z1", "region": "eu-west-1"},
    ),
    Case("sys/sync/config"),
    Case("sys/quotas/namespace/$name", {"max_leases": 5}, setup=(Step("sys/namespaces/$name"),)),
    Case(
        "sys/sync/destinations/aws-sm/$name",
        {"access_key_id": "AKIA", "secret_access_key": "s", "region": "eu-west-1"},
        _SYNC,
    ),
    Case(
        "sys/sync/destinations/azure-kv/$name",
        {"key_vault_uri": "https://shop.vault.azure.net", "tenant_id": "t", "client_id": "c", "client_secret": "s"},
        _SYNC,
    ),
    Case(
        "sys/sync/destinations/gcp-sm/$name", next(case for case in _COMPARED if case.path == "gcp/config").base, _SYNC
    ),
)
