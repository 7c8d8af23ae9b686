"""`operator import` from a real Vault server."""

import pytest
from support.servers.conda import find_program
from support.suites.import_suite import MARKED, Importer, ImportSuite, list_paths, running_api

from strongroom_node.cli.importer import catalog

pytestmark = pytest.mark.interop


class TestVault(ImportSuite):
    @pytest.fixture
    def source(self):
        with running_api(find_program("vault", "vault")) as api:
            yield api

    def test_engine_and_auth_types_that_only_vault_has_are_copied_or_reported(self, source, target, tmp_path):
        for method in ("github", "ldap", "okta", "radius"):
            source.post(f"sys/auth/{method}", type=method)
        source.post("auth/ldap/config", url="ldap://127.0.0.1:1", binddn="cn=x", bindpass=MARKED, userdn="ou=people")
        source.post("auth/ldap/config", userfilter="")
        source.post("auth/ldap/groups/eng", policies="a,b")
        source.post("auth/ldap/users/bob", groups="eng,ops", policies="a")
        source.post("auth/radius/config", host="127.0.0.1", secret=MARKED)
        source.post("auth/radius/users/bob", policies="a")
        source.post("auth/github/config", organization="acme", organization_id=7, base_url="http://127.0.0.1:1/")
        source.post("auth/github/map/teams/eng", value="a,b")
        source.post("auth/okta/users/bob", groups="eng", policies="a")
        source.post("auth/okta/groups/eng", policies="a,b")
        source.post("sys/mounts/nomad", type="nomad")
        source.post("nomad/config/access", address="http://127.0.0.1:1", token=MARKED)
        source.post("nomad/config/lease", ttl="1h")
        source.post("nomad/role/app", type="management", **{"global": True})
        source.post("sys/mounts/consul", type="consul")
        source.post("consul/config/access", address="127.0.0.1:1", token=MARKED)
        source.post("consul/roles/app", consul_policies="a", service_identities="web:dc1", ttl="1h")
        for engine in ("kubernetes", "ldap"):
            source.post(f"sys/mounts/{engine}", type=engine)
        source.post("kubernetes/roles/app", allowed_kubernetes_namespaces="a", service_account_name="app")
        ldif = "dn: cn={{.Username}},dc=example\nchangetype: delete\n"
        source.post("ldap/role/app", creation_ldif=ldif, deletion_ldif=ldif, default_ttl="1h")
        source.post("sys/mounts/terraform", type="terraform")
        source.post("sys/mounts/rabbitmq", type="rabbitmq")
        source.post("rabbitmq/roles/app", tags="management", vhosts='{"/": {"write": ".*", "read": ".*"}}')
        source.post("sys/mounts/aws", type="aws")
        source.post("aws/roles/app", credential_type="iam_user", policy_document='{"Version": "2012-10-17"}')

        report = Importer(source, target, tmp_path).run("-yes")

        assert list_paths(report, "omitted")["terraform/"] == "the type terraform is not supported"
        assert target.get("auth/github/map/teams/eng")["value"] == "a,b"
        assert target.get("rabbitmq/roles/app")["vhosts"] == source.get("rabbitmq/roles/app")["vhosts"]
        assert target.get("aws/roles/app")["credential_type"] == "iam_user"
        assert "does not return secret" in list_paths(report, "omitted")["auth/radius/config"]
        assert target.get("auth/ldap/config")["userdn"] == "ou=people"
        assert not [entry for entry in report["omitted"] if "does not have" in entry["reason"]]
        for path in (
            "auth/okta/groups/eng",
            "consul/roles/app",
            "kubernetes/roles/app",
            "ldap/role/app",
            "nomad/config/lease",
            "nomad/role/app",
        ):
            assert target.get(path) is not None

    def test_import_fails_if_the_source_lacks_the_requested_namespace(self, source, target, tmp_path):
        code, _, err = Importer(source, target, tmp_path).run_text("-yes", "-from-namespace=team")
        assert (code, "does not have the namespace team" in err) == (1, True)

    def test_mounts_that_were_never_configured_are_imported(self, source, target, tmp_path):
        cloud_types = {"aws", "azure", "gcp"}  # these may probe a metadata address
        for engine in {*catalog.ENGINE_SETTINGS, "openldap"} - cloud_types:
            source.post(f"sys/mounts/{engine}", type=engine)
        for method in catalog.AUTH_SETTINGS.keys() - cloud_types - {"token"}:
            source.post(f"sys/auth/{method}", type=method)
        report = Importer(source, target, tmp_path).run("-yes")
        assert source.get("sys/auth").keys() == target.get("sys/auth").keys()
        assert {"consul/", "openldap/"} <= target.get("sys/mounts").keys() - list_paths(report, "omitted").keys()
