"""The site's search finds the right page for the questions that operators ask, in their own words."""

import pytest
from playwright.sync_api import expect
from support.harness.clients.browser import running_chromium

from docs.generator.site import SITE

pytestmark = pytest.mark.slow

PAGE_BY_QUESTION = {
    "lost quorum": "deploy/runbooks/StrongroomNoActiveNode",
    "restoring snapshots": "operations/backup-and-restore",
    "how do I upgrade?": "operations/upgrade",
    "pki/issue": "reference/api/secrets-pki",
    "hapro": "operations/load-balancers",
    "lost root token": "troubleshooting/lost-root-token",
    "forgot the admin password": "troubleshooting/lost-root-token",
    "rotate leaked secret": "troubleshooting/leaked-secret",
    "password was exposed": "troubleshooting/leaked-secret",
    "revoke a stolen token": "troubleshooting/leaked-secret",
    "offboard an employee": "troubleshooting/person-left",
    "user left the company": "troubleshooting/person-left",
    "permission denied": "troubleshooting/permission-denied",
    "why do I get a 403?": "troubleshooting/permission-denied",
    "KMS key deleted": "deploy/runbooks/StrongroomSealAway",
    "lost unseal keys": "deploy/runbooks/StrongroomSealAway",
    "all nodes are gone": "operations/recover",
    "rebuild the cluster from a backup": "operations/recover",
    "CA expiring": "deploy/runbooks/StrongroomIssuerExpiring",
    "renew root certificate": "deploy/runbooks/StrongroomIssuerExpiring",
    "disk full": "deploy/runbooks/StrongroomDiskFull",
    "no space left": "deploy/runbooks/StrongroomDiskFull",
    "server won't start": "troubleshooting/startup",
    "node was hacked": "troubleshooting/compromised-node",
    "GitHub Actions": "operations/github-actions",
    "CI pipeline login": "operations/github-actions",
    "Kubernetes pod login": "operations/kubernetes",
    "add a node": "operations/nodes",
    "undo a deleted secret": "operations/secret-tools",
    "who read this secret": "operations/access-tools",
    "migrate from Vault": "moving",
    "single sign-on": "tutorials/single-sign-on",
    "what is Strongroom": "index",
    "I lost my phone with my passkey and can't log in": "reference/engines/identity",
    "how do I sync users and groups from Okta automatically": "reference/scim",
    "the server keeps getting OOM killed": "size",
    "vault is sealed after a reboot": "operations/initialize",
    "cluster has no leader": "deploy/runbooks/StrongroomNoActiveNode",
    "I deleted a secret by mistake, can I get it back": "operations/recover",
    "my app's token expired overnight": "concepts/tokens-and-leases",
    "who read this secret yesterday": "operations/access-tools",
    "x509: certificate signed by unknown authority": "operations/configure",
    "one node died, how do I replace it": "operations/nodes",
    "requests are slow": "deploy/runbooks/StrongroomSlow",
    "clients get 429 too many requests": "reference/limits",
    "how do I go back to the old version after a bad upgrade": "operations/upgrade",
    "database passwords are not being revoked": "deploy/runbooks/StrongroomSecretsNotRevoked",
    "user is locked out after wrong passwords": "reference/auth/userpass",
    "give a team read-only access": "policies",
    "too many leases": "operations/usage-tools",
    "which ports must be open in the firewall": "operations/configure",
    "postgres password rotation": "reference/engines/database",
    "primary datacenter is down what now": "deploy/runbooks/index",
    "health check endpoint for the loadbalancer": "operations/load-balancers",
    "failback after the outage": "operations/site-failover",
    "cannot logon with ldap": "reference/auth/ldap",
    "copy secrets from staging to prod": "operations/secret-tools",
    "shut down a node for maintenance": "operations/nodes",
    "k8s login": "operations/kubernetes",
    "Can approvals be sent to Slack?": "reference/webhooks",
}
SECTION_BY_QUESTION = {
    "import a .env file": "operations/secret-tools#import-and-export-files",
    "GitLab CI login": "operations/github-actions#gitlab-ci",
    "who read this secret": "operations/access-tools#who-accessed-a-secret",
    "forgot admin password": "troubleshooting/lost-root-token#reset-the-administrators-password",
    "give my app Postgres credentials with AppRole": (
        "tutorials/postgresql-credentials#give-an-application-credentials-with-approle"
    ),
    "dev, staging and prod environments for a team": "policies#dev-staging-and-production-environments",
    "run a single server that keeps its data": "tutorials/first-secret#run-a-single-server-that-keeps-its-data",
    "renew a certificate automatically for nginx": "operations/agent-certificates",
    "keep policies and configuration in Git": "policies#keep-policies-and-configuration-in-git",
    "maximum size of a secret": "reference/limits#maximum-size-of-a-secret",
    "node.js": "developers/any-language#nodejs-and-javascript",
    "store a binary file": "developers/secrets#store-a-file-or-a-binary-value",
    "random password": "developers/secrets#generate-a-random-password",
    "delete a secret for good": "developers/secrets#delete-a-secret-or-erase-it-permanently",
    "second administrator": "operations/administrators#add-a-second-administrator",
    "revoke the root token": "operations/administrators#revoke-the-root-token",
    "is it production ready?": "evaluate#is-it-ready-for-production",
    "how many secrets can it hold": "evaluate#capacity-and-scale",
    "encrypt credit card numbers": "developers/encryption",
    "uninstall": "reference/installation#uninstall",
}
"""A newcomer's questions, each with the section that answers it."""


@pytest.fixture(scope="module")
def search():
    """Return a function from a question to the first three results, as `page#anchor`."""
    with running_chromium() as browser, browser.new_context() as context:
        page = context.new_page()
        page.goto(f"{SITE.as_uri()}/index.html")
        results = page.locator("#results a:nth-child(-n+3)")

        def list_results(question: str) -> list[str]:
            page.locator("input[type=search]").fill("")
            expect(results).to_have_count(0)
            page.locator("input[type=search]").fill(question)
            results.first.wait_for()
            return results.evaluate_all("links => links.map((link) => link.getAttribute('href').replace('.html', ''))")

        yield list_results


@pytest.mark.parametrize(("question", "page"), PAGE_BY_QUESTION.items())
def test_question_finds_its_page_among_the_first_three_results(search, question, page):
    assert page in [result.partition("#")[0] for result in search(question)]


@pytest.mark.parametrize(("question", "section"), SECTION_BY_QUESTION.items())
def test_newcomer_question_finds_its_section_among_the_first_three_results(search, question, section):
    assert section in search(question)
