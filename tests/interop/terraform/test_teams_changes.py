"""What a credential from before a change of the teams file, or of the module, still gets."""

import os
import re
import shutil
import subprocess
from contextlib import ExitStack, closing

import psycopg2
import pytest
from support.harness.clients.agents import agent_process, read
from support.harness.clusters.teams import (
    FIRST_TEAM,
    JOB_CLAIMS,
    MODULE,
    PAGE,
    PEOPLE_ROLE,
    READ,
    SECOND_TEAM,
    SECRET,
    running_company,
    sign_jwt,
)
from support.harness.manual import PROJECT, Step, find_step, run_steps
from support.servers.conda import find_program
from support.servers.databases.base import ADMIN, ADMIN_PASSWORD, DATABASE
from support.servers.databases.postgres import running_postgres
from support.servers.released import RELEASE_COMMITS
from support.servers.server import BINARY

pytestmark = [pytest.mark.interop, pytest.mark.slow, pytest.mark.timeout(600)]

TEAMS = FIRST_TEAM + SECOND_TEAM
CHECKOUT = "{login: kubernetes, service_account: checkout, namespaces: {dev: pay-dev, prod: pay}}"
INVOICES = "{login: approle, environments: [dev, prod], engines: [database, pki]}"
DEPLOY = "{login: github, repository: shop/pay, repository_id: 74, branches: {prod: main}}"
AGENT_CONFIG = """
vault { address = "%(address)s" }
auto_auth {
  method "jwt" {
    mount_path = "auth/github-actions"
    config     = { path = "%(directory)s/jwt", role = "pay.deploy.prod", remove_jwt_after_reading = false }
  }
  sink "file" { config = { path = "%(directory)s/token" } }
}
template {
  destination = "%(directory)s/account"
  contents    = "{{ with secret `database/creds/pay.deploy.prod` }}{{ .Data.username }} {{ .Data.password }}{{ end }}"
}
"""


@pytest.fixture(scope="module")
def company(tmp_path_factory, offline_environment):
    with running_company(tmp_path_factory.mktemp("teams"), offline_environment) as company:
        company.enable_jwt("okta")
        company.write("auth/okta/role/people", **PEOPLE_ROLE)
        company.enable_jwt("other-github")
        company.enable_kubernetes("other-kubernetes")
        company.enable_userpass("other-userpass")
        yield company


@pytest.fixture
def tokens(company):
    """Apply both teams, and log in as people and as each application."""
    company.apply(TEAMS)
    return {name: company.log_in_person(name) for name in ("ann", "/pay", "/pay-leads")} | company.log_in_applications()


def edit(old: str, new: str) -> str:
    assert old in TEAMS
    return TEAMS.replace(old, new)


def set_mount(key: str, path: str) -> str:
    return f"mounts: {{{key}: {path}}}\n{TEAMS}"


def has_capability(company, token: str, path: str, capability: str = "read") -> bool:
    response = company.node.request("POST", "sys/capabilities-self", {"path": path}, token)
    assert response.status in {200, 403}, response
    return response.status == 200 and capability in response.data[path]


def unpack_module(release: str, directory):
    command = ["git", "archive", "--format=tar", RELEASE_COMMITS[release], "deploy/terraform"]
    subprocess.run(["tar", "-x", "-C", directory], input=subprocess.check_output(command, cwd=PROJECT), check=True)
    return directory / "deploy/terraform"


def run_on_server(company, step: Step, directory) -> None:
    """Run an example of the manual as the operator, with the module as its working directory."""
    path = os.pathsep.join([str(BINARY.parent), str(find_program("vault", "terraform").parent), os.environ["PATH"]])
    change_directory = Step(f"cd '{company.terraform.directory}'\n")
    run_steps([change_directory, step], directory, company.terraform.environment | {"PATH": path})


