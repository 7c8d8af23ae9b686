"""Two teams sign on through a real Keycloak, with what the guides and the manual print, across an upgrade."""

import json
from dataclasses import replace
from pathlib import Path

import pytest
from playwright.sync_api import expect
from support.harness.clients.browser import API
from support.harness.clients.guide import Guide
from support.harness.clusters.deployment import running_deployment
from support.harness.manual import read_steps
from support.servers.oidc.keycloak import CLIENT_ID, PASSWORD, running_keycloak

SCIM_PAGE = Path(__file__).parents[3] / "docs/reference/scim.md"
GUIDE = "oidc?mount=keycloak"
TEAMS = ("payments", "search")
GROUPS = [{"name": "payments"}, {"name": "search"}, {"name": "contractors", "subGroups": [{"name": "payments"}]}]
PEOPLE = {
    "ann": ["/payments"],
    "bob": ["/search"],
    "cy": ["/payments", "/search"],
    "dee": ["/payments", "/contractors"],
    "eve": ["/contractors/payments"],
    "flo": ["/search", "/contractors/payments"],
}


class SignOn:
    """The administrator's browser and shell, and the people who log in."""

    def __init__(self, guide, keycloak):
        self.guide = guide
        self.api = guide.api
        self.keycloak = keycloak
        self.login_command = "strongroom login -method=oidc -path=keycloak"

    def run(self, command):
        return self.guide.run_command(command, VAULT_TOKEN=self.api.token)

    def log_in(self, name, arguments=""):
        """Return the `auth` block of a login with the CLI, or None if the person's groups are rejected."""
        command = f"exec {self.login_command} skip_browser=true {arguments}"
        with self.guide.start_command(command, VAULT_FORMAT="json") as process:
            url = next(line.strip() for line in process.stderr if self.keycloak.issuer in line)
            self.keycloak.log_in(url, name)
            output, errors = process.communicate()
        assert process.returncode == 0 or 'claim "groups"' in errors, errors
        return None if process.returncode else json.loads(output)["auth"]

    def list_readable(self, auth):
        person = replace(self.api, token=auth["client_token"])
        assert person.read("auth/token/lookup-self")
        statuses = {team: person.send("GET", f"secret/data/{team}/db")[0] for team in TEAMS}
        assert set(statuses.values()) <= {200, 403}
        return {team for team, status in statuses.items() if status == 200}

    def save_team(self, team, group):
        self.api.write(f"secret/data/{team}/db", data={"password": team})
        self.guide.fill({"Team name": team, "Group": group, "Secret or folder in secret/": f"{team}/"})
        self.guide.advance("Save team", "Test")

    def connect_payments(self):
        guide = self.guide
        guide.open(GUIDE)
        redirect_uris = [guide.read_snippet(f"Redirect URI of the {client}") for client in ("web UI", "CLI")]
        self.keycloak.create_realm(GROUPS, PEOPLE, redirect_uris)
        guide.fill({"Issuer URL": self.keycloak.issuer, "Provider's CA certificate": self.keycloak.ca_pem})
        guide.fill({"Client ID": CLIENT_ID, "Client secret": PASSWORD})
        guide.advance("Continue", "Access")
        self.api.write("secret/data/search/db", data={"password": "search"})
        self.save_team("payments", "/payments")

    def restrict_contractors(self):
        """Deny the secrets of payments to a group that SCIM provisions. Keycloak itself has no SCIM client."""
        (setup,) = read_steps(SCIM_PAGE, "Set up")
        commands = setup.commands.replace("auth/oidc", "auth/keycloak").replace("=externalId", "=userName")
        self.run(commands.replace("link-scim", "link-scim -yes"))
        provider = replace(self.api, token=self.run("jq -j .auth.client_token token.json"))
        dee = provider.write("identity/scim/v2/Users", userName="dee@example.com")["id"]
        provider.write("identity/scim/v2/Groups", displayName="/contractors", members=[{"value": dee}])
        self.run("""
            echo 'path "secret/data/payments/*" { capabilities = ["deny"] }' | strongroom policy write contractors -
            group=$(strongroom write -field=id identity/group name=contractors type=external policies=contractors)
            oidc=$(strongroom read -field=accessor sys/auth/keycloak)
            strongroom write identity/group-alias name=/contractors mount_accessor="$oidc" canonical_id="$group"
            strongroom identity link-scim -yes okta
            strongroom write auth/keycloak/role/plain user_claim=email oidc_scopes=email \
                token_policies=keycloak-payments allowed_redirect_uris=http://localhost:8250/oidc/callback
        """)

    def connect_search(self):
        """Enter the group's bare name, and take its path from the test login."""
        guide = self.guide
        guide.open(GUIDE)
        guide.advance("Continue", "Access")
        self.save_team("search", "search")
        guide.tab.expect_text("also admits every subgroup")
        with guide.tab.page.context.expect_page() as popup:
            guide.tab.click("Test login")
        popup.value.fill("#username", "bob")
        popup.value.fill("#password", PASSWORD)
        popup.value.click("#kc-login", no_wait_after=True)
        guide.expect_result("The provider sends full paths")
        guide.check_page("groups")
        guide.tab.click("Use /search")
        guide.tab.page.get_by_text("The team's group is now /search").wait_for()
        guide.tab.click("Test login")  # the provider remembers the user
        guide.expect_result("The login works", "keycloak-search")
        assert self.api.read("auth/keycloak/role/people")["bound_claims"]["groups"] == ["/payments", "/search"]
        self.login_command = guide.read_snippet("Login with the CLI")

    def check_restrictions(self):
        """Log in through a role that reads no groups."""
        # The guide would not have created a policy that this role named already.
        self.api.write("auth/keycloak/role/plain", token_policies="keycloak-payments,keycloak-search")
        assert self.list_readable(self.log_in("dee", "role=plain")) == {"search"}
        self.run("""
            method=$(strongroom write -field=method_id identity/mfa/method/totp method_name=phone issuer=Strongroom)
            strongroom write identity/mfa/login-enforcement/contractors mfa_method_ids="$method" \
                identity_group_ids="$(strongroom read -field=id identity/group/name/contractors)"
        """)
        auth = self.log_in("dee", "role=plain")
        assert not auth["client_token"]
        assert auth["mfa_requirement"]["mfa_constraints"].keys() == {"contractors"}

    def remove_and_offboard_cy(self, auth):
        tab = self.guide.tab
        tab.go(f"identity/group/id/{self.api.read('identity/group/name/search')['id']}")
        tab.click("Remove cy@example.com (keycloak)")
        tab.click("Remove")
        tab.expect_status("Removed")
        assert self.list_readable(auth) == {"payments"}
        tab.go(f"identity/entity/id/{auth['entity_id']}")
        tab.click("Offboard")
        dialog = tab.page.get_by_role("dialog")
        dialog.get_by_label("to confirm").fill("cy@example.com")
        tab.click("Offboard")
        expect(dialog).to_contain_text("may still know")
        assert replace(self.api, token=auth["client_token"]).send("GET", "secret/data/payments/db")[0] == 403


