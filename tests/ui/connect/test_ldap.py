"""The guide for LDAP, with OpenLDAP."""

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
    guide.open("ldap")
    account = {"Search account": f"cn=svc1,ou=svc,{BASE}", "Search account's password": "mistyped"}
    guide.fill({"Address": slapd.url, **account})
    guide.check_page("directory")
    guide.advance("Continue", "Access")
    guide.fill({"Group": "ops", "Secret or folder in secret/": guide.FOLDER})
    guide.advance("Save group", "Test")
    run_test(guide, "ann.uid", "certificate is not trusted", "Enter the CA certificate")
    guide.check_page("failure")

    change_directory(guide, {"Directory's CA certificate": slapd.ca_pem})
    run_test(guide, "ann.uid", "rejected the bind as the search account", "Check its full DN and its password")
    change_directory(guide, {"Search account's password": "svc1-pw", "Group search base": GROUPS})
    run_test(guide, "ann", "no user with this name", "uid holds the login name")
    run_test(guide, "bob.uid", "not in the group ops", "No access")
    run_test(guide, "ann.uid", "The login works", "ldap-ops", f"cn=ann,ou=people,{BASE}", f"{guide.FOLDER}read")
    guide.check_page("success")
    assert "does not exist" not in guide.tab.page.inner_text("main")
    auth = guide.api.write("auth/ldap/login/ann.uid", password="ann-pw")["auth"]
    assert auth["policies"] == ["default", "ldap-ops"]

    # A second run keeps the configuration, and overwrites nothing.
    guide.tab.click("Done")
    guide.tab.expect_title("Connect")
    guide.check_page("index")
    guide.tab.go(f"auth/ldap/?namespace={guide.api.namespace}")
    guide.check_page("mount")
    guide.tab.click("LDAP")
    guide.tab.expect_text("auth/ldap/ is connected already")
    guide.advance("Continue", "Access")
    guide.fill({"Group": "ops", "Secret or folder in secret/": "other/"})
    guide.expect_error("Save group", "The policy ldap-ops already exists")
    assert "other/" not in guide.api.read("sys/policies/acl/ldap-ops")["policy"]