ENDED_BY_THE_APPLY = {
    "environments": (re.sub(r"staging(: \w+)?, |\n.*{staging: read}", "", TEAMS), "/pay", "secret/data/pay/staging/a"),
    "groups": (edit("/pay: ", "/billing: "), "/pay", "secret/data/pay/prod/a"),
    "level of a group": (edit("{prod: write}", "{prod: read}"), "/pay-leads", "secret/data/pay/prod/a", "update"),
    "users": (edit("ann: ", "bob: "), "ann", "secret/data/pay/dev/a"),
    "level of a user": (edit("ann: {dev: write}", "ann: {dev: read}"), "ann", "secret/data/pay/dev/a", "update"),
    "apps": (edit("checkout: {", "basket: {"), "pay.checkout.prod", "secret/data/pay/prod/checkout"),
    "environments of an app": (edit("[dev, prod]", "[dev]"), "pay.invoices.prod", "secret/data/pay/prod/invoices"),
    "key of namespaces": (edit(", prod: pay}", "}"), "pay.checkout.prod", "secret/data/pay/prod/checkout"),
    "key of branches": (edit("{prod: main}", "{dev: main}"), "pay.deploy.prod", "secret/data/pay/prod/deploy"),
    "engine database": (edit("[database, pki]", "[pki]"), "pay.invoices.prod", "database/creds/pay.invoices.prod"),
    "engine pki": (edit(", pki]", "]"), "pay.invoices.prod", "pki/issue/pay.invoices.prod", "update"),
    "mounts.kv for people": (set_mount("kv", "company"), "/pay", "secret/data/pay/prod/a"),
    "mounts.kv for apps": (set_mount("kv", "company"), "pay.deploy.prod", "secret/data/pay/prod/deploy"),
    "mounts.database": (set_mount("database", "sql"), "pay.invoices.prod", "database/creds/pay.invoices.prod"),
    "mounts.pki": (set_mount("pki", "ca"), "pay.invoices.prod", "pki/issue/pay.invoices.prod", "update"),
    "mounts.sso": (set_mount("sso", "okta"), "/pay", "secret/data/pay/prod/a"),
    "mounts.userpass": (set_mount("userpass", "other-userpass"), "ann", "secret/data/pay/dev/a"),
    "mounts.approle": (set_mount("approle", "programs"), "pay.invoices.prod", "secret/data/pay/prod/invoices"),
}
"""The changed file, the holder of a token, and the access that it loses. `test_teams.py` removes a whole team."""

CHANGED_LOGINS = {
    "service_account": (edit("account: checkout", "account: basket"), "pay.checkout.prod"),
    "namespaces": (edit("prod: pay}", "prod: live}"), "pay.checkout.prod"),
    "mounts.kubernetes": (set_mount("kubernetes", "other-kubernetes"), "pay.checkout.prod"),
    "repository": (edit("shop/pay", "shop/billing"), "pay.deploy.prod"),
    "repository_id": (edit("74", "75"), "pay.deploy.prod"),
    "branches": (edit("prod: main", "prod: live"), "pay.deploy.prod"),
    "mounts.github": (set_mount("github", "other-github"), "pay.deploy.prod"),
    "login was kubernetes": (edit(CHECKOUT, INVOICES), "pay.checkout.prod"),
    "login was approle": (edit(INVOICES, CHECKOUT), "pay.invoices.prod"),
    "login was github": (edit(DEPLOY, INVOICES), "pay.deploy.prod"),
}
"""The changed file, and the role whose tokens lose their access."""

RENAMED_POLICIES = {f"pay.{role}" for role in ("checkout.dev", "checkout.prod", "deploy.prod")}
"""The roles whose policies had no hash in their names in 0.9.0."""
DELETE_FORMER_POLICIES = r"""
strongroom policy list | sed -nE 's/^(app(\.[^.]+){3})\.[0-9a-f]{16}$/\1/p' | xargs -r -n 1 strongroom policy delete
"""


@pytest.mark.parametrize("key", ENDED_BY_THE_APPLY)
def test_change_ends_the_access_of_an_existing_token(company, tokens, key):
    text, holder, *access = ENDED_BY_THE_APPLY[key]
    assert has_capability(company, tokens[holder], *access)
    company.apply(text)
    assert not has_capability(company, tokens[holder], *access)


@pytest.mark.parametrize("key", CHANGED_LOGINS)
def test_changed_login_ends_the_access_of_the_tokens_of_its_role(company, tokens, key):
    text, role = CHANGED_LOGINS[key]
    team, app, environment = role.split(".")
    path = f"secret/data/{team}/{environment}/{app}"
    assert has_capability(company, tokens[role], path)
    company.apply(text)
    assert not has_capability(company, tokens[role], path)
    assert has_capability(company, tokens["pay-eu.invoices.prod"], "secret/data/pay-eu/prod/invoices")
    company.terraform.assert_plan_is_empty()