@pytest.mark.timeout(1800)
def test_teams_sign_on_with_keycloak_and_people_lose_the_access_of_teams_that_they_leave(tmp_path, open_tab):
    with running_keycloak(tmp_path) as keycloak, running_deployment(tmp_path / "deployment") as deployment:
        api = API(deployment.balancer.address, deployment.token, ca_pem=deployment.ca_file.read_text())
        options = {"ignore_https_errors": True, "bypass_csp": True}
        guide = Guide(open_tab(api.address, **options), api, "keycloak", tmp_path)
        sign_on = SignOn(guide, keycloak)
        sign_on.connect_payments()
        guide.tab.page.close()
        ann = sign_on.log_in("ann")
        sign_on.restrict_contractors()

        deployment.upgrade()
        guide.tab = open_tab(api.address, **options)
        sign_on.connect_search()
        logins = {"ann": ann, **{name: sign_on.log_in(name) for name in ("bob", "cy", "dee", "flo")}}
        access = {name: sign_on.list_readable(auth) for name, auth in logins.items()}
        assert access == {"ann": {"payments"}, "bob": {"search"}, "cy": set(TEAMS), "dee": set(), "flo": {"search"}}
        assert sign_on.log_in("eve") is None
        sign_on.remove_and_offboard_cy(logins["cy"])
        guide.tab.page.close()

        deployment.activate(deployment.standbys()[0])
        # Ann has no group left, so Keycloak omits the claim. A rejected login changes no membership.
        api.write("identity/group/name/payments", policies=["keycloak-payments", "no-audit"])
        api.write("sys/policies/acl/no-audit", policy='path "sys/audit*" { capabilities = ["deny"] }')
        for name, team in (("ann", "/payments"), ("flo", "/search")):
            keycloak.set_membership(name, team, is_member=False)
            assert sign_on.log_in(name) is None
            assert sign_on.list_readable(logins[name]) == access[name]
            group_path = f"identity/group/name{team}"
            members = set(api.read(group_path)["member_entity_ids"]) - {logins[name]["entity_id"]}
            api.write(group_path, member_entity_ids=sorted(members), remove_external_members=True)
            assert sign_on.list_readable(logins[name]) == set()
        assert sign_on.list_readable(logins["bob"]) == {"search"}
        # While payments both grants and denies, a role that reads no groups rejects its members.
        api.write("identity/group/name/payments", policies=["keycloak-payments"])
        sign_on.check_restrictions()
