"""The access review of a folder."""

import csv
import io
import re

import pytest
from playwright.sync_api import expect
from support.harness.clients.browser import API, unique
from support.harness.usage import rule
from support.servers.server import running_dev
from support.servers.slapd import ADMIN, ADMIN_PASSWORD, GROUPS, PEOPLE

from strongroom_node.cli.commands.policy_review import _list_auditor_rules
from strongroom_node.cli.main import run
from strongroom_node.cli.output_policy import format_policy
from strongroom_node.cli.streams import Streams


def test_folder_lists_names_as_text_and_downloads_every_page(tab, api):
    mount, policy = api.mount("kv-v2"), unique("pay")
    rules = [rule(f"{mount}/data/pay/{number}", "read") for number in range(1000)]
    api.write(f"sys/policies/acl/{policy}", policy="".join(rules))
    name = unique("=1<img src=x>")
    api.write("identity/entity", name=name, policies=[policy])
    api.write(f"{mount}/data/pay/db", data={"key": "value"})
    tab.go(f"{mount}/pay/")
    tab.click("Access")
    table = tab.page.get_by_role("table", name="Access")
    expect(table.get_by_role("row").nth(1)).to_contain_text(name)
    tab.fill("Filter", "root")
    expect(table).not_to_contain_text(name)
    with tab.page.expect_download() as download:
        tab.click("Download CSV")
    rows = list(csv.DictReader(download.value.path().read_text("utf-8-sig").splitlines()))
    assert [row["identity"] for row in rows].count("'" + name) == 1000
    assert "root" in {row["capabilities"] for row in rows}
    assert "incomplete" not in download.value.suggested_filename


def test_incomplete_report_says_so_on_the_page_and_in_its_file_name(tab, api):
    mount = api.mount("kv-v2")
    tab.switch_token(api.create_token(rule("sys/policies/review", "update", "sudo") + rule(f"{mount}/*", "list")))
    tab.go(f"{mount}/?view=access")
    tab.expect_text("This report is incomplete.")
    with tab.page.expect_download() as download:
        tab.click("Download CSV")
    assert download.value.suggested_filename.endswith("-incomplete.csv")


def log_in_people(api, slapd, mount):
    """Create six people whose access differs from that of their user or entity alone. Return their own tokens."""
    api.write("sys/policies/acl/prod-read", policy=rule(f"{mount}/data/prod/*", "read"))
    api.write("sys/policies/acl/prod-deny", policy=rule(f"{mount}/data/prod/*", "deny"))
    api.write("sys/policies/acl/orphans", policy=rule("auth/token/create-orphan", "update"))
    for kind in ("userpass", "ldap"):
        api.write(f"sys/auth/{kind}", type=kind)
    directory = {"binddn": ADMIN, "bindpass": ADMIN_PASSWORD, "userdn": PEOPLE, "groupdn": GROUPS}
    api.write("auth/ldap/config", url=slapd.url, **directory)
    api.write("auth/ldap/groups/ops", policies=["prod-read"])
    users = {"offboarded": "prod-read", "blocked": "prod-read", "limited": "prod-deny", "gone": ""}
    logins = {"ann": api.send("POST", "auth/ldap/login/ann", {"password": "ann-pw"})[1]["auth"]}
    for name, policies in (users | {"creator": "prod-read,orphans", "staying": "prod-read"}).items():
        api.write(f"auth/userpass/users/{name}", password="p", token_policies=policies)
        logins[name] = api.send("POST", f"auth/userpass/login/{name}", {"password": "p"})[1]["auth"]
    for policy, members in {"prod-deny": ["blocked"], "prod-read": ["limited", "gone"]}.items():
        api.write(
            "identity/group",
            name=policy,
            policies=[policy],
            member_entity_ids=[logins[x]["entity_id"] for x in members],
        )
    api.write(f"sys/offboard/{logins['offboarded']['entity_id']}")
    api.send("DELETE", "auth/userpass/users/gone")
    creator = API(api.address, logins["creator"]["client_token"])
    logins["token-job"] = creator.send("POST", "auth/token/create-orphan", {"display_name": "job"})[1]["auth"]
    return logins


def list_readers(rows):
    return {row["identity"]: row["access"] for row in rows if row["policy"] == "prod-read" and row["kind"] != "role"}


