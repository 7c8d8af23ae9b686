"""The module in `deploy/terraform` and the UI's policy form grant exactly the access that they declare."""

import json
import re
import shutil
import subprocess
from collections.abc import Iterable
from itertools import product
from uuid import uuid4

import pytest
import yaml
from support.fakes.kubernetes import REVIEWER
from support.harness.clusters.teams import (
    DELETE,
    FIRST_TEAM,
    JOB_CLAIMS,
    PEOPLE_ROLE,
    READ,
    SECOND_TEAM,
    SECRET,
    USERS,
    WRITE,
    running_company,
    sign_jwt,
)
from support.harness.manual import PROJECT

pytestmark = [pytest.mark.interop, pytest.mark.slow, pytest.mark.timeout(600)]


FORM_LEVELS = {"Read": READ, "Read and write": WRITE, "Read, write and delete": DELETE, "Deny": set()}
PEOPLE = {
    "ann": {"pay/dev": WRITE},
    "bob": {"pay-eu/staging": DELETE, "pay-eu/prod": READ},
    "/pay": {"pay/dev": DELETE, "pay/staging": WRITE, "pay/prod": READ},
    "/pay-leads": {"pay/prod": WRITE, "pay-eu/staging": READ},
    "/pay,/pay-leads": {"pay/dev": DELETE, "pay/staging": WRITE, "pay/prod": WRITE, "pay-eu/staging": READ},
    "R&D Europe": {"pay-eu/dev": WRITE, "pay-eu/prod": DELETE},
    "/pay/contractors": {},
}
"""The expected operations of each user, and of a member of each list of groups."""
WIDE_POLICY = 'path "secret/*" { capabilities = ["create", "read", "update", "patch", "delete", "list"] }\n'
ENVIRONMENTS = [f"{team}/{name}" for team in ("pay", "pay-eu") for name in ("dev", "staging", "prod", "prod-old")]


def combine_levels(levels: dict[str, set[str]]) -> dict[str, set[str]]:
    """Return one token's operations by folder. The tools are granted globally, and here they only read and write."""
    tools = {"undo", "copy"} if DELETE in levels.values() else set()
    return {folder: level | tools if level == WRITE else level for folder, level in levels.items()}


def build_form_rules(choices: Iterable[tuple[str, str]]) -> list[str]:
    """Run the policy form's code for each path and level."""
    if not (node := shutil.which("node")):
        pytest.skip("NOT TESTED: the policy form's code needs Node.js")
    script = """
        const { buildRules, KV_LEVELS } = await import(process.argv[1]);
        const mounts = [{ path: "secret/", type: "kv", options: { version: "2" } }];
        const rules = JSON.parse(process.argv[2]).map(([path, level]) => buildRules({ path, level }, mounts));
        console.log(JSON.stringify([Object.keys(KV_LEVELS), rules]));
    """
    source = PROJECT / "node/strongroom_node/ui/pages/policies/rules.js"
    command = [node, "--input-type=module", "-e", script, source.as_uri(), json.dumps(list(choices))]
    levels, rules = json.loads(subprocess.check_output(command, timeout=60))
    assert levels == list(FORM_LEVELS)
    return rules


def parse_rules(policy: str) -> dict[str, list[str]]:
    return {path: json.loads(names) for path, names in re.findall(r'path "(.*)" {\s*capabilities = (\[.*\])', policy)}


@pytest.fixture(scope="module")
def company(tmp_path_factory, offline_environment):
    with running_company(tmp_path_factory.mktemp("teams"), offline_environment) as company:
        yield company


@pytest.fixture
def two_teams(company):
    """Apply both teams, unless the previous test has left them in place."""
    file = company.terraform.directory / "teams.yaml"
    if not file.exists() or file.read_text() != FIRST_TEAM + SECOND_TEAM:
        company.apply(FIRST_TEAM + SECOND_TEAM)