def test_changed_namespace_replaces_only_the_policy_of_its_environment(company, tokens):
    assert set(company.apply(CHANGED_LOGINS["namespaces"][0])) == {
        ("replace", 'vault_policy.application["pay.checkout.prod"]'),
        ("update", 'vault_kubernetes_auth_backend_role.application["pay.checkout.prod"]'),
    }
    assert has_capability(company, tokens["pay.checkout.dev"], "secret/data/pay/dev/checkout")


@pytest.mark.parametrize(
    ("text", "mount"),
    [(edit("[dev, prod]", "[dev]"), "apps"), (edit(INVOICES, CHECKOUT), "apps"), (set_mount("approle", "a"), "a")],
    ids=["environments", "login", "mounts.approle"],
)
def test_secret_id_from_before_a_change_no_longer_logs_in(company, text, mount):
    company.apply(TEAMS)
    credentials = company.read("auth/apps/role/pay.invoices.prod/role-id")
    credentials["secret_id"] = company.write("auth/apps/role/pay.invoices.prod/secret-id").data["secret_id"]
    company.log_in("apps/login", **credentials)
    company.apply(text)
    assert company.node.request("POST", f"auth/{mount}/login", credentials).status == 400


def test_token_of_a_removed_application_gets_nothing_when_its_name_is_reused(company, tokens):
    company.apply(edit("checkout: {", "basket: {"))
    company.apply(edit("account: checkout", "account: successor"))
    assert not has_capability(company, tokens["pay.checkout.prod"], "secret/data/pay/prod/checkout")


def enable_database(company, postgres, role: str) -> None:
    company.write("sys/mounts/database", type="database")
    company.write(
        "database/config/shop",
        plugin_name="postgresql-database-plugin",
        connection_url=f"postgresql://{{{{username}}}}:{{{{password}}}}@{postgres.address}/{DATABASE}?sslmode=disable",
        username=ADMIN,
        password=ADMIN_PASSWORD,
        allowed_roles="*",
    )
    statement = "CREATE ROLE \"{{name}}\" LOGIN PASSWORD '{{password}}'"
    company.write(f"database/roles/{role}", db_name="shop", creation_statements=statement)


def test_replacing_a_role_under_a_running_agent_drops_no_database_user(company, tmp_path):
    role = "pay.deploy.prod"
    text = edit("repository_id: 74,", "repository_id: 74, engines: [database],")
    (tmp_path / "jwt").write_text(sign_jwt(**JOB_CLAIMS))
    (tmp_path / "agent.hcl").write_text(AGENT_CONFIG % {"address": company.node.address, "directory": tmp_path})
    with running_postgres() as postgres, ExitStack() as stack:

        def connect(account: str):
            user, password = account.split()
            return stack.enter_context(closing(psycopg2.connect(postgres.url, user=user, password=password)))

        enable_database(company, postgres, role)
        stack.callback(company.cluster.root, company.node, "DELETE", "sys/mounts/database")
        company.apply(text)
        agent = stack.enter_context(agent_process(tmp_path / "agent.hcl"))
        agent.wait_for(lambda: read(tmp_path / "account") and read(tmp_path / "token"))
        token, account = read(tmp_path / "token"), read(tmp_path / "account")
        session = connect(account)

        company.terraform.run("apply", "-auto-approve", f'-replace=vault_jwt_auth_backend_role.application["{role}"]')
        assert company.node.request("GET", "auth/token/lookup-self", token=token).status == 403
        agent.wait_for(lambda: read(tmp_path / "account") != account)
        assert has_capability(company, read(tmp_path / "token"), f"database/creds/{role}")
        assert len(company.list_keys(f"sys/leases/lookup/database/creds/{role}")) == 2
        for each in (session, connect(account), connect(read(tmp_path / "account"))):
            each.cursor().execute("SELECT 1")


