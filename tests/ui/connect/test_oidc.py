"""The guide for OpenID Connect, with OpenBao as the provider."""

import base64
import json
import sys
from pathlib import Path

import pytest
from support.harness.clients.browser import API
from support.servers.real_services import running_program
from support.servers.server import free_port

PROVIDER = "identity/oidc/provider/staff"
SCOPES = {
    "email": '{"email": {{identity.entity.metadata.email}}}',
    "groups": '{"groups": {{identity.entity.groups.names}}}',
}
EMAIL = "annabelle.featherstonehaugh@customer-identity.europe-west.example.com"
CONFIGURATION = """
listener "tcp" {{
  address         = "127.0.0.1:{port}"
  cluster_address = "127.0.0.1:{cluster_port}"
  tls_cert_file   = "server.pem"
  tls_key_file    = "server.pem"
}}
"""


@pytest.fixture
def provider(tls_api, ca, ca_pem, tmp_path):
    """OpenBao with the client `strongroom`, and the user ann in the group `developers`."""
    port = free_port()
    ca.issue_cert("127.0.0.1").private_key_and_cert_chain_pem.write_to_path(tmp_path / "server.pem")
    (tmp_path / "bao.hcl").write_text(CONFIGURATION.format(port=port, cluster_port=free_port()))
    flags = f"-dev -dev-root-token-id=root -dev-listen-address=127.0.0.1:{free_port()} -config=bao.hcl"
    api = API(f"https://127.0.0.1:{port}", "root", ca_pem=ca_pem)
    command = [Path(sys.executable).with_name("bao"), "server", *flags.split()]
    with running_program(command, tmp_path, lambda: api.send("GET", "sys/mounts/secret")[0] == 200):
        api.write("sys/auth/userpass", type="userpass")
        api.write("auth/userpass/users/ann", password="ann-pw")
        entity_id = api.write("auth/userpass/login/ann", password="ann-pw")["auth"]["entity_id"]
        api.write(f"identity/entity/id/{entity_id}", metadata={"email": EMAIL})
        api.write("identity/group", name="developers", member_entity_ids=[entity_id])
        for name, template in SCOPES.items():
            api.write(f"identity/oidc/scope/{name}", template=base64.b64encode(template.encode()).decode())
        api.write("identity/oidc/client/strongroom", assignments=["allow_all"], redirect_uris=[api.address])
        api.write(PROVIDER, issuer=api.address, allowed_client_ids=["*"], scopes_supported=list(SCOPES))
        yield api


def write_email_scope(provider, is_verified):
    template = SCOPES["email"].replace("{", f'{{"email_verified": {json.dumps(is_verified)}, ', 1)
    provider.write("identity/oidc/scope/email", template=base64.b64encode(template.encode()).decode())


def start_login(guide):
    with guide.tab.page.context.expect_page() as opened:
        guide.tab.click("Test login")
    return opened.value


def log_in_at_provider(popup):
    popup.locator("select").select_option("userpass")
    popup.locator("input[name=username]").fill("ann")
    popup.locator("input[name=password]").fill("ann-pw")
    popup.keyboard.press("Enter")


def test_a_group_logs_in_and_mistakes_say_what_to_change(guide, provider, ca_pem):
    client, issuer = provider.read("identity/oidc/client/strongroom"), f"{provider.address}/v1/{PROVIDER}"
    guide.open("oidc")
    redirect_uri = guide.read_snippet("Redirect URI of the web UI")
    guide.fill({"Issuer URL": issuer, "Client ID": client["client_id"], "Client secret": "mistyped"})
    guide.expect_error("Continue", "Enter the CA certificate")
    assert guide.api.read("sys/auth").keys() == {"token/"}
    guide.fill({"Issuer URL": provider.address + "/v1/staff", "Provider's CA certificate": ca_pem})
    guide.expect_error("Continue", "Enter the issuer URL")
    guide.check_page("provider")
    guide.fill({"Issuer URL": f"{issuer}/.well-known/openid-configuration"})
    guide.advance("Continue", "Access")
    guide.fill({"Team name": "developers", "Group": "Developers", "Secret or folder in secret/": guide.FOLDER})
    guide.check_page("access")
    guide.advance("Save team", "Test")

    guide.tab.allow("Unsafe attempt to initiate navigation")  # only the user can close the provider's error page
    popup = start_login(guide)
    log_in_at_provider(popup)
    popup.get_by_text("Redirect URI mismatch").wait_for()
    guide.tab.click("The provider shows an error")
    guide.expect_result(f"allow exactly the redirect URI {redirect_uri}")
    provider.write("identity/oidc/client/strongroom", redirect_uris=[redirect_uri])
    start_login(guide)  # the provider remembers the user
    guide.expect_result("rejected Strongroom's client credentials")

    guide.advance("Back", "Access")
    guide.advance("Back", "Provider")
    guide.fill({"Client secret": client["client_secret"]})
    guide.advance("Continue", "Access")
    guide.advance("Save team", "Test")
    start_login(guide)
    guide.expect_result('The claim "groups" has no value that the role allows', '["developers"]')
    guide.check_page("failure")
    guide.advance("Back", "Access")
    guide.fill({"Group": "developers"})
    guide.advance("Save team", "Test")
    start_login(guide)
    guide.expect_result('no claim "email_verified"', "enter sub as the user claim")
    write_email_scope(provider, is_verified=False)
    start_login(guide)
    guide.expect_result('"email_verified" has no value that the role allows')
    write_email_scope(provider, is_verified=True)
    start_login(guide)
    guide.expect_result("The login works", EMAIL, f"{guide.FOLDER}read")
    guide.check_page("success")
    assert guide.api.read("auth/oidc/config")["default_role"] == "people"

    guide.tab.page.get_by_role("button", name="Log out").click()
    guide.tab.page.get_by_label("Method").select_option("oidc/")
    guide.tab.page.locator("form [type=submit]").click()
    guide.tab.page.get_by_text(EMAIL).first.wait_for()
