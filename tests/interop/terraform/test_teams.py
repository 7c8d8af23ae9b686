"""The module in `deploy/terraform` and the UI's policy form grant exactly the access that they declare."""

import json
import re
import shutil
import subprocess
import time
from collections.abc import Iterable
from dataclasses import dataclass
from itertools import product
from uuid import uuid4

import pytest
import yaml
from joserfc import jwt
from support.fakes.kubernetes import REVIEWER, FakeCluster, public_pem, running_cluster_api, signing_key
from support.harness.clusters.cluster import PATIENT, Cluster, Node, running_cluster
from support.harness.manual import PROJECT
from support.servers.terraform import Terraform

pytestmark = [pytest.mark.interop, pytest.mark.slow, pytest.mark.timeout(600)]

MODULE = PROJECT / "deploy/terraform"
(FIRST_TEAM,) = re.findall(r"(?s)```yaml\n(.*?)```", (PROJECT / "docs/reference/teams.md").read_text())
SECOND_TEAM = """
  pay-eu:
    groups:
      R&D Europe: {dev: write, prod: delete}
      /pay-leads: {staging: read}
    users:
      bob: {staging: delete, prod: read}
    apps:
      invoices: {login: approle, environments: [prod]}
      invoices-old: {login: approle, environments: [prod]}
"""

READ = {"read", "read metadata", "list"}
WRITE = READ | {"create", "update", "patch"}
DELETE = WRITE | {"delete", "delete version", "undelete", "undo", "copy"}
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
USERS = ("ann", "bob")
APPROLES = ("pay.invoices.dev", "pay.invoices.prod", "pay-eu.invoices.prod", "pay-eu.invoices-old.prod")
ENVIRONMENTS = [f"{team}/{name}" for team in ("pay", "pay-eu") for name in ("dev", "staging", "prod", "prod-old")]
JOB_CLAIMS = {"repository": "shop/pay", "repository_id": "74", "ref": "refs/heads/main", "event_name": "push"}
SECRET = {"data": {"key": "stored-value"}}


@dataclass
class Company:
    """A server with the mounts that the module expects, and a working directory with the module."""

    cluster: Cluster
    node: Node
    kubernetes: FakeCluster
    terraform: Terraform

    def write(self, path: str, **fields):
        return self.cluster.root(self.node, "POST", path, fields)

    def read(self, path: str):
        return self.cluster.root(self.node, "GET", path).data

    def apply(self, text: str) -> list[tuple[str, str]]:
        """Apply a teams file, and return the action and the address of each change."""
        (self.terraform.directory / "teams.yaml").write_text(text)
        events = map(json.loads, self.terraform.run("apply", "-auto-approve", "-json").splitlines())
        changes = [event["change"] for event in events if event["type"] == "planned_change"]
        return [(change["action"], change["resource"]["addr"]) for change in changes]

    def log_in(self, path: str, **fields) -> str:
        return self.write(f"auth/{path}", **fields).body["auth"]["client_token"]

    def log_in_person(self, name: str) -> str:
        if name in USERS:
            return self.log_in(f"userpass/login/{name}", password="correct-horse")
        return self.log_in("oidc/login", role="people", jwt=sign_jwt(sub=name, groups=name.split(",")))

    def log_in_applications(self) -> dict[str, str]:
        job = sign_jwt(**JOB_CLAIMS)
        tokens = {"pay.deploy.prod": self.log_in("github-actions/login", role="pay.deploy.prod", jwt=job)}
        for role, namespace in (("pay.checkout.dev", "pay-dev"), ("pay.checkout.prod", "pay")):
            account = self.kubernetes.token(namespace, "checkout", uid=namespace, aud=["vault"])
            tokens[role] = self.log_in("kubernetes/login", role=role, jwt=account)
        for role in APPROLES:
            secret_id = self.write(f"auth/apps/role/{role}/secret-id").data["secret_id"]
            tokens[role] = self.log_in("apps/login", secret_id=secret_id, **self.read(f"auth/apps/role/{role}/role-id"))
        return tokens

    def is_allowed(self, token: str, method: str, path: str, body=None) -> bool:
        headers = {"Content-Type": "application/merge-patch+json"} if method == "PATCH" else {}
        response = self.node.request(method, path, body, token, headers)
        assert response.status in {200, 204, 403}, (method, path, response)
        return response.status != 403

    def try_operations(self, token: str, path: str) -> set[str]:
        """Store a secret, try every KV operation on it and its folder, and return those that succeed."""
        self.cluster.root(self.node, "DELETE", f"secret/metadata/{path}")  # copying deleted versions needs more access
        former = self.write(f"secret/data/{path}", data={"key": "former-value"}).data
        versions = {"versions": [self.write(f"secret/data/{path}", **SECRET).data["version"]]}
        source = f"secret/{path}"
        requests = {
            "read": ("GET", f"secret/data/{path}"),
            "read metadata": ("GET", f"secret/metadata/{path}"),
            "read subkeys": ("GET", f"secret/subkeys/{path}"),
            "list": ("LIST", f"secret/metadata/{path.rpartition('/')[0]}/"),
            "undo": ("POST", "sys/undo", {"path": source, "to": former["created_time"]}),
            "copy": ("POST", "sys/move", {"from": source, "to": f"{source}-{uuid4()}", "copy": True}),
            "create": ("POST", f"secret/data/{path}-{uuid4()}", SECRET),
            "update": ("POST", f"secret/data/{path}", SECRET),
            "patch": ("PATCH", f"secret/data/{path}", SECRET),
            "write metadata": ("POST", f"secret/metadata/{path}", {"max_versions": 9}),
            "patch metadata": ("PATCH", f"secret/metadata/{path}", {"max_versions": 9}),
            "delete": ("DELETE", f"secret/data/{path}"),
            "delete version": ("POST", f"secret/delete/{path}", versions),
            "undelete": ("POST", f"secret/undelete/{path}", versions),
            "destroy": ("POST", f"secret/destroy/{path}", versions),
            "move": ("POST", "sys/move", {"from": source, "to": f"{source}-{uuid4()}"}),
            "delete metadata": ("DELETE", f"secret/metadata/{path}"),
        }
        return {name for name, request in requests.items() if self.is_allowed(token, *request)}