def test_database_credential_outlives_its_engine_until_it_is_revoked_as_the_manual_says(company, tokens, tmp_path):
    with running_postgres() as postgres:
        enable_database(company, postgres, "pay.invoices.prod")
        account = company.node.request(
            "GET", "database/creds/pay.invoices.prod", token=tokens["pay.invoices.prod"]
        ).data
        company.apply(edit("[database, pki]", "[]"))
        with closing(psycopg2.connect(postgres.url, user=account["username"], password=account["password"])):
            pass
        run_on_server(company, find_step(PAGE, "-prefix database/"), tmp_path)
        with pytest.raises(psycopg2.OperationalError, match=account["username"]):
            psycopg2.connect(postgres.url, user=account["username"], password=account["password"])
        company.cluster.root(company.node, "DELETE", "sys/mounts/database")


@pytest.mark.usefixtures("tokens")
def test_only_the_new_provider_gives_levels_after_the_sso_mount_changes(company):
    company.apply(set_mount("sso", "okta"))
    company.terraform.assert_plan_is_empty()
    for mount, groups, expected in (("oidc", [], set()), ("oidc", ["/pay"], set()), ("okta", ["/pay"], READ)):
        token = company.log_in(f"{mount}/login", role="people", jwt=sign_jwt(sub="/pay", groups=groups))
        assert company.try_operations(token, "pay/prod/a") == expected, (mount, groups)


def test_groups_follow_the_identity_of_the_sso_mount_and_not_its_path(company):
    company.enable_jwt("first")
    company.write("auth/first/role/people", **PEOPLE_ROLE)
    company.apply(set_mount("sso", "first"))
    company.write("sys/remount", **{"from": "auth/first", "to": "auth/moved"})
    assert company.apply(set_mount("sso", "moved")) == []

    company.log_in("moved/login", role="people", jwt=sign_jwt(sub="member", groups=["/pay"]))
    company.write("sys/remount", **{"from": "auth/moved", "to": "auth/former"})
    company.enable_jwt("moved")
    company.apply(set_mount("sso", "moved"))
    token = company.log_in("former/login", role="people", jwt=sign_jwt(sub="member", groups=["/pay"]))
    assert not has_capability(company, token, "secret/data/pay/prod/a")


def test_replacing_one_external_group_removes_its_members_and_creates_its_alias_again(company, tokens):
    company.terraform.run("apply", "-auto-approve", '-replace=vault_identity_group.sso["/pay"]')
    assert not has_capability(company, tokens["/pay"], "secret/data/pay/prod/a")
    assert has_capability(company, tokens["/pay-leads"], "secret/data/pay/prod/a")
    assert has_capability(company, company.log_in_person("/pay"), "secret/data/pay/prod/a")


def test_replacing_the_record_of_the_sso_mount_removes_the_members_of_all_external_groups(company, tokens):
    company.terraform.run("apply", "-auto-approve", "-replace=terraform_data.sso_mount[0]")
    for name in ("/pay", "/pay-leads"):
        assert not has_capability(company, tokens[name], "secret/data/pay/prod/a")
        assert has_capability(company, company.log_in_person(name), "secret/data/pay/prod/a")


@pytest.mark.parametrize("has_failed", [False, True])
def test_existing_external_group_keeps_its_members_and_policies(company, tmp_path, has_failed):
    company.apply(TEAMS if has_failed else "environments: []\nteams: {}")
    company.write("sys/policies/acl/admin", policy='path "sys/mounts" { capabilities = ["read"] }')
    group_id = company.write("identity/group", name="administrators", type="external", policies=["admin"]).data["id"]
    accessor = company.read("sys/auth/oidc")["accessor"]
    alias = company.write("identity/group-alias", name="/support", mount_accessor=accessor, canonical_id=group_id)
    token = company.log_in_person("/support")
    text = TEAMS + "  support: {groups: {/support: {dev: read}}}"
    (company.terraform.directory / "teams.yaml").write_text(text)
    if has_failed:
        assert 'already in use by the group "administrators"' in company.terraform.run_failing("apply", "-auto-approve")
        assert company.is_allowed(token, "GET", "sys/mounts")
        assert company.is_allowed(company.log_in_person("/support"), "GET", "sys/mounts")
        company.apply(TEAMS)
        (company.terraform.directory / "teams.yaml").write_text(text)

    identifiers = {"$GROUP_ID": group_id, "$ALIAS_ID": alias.data["id"]}
    run_on_server(company, find_step(PAGE, "terraform import").substitute(identifiers), tmp_path)
    company.apply(text)
    policies = company.write("auth/token/lookup", token=token).data["identity_policies"]
    assert set(policies) == {"admin", "team.support.dev.read"}
    company.apply(TEAMS)


