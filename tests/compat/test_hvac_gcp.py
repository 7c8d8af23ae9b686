"""hvac, the CLI, the agent and the manual's examples against a server process that uses the fake GCP."""

import json
import subprocess
import time
from contextlib import closing

import hvac
import hvac.exceptions as errors
import pytest
from support.fakes.cloud import CloudClock
from support.fakes.gcp import PROJECT, running_gcp
from support.fakes.gcp.mounts import PROJECT_NAME, SCOPE
from support.harness.manual import PROJECT as REPOSITORY
from support.harness.manual import read_steps, run_steps
from support.servers.server import BINARY, clean_environment, running_dev

pytestmark = pytest.mark.integration


class RealClock(CloudClock):
    def time(self):
        return time.time()


@pytest.fixture(scope="module")
def gcp():
    with pytest.MonkeyPatch.context() as patch, running_gcp(patch, RealClock()) as gcp:
        gcp.host_account = gcp.iam.add_account("web")
        gcp.host_instance = gcp.compute.add_instance("web-1", gcp.host_account, labels={"tier": "web"})
        yield gcp


@pytest.fixture(scope="module")
def server(gcp):
    with running_dev() as server:
        yield server


@pytest.fixture
def root(server):
    with closing((client := hvac.Client(server.address, server.token)).adapter):
        yield client


@pytest.fixture(scope="module")
def root_key(gcp):
    return gcp.iam.add_key(gcp.iam.add_account("strongroom", ["*"]))


@pytest.fixture(scope="module")
def deploy_key(gcp):
    return gcp.iam.add_key(gcp.iam.add_account("deploy", ["iam.serviceAccounts.signJwt"]))


@pytest.fixture
def mount(root, root_key, deploy_key, unique):
    """A configured auth mount with the roles `deploy` and `web`."""
    root.sys.enable_auth_method("gcp", path=(mount := unique("gcp")))
    root.auth.gcp.configure(root_key.file, mount_point=mount)
    accounts = [deploy_key.account.email]
    root.auth.gcp.create_role("deploy", "iam", PROJECT, bound_service_accounts=accounts, mount_point=mount)
    root.auth.gcp.create_role("web", "gce", PROJECT, bound_labels=["tier:web"], mount_point=mount)
    return mount


def run_cli(server, directory, *arguments, **variables):
    environment = clean_environment(directory, {"VAULT_ADDR": server.address, **variables})
    return subprocess.run(
        [BINARY, *arguments], env=environment, capture_output=True, text=True, check=False, timeout=120
    )


def run_page(server, directory, page):
    environment = {"PATH": f"{BINARY.parent}:/usr/bin:/bin", "VAULT_ADDR": server.address, "VAULT_TOKEN": server.token}
    run_steps(read_steps(REPOSITORY / "docs/reference" / page), directory, environment)


def test_hvac_manages_the_auth_method_and_logs_in(root, mount, root_key, deploy_key):
    api, at = root.auth.gcp, {"mount_point": mount}
    expected = {"project_id": PROJECT, "client_email": root_key.account.email, "private_key_id": root_key.id}
    assert api.read_config(**at).items() >= expected.items()
    with pytest.raises(errors.InvalidRequest):
        api.configure("not a key", **at)
    with pytest.raises(errors.UnexpectedError):
        api.delete_config(**at)
    with pytest.raises(errors.InvalidRequest, match="at least one service account"):
        api.create_role("empty", "iam", PROJECT, **at)
    api.edit_service_accounts_on_iam_role("deploy", add=["1234"], **at)
    api.edit_labels_on_gce_role("web", add=["env:prod"], remove=["tier"], **at)
    assert api.read_role("web", **at)["bound_labels"] == {"env": "prod"}
    assert api.read_role("deploy", **at)["bound_projects"] == [PROJECT]
    assert api.list_roles(**at)["keys"] == ["deploy", "web"]
    token = deploy_key.sign({"sub": deploy_key.account.email, "aud": "vault/deploy", "exp": int(time.time()) + 600})
    assert api.login("deploy", token, use_token=False, **at)["auth"]["metadata"]["role"] == "deploy"
    api.delete_role("web", **at)
    with pytest.raises(errors.InvalidPath):
        api.read_role("web", **at)


