"""Guided connections against real programs, on a standby of three nodes with TLS."""

import pytest
from support.harness.clients.browser import API
from support.harness.clients.guide import Guide
from support.harness.clusters.cluster import get_root_ca
from support.harness.clusters.kv_cluster import running_tls_cluster


@pytest.fixture(scope="session")
def ca():
    return get_root_ca()


@pytest.fixture(scope="session")
def ca_pem(ca):
    return ca.cert_pem.bytes().decode()


@pytest.fixture(scope="session")
def tls_api(browser, ca_pem, tmp_path_factory):
    """The root token and a standby. All tests share the cluster, so each creates its own namespace."""
    with running_tls_cluster(tmp_path_factory.mktemp("connect"), extra="ui = true\n") as cluster:
        yield API(f"https://127.0.0.1:{cluster.standbys()[0].tls_port}", cluster.token, ca_pem=ca_pem)


@pytest.fixture
def tls_tab(tls_api, open_tab):
    """A blank tab. Only the browser skips the verification of certificates, because it has no option for a CA."""
    return open_tab(tls_api.address, ignore_https_errors=True, bypass_csp=True, viewport={"width": 1280, "height": 800})


@pytest.fixture
def guide(request, tls_tab, tls_api, tmp_path):
    return Guide(tls_tab, tls_api.create_namespace(), request.path.stem.removeprefix("test_"), tmp_path)


@pytest.fixture
def dev_guide(request, open_tab, api, tmp_path):
    """A guide on the dev server, for tests that need no real program and so are part of `make ui`."""
    return Guide(open_tab(bypass_csp=True), api.create_namespace(), request.path.stem.removeprefix("test_"), tmp_path)