def test_upgrade_from_the_module_of_0_8_0_only_adds_restrictions(tmp_path, offline_environment):
    with running_company(tmp_path, offline_environment, unpack_module("0.8.0", tmp_path)) as company:
        company.apply(TEAMS)
        company.write("identity/group/name/sso./pay", policies=["added"])
        company.write("secret/data/pay/prod/invoices", **SECRET)
        tokens = {name: company.log_in_person(name) for name in ("ann", "/pay")} | company.log_in_applications()
        credentials = company.read("auth/apps/role/pay.invoices.prod/role-id")
        credentials["secret_id"] = company.write("auth/apps/role/pay.invoices.prod/secret-id").data["secret_id"]
        groups = [f"identity/group/id/{key}" for key in company.list_keys("identity/group/id")]
        policies = [f"sys/policies/acl/{name}" for name in company.list_keys("sys/policies/acl") if "team." in name]
        role = "auth/github-actions/role/pay.deploy.prod"
        before = {path: company.read(path) for path in (*groups, *policies, role)}

        shutil.copytree(MODULE, company.terraform.directory, dirs_exist_ok=True)
        assert set(company.apply(TEAMS)) == {
            ("create", "terraform_data.sso_mount[0]"),  # exists only in the state
            ("move", "vault_auth_backend.applications"),  # loses its index in the state
            *(("replace", f'vault_policy.application["{role}"]') for role in RENAMED_POLICIES),
            ("update", 'vault_kubernetes_auth_backend_role.application["pay.checkout.dev"]'),
            ("update", 'vault_kubernetes_auth_backend_role.application["pay.checkout.prod"]'),
            ("update", 'vault_jwt_auth_backend_role.application["pay.deploy.prod"]'),
            *(("update", f'vault_policy.grant["{path.partition("team.")[2]}"]') for path in policies),
        }
        company.terraform.assert_plan_is_empty()

        before[role]["bound_claims"]["event_name"].remove("release")
        before[role]["token_policies"] = [name for name in company.list_keys("sys/policies/acl") if ".deploy." in name]
        assert [path for path in (*groups, role) if company.read(path) != before[path]] == []
        for path in policies:
            restriction = r'path "secret/destroy/.*" {\n  capabilities = \[\]\n}\n\n'
            assert re.subn(restriction, "", company.read(path)["policy"]) == (before[path]["policy"], 1)
        for token in (tokens["/pay"], tokens["pay.invoices.prod"], company.log_in("apps/login", **credentials)):
            response = company.node.request("GET", "secret/data/pay/prod/invoices", token=token)
            assert response.data["data"] == SECRET["data"]
        assert has_capability(company, tokens["ann"], "secret/data/pay/dev/a")

        company.enable_jwt("okta")
        company.apply(set_mount("sso", "okta"))
        assert not has_capability(company, tokens["/pay"], "secret/data/pay/prod/a")


def test_upgrade_step_from_the_module_of_0_9_0_cuts_off_no_application(tmp_path, offline_environment):
    def list_readers(tokens):
        paths = {role: "secret/data/{0}/{2}/{1}".format(*role.split(".")) for role in tokens}
        return {role for role, token in tokens.items() if has_capability(company, token, paths[role])}

    with running_company(tmp_path, offline_environment, unpack_module("0.9.0", tmp_path)) as company:
        company.apply(TEAMS)
        former = company.log_in_applications()
        shutil.copytree(MODULE, company.terraform.directory, dirs_exist_ok=True)
        company.terraform.run("state", "rm", "vault_policy.application")
        assert {action for action, _ in company.apply(TEAMS)} == {"create", "move", "update"}
        current = company.log_in_applications()
        for role, token in former.items():  # a token whose policy the role has lost is valid until it expires
            status = company.node.request("POST", "auth/token/renew-self", token=token).status
            assert status == (400 if role in RENAMED_POLICIES else 200)
        assert list_readers(former) == list_readers(current) == set(former)

        run_on_server(company, Step(DELETE_FORMER_POLICIES), tmp_path)
        assert (list_readers(former), list_readers(current)) == (set(former) - RENAMED_POLICIES, set(former))
        company.terraform.assert_plan_is_empty()
