"""The remedy that "Use secrets from any language" gives for a private CA."""

import re
import shutil

import pytest
from support.harness.clusters.kv_cluster import running_tls_cluster
from support.harness.manual import PROJECT, Step, find_step, run_steps

PAGE = PROJECT / "docs/developers/any-language.md"

pytestmark = [pytest.mark.slow, pytest.mark.real_exec]


def test_node_program_trusts_a_private_ca_only_with_the_pages_variable(tmp_path):
    if not shutil.which("node"):
        pytest.skip("NOT TESTED: the page needs node")
    (export,) = re.findall(r"export `(NODE_EXTRA_CA_CERTS=.*?)`", PAGE.read_text())
    steps = [Step("strongroom secrets enable -path=secret kv-v2\n"), find_step(PAGE, "auth enable approle")]
    steps += [Step(f"export {export}\n"), find_step(PAGE, "app.mjs")]
    steps += [Step("unset NODE_EXTRA_CA_CERTS; node app.mjs || true\n", "... fetch failed ...")]
    with running_tls_cluster(tmp_path / "cluster", count=1) as cluster:
        server = {"VAULT_ADDR": cluster.leader().tls_address, "VAULT_CACERT": str(cluster.ca_file)}
        run_steps(steps, tmp_path, server | {"VAULT_TOKEN": cluster.token})
