"""The guide for SCIM, on a sign-on that is already in use."""

import re
from dataclasses import replace

from playwright.sync_api import expect
from support.harness.inline_auth import JWT_ROLE, set_up_jwt, sign_jwt


def test_guide_links_existing_people_to_a_token_that_can_only_provision_and_works_again(guide):
    api, tab = guide.api, guide.tab
    set_up_jwt(lambda path, body: api.write(path, **body), "# nothing")
    ann = api.write("auth/jwt/login", jwt=sign_jwt("00uAnn"))["auth"]
    guide.open("scim")
    guide.fill({"Client name": "okta"})
    guide.advance("Continue", "Link")
    expect(tab.page.get_by_role("table", name="Plan")).to_contain_text("00uAnn")
    guide.check_page("plan")
    guide.advance("Apply plan", "Provider")
    assert guide.read_snippet("SCIM URL") == f"{api.address}/v1/{api.namespace}/identity/scim/v2"
    tab.click("Check")
    guide.expect_result("no change yet", "has not provisioned: 1")
    guide.check_page("provider")
    tab.page.locator(".value button").first.click()
    provider = replace(api, token=tab.page.locator(".value pre").inner_text())
    user = {"userName": "ann", "externalId": "00uAnn"}
    assert replace(api, token=ann["client_token"]).send("POST", "identity/scim/v2/Users", user)[0] == 403
    assert provider.send("POST", "identity/scim/client/okta/link", {})[0] == 403
    assert provider.write("identity/scim/v2/Users", **user)["id"] == ann["entity_id"]
    tab.click("Check")
    guide.expect_result("can offboard everyone")

    api.write("auth/jwt/login", jwt=sign_jwt("00uBob"))
    tab.go("")
    problem = tab.page.locator("[data-code=scim_failing]", has_text=api.namespace)
    expect(problem).to_contain_text('The SCIM client "okta" needs attention')
    problem.get_by_role("link", name="SCIM client").click()
    expect(tab.page.get_by_role("main")).to_contain_text("Matched users")
    guide.check_page("status")
    for name, text in (("okta", "00uBob"), ("entra", "Nothing to link")):
        tab.go(f"sys/connect/scim?namespace={api.namespace}")
        guide.fill({"Client name": name})
        guide.advance("Continue", "Link")
        expect(tab.page.get_by_role("main")).to_contain_text(text)
        guide.advance("Apply plan", "Provider")
        tab.go(f"?namespace={api.namespace}")
    assert provider.send("GET", "identity/scim/v2/Users")[1]["totalResults"] == 2


def test_guide_derives_the_alias_attribute_from_the_user_claim(dev_guide):
    api = dev_guide.api
    set_up_jwt(lambda path, body: api.write(path, **body), "# nothing")
    dev_guide.open("scim")
    for claim, attribute in (("email", "userName"), ("oid", "externalId")):
        api.write("auth/jwt/role/ci", **JWT_ROLE | {"user_claim": claim})
        dev_guide.fill({"Client name": "idp"})
        dev_guide.advance("Continue", "Link")
        assert api.read("identity/scim/client/idp")["alias_attribute"] == attribute
        dev_guide.advance("Back", "Client")


def test_printed_commands_work_and_leave_the_token_role_closed(guide):
    def run(title):
        return guide.run_command(guide.read_snippet(title), VAULT_TOKEN=api.token)

    def complete_steps():
        guide.fill({"Client name": "idp"})
        guide.advance("Continue", "Link")
        guide.advance("Apply plan", "Provider")

    api = guide.api
    set_up_jwt(lambda path, body: api.write(path.replace("jwt", "staff"), **body), "# nothing")
    person = replace(api, token=api.create_token('path "auth/token/create/*" { capabilities = ["update"] }'))
    guide.open("scim")
    complete_steps()
    assert person.send("POST", "auth/token/create/scim-idp", {})[0] == 400
    assert "768h" in run("Renew the token")
    run("Reject other logins")
    assert api.send("POST", "auth/staff/login", {"jwt": sign_jwt("guest")})[0] == 403

    guide.reopen("scim")
    complete_steps()
    (token,) = re.findall(r"(?m)^token +(\S+)$", run("Create another token"))
    assert replace(api, token=token).send("GET", "identity/scim/v2/Users")[0] == 200
    assert person.send("POST", "auth/token/create/scim-idp", {})[0] == 400
    api.write("auth/token/roles/scim-idp", disallowed_policies_glob=[])  # as the guide of 0.6.0 left it
    guide.tab.click("Check")
    guide.expect_result("outlive their deactivation")