def combine_levels(levels: dict[str, set[str]]) -> dict[str, set[str]]:
    """Return one token's operations by folder. The tools are granted globally, and here they only read and write."""
    tools = {"undo", "copy"} if DELETE in levels.values() else set()
    return {folder: level | tools if level == WRITE else level for folder, level in levels.items()}


def sign_jwt(**claims) -> str:
    now = int(time.time())
    claims |= {"aud": "strongroom", "iat": now, "exp": now + 600}
    return jwt.encode({"alg": "RS256"}, claims, signing_key("issuer"))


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
    directory = shutil.copytree(MODULE, tmp_path_factory.mktemp("teams") / "module")
    with (
        running_cluster(tmp_path_factory.mktemp("server"), 1, environment=offline_environment | PATIENT) as cluster,
        running_cluster_api() as kubernetes,
    ):
        node = cluster.leader()
        provider = {"VAULT_ADDR": node.address, "VAULT_TOKEN": cluster.token, "VAULT_MAX_RETRIES": "0"}
        company = Company(cluster, node, kubernetes, Terraform.initialize(directory, offline_environment | provider))
        company.write("sys/mounts/secret", type="kv", options={"version": "2"})
        for path in ("oidc", "github-actions"):
            company.write(f"sys/auth/{path}", type="jwt")
            company.write(f"auth/{path}/config", jwt_validation_pubkeys=[public_pem("issuer")])
        claims = {"user_claim": "sub", "groups_claim": "groups", "bound_audiences": ["strongroom"]}
        company.write("auth/oidc/role/people", role_type="jwt", **claims)
        company.write("sys/auth/kubernetes", type="kubernetes")
        company.write("auth/kubernetes/config", kubernetes_host=kubernetes.address, token_reviewer_jwt=REVIEWER)
        company.write("sys/auth/userpass", type="userpass")
        for name in USERS:
            company.write(f"auth/userpass/users/{name}", password="correct-horse")
            company.log_in_person(name)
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
            assert company.is_allowed(token, "POST", path, {"password": "correct-horse"}) == (user == name)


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


