"""Nodes without a configured `node_id` are named by their addresses."""

import re
from urllib.parse import urlsplit

from playwright.sync_api import expect
from support.harness.clients.browser import API
from support.harness.clusters.cluster import Cluster

UUID = re.compile(r"[0-9a-f]{8}(-[0-9a-f]{4}){3}|[0-9a-f]{8}…")


class UnnamedCluster(Cluster):
    def configuration(self, node, *, joins=True):
        return super().configuration(node, joins=joins).replace(f'node_id = "{node.name}"', "")

    def voters(self):
        """Return all names once as many nodes vote. The cluster knows them only by their UUIDs."""
        return set(self.nodes) if len(super().voters()) == len(self.nodes) else set()


def test_every_page_names_a_node_by_its_address_and_removes_it_by_its_id(open_tab, tmp_path):
    nodes = UnnamedCluster(tmp_path, 3, extra=f'ui = true\naudit_file_dirs = ["{tmp_path}"]\n')
    try:
        nodes.bootstrap()
        leader, (survivor, other) = nodes.leader(), nodes.standbys()
        hosts = {node.name: urlsplit(node.address).netloc for node in nodes}
        api = API(leader.address, nodes.token)
        api.write("sys/audit/main", type="file", options={"file_path": str(tmp_path / "audit.log")})
        tab = open_tab(leader.address, bypass_csp=True)
        main = tab.page.locator("main")
        tab.log_in(nodes.token, "sys/audit-find?path=sys/audit")
        tab.expect_text(f"log of {hosts[other.name]}")
        expect(main).not_to_contain_text(UUID)
        tab.go("sys/audit")
        expect(tab.page.locator(".audit-delivery")).to_contain_text(hosts[other.name])
        tab.go("sys/storage/raft/snapshot-auto/")
        nodes.wait(lambda: api.read("sys/drill")["ready"], "a standby can take over")
        tab.go("sys/storage/raft/snapshot-auto/")
        tab.click("Run a drill")
        expect(tab.page.get_by_role("dialog")).to_contain_text(f"The active node, {hosts[leader.name]},")
        tab.page.keyboard.press("Escape")

        nodes.kill(other)
        home = open_tab(leader.address)
        home.log_in(nodes.token)
        expect(home.page.locator("[data-code=node_unreachable] .chip")).to_have_text(f"Node {hosts[other.name]}")
        tab.go("sys/ha-status")
        assert sorted(tab.page.locator(".diagram .name").all_text_contents()) == sorted(hosts.values())
        expect(tab.page.locator("section", has_text="Safe to stop now")).not_to_contain_text(UUID)
        row = tab.page.get_by_role("table", name="Nodes").get_by_role("row").filter(has_text=other.address)
        expect(row).to_contain_text(UUID)  # commands need it
        tab.check_accessibility()
        tab.page.set_viewport_size({"width": 1200, "height": 800})
        assert tab.page.evaluate("document.documentElement.scrollWidth") <= 1200
        row.get_by_role("button", name="Remove").click()
        tab.page.get_by_label("to confirm").fill(hosts[other.name])
        tab.click("Remove")
        expect(row).to_have_count(0)
        remaining = {node["api_address"] for node in api.read("sys/ha-status")["nodes"]}
        assert remaining == {leader.address, survivor.address}
        for each in (tab, home):
            each.page.close()
    finally:
        nodes.close(is_graceful=False)