def test_auth_method_documentation_examples_run_unmodified(server, root_key, deploy_key, tmp_path):
    (tmp_path / "strongroom-key.json").write_text(root_key.file)
    (tmp_path / "deploy-key.json").write_text(deploy_key.file, encoding="utf-8-sig")
    run_page(server, tmp_path, "auth/gcp.md")


def test_the_cli_reports_why_a_login_fails(server, mount, tmp_path):
    cases = {
        "iam.serviceAccounts.signJwt": [f"service_account=deploy@{PROJECT}.iam.gserviceaccount.com"],
        "JSON key file": ["credentials=text"],
        "at most 60 minutes": ["jwt_exp=2h"],
    }
    for cause, values in cases.items():
        result = run_cli(server, tmp_path, "login", "-method=gcp", f"-path={mount}", "role=deploy", *values)
        assert result.returncode == 2
        assert cause in " ".join(result.stderr.split())


@pytest.mark.parametrize(("kind", "role"), [("gce", "web"), ("iam", "deploy")])
def test_agent_logs_in_with_gcp_auth(server, root, mount, deploy_key, tmp_path, kind, role):
    (tmp_path / "key.json").write_text(deploy_key.file)
    method = f'method "gcp" {{\n mount_path = "auth/{mount}"\n exit_on_err = true\n'
    method += f'config = {{\n type = "{kind}"\n role = "{role}"\n}}\n}}'
    sink = f'sink "file" {{\n config = {{\n path = "{tmp_path}/token"\n}}\n}}'
    (tmp_path / "agent.hcl").write_text(f"exit_after_auth = true\nauto_auth {{\n{method}\n{sink}\n}}")
    credentials = {"GOOGLE_APPLICATION_CREDENTIALS": f"{tmp_path}/key.json"}
    result = run_cli(server, tmp_path, "agent", f"-config={tmp_path}/agent.hcl", **credentials)
    assert result.returncode == 0, result.stderr
    assert root.auth.token.lookup((tmp_path / "token").read_text())["data"]["meta"]["role"] == role


def test_hvac_manages_the_secrets_engine(root, gcp, root_key, unique):
    root.sys.enable_secrets_engine("gcp", path=(mount := unique("gcp")))
    api, at = root.secrets.gcp, {"mount_point": mount}
    api.configure(root_key.file, max_ttl=3600, **at)
    assert api.read_config(**at)["data"]["max_ttl"] == 3600
    bindings = {"resource": {PROJECT_NAME: {"roles": ["roles/viewer"]}}}
    api.create_or_update_roleset("keys", PROJECT, bindings, "service_account_key", **at)
    api.create_or_update_roleset("tokens", PROJECT, bindings, token_scopes=[SCOPE], **at)
    assert api.read_roleset("keys", **at)["data"]["bindings"] == {PROJECT_NAME: ["roles/viewer"]}
    assert api.list_rolesets(**at)["data"]["keys"] == ["keys", "tokens"]
    api.rotate_roleset_account("tokens", **at)
    api.rotate_roleset_account_key("tokens", **at)
    assert api.generate_oauth2_access_token("tokens", **at)["data"]["token"] in gcp.tokens
    assert api.generate_service_account_key("keys", **at)["lease_duration"] == 3600
    root.sys.disable_secrets_engine(mount)
    assert not [email for email in gcp.iam.accounts if email.startswith(("vaultkeys", "vaulttokens"))]


def test_secrets_engine_documentation_examples_run_unmodified(server, root_key, deploy_key, tmp_path):
    (tmp_path / "strongroom-key.json").write_text(root_key.file)
    run_page(server, tmp_path, "engines/gcp.md")
    assert json.loads((tmp_path / "deploy.json").read_text())["private_key_id"] in deploy_key.account.keys
