"""The story of `support.suites.company` with the Connect pages of 0.5.0 and of today, behind HAProxy with TLS."""

import time
from contextlib import closing, contextmanager
from types import SimpleNamespace

import pytest
from playwright.sync_api import expect
from support.harness.clusters.balancers import running_haproxy
from support.harness.clusters.cluster import STATIC_SEAL, Node
from support.harness.clusters.kv_cluster import KVCluster
from support.harness.clusters.upgrades import upgrade_stopped
from support.servers.released import RELEASE_COMMITS, unpack
from support.suites.company import SETUPS, TEAMS, Company, running_issuer


@contextmanager
def running_balancer(cluster, directory):
    """Run HAProxy with the configuration of `deploy/`. Its health checks allow for a busy machine."""
    with running_haproxy(directory, cluster.tls_endpoints, replacements={"inter 2s": "inter 5s"}) as haproxy:
        balancer = Node("balancer", directory, haproxy.port, 0, context=cluster.create_tls_context())
        cluster.wait(lambda: cluster.health(balancer) is not None, "the balancer responds")
        yield balancer


class GuidedCompany(Company):
    """A company whose administrator uses the browser's `tab`."""

    def connect_sign_on(self):
        self.tab.page.evaluate("async () => { await (await import('/ui/catalog.js')).refreshMounts(); }")
        for team in TEAMS:
            self._open(f"oidc?mount={self.name}")
            if team == TEAMS[0]:
                for label, value in {"Issuer URL": self.issuer, "Client ID": "app", "Client secret": "s"}.items():
                    self.tab.fill(label, value)
            noun = "Role" if self.has_team_roles else "Team"
            self._fill_access(noun, team)
            if self.claim != "email" and (self.has_team_roles or team == TEAMS[0]):  # the issuer has no Entra ID host
                self.tab.page.get_by_text("Claims and scopes").click()
                self.tab.fill("User claim", self.claim)
            self._advance(f"Save {noun.lower()}", "Test")

    def connect_team(self, team):
        self._open(f"oidc?mount={self.name}")
        self._fill_access("Team", team)
        for merge in self.tab.page.get_by_label("Also create groups with the policies of").all():
            merge.check()
        self._advance("Save team", "Test")

    def connect_scim(self):
        self._open("scim")
        self.tab.fill("Client name", self.name)
        self.tab.page.get_by_role("combobox", name="Auth method").select_option(label=f"auth/{self.name}/")
        self._advance("Continue", "Link")
        self._advance("Apply plan", "Provider")
        self.tab.page.locator(".value button").first.click()
        return self.tab.page.locator(".value pre").inner_text()

    def _open(self, guide):
        self.tab.go(f"sys/connect/{guide}")

    def _fill_access(self, noun, team):
        self._advance("Continue", "Access")
        self.tab.fill(f"{noun} name", team)
        self.tab.fill("Group", self.get_group_claim(team))
        self.tab.page.get_by_role("combobox", name="Secrets engine").select_option(f"{self.name}/")
        self.tab.fill(f"Secret or folder in {self.name}/", team)

    def _advance(self, button, step):
        self.tab.click(button)
        expect(self.tab.page.locator("[aria-current=step]")).to_contain_text(step)


@contextmanager
def sharing_tab(open_tab, companies):
    tab = open_tab(f"https://localhost:{companies[0].node.port}", ignore_https_errors=True, bypass_csp=True)
    tab.log_in(companies[0].token, "sys/policies/acl/root")
    for company in companies:
        company.tab = tab
    yield
    tab.page.close()


@pytest.mark.timeout(900)
def test_companies_upgrade_three_nodes_and_offboard_a_person_after_a_failover(tmp_path, open_tab):
    clock = SimpleNamespace(now=time.time, advance=time.sleep)  # the report compares whole seconds
    cluster = KVCluster(tmp_path / "nodes", seal=STATIC_SEAL, tls="optional", extra="ui = true\n")
    with closing(cluster), running_issuer() as issuer:
        cluster.binary = unpack(tmp_path, RELEASE_COMMITS["0.5.0"])
        cluster.bootstrap()
        cluster.wait(lambda: cluster.format() == 5, "the release has raised the format")
        with running_balancer(cluster, tmp_path) as balancer:
            companies = [GuidedCompany(balancer, cluster.token, issuer, clock, setup) for setup in SETUPS]
            with sharing_tab(open_tab, companies):
                for company in companies[:-1]:
                    company.use_single_sign_on()
            upgrade_stopped(cluster)
            cluster.wait(lambda: cluster.health(balancer) in {200, 429}, "the load balancer serves")
            with sharing_tab(open_tab, companies):
                companies[-1].use_single_sign_on()
                for company in companies:
                    company.enable_scim()
                    company.change_people()
            cluster.activate(cluster.standbys()[0])
            for company in companies:
                company.offboard_ann()
