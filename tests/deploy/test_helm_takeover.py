"""The commands at the top of `values-takeover.yml` and `values-recovery.yml`, on the pods that Helm renders.

Run them with `make full AREA=image CHART=folder`.
A pod is a process of this machine. Its directories and ports are replaced, and it has no Kubernetes API.
"""

import json
import os
import re
import shlex
import shutil
import signal
import subprocess
from contextlib import ExitStack, closing
from pathlib import Path

import pytest
import trustme
from support.servers.buckets.seaweedfs import running_s3
from support.servers.conda import find_program
from support.servers.moto import running_moto
from support.servers.pods import Manifests
from support.servers.server import BINARY, clean_environment, free_port
from support.takeover.servers import TIMEOUT_SECONDS, Source, retry

DEPLOY = Path(__file__).resolve().parents[2] / "deploy"
PODS = ("vault-0", "vault-1", "vault-2")
_ADDRESS = re.compile(r"(?:(vault-\d)\.vault-internal|127\.0\.0\.1|\[::\]):(820[01])")
_DIRECTORY = re.compile(r"(?<![\w/])/(?=vault/|tmp/|home/)")


class LocalRelease:
    """Runs the `helm` and `kubectl` commands that the procedure uses."""

    def __init__(self, chart, directory, secrets):
        self._chart, self._directory, self._secrets = chart, directory, secrets
        self._ports = {(pod, port): free_port() for pod in PODS for port in ("8200", "8201")}
        self._processes, self._environments = {}, {}
        self.config_maps = {}
        self.variables = {}
        (directory / "bin").mkdir()
        (directory / "bin/vault").symlink_to(BINARY)

    def run(self, line, typed=""):
        """Run a command in the directory of the values, and return the result of a `kubectl exec`."""
        match shlex.split(line):
            case ["helm", "install" | "upgrade" as verb, name, "hashicorp/vault", *flags]:
                command = [find_program("helm", "helm"), "template", name, self._chart, *flags]
                options = {"cwd": DEPLOY / "helm", "env": clean_environment(self._directory), "text": True}
                self._manifests = Manifests(subprocess.check_output(command, **options), self._secrets)
                self._manifests.all += [
                    {"kind": "ConfigMap", "metadata": {"name": map_name}, "data": data}
                    for map_name, data in self.config_maps.items()
                ]
                assert self._manifests.set["spec"]["updateStrategy"] == {"type": "OnDelete"}
                for pod in PODS if verb == "install" else ():
                    self._start(pod)
            case ["kubectl", "wait", "--for=condition=Ready", name]:
                assert not {"readinessProbe", "livenessProbe"} & self._manifests.container.keys()
                process = self._processes[name.removeprefix("pod/")]
                retry(lambda: process.poll() is not None or Path(f"/proc/{process.pid}/comm").read_text() == "sleep\n")
                assert process.poll() is None
            case ["kubectl", "exec", "-i" | "-it", pod, "--", *command, "<", file]:
                return self._execute(pod, command, (self._directory / file).read_bytes())
            case ["kubectl", "exec", "-i" | "-it", pod, "--", *command]:
                return self._execute(pod, command, typed.encode())
            case ["kubectl", "delete", "pod", *pods]:
                self.close(pods)
                for pod in pods:
                    self._start(pod)
            case _:
                pytest.fail(f"unknown command: {line}")
        return None

    def close(self, pods=PODS):
        for process in filter(None, (self._processes.pop(pod, None) for pod in pods)):
            if process.poll() is None:
                os.killpg(process.pid, signal.SIGKILL)
            process.wait()

    def _localize(self, pod, text):
        text = _ADDRESS.sub(lambda match: f"127.0.0.1:{self._ports[match[1] or pod, match[2]]}", text)
        text = _DIRECTORY.sub(f"{self._directory}/{pod}/", text)
        return text.replace("/usr/local/bin/docker-entrypoint.sh", f"sh {DEPLOY}/container/entrypoint.sh").replace(
            'service_registration "kubernetes" {}', ""
        )

    def _start(self, pod):
        manifests, root = self._manifests, self._directory / pod
        for mount in manifests.container["volumeMounts"]:
            directory = root / mount["mountPath"].lstrip("/")
            directory.mkdir(parents=True, exist_ok=True)
            for name, text in manifests.files(mount["name"]).items():
                (directory / name).write_text(self._localize(pod, text))
        fields = {
            "metadata.name": pod,
            "metadata.namespace": "default",
            "status.podIP": "127.0.0.1",
            "status.hostIP": "x",
        }
        variables = {name: self._localize(pod, value) for name, value in manifests.environment(fields, {}).items()}
        variables |= {"PATH": f"{self._directory}/bin:{os.environ['PATH']}", "VAULT_WORKERS": "0", **self.variables}
        self._environments[pod] = clean_environment(root, variables)
        command = [
            self._localize(pod, word) for word in (*manifests.container["command"], *manifests.container["args"])
        ]
        with (root / "log").open("ab") as log:
            self._processes[pod] = subprocess.Popen(
                command, env=self._environments[pod], stdout=log, stderr=log, start_new_session=True
            )

    def _execute(self, pod, command, typed):
        command = [self._localize(pod, word) for word in command]
        environment = self._environments[pod]
        return subprocess.run(
            command, input=typed, env=environment, capture_output=True, timeout=TIMEOUT_SECONDS, check=False
        )


@pytest.fixture
def release(tmp_path):
    if not (chart := os.environ.get("STRONGROOM_CHART")):
        pytest.skip("NOT TESTED without the chart hashicorp/vault: make full AREA=image CHART=folder")
    ca = trustme.CA()
    issued = ca.issue_cert("127.0.0.1")
    files = {"tls.crt": issued.cert_chain_pems[0], "tls.key": issued.private_key_pem, "ca.crt": ca.cert_pem}
    secrets = {
        "vault-tls": {name: blob.bytes().decode() for name, blob in files.items()},
        "vault-keys": {"seal-key": "ab" * 32, "admin-password": "unused"},
    }
    with closing(LocalRelease(chart, tmp_path, secrets)) as release:
        yield release


def read_commands(values_file):
    return re.findall(r"^#   (.+)", (DEPLOY / "helm" / values_file).read_text(), re.MULTILINE)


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
        login = "vault login -token-only -method=userpass username=admin password=unused"
        result = release.run(f"kubectl exec -i {pod} -- sh -c 'VAULT_TOKEN=$({login}) {command}'")
        return result.stdout.decode() if result.returncode == 0 else print(result.stderr.decode())

    with running_moto() as moto, running_s3() as s3:
        key = moto.make_key("alias/vault")
        s3.call("create_bucket", Bucket="vault-backup")
        stanzas = (
            (DEPLOY / "helm/recovery.hcl").read_text().replace("  region ", f'  endpoint = "{moto.address}"\n  region ')
        )
        release.config_maps["vault-recovery"] = {"recovery.hcl": stanzas}
        release.variables = {**s3.environment, "AWS_REGION": "eu-west-1", "AWS_EC2_METADATA_DISABLED": "true"}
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
