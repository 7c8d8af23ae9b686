"""The pods that Helm renders from `deploy/helm`, as processes of this machine with other directories and ports."""

import os
import re
import shlex
import shutil
import signal
import subprocess
from contextlib import contextmanager
from pathlib import Path

import pytest
import trustme
from support.servers.conda import find_program
from support.servers.helm.pod_labels import ACCOUNT_TOKEN, serve_pod_labels
from support.servers.pods import ACCOUNT, Manifests
from support.servers.server import BINARY, clean_environment, free_port
from support.takeover.servers import TIMEOUT_SECONDS, retry

DEPLOY = Path(__file__).resolve().parents[4] / "deploy"
CHART = os.environ.get("STRONGROOM_CHART") or Path(__file__).resolve().parents[2] / "fakes/vault_chart"
ADMIN_PASSWORD = "first-password"
PODS = ("vault-0", "vault-1", "vault-2")
_ADDRESS = re.compile(r"(?:(vault-\d)\.vault-internal|127\.0\.0\.1|\[::\]):(820[01])")
_DIRECTORY = re.compile(r"(?<![\w/])/(?=vault/|tmp/|home/)")


class LocalRelease:
    """Runs the `helm` and `kubectl` commands that the procedure uses."""

    def __init__(self, directory):
        self._directory = directory
        self.ca = trustme.CA()
        self.secrets = {"vault-keys": {"seal-key": "ab" * 32, "admin-password": ADMIN_PASSWORD}}
        self.labels = {}
        self.ports = {(pod, port): free_port() for pod in PODS for port in ("8200", "8201")}
        self._processes, self._environments = {}, {}
        self.config_maps = {}
        self.variables = {}
        (directory / "bin").mkdir()
        (directory / "bin/vault").symlink_to(BINARY)
        self.renew_certificate()

    def renew_certificate(self):
        """Update the Secret `vault-tls`, and the files of the running pods."""
        issued = self.ca.issue_cert("127.0.0.1")
        files = {"tls.crt": issued.cert_chain_pems[0], "tls.key": issued.private_key_pem, "ca.crt": self.ca.cert_pem}
        self.secrets["vault-tls"] = {name: blob.bytes().decode() for name, blob in files.items()}
        for pod in self._processes:
            for name, blob in files.items():
                blob.write_to_path(self._directory / pod / "vault/userconfig/vault-tls" / name)

    def run(self, line, typed=""):
        """Run a command in the directory of the values, and return the result of a `kubectl exec`."""
        match shlex.split(line):
            case ["helm", "install" | "upgrade" as verb, name, "hashicorp/vault", *flags]:
                command = [find_program("helm", "helm"), "template", name, CHART, *flags]
                options = {"cwd": DEPLOY / "helm", "env": clean_environment(self._directory), "text": True}
                self.manifests = Manifests(subprocess.check_output(command, **options), self.secrets)
                self.manifests.all += [
                    {"kind": "ConfigMap", "metadata": {"name": map_name}, "data": data}
                    for map_name, data in self.config_maps.items()
                ]
                assert self.manifests.set["spec"]["updateStrategy"] == {"type": "OnDelete"}
                for pod in PODS if verb == "install" else ():
                    self._start(pod)
            case ["kubectl", "wait", "--for=condition=Ready", name]:
                assert not {"readinessProbe", "livenessProbe"} & self.manifests.container.keys()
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
        text = _ADDRESS.sub(lambda match: f"127.0.0.1:{self.ports[match[1] or pod, match[2]]}", text)
        text = _DIRECTORY.sub(f"{self._directory}/{pod}/", text)
        return text.replace("/usr/local/bin/docker-entrypoint.sh", f"sh {DEPLOY}/container/entrypoint.sh")

    def _start(self, pod):
        manifests, root = self.manifests, self._directory / pod
        temporary_volumes = {volume["name"] for volume in manifests.pod["volumes"] if "emptyDir" in volume}
        for mount in manifests.container["volumeMounts"]:
            directory = root / mount["mountPath"].lstrip("/")
            if mount["name"] in temporary_volumes:
                shutil.rmtree(directory, ignore_errors=True)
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
        setup = f'hostname {pod} && mount --no-mtab --bind {self._directory}/run /run && exec "$@"'
        command = ["unshare", "--mount", "--uts", "sh", "-c", setup, "sh", *command]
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


@contextmanager
def running_release(directory):
    """Yield a release that is not installed yet, with its Secrets and a Kubernetes API."""
    if os.geteuid():
        pytest.skip("NOT TESTED: a pod's hostname and service account need root")
    release = LocalRelease(directory)
    tls = release.secrets["vault-tls"]
    account = directory / ACCOUNT
    account.mkdir(parents=True)
    (account / "token").write_text(ACCOUNT_TOKEN)
    (account / "ca.crt").write_text(tls["ca.crt"])
    (directory / "api.pem").write_text(tls["tls.crt"] + tls["tls.key"])
    with serve_pod_labels(("127.0.0.1", 0), directory / "api.pem", release.labels) as api:
        release.variables = {"KUBERNETES_SERVICE_HOST": "127.0.0.1", "KUBERNETES_SERVICE_PORT": str(api.server_port)}
        try:
            yield release
        finally:
            release.close()
            api.shutdown()


def read_commands(values_file):
    return re.findall(r"^#   (.+)", (DEPLOY / "helm" / values_file).read_text(), re.MULTILINE)