@pytest.mark.usefixtures("two_teams")
def test_people_have_exactly_their_declared_operations(company):
    for name, levels in PEOPLE.items():
        expected = combine_levels(levels)
        token = company.log_in_person(name)
        for folder in ENVIRONMENTS:
            assert company.try_operations(token, f"{folder}/invoices") == expected.get(folder, set()), (name, folder)
        for team in ("pay/", "pay-eu/"):
            is_member = any(folder.startswith(team) for folder in expected)
            assert company.is_allowed(token, "LIST", f"secret/metadata/{team}") == is_member
        for user in USERS:
            path = f"auth/userpass/users/{user}/password"
            passwords = dict.fromkeys(("password", "current_password"), "correct-horse")
            assert company.is_allowed(token, "POST", path, passwords) == (user == name)


@pytest.mark.usefixtures("two_teams")
def test_access_review_lists_exactly_the_people_and_applications_that_can_read_an_environment(company):
    tokens = {name: company.log_in_person(name) for name in PEOPLE} | company.log_in_applications()
    entity_ids = {
        name: company.write("auth/token/lookup", token=token).data["entity_id"] for name, token in tokens.items()
    }
    for folder in ENVIRONMENTS:
        paths = [f"secret/data/{folder}/{app}" for app in ("invoices", "invoices-old", "checkout", "deploy")]
        for path in paths:
            company.write(path, **SECRET)
        readers = {name for name in tokens if any(company.is_allowed(tokens[name], "GET", path) for path in paths)}
        report = company.cluster.root(company.node, "POST", "sys/policies/review", {"path": f"secret/{folder}/"}).data
        used_rows = [row for row in report["rows"] if "read" in row["capabilities"] and row["last_used"]]
        listed = {row["entity_id"] or row["identity"].rpartition("/")[2] for row in report["rows"]}
        used = {row["entity_id"] or row["identity"].rpartition("/")[2] for row in used_rows}
        for names in (listed, used):
            assert {name for name in tokens if names & {name, entity_ids[name]}} == readers, folder
        assert report["complete"]
        assert bool(readers) == (folder not in {"pay/prod-old", "pay-eu/prod-old"})


@pytest.mark.usefixtures("two_teams")
def test_applications_only_read_their_own_secrets_in_one_environment(company):
    tokens = company.log_in_applications()
    engine_paths = [f"{prefix}/{role}" for prefix in ("database/creds", "pki/issue") for role in tokens]
    for role, token in tokens.items():
        team, app, environment = role.split(".")
        own = f"{team}/{environment}/{app}"
        expected = {own: {"read"}, f"{own}/db": {"read", "list"}}
        paths = {f"{folder}/{app}" for folder in ENVIRONMENTS}
        paths |= {f"{team}/{environment}/{other.split('.')[1]}" for other in tokens}
        for path in sorted(paths | {f"{path}/db" for path in paths}):
            assert company.try_operations(token, path) == expected.get(path, set()), (role, path)
        capabilities = company.write("sys/capabilities", token=token, paths=engine_paths).data
        allowed = [path for path in engine_paths if capabilities[path] != ["deny"]]
        assert allowed == ([f"database/creds/{role}", f"pki/issue/{role}"] if role.startswith("pay.invoices.") else [])


@pytest.mark.usefixtures("two_teams")
def test_roles_reject_other_jobs_and_pods(company):
    for claim, value in (("repository_id", "75"), ("ref", "refs/heads/main2"), ("event_name", "pull_request_target")):
        body = {"role": "pay.deploy.prod", "jwt": sign_jwt(**JOB_CLAIMS | {claim: value})}
        assert claim in company.node.request("POST", "auth/github-actions/login", body).body["errors"][0]
    for namespace, account in (("pay-dev", "checkout"), ("pay", "checkout2")):
        body = {"role": "pay.checkout.prod", "jwt": company.kubernetes.token(namespace, account, aud=["vault"])}
        assert not company.is_allowed("", "POST", "auth/kubernetes/login", body)


