"""The guide for LDAP, with OpenLDAP."""

import json

from support.servers.samba import NESTED_GROUPS_FILTER
from support.servers.slapd import BASE, GROUPS


def run_test(guide, username, *texts):
    guide.fill({"Username": username, "Password": f"{username.removesuffix('.uid')}-pw"})
    guide.tab.click("Test login")
    guide.expect_result(*texts)


def change_directory(guide, fields):
    guide.advance("Back", "Access")
    guide.advance("Back", "Directory")
    guide.fill(fields)
    guide.advance("Continue", "Access")
    guide.advance("Save group", "Test")


def test_a_group_gets_access_and_mistakes_say_what_to_change(guide, slapd):
    guide.open("ldap?mount=staff")
    account = {"Search account": f"cn=svc1,ou=svc,{BASE}", "Search account's password": "mistyped"}
    guide.fill({"Address": slapd.url, "Group search base": GROUPS, **account})
    guide.check_page("directory")
    guide.advance("Continue", "Access")
    guide.fill({"Group": "ops", "Secret or folder in secret/": guide.FOLDER})
    guide.advance("Save group", "Test")
    run_test(guide, "ann.uid", "certificate is not trusted", "Enter the CA certificate")
    guide.check_page("failure")

    change_directory(guide, {"Directory's CA certificate": slapd.ca_pem})
    run_test(guide, "ann.uid", "rejected the bind as the search account", "Check its full DN and its password")
    change_directory(guide, {"Search account's password": "svc1-pw"})
    run_test(guide, "ann", "no user with this name", "uid holds the login name")
    run_test(guide, "bob.uid", "not in the group ops", "No access")
    run_test(guide, "ann.uid", "The login works", "staff-ops", f"cn=ann,ou=people,{BASE}", f"{guide.FOLDER}read")
    guide.check_page("success")
    assert "does not exist" not in guide.tab.page.inner_text("main")
    command = guide.read_snippet("Login with the CLI").replace("=NAME", "=ann.uid")
    auth = json.loads(guide.run_command(f"{command} password=ann-pw", VAULT_FORMAT="json"))["auth"]
    assert auth["policies"] == ["default", "staff-ops"]

    # A second run keeps the configuration, and overwrites nothing.
    guide.tab.click("Done")
    guide.tab.expect_title("Connect")
    guide.check_page("index")
    guide.tab.go(f"auth/staff/?namespace={guide.api.namespace}")
    guide.check_page("mount")
    guide.tab.click("LDAP")
    guide.tab.expect_text("auth/staff/ is connected already")
    guide.advance("Continue", "Access")
    guide.fill({"Group": "ops", "Secret or folder in secret/": "other/"})
    guide.expect_error("Save group", "The policy staff-ops already exists")
    assert "other/" not in guide.api.read("sys/policies/acl/staff-ops")["policy"]
    guide.fill({"Team name": "other"})
    guide.advance("Save group", "Test")
    for group in ("dev", "g1"):  # eve's group g1 is outside the search base
        guide.run_again("ldap?mount=staff")
        guide.fill({"Group": group, "Secret or folder in secret/": f"{group}/"})
        guide.advance("Save group", "Test")
    for user, policies in {"ann": ["staff-dev", "staff-ops", "staff-other"], "bob": ["staff-dev"], "eve": []}.items():
        login = guide.api.write(f"auth/staff/login/{user}.uid", password=f"{user}-pw")
        assert login["auth"]["policies"] == ["default", *policies]
    assert guide.api.read("identity/group/name/ops")["member_entity_ids"] == [auth["entity_id"]]


def test_active_directory_groups_are_searched_below_the_base(dev_guide):
    """`tests/interop/test_active_directory.py` tries these settings on a domain controller."""
    guide = dev_guide
    guide.open("ldap")
    guide.tab.page.locator("#job-product").select_option("ad")
    account = {"Search account": "search@corp.test", "Search account's password": "pw"}
    guide.fill({"Address": "dc.corp.test", "Group search base": " ", **account})
    guide.expect_error("Continue", "Enter the group search base")
    guide.fill({"Group search base": GROUPS})
    guide.advance("Continue", "Access")
    expected = {"groupdn": GROUPS, "groupfilter": NESTED_GROUPS_FILTER, "use_token_groups": False}
    assert expected.items() <= guide.api.read("auth/ldap/config").items()

    guide.api.write("auth/ldap/config", use_token_groups=True)  # as the guide of 0.5.0 did
    guide.run_again("ldap")
    guide.tab.expect_text("ignores its group search base")
