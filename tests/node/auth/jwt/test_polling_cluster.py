"""Our CLI and OpenBao's log in through a standby, with the active node changing while they poll."""

import html
import re
import subprocess
import sys
import urllib.request
from pathlib import Path
from urllib.parse import urlencode

import pytest
from support.fakes.openid import CLIENT_ID, CLIENT_SECRET
from support.harness.clusters.cluster import running_cluster
from support.servers.server import BINARY, clean_environment

pytestmark = [pytest.mark.integration, pytest.mark.slow]

BAO = Path(sys.executable).with_name("bao")


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    with running_cluster(tmp_path_factory.mktemp("p")) as cluster:
        cluster.root(cluster.leader(), "PUT", "sys/namespaces/team")
        yield cluster


def configure(cluster, provider, mount, mode, callback):
    config = {
        "oidc_discovery_url": provider.address,
        "oidc_discovery_ca_pem": provider.certificate,
        "oidc_client_id": CLIENT_ID,
        "oidc_client_secret": CLIENT_SECRET,
        "jwt_supported_algs": "ES256",
    }
    role = {"user_claim": "email", "callback_mode": mode, "poll_interval": 1, "allowed_redirect_uris": callback}
    leader = cluster.leader()
    cluster.root(leader, "PUT", mount.replace("auth/", "sys/auth/"), {"type": "oidc"})
    cluster.root(leader, "PUT", f"{mount}/config", config)
    cluster.root(leader, "PUT", f"{mount}/role/people", role)


def confirm(callback, parameters):
    with urllib.request.urlopen(f"{callback}?{urlencode(parameters)}") as page:
        assert page.headers["X-Frame-Options"] == "DENY"
        fields = re.findall(r'name="(state|code|confirmation)" value="([^"]*)"', page.read().decode())
    with urllib.request.urlopen(
        f"{callback}?{urlencode({name: html.unescape(text) for name, text in fields})}"
    ) as page:
        assert b"Return to your terminal" in page.read()


@pytest.mark.parametrize("mode", ["direct", "device"])
@pytest.mark.parametrize(("program", "namespace"), [(BINARY, "team/"), (BAO, "")], ids=["strongroom", "bao"])
def test_login_continues_through_a_failover(cluster, provider, tmp_path, program, namespace, mode):
    standby, mount = cluster.standbys()[0], f"{namespace}auth/{mode}"
    callback = f"{standby.address}/v1/{mount}/oidc/callback"
    configure(cluster, provider, mount, mode, callback)
    command = [program, "login", "-method=oidc", f"-path={mode}", "-token-only", "role=people", f"callbackmode={mode}"]
    environment = clean_environment(tmp_path, {"VAULT_ADDR": standby.address, "VAULT_NAMESPACE": namespace})
    with subprocess.Popen(
        [*command, "skip_browser=true"], env=environment, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True
    ) as login:
        try:
            url = next(line.strip() for line in login.stderr if provider.address in line)
            old_leader = cluster.leader()
            cluster.kill(old_leader)
            cluster.leader()
            parameters = provider.browse(url)
            if mode == "direct":
                confirm(callback, parameters)
            token, errors = login.communicate(timeout=60)
        finally:
            login.kill()
    cluster.start(old_leader)
    cluster.unseal(old_leader)
    assert login.returncode == 0, errors
    assert standby.request("GET", "auth/token/lookup-self", token=token.strip()).data["meta"] == {"role": "people"}