@pytest.mark.parametrize(("wider", "narrower"), list(product(FORM_LEVELS, repeat=2)))
def test_form_level_of_a_subfolder_replaces_that_of_its_parent(company, wider, narrower):
    rules = build_form_rules([("secret/pay/", wider), ("secret/pay/prod/", narrower)])
    company.write("sys/policies/acl/form", policy="\n".join(rules))
    token = company.log_in("token/create", policies=["form"])
    levels = {"pay/prod-old": FORM_LEVELS[wider], "pay/prod": FORM_LEVELS[narrower], "pay-eu/prod": set()}
    for folder, expected in combine_levels(levels).items():
        assert company.try_operations(token, f"{folder}/invoices") == expected, folder


@pytest.mark.usefixtures("two_teams")
def test_levels_override_a_wider_rule_of_another_policy(company):
    company.write("sys/policies/acl/wide", policy=WIDE_POLICY)
    company.write("auth/oidc/role/wide", token_policies=["wide"], **PEOPLE_ROLE)
    token = company.log_in("oidc/login", role="wide", jwt=sign_jwt(sub="/pay", groups=["/pay"]))
    assert "destroy" in company.try_operations(token, "pay-eu/prod/invoices")
    for folder, expected in combine_levels(PEOPLE["/pay"]).items():
        assert company.try_operations(token, f"{folder}/invoices") == expected | {"read subkeys"}, folder

    company.write("sys/policies/acl/wide", policy='path "secret/destroy/pay/prod/*" { capabilities = ["update"] }')
    assert company.try_operations(token, "pay/prod/invoices") == READ | {"destroy"}


@pytest.mark.parametrize("level", [name for name in FORM_LEVELS if name != "Deny"])
def test_form_level_overrides_a_wider_rule(company, level):
    company.write("sys/policies/acl/form", policy=WIDE_POLICY + build_form_rules([("secret/pay/", level)])[0])
    token = company.log_in("token/create", policies=["form"])
    assert company.try_operations(token, "pay/prod/invoices") == FORM_LEVELS[level] | {"read subkeys"}


@pytest.mark.usefixtures("two_teams")
def test_github_role_lists_only_events_that_run_on_a_branch(company):
    events = company.read("auth/github-actions/role/pay.deploy.prod")["bound_claims"]["event_name"]
    assert events == ["push", "workflow_dispatch", "schedule"]
    for event in events:
        company.log_in(
            "github-actions/login", role="pay.deploy.prod", jwt=sign_jwt(**JOB_CLAIMS | {"event_name": event})
        )


def test_quoted_branch_is_bound_as_written(company):
    company.apply(FIRST_TEAM.replace("prod: main", 'prod: "1.10"') + SECOND_TEAM)
    for branch, status in (("1.10", 200), ("1.1", 400)):
        body = {"role": "pay.deploy.prod", "jwt": sign_jwt(**JOB_CLAIMS | {"ref": f"refs/heads/{branch}"})}
        assert company.node.request("POST", "auth/github-actions/login", body).status == status


def test_plan_says_how_to_create_the_entity_of_a_new_user(company):
    company.write("auth/userpass/users/carol", password="correct-horse")
    (company.terraform.directory / "new-user.yaml").write_text(FIRST_TEAM.replace("ann:", "carol:"))
    error = company.terraform.run_failing("plan", "-var=file=new-user.yaml")
    assert 'user["carol"]' in error
    assert 'Use "Add a person" in the web UI, or have the user log in once' in error


@pytest.mark.usefixtures("two_teams")
def test_module_levels_have_the_rules_of_the_form(company):
    levels = {"prod.read": "Read", "staging.write": "Read and write", "dev.delete": "Read, write and delete"}
    policies = build_form_rules((f"secret/pay/{name.split('.')[0]}/", level) for name, level in levels.items())
    for name, policy in zip(levels, policies, strict=True):
        expected = parse_rules(policy) | {"secret/metadata/pay/": ["list"]}
        assert parse_rules(company.read(f"sys/policies/acl/team.pay.{name}")["policy"]) == expected


