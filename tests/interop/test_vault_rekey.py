"""A rekey between this CLI and Vault, and between Vault's CLI and this server."""

import json

import pytest
from support.harness.clients.key_holder import running_key_holder
from support.harness.clusters.cluster import SHAMIR, STATIC_SEAL, running_cluster
from support.servers.conda import find_program

pytestmark = pytest.mark.interop


@pytest.mark.parametrize("seal", [SHAMIR, STATIC_SEAL], ids=["unseal keys", "recovery keys"])
def test_last_key_holder_with_vaults_cli_verifies_by_hand(tmp_path, seal):
    vault = find_program("vault", "vault")
    with running_cluster(tmp_path, 1, seal) as cluster, running_key_holder(cluster, cluster.leader().address) as holder:
        holder.start_rekey()
        response = json.loads(holder.submit_last_key(binary=vault).stdout)
        assert response["verification_required"]
        holder.assert_valid(holder.keys)
        for key in response["keys_base64"][:2]:
            assert (
                holder.rekey("-verify", f"-nonce={response['verification_nonce']}", key, binary=vault).returncode == 0
            )
        holder.assert_valid(response["keys_base64"])


def test_cli_names_the_valid_keys_of_a_vault_server_after_each_cut(tmp_path):
    with (
        running_cluster(tmp_path, 1, SHAMIR, binary=find_program("vault", "vault"), storage="file") as cluster,
        running_key_holder(cluster, cluster.leader().address) as holder,
    ):
        holder.start_rekey()
        holder.proxy.cut("update", is_delivered=True)
        assert holder.submit_last_key().returncode == 2
        holder.assert_valid(holder.keys)
        assert holder.rekey("-cancel", f"-nonce={holder.nonce}").returncode == 0
        # Vault cannot repeat the response to the last share.
        for is_delivered, skip, code in ((False, 0, 0), (True, 0, 0), (False, 1, 0), (True, 1, 3)):
            holder.start_rekey()
            holder.proxy.cut("verify", is_delivered=is_delivered, skip=skip)
            result = holder.submit_last_key()
            assert result.returncode == code, result.stderr
            holder.assert_valid(json.loads(result.stdout)["keys_base64"])