def test_report_agrees_with_each_persons_own_token_in_the_cli_the_page_and_the_file(open_tab, slapd, tmp_path):
    with running_dev() as server:
        api = API(server.address, server.token)
        api.write("secret/data/prod/db", data={"key": "value"})
        logins = log_in_people(api, slapd, "secret")
        tab = open_tab(server.address)
        tab.log_in(server.token, f"identity/entity/id/{logins['creator']['entity_id']}")
        tab.click("Delete")
        dialog = tab.page.get_by_role("dialog")
        expect(dialog).to_contain_text("orphan tokens that they created keep working")
        expect(dialog).to_contain_text("token-job with default, orphans, prod-read")
        dialog.get_by_role("textbox").fill("creator")
        dialog.get_by_role("button", name="Delete").click()
        tab.expect_status("Deleted creator")
        tab.go(f"auth/token/?accessor={logins['token-job']['accessor']}")
        tab.expect_text("creator (deleted)")

        expected = dict.fromkeys(("ann", "staying", "token-job"), "allowed") | {
            "offboarded": "disabled",
            "gone": "no_login",
        }
        for name, auth in logins.items():
            status = API(server.address, auth["client_token"]).send("GET", "secret/data/prod/db")[0]
            assert status == (200 if expected.get(name) == "allowed" else 403), name
        out = io.StringIO()
        environment = {"VAULT_ADDR": server.address, "VAULT_TOKEN": server.token, "HOME": str(tmp_path)}
        assert (
            run(
                ["policy", "review", "-format=csv", "secret/prod/"],
                environment,
                Streams(io.BytesIO(), out, io.StringIO()),
            )
            == 0
        )
        printed = list(csv.DictReader(out.getvalue().splitlines()))
        assert list_readers(printed) == expected
        assert [row["created_by"] for row in printed if row["created_by"]] == ["creator (deleted)"]

        for route, table in (("prod/db", "People, roles and tokens"), ("prod/", "Access")):
            tab.go(f"secret/{route}?view=access")
            allowed = (
                tab.page.get_by_role("table", name=table, exact=True).get_by_role("row").filter(has_text="Allowed")
            )
            people = allowed.filter(has_text="prod-read").filter(has_not_text="auth/ldap/groups/")
            expect(people).to_have_count(3)
            for name in ("ann", "staying", "created by creator (deleted)"):
                expect(people.filter(has_text=name)).to_have_count(1)
        with tab.page.expect_download() as download:
            tab.click("Download CSV")
        saved = list(csv.DictReader(download.value.path().read_text("utf-8-sig").splitlines()))
        assert list_readers(saved) == expected
        for rows in (printed, saved):
            notes = " ".join(row["note"] for row in rows if row["kind"] == "note")
            assert "administrators of ancestors" in notes
            assert "An empty last_used means no use since" in notes


@pytest.mark.parametrize("may_read_people", [False, True])
def test_auditor_opens_the_report_without_its_mount_and_every_link_works(tab, api, may_read_people):
    mount, policy, name = api.mount("kv-v2"), unique("pay"), unique("ann")
    api.write(f"sys/policies/acl/{policy}", policy=rule(f"{mount}/data/pay/*", "read"))
    api.write("identity/entity", name=name, policies=[policy])
    api.write(f"auth/token/roles/{policy}", allowed_policies=[policy])
    rules = {path: bits for path, bits in _list_auditor_rules("absent/").items() if not path.startswith("absent")}
    extra = rule("identity/entity/id/*", "read") + rule("auth/token/roles/+", "read") if may_read_people else ""
    tab.switch_token(api.create_token(format_policy(rules) + "\n" + extra))
    tab.go("sys/policies/review")
    tab.fill("Folder", f"{mount}/pay")
    tab.allow("400")
    tab.click("Review")
    tab.expect_text("path must be a folder")
    tab.fill("Folder", f"{mount}/pay/")
    tab.click("Review")
    table = tab.page.get_by_role("table", name="Access")
    expect(table).to_contain_text(name)
    expect(table.get_by_role("link", name=policy, exact=True).first).to_be_visible()
    expect(table.get_by_role("link", name=name)).to_have_count(int(may_read_people))
    tab.check_accessibility()
    for target in {link.get_attribute("href") for link in table.get_by_role("link").all()}:
        tab.go(target.removeprefix("#"))
        expect(tab.page.get_by_role("main")).not_to_contain_text(
            re.compile("Permission denied|Nothing is mounted", re.IGNORECASE)
        )