def test_adding_a_team_only_creates_its_objects_and_the_next_plan_is_empty(company):
    company.apply(FIRST_TEAM)
    changes = company.apply(FIRST_TEAM + SECOND_TEAM)
    assert {action for action, _ in changes} == {"create"}
    assert all(re.search(r'"pay-eu\.|Europe"', address) for _, address in changes)

    tokens = [*map(company.log_in_person, PEOPLE), *company.log_in_applications().values()]
    secret_id = company.write("auth/apps/role/pay.invoices.prod/secret-id").data["secret_id"]
    company.write("secret/data/pay/prod/invoices", **SECRET)
    state = json.dumps(company.terraform.assert_plan_is_empty())
    state += (company.terraform.directory / "terraform.tfstate").read_text()
    secrets = [*tokens, secret_id, company.cluster.token, "correct-horse", "stored-value", REVIEWER]
    assert not [secret for secret in secrets if secret in state]


@pytest.mark.usefixtures("two_teams")
@pytest.mark.parametrize("new_name", [None, "billing"])
def test_removed_or_renamed_team_loses_access_and_its_secrets_stay(company, new_name):
    tokens = {name: company.log_in_person(name) for name in PEOPLE} | company.log_in_applications()
    apps = ("checkout", "invoices", "deploy")
    paths = [f"secret/data/pay/{environment}/{app}" for environment in ("dev", "prod") for app in apps]
    for path in paths:
        company.write(path, **SECRET)
    credentials = company.read("auth/apps/role/pay.invoices.prod/role-id")
    credentials["secret_id"] = company.write("auth/apps/role/pay.invoices.prod/secret-id").data["secret_id"]
    document = yaml.safe_load(FIRST_TEAM + SECOND_TEAM)
    team = document["teams"].pop("pay")
    if new_name:
        document["teams"][new_name] = team
    company.apply(yaml.safe_dump(document))

    for path in paths:
        assert not [name for name, token in tokens.items() if company.is_allowed(token, "GET", path)]
        assert company.read(path)["data"] == SECRET["data"]
    assert company.try_operations(tokens["/pay-leads"], "pay-eu/staging/invoices") == READ
    assert company.node.request("POST", "auth/apps/login", credentials).status == 400
    assert company.node.request("POST", "auth/token/renew-self", {}, tokens["pay.invoices.prod"]).status != 200

    company.apply(FIRST_TEAM + SECOND_TEAM)
    credentials |= company.read("auth/apps/role/pay.invoices.prod/role-id")
    assert company.node.request("POST", "auth/apps/login", credentials).status == 400


@pytest.mark.usefixtures("two_teams")
def test_copy_reaches_no_undeclared_team_or_environment(company):
    token = company.log_in_person("bob")
    own = "pay-eu/staging"
    for other in (own, "pay-eu/dev", "pay/staging"):
        company.write(f"secret/data/{other}/copied/db", **SECRET)
        for (source, target), name in product(((own, other), (other, own)), ("copied/", "copied/db")):
            body = {"from": f"secret/{source}/{name}", "to": f"secret/{target}/{uuid4()}", "copy": True}
            assert company.is_allowed(token, "POST", "sys/move", body) == (other == own), body
    body = {"from": "secret/pay-eu/", "to": f"secret/{own}/all/", "copy": True}
    assert not company.is_allowed(token, "POST", "sys/move", body)


def test_last_user_or_group_that_leaves_a_shared_level_loses_access(company):
    text = FIRST_TEAM + SECOND_TEAM
    company.apply(text.replace("ann: {", "ann: {prod: read, ").replace("{prod: write}", "{prod: write, dev: write}"))
    tokens = {"pay/prod/db": company.log_in_person("ann"), "pay/dev/db": company.log_in_person("/pay-leads")}
    assert all(company.try_operations(token, path) for path, token in tokens.items())
    company.apply(text)
    assert not any(company.try_operations(token, path) for path, token in tokens.items())


def test_invalid_file_fails_the_plan_of_the_whole_module(company):
    (company.terraform.directory / "invalid.yaml").write_text(FIRST_TEAM.replace("prod: read", "prod: admin"))
    events = company.terraform.record_events("plan", "-var=file=invalid.yaml")
    (error,) = [event["diagnostic"]["detail"] for event in events if event["@level"] == "error"]
    assert 'teams.pay.groups./pay: unknown level "admin"' in error
