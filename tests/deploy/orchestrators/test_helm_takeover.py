"""The commands at the top of `values-takeover.yml` and `values-recovery.yml`, on the pods that Helm renders."""

import json
import shutil
from contextlib import ExitStack

import pytest
from support.servers.buckets.seaweedfs import running_s3
from support.servers.helm.release import ADMIN_PASSWORD, DEPLOY, PODS, read_commands, running_release
from support.servers.moto import running_moto
from support.takeover.servers import Source, retry


@pytest.fixture
def release(tmp_path):
    with running_release(tmp_path) as release:
        yield release


@pytest.mark.slow
def test_procedure_turns_a_snapshot_of_vault_into_three_voters_on_hold(tmp_path, release):
    with ExitStack() as stack:
        source = Source("vault_raft", tmp_path, stack)
        source.post("sys/mounts/kv", type="kv")
        source.post("kv/a", value="carried")
        source.freeze()
        lines = read_commands("values-takeover.yml")
        results = [result for line in lines if (result := release.run(line, "\n".join(source.keys[:2])))]
        assert [result.returncode for result in results] == [0, 2, 0], results

        def read(pod, arguments):
            command = f"kubectl exec -i {pod} -- sh -c 'VAULT_TOKEN=$(cat) vault read -format=json {arguments}'"
            return json.loads(release.run(command, source.token).stdout or "{}").get("data")

        for pod in PODS:
            assert retry(lambda pod=pod: read(pod, "kv/a")) == {"value": "carried"}
        path = "sys/storage/raft/configuration"
        assert retry(lambda: [server["voter"] for server in read("vault-0", path)["config"]["servers"]] == [True] * 3)
        assert read("vault-0", "sys/takeover")["state"] == "held"
        assert "userpass/" not in read("vault-0", "sys/auth"), "the initialize stanza has not run"


@pytest.mark.slow
@pytest.mark.timeout(600)
def test_recovery_values_survive_the_loss_of_every_volume_and_of_the_kms_key(tmp_path, release):
    _, install, schedule, recovery_keys, drill, recover = read_commands("values-recovery.yml")

    def run(command, pod="vault-0"):
        login = f"vault login -token-only -method=userpass username=admin password={ADMIN_PASSWORD}"
        result = release.run(f"kubectl exec -i {pod} -- sh -c 'VAULT_TOKEN=$({login}) {command}'")
        return result.stdout.decode() if result.returncode == 0 else print(result.stderr.decode())

    with running_moto() as moto, running_s3() as s3:
        key = moto.make_key("alias/vault")
        s3.call("create_bucket", Bucket="vault-backup")
        stanzas = (
            (DEPLOY / "helm/recovery.hcl").read_text().replace("  region ", f'  endpoint = "{moto.address}"\n  region ')
        )
        release.config_maps["vault-recovery"] = {"recovery.hcl": stanzas}
        release.variables |= {**s3.environment, "AWS_REGION": "eu-west-1", "AWS_EC2_METADATA_DISABLED": "true"}
        release.run(install)
        assert retry(lambda: run(f"{schedule} aws_s3_endpoint={s3.tls_address}"))
        assert run(recovery_keys)
        assert retry(lambda: run("vault read -field=archived_time sys/storage/raft/snapshot-auto/status/daily"))
        assert run("vault secrets enable kv")
        assert run("vault write kv/a value=archived")
        assert 'keys    seal "kms", seal "static"; not tried: recovery keys' in run(drill)

        release.close()
        moto.kms("ScheduleKeyDeletion", KeyId=key.rpartition("/")[2], PendingWindowInDays=7)
        moto.kms("DeleteAlias", AliasName="alias/vault")
        for pod in PODS:
            shutil.rmtree(tmp_path / pod)
        release.run(f"{install} -f values-takeover.yml")
        release.run("kubectl wait --for=condition=Ready pod/vault-0")
        result = release.run(f"kubectl exec -it vault-0 -- {recover}")
        assert (result.returncode, b'seal "kms" failed' in result.stderr) == (0, True), result
        release.run(install.replace("install", "upgrade"))
        release.run(f"kubectl delete pod {' '.join(PODS)}")
        for pod in PODS:
            assert retry(lambda pod=pod: run("vault read -field=value kv/a", pod)).strip() == "archived"