@pytest.mark.usefixtures("two_teams")
def test_imported_external_group_keeps_its_policies(company):
    group_id = company.write("identity/group", name="support", type="external", policies=["support"]).data["id"]
    accessor = company.read("sys/auth/oidc")["accessor"]
    alias = company.write("identity/group-alias", name="/support", mount_accessor=accessor, canonical_id=group_id)
    text = FIRST_TEAM + SECOND_TEAM + "  support: {groups: {/support: {dev: read}}}"
    (company.terraform.directory / "teams.yaml").write_text(text)
    company.terraform.run("import", 'vault_identity_group.sso["/support"]', group_id)
    company.terraform.run("import", 'vault_identity_group_alias.sso["/support"]', alias.data["id"])
    company.apply(text)
    token = company.write("auth/token/lookup", token=company.log_in_person("/support")).data
    assert set(token["identity_policies"]) == {"support", "team.support.dev.read"}


def test_invalid_file_fails_the_plan_of_the_whole_module(company):
    (company.terraform.directory / "invalid.yaml").write_text(FIRST_TEAM.replace("prod: read", "prod: admin"))
    events = company.terraform.record_events("plan", "-var=file=invalid.yaml")
    (error,) = [event["diagnostic"]["detail"] for event in events if event["@level"] == "error"]
    assert 'teams.pay.groups./pay: unknown level "admin"' in error


@pytest.fixture(scope="module")
def declaration(tmp_path_factory, offline_environment):
    """The part of the module that checks the file. It plans quickly, because it starts no provider."""
    directory = shutil.copytree(MODULE / "declaration", tmp_path_factory.mktemp("declaration") / "module")
    return Terraform.initialize(directory, offline_environment)


@pytest.mark.parametrize(
    ("old", "new", "message"),
    [
        ("teams:", "team:", 'unknown key "team"'),
        ("teams:", "mounts: {vk: a}\nteams:", 'unknown key "vk"'),
        ("teams:", "mounts: {kv: +}\nteams:", 'invalid value "+"'),
        ("teams:", "mounts: [kv]\nteams:", '"mounts" must be a map'),
        ("teams:", "teams:\n  empty:", "teams.empty: must be a map"),
        ("users:", "people:", 'unknown key "people"'),
        ("engines:", "branches:", 'unknown key "branches"'),
        ("repository_id: 74, ", "", 'missing key "repository_id"'),
        ("login: github", "login: gitlab", 'unknown login "gitlab"'),
        ("database, pki", "transit", 'unknown engine "transit"'),
        ("prod: read", "prod: [read]", "unknown level"),
        ("prod: read", "prod: null", 'unknown level "null"'),
        ("prod: read", "live: read", 'unknown environment "live"'),
        ("prod: main", "live: main", 'unknown environment "live"'),
        ("prod: pay}", "live: pay}", 'unknown environment "live"'),
        ("[dev, prod]", "[live]", 'unknown environment "live"'),
        ("[dev, prod]", "prod", '"environments" must be a list'),
        ("ann: {dev: write}", "- ann", '"users" must be a map'),
        ("ann: {dev: write}", "ann: write", "ann: must map environments to levels"),
        *[
            (" pay:", f" {name}:", f"invalid value {name}")
            for name in map(json.dumps, ("pay*", "+", "pay/dev", "pay.eu", "Pay", "{{x}}", 'a"b', "pay\n", ""))
        ],
        ("staging, prod]", "staging, prod, +]", 'invalid value "+"'),
        ("invoices:", "invoices*:", 'invalid value "invoices*"'),
        ("account: checkout", "account: '*'", 'invalid value "*"'),
        ("pay-dev", "pay-*", 'invalid value "pay-*"'),
        ("prod: main", "prod: 'main,x'", 'invalid value "main,x"'),
        ("74", "'74,75'", 'invalid value "74,75"'),
        ("/pay-leads", "/Pay", "differ only in case"),
        ("teams:", "teams:\n  pay: {}", 'key "pay" is repeated'),
        ("prod: read", "prod: read, prod: delete", 'key "prod" is repeated'),
        (" pay:", " no:", 'key "no"'),
    ],
)
def test_mistake_fails_the_plan_with_its_name(declaration, old, new, message):
    declaration.variables["text"] = FIRST_TEAM.replace(old, new)
    (error,) = [event["diagnostic"] for event in declaration.record_events("plan") if event["@level"] == "error"]
    assert message in error["detail"]
