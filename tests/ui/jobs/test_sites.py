"""Link two sites, switch over and promote. These jobs change the role of a cluster, so they have their own."""

import threading
from contextlib import contextmanager, suppress

from playwright.sync_api import expect
from support.harness.clients.browser import API
from support.harness.clients.ui_user import User
from support.harness.clusters.cluster import Cluster, NoResponse
from support.harness.clusters.sites import DR, running_sites

WRITE_INTERVAL_SECONDS = 0.1
HOSTILE_PATH = "kv/<img src=x onerror=alert(1)>"


@contextmanager
def running_ui_sites(folder, count):
    with running_sites(*(Cluster(folder / name, count, extra="ui = true\n") for name in ("east", "west"))) as sites:
        sites.succeed(sites.east, "sys/mounts/kv", {"type": "kv"})
        yield sites


@contextmanager
def writing_to_both(sites):
    """Keep writing to both sites. Yield a list of the site and path of each acknowledged write."""
    acknowledged = []
    stop = threading.Event()

    def write():
        while not stop.wait(WRITE_INTERVAL_SECONDS):
            for site in (sites.east, sites.west):
                path = f"kv/key-{len(acknowledged)}"
                with suppress(NoResponse):
                    if sites.call(site, path, {"path": path}).status == 204:
                        acknowledged.append((site, path))

    thread = threading.Thread(target=write)
    thread.start()
    try:
        yield acknowledged
    finally:
        stop.set()
        thread.join()


def switch_over(user, token):
    """Demote the site of the user's tab, and promote the other one in the tab that opens."""
    user.click("Switch over")
    user.click("Demote this site")
    link = user.page.get_by_role("link", name="on its page")
    expect(link).to_be_visible()
    with user.page.context.expect_page() as opened:
        user.click(link.inner_text())
    user.tab.page = user.page = opened.value
    user.page.on("pageerror", lambda error: user.tab.problems.append(str(error)))
    user.tab.expect_text("Following the primary")
    user.type("Token", token)
    user.click("Promote this site")
    user.tab.expect_text("No write was lost")


def test_operator_switches_over_to_the_secondary_site_and_back_without_losing_a_write(open_tab, tmp_path):
    with running_ui_sites(tmp_path, 3) as sites:
        sites.link()
        api = API(sites.relays[sites.east].address, sites.token)
        user = User(open_tab(api.address), api)
        user.tab.allow("status of 400", "status of 50")
        user.tab.log_in(api.token)
        with writing_to_both(sites) as acknowledged, user.clicking_at_most(10):
            user.page.get_by_text("Administration").click()
            user.clicks += 1
            user.click("Sites")
            for site in (sites.west, sites.east):
                switch_over(user, sites.token)
                site.wait(lambda site=site: acknowledged and acknowledged[-1][0] is site, "the site accepts writes")
        assert sites.read_status(sites.east)["timeline"] == 3
        assert [api.read(path) for _, path in acknowledged] == [{"path": path} for _, path in acknowledged]
        user.page.context.close()


def test_operator_adds_a_secondary_promotes_it_after_a_disaster_and_makes_the_old_primary_a_secondary(
    open_tab, tmp_path
):
    with running_ui_sites(tmp_path, 1) as sites:
        east, west = (User(open_tab(site.leader().address, bypass_csp=True), None) for site in (sites.east, sites.west))
        for user, site in ((east, sites.east), (west, sites.west)):
            user.tab.allow("status of 400", "/v1/sys/problems)")  # the top bar polls while a site changes its role
            user.tab.log_in(site.token, f"{DR}status")

        def carry_token(primary, secondary, name, button, addresses):
            primary.click("Add a secondary")
            primary.type("Name", name)
            primary.type("Address of the secondary", addresses[1].address)
            primary.click("Create activation token")
            primary.click("Reveal activation token")
            secondary.click(button)
            secondary.type("Activation token", primary.page.locator("dd pre").inner_text())
            secondary.type("Address of the primary", addresses[0].address)

        relays = [sites.relays[sites.east], sites.relays[sites.west]]
        carry_token(east, west, "west", "Make this cluster a secondary", relays)
        west.click("Replace all data")
        west.tab.expect_text("Following the primary")
        expect(east.page.get_by_role("row").filter(has_text="west")).to_contain_text("Connected0 s")
        east.tab.check_accessibility()
        west.page.reload()
        west.tab.expect_text("Following the primary")
        west.tab.check_accessibility()

        sites.set_partitioned(True)
        sites.succeed(sites.east, HOSTILE_PATH.replace(" ", "%20"), {"a": "1"})
        west.tab.expect_text("The primary does not respond")
        west.type("Token", sites.token)
        west.click("Promote this site")
        assert sites.read_status(sites.west)["mode"] == "secondary"
        west.page.get_by_label("to confirm").fill("promote")
        west.click("Promote")
        west.tab.expect_text("may be lost")
        sites.set_partitioned(False)
        east.tab.expect_text("Fenced")
        expect(west.page.get_by_role("table", name="Lost changes")).to_contain_text(HOSTILE_PATH)
        west.tab.check_accessibility()

        carry_token(west, east, "east-2", "Link to a primary", relays[::-1])
        east.click("Follow this primary")
        east.tab.expect_text("Following the primary")
        for user in (east, west):
            user.page.close()


