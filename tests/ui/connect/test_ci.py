"""The guides for GitHub Actions and GitLab. Their jobs run in bash, with ID tokens in each provider's documented form."""

import json
import subprocess
from urllib.parse import parse_qs, quote, urlsplit

import pytest
import yaml
from joserfc import jwt
from joserfc.jwk import RSAKey
from support.fakes.openid import running_provider
from support.fakes.vault import FakeResponse, FakeVault, running_fake
from support.servers.server import clean_environment

MOUNT = "pipelines"
REPOSITORY = "acme-customer-identity/Reconciliation_Service.production"
UNTRUSTED_CLAIMS = {
    "github": {"event_name": ["pull_request_target", "pull_request", "issue_comment", "workflow_run", "issues", None]},
    "gitlab": {
        "pipeline_source": ["merge_request_event", "external_pull_request_event", "parent_pipeline", None],
        "ref_protected": ["false"],
        "ref_type": ["tag"],
    },
}


def build_github_claims(repository, branch):
    """See "OpenID Connect reference" in GitHub's documentation."""
    ref = f"refs/heads/{branch}"
    return {
        "sub": f"repo:{repository}:ref:{ref}",
        "repository": repository,
        "repository_id": "74",
        "repository_owner": repository.partition("/")[0],
        "ref": ref,
        "ref_type": "branch",
        "event_name": "workflow_dispatch",
        "job_workflow_ref": f"{repository}/.github/workflows/deploy.yml@{ref}",
        "runner_environment": "github-hosted",
    }


def build_gitlab_claims(project, branch):
    """See "OpenID Connect (OIDC) Authentication Using ID Tokens" in GitLab's documentation."""
    return {
        "sub": f"project_path:{project}:ref_type:branch:ref:{branch}",
        "project_path": project,
        "project_id": "74",
        "namespace_path": project.rpartition("/")[0],
        "ref": branch,
        "ref_type": "branch",
        "ref_path": f"refs/heads/{branch}",
        "ref_protected": "true",
        "pipeline_source": "push",
        "runner_id": 1,
    }


class Runner(FakeVault):
    """Runs a job, and is the endpoint from which a GitHub job requests its ID token."""

    def __init__(self, issuer, build_claims, directory):
        super().__init__()
        self._issuer, self._build_claims, self._directory = issuer, build_claims, directory
        self._key = RSAKey.generate_key(2048, {"kid": "ci"})
        issuer.shown = [self._key]

    def sign(self, audience, repository=REPOSITORY, branch="main", **changes):
        claims = jwt.decode(self._issuer.sign(aud=audience), self._issuer.keys[-1], ["ES256"]).claims
        claims |= self._build_claims(repository, branch) | changes
        return jwt.encode({"alg": "RS256", "kid": "ci"}, claims, self._key)

    def respond(self, request):
        assert request.headers["Authorization"] == "Bearer runner-token"
        (audience,) = parse_qs(urlsplit(request.path).query)["audience"]
        return FakeResponse(200, json.dumps({"value": self.sign(audience)}).encode())

    def run(self, text):
        """Run the only job of a pipeline file, and return its log."""
        assert "${{" not in text
        document = yaml.safe_load(text)
        (job,) = document.get("jobs", document).values()
        if "steps" in job:
            assert job["permissions"] == {"id-token": "write"}
            script = job["steps"][0]["run"]
            variables = {"ACTIONS_ID_TOKEN_REQUEST_URL": f"{self.address}/token?api-version=2.0"}
            variables["ACTIONS_ID_TOKEN_REQUEST_TOKEN"] = "runner-token"
        else:
            script = job["script"][0]
            variables = {name: self.sign(token["aud"]) for name, token in job["id_tokens"].items()}
        environment = clean_environment(self._directory, variables | {"no_proxy": "*"})
        command = ["/bin/bash", "-eo", "pipefail", "-c", script]
        return subprocess.check_output(command, cwd=self._directory, env=environment, text=True)


def run_test(guide, log, *texts):
    guide.fill({"Job log or ID token": log})
    guide.tab.click("Test login")
    guide.expect_result(*texts)


def check_second_run(guide, runner, connection, noun):
    """Add a repository whose derived role name is taken, and try the callers that its role must reject."""
    other = REPOSITORY.replace("_", "-")
    guide.run_again(f"{connection}?mount={MOUNT}")
    guide.fill({noun: other, "Numeric ID": "75", "Secret or folder in secret/": "other"})
    guide.expect_error("Save role", "already exists")
    guide.fill({"Role name": "other"})
    guide.check_page(f"{connection}-access")
    guide.advance("Save role", "Pipeline")

    def log_in(repository, **claims):
        token = runner.sign(guide.api.address, repository, **claims)
        return guide.api.send("POST", f"auth/{MOUNT}/login", {"role": "other", "jwt": token})

    own_id = {f"{noun.lower()}_id": "75"}
    assert log_in(other, **own_id)[1]["auth"]["policies"] == ["default", f"{MOUNT}-other"]
    assert log_in(REPOSITORY)[0] == 400
    for claim, values in UNTRUSTED_CLAIMS[connection].items():
        for value in values:
            assert log_in(other, **own_id, **{claim: value})[0] == 400, value


@pytest.mark.parametrize(
    ("connection", "noun", "build_claims"),
    [("github", "Repository", build_github_claims), ("gitlab", "Project", build_gitlab_claims)],
)
def test_a_job_reads_its_secret_and_mistakes_say_what_to_change(
    guide, ca_pem, tmp_path, connection, noun, build_claims
):
    secret, audience = f"{guide.FOLDER}db", guide.api.address
    guide.api.write(f"secret/data/{quote(secret)}", data={"password": "s3cret"})
    guide.open(f"{connection}?mount={MOUNT}")
    with running_provider() as issuer, running_fake(vault=Runner(issuer, build_claims, tmp_path)) as runner:
        guide.fill({"Issuer URL": issuer.address, "Issuer's CA certificate": issuer.certificate})
        guide.advance("Continue", "Access")
        guide.fill({noun: "acme/*", "Secret or folder in secret/": secret, "Strongroom's CA certificate": ca_pem})
        guide.fill({"Numeric ID": "74"})
        guide.expect_error("Save role", "Enter one repository")
        guide.fill({noun: f"https://git.example.com/{REPOSITORY}.git", "Audience": " "})
        guide.expect_error("Save role", "Enter an audience")
        guide.fill({"Audience": audience})
        guide.advance("Save role", "Pipeline")
        guide.check_page(f"{connection}-pipeline")
        runner.run(guide.read_snippet("Add this to"))
        assert json.loads((tmp_path / "secret.json").read_text()) == {"password": "s3cret"}
        guide.advance("Continue", "Test")

        run_test(
            guide,
            runner.sign("https://git.example.com/acme"),
            "audience (aud)",
            "Request the token with the role's audience",
        )
        run_test(guide, runner.sign(audience, branch="main2"), 'The claim "ref" has no value', "main2")
        run_test(guide, runner.sign(audience, REPOSITORY.lower()), "must match in case", REPOSITORY.lower())
        id_claim = f"{noun.lower()}_id"  # of another owner, who has registered the name of a deleted repository
        run_test(guide, runner.sign(audience, **{id_claim: "75"}), f'The claim "{id_claim}" has no value')
        log = runner.run(guide.read_snippet("Test job"))
        assert "." not in log  # no JWT
        run_test(
            guide, log.replace("encrypted:", "2026-01-01T00:00:00Z encrypted:"), "The login works", f"{secret}read"
        )
        guide.check_page(f"{connection}-success")
        check_second_run(guide, runner, connection, noun)