def test_sites_pages_say_only_what_is_true_after_each_change_of_state(open_tab, tmp_path):
    with running_ui_sites(tmp_path, 1) as sites:
        east, west = (open_tab(site.leader().address) for site in (sites.east, sites.west))
        for tab, site in ((east, sites.east), (west, sites.west)):
            tab.allow("status of 400", "status of 403", "/v1/sys/problems)")
            tab.log_in(site.token, f"{DR}status")
        sites.link()
        west.expect_text("Following the primary")
        assert west.page.get_by_placeholder("Your current token").count() == 0

        west.fill("Token", sites.token)
        west.click("Promote this site")
        west.expect_text("still accepting writes")
        sites.set_partitioned(True)
        west.expect_text("The primary does not respond")
        assert "still accepting writes" not in west.page.inner_text("main")

        west.click("Promote this site")
        west.page.get_by_label("to confirm").fill("promote")
        west.click("Promote")
        west.expect_text("This site has no backup schedule")
        sites.set_partitioned(False)
        east.expect_text("Fenced")
        west.expect_text("No write was lost")
        assert "without the last writes" not in east.page.inner_text("main")
        west.click("Add a schedule")
        west.expect_title("Backups and drills")
        for tab in (east, west):
            tab.page.close()


def test_site_is_not_demoted_unless_the_token_and_the_secondary_can_finish_the_switchover(open_tab, tmp_path):
    with running_ui_sites(tmp_path, 1) as sites:
        sites.link()
        api = API(sites.east.leader().address, sites.token)
        tab = open_tab(api.address)
        rules = f'path "{DR}primary/*" {{ capabilities = ["update", "sudo"] }}'
        tab.log_in(api.create_token(rules), f"{DR}status")
        tab.click("Switch over")
        tab.click("Demote this site")
        expect(tab.page.get_by_role("alert")).to_contain_text("could not finish")
        tab.page.keyboard.press("Escape")
        tab.switch_token(api.token)
        tab.go(f"{DR}status")
        tab.click("Switch over")
        sites.set_partitioned(True)
        api.write("kv/late", a="1")
        tab.click("Demote this site")
        expect(tab.page.get_by_role("alert")).to_contain_text("has not caught up")
        assert sites.read_status(sites.east)["state"] == "running"
        tab.page.close()


def test_userpass_user_undoes_a_site_demotion_after_a_page_reload(open_tab, tmp_path):
    with running_ui_sites(tmp_path, 1) as sites:
        sites.link()
        api = API(sites.east.leader().address, sites.token)
        api.write("sys/policies/acl/failover", policy=f'path "{DR}*" {{ capabilities = ["read", "update", "sudo"] }}')
        api.write("sys/auth/userpass", type="userpass")
        api.write("auth/userpass/users/ada", password="secret", token_policies="failover")
        user = User(open_tab(api.address, bypass_csp=True), api)
        user.tab.allow("status of 400")
        user.tab.load(f"{DR}status")
        user.choose("Method", "Username and password")
        user.type("Username", "ada")
        user.type("Password", "secret")
        user.click("Log in")
        user.click("Switch over")
        user.tab.check_accessibility()
        user.click("Demote this site")
        user.tab.expect_text("Demoted")
        user.tab.check_accessibility()
        user.page.reload()
        user.page.get_by_text("The other site cannot take over").click()
        user.click("Undo the demotion")
        user.page.get_by_label("to confirm").fill("promote")
        user.click("Promote")
        user.tab.expect_title("Sites")
        api.write("kv/again", a="1")
        user.page.close()


def test_secondary_that_serves_reads_can_be_browsed_and_an_open_tab_shows_a_demotion(open_tab, tmp_path):
    with running_ui_sites(tmp_path, 1) as sites:
        sites.succeed(sites.east, "kv/db", {"host": "db.internal"})
        sites.link()
        sites.succeed(sites.west, f"{DR}secondary/config", {"serve_reads": True, "max_staleness": "1h"})
        east, west = (open_tab(site["n0"].address) for site in (sites.east, sites.west))
        west.load("kv/db")
        west.click("Log in to read")
        west.page.get_by_label("Token").fill(sites.token)
        west.click("Log in")
        west.expect_text("host")
        west.go(f"{DR}status")
        west.expect_text("Following the primary")
        east.allow("status of 400")
        east.log_in(sites.token)
        sites.succeed(sites.east, f"{DR}primary/demote")
        east.page.evaluate("location.hash = 'kv/db'")
        east.expect_text("Demoted")
        for tab in (east, west):
            tab.page.close()
