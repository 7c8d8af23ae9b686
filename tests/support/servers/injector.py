"""The commands and configurations that Vault's Kubernetes injector and CSI provider give to an agent's container."""

import base64
import json
import os
import re
import signal
import subprocess
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path

from support.fakes.kubernetes import FakeCluster
from support.harness.clients.agents import WAIT_SECONDS_MAX, Application, read
from support.harness.polling import wait_for
from support.servers.hosts.image import CONTAINERFILE
from support.servers.proxies import ProxyClient, get_token, is_hit
from support.servers.server import free_port, stop

VOLUMES = (
    "home/vault",
    "vault/secrets",
    "vault/agent-cache",
    "vault/configs",
    "vault/account",
    "etc/vault",
    "run/vault",
)
INLINE_COMMAND = (
    "echo ${VAULT_CONFIG?} | base64 -d > @/home/vault/config.json && vault agent -config=@/home/vault/config.json"
)
CONFIG_MAP_COMMAND = "touch @/home/vault/.vault-token && vault agent -config=@/vault/configs/config-init.hcl"
CSI_COMMAND = "vault agent -config=@/etc/vault/config.hcl"
"""`@` stands for the root of the container's file system."""

MAP_TEMPLATE = '{{ with secret "SECRET" }}{{ range $k, $v := .Data }}{{ $k }}: {{ $v }}\n{{ end }}{{ end }}'
JSON_TEMPLATE = '{{ with secret "SECRET" }}{{ .Data | toJSON }}\n{{ end }}'
CUSTOM_TEMPLATE = '[[- with secret "SECRET" -]]\nexport PASSWORD="[[ .Data.data.value ]]"\n[[ end ]]'

ANNOTATION_SETS = {
    "default": {"agent-inject-secret-db": "SECRET"},
    "custom-template": {
        "agent-inject-secret-db": "SECRET",
        "agent-inject-template-db": CUSTOM_TEMPLATE,
        "agent-inject-file-db": "nested/db.env",
        "agent-inject-perms-db": "0440",
        "agent-inject-command-db": "touch @/vault/secrets/reloaded",
        "agent-template-left-delim-db": "[[",
        "agent-template-right-delim-db": "]]",
        "agent-inject-token": "true",
    },
    "cache": {
        "agent-inject-secret-db": "SECRET",
        "agent-inject-default-template": "json",
        "agent-cache-enable": "true",
        "agent-cache-use-auto-auth-token": "force",
        "agent-enable-quit": "true",
    },
    "config-map": {"agent-configmap": "agent"},
}
"""Annotations without their prefix `vault.hashicorp.com/`."""


def mount_kubernetes_auth(app: Application, cluster: FakeCluster) -> str:
    """Mount the kubernetes method at `<name>-k8s` with the role `web`, and return a service account token for it."""
    app.write(f"sys/auth/{app.name}-k8s", type="kubernetes")
    app.write(f"auth/{app.name}-k8s/config", kubernetes_host=cluster.address, disable_local_ca_jwt=True)
    bounds = {"bound_service_account_names": "web", "bound_service_account_namespaces": "prod"}
    app.write(f"auth/{app.name}-k8s/role/web", token_policies=app.name, token_ttl="1h", **bounds)
    return cluster.token()


class Pod:
    """The volumes of a pod, in `directory`. Without a `launcher`, its commands run on this host.

    A launcher is a command prefix that enters a container in which the volumes are mounted.
    """

    def __init__(
        self, app: Application, jwt: str, directory: Path, environment: dict[str, str], launcher: Sequence[str] = ()
    ) -> None:
        self.app, self.jwt, self.directory, self.port = app, jwt, directory, free_port()
        self._root, self._launcher = "" if launcher else str(directory), launcher
        self._environment = environment | {"HOME": f"{self._root}/home/vault", "VAULT_ADDR": app.address}
        self._environment |= {"VAULT_LOG_LEVEL": "info", "VAULT_LOG_FORMAT": "standard"}
        for volume in VOLUMES:
            (directory / volume).mkdir(parents=True)
            (directory / volume).chmod(0o777)  # like an emptyDir
        (directory / "vault/account/token").write_text(jwt)

    def expand(self, text: str) -> str:
        return text.replace("@", self._root).replace("SECRET", f"secret/data/{self.app.name}/db")

    @contextmanager
    def start(self, command: str, **environment: str) -> Iterator[subprocess.Popen[bytes]]:
        with (self.directory / "log").open("ab") as log:
            process = subprocess.Popen(
                [*self._launcher, "/bin/sh", "-ec", self.expand(command)],
                env=self._environment | environment,
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                start_new_session=True,
            )
        try:
            yield process
        finally:
            if process.poll() is None:
                os.killpg(process.pid, signal.SIGTERM)  # the shell does not pass signals on
            stop(process)

    def start_agent(self, annotations: dict[str, str], *, is_init: bool):
        if "agent-configmap" in annotations:
            (self.directory / "vault/configs/config-init.hcl").write_text(self.expand(self._build_hcl()))
            return self.start(CONFIG_MAP_COMMAND)
        config = self.expand(json.dumps(self._build_config(annotations, is_init=is_init)))
        return self.start(INLINE_COMMAND, VAULT_CONFIG=base64.b64encode(config.encode()).decode())

    def run_init_container(self, annotations: dict[str, str]) -> dict[str, tuple[bytes, int]]:
        """Return the contents and mode of each file in `/vault/secrets`. A token is replaced by its policies."""
        with self.start_agent(annotations, is_init=True) as process:
            assert process.wait(WAIT_SECONDS_MAX) == 0, self.log
        files, directory = {}, self.directory / "vault/secrets"
        for path in filter(Path.is_file, directory.rglob("*")):
            contents = path.read_bytes()
            if path.name == "token":
                contents = repr(self.app.write("auth/token/lookup", token=contents.decode())["policies"]).encode()
            files[str(path.relative_to(directory))] = contents, path.stat().st_mode
        return files

    async def check_sidecar(self, vault: str) -> None:
        """Run the init container and the sidecar with a persistent cache, then the pre-stop hook, then quit."""
        annotations, token_file = ANNOTATION_SETS["cache"], self.directory / "home/vault/.vault-token"
        self.run_init_container(annotations)
        token = token_file.read_text()
        token_file.unlink()
        with self.start_agent(annotations, is_init=False) as process:
            wait_for(lambda: read(token_file) or process.poll() is not None, lambda: self.log)
            assert read(token_file) == token, self.log
            client = ProxyClient(f"http://127.0.0.1:{self.port}")
            assert (await client.get(self.expand("SECRET"))).status == 200
            with self.start(f"/bin/sleep 0 && {vault} token revoke -address={self.app.address} -self") as hook:
                assert hook.wait(WAIT_SECONDS_MAX) == 0, self.log
            assert (await ProxyClient(self.app.address).get("auth/token/lookup-self", token)).status == 403
            assert (await client.call("POST", "/agent/v1/quit")).status == 200
            assert process.wait(WAIT_SECONDS_MAX) == 0

    async def check_csi_agent(self) -> None:
        """Run the CSI provider's agent, and log in through it twice as the provider does for two volumes."""
        config = f'vault {{\n "address" = "{self.app.address}"\n}}\ncache {{}}\n'
        config += 'listener "unix" {\n address = "@/run/vault/agent.sock"\n tls_disable = true\n}\n'
        (self.directory / "etc/vault/config.hcl").write_text(self.expand(config))
        path = self.directory / "run/vault/agent.sock"
        with self.start(f"exec {CSI_COMMAND}") as process:
            wait_for(lambda: "listening" in self.log or process.poll() is not None, lambda: self.log)
            client = ProxyClient(f"unix://{path}")
            login = "POST", f"auth/{self.app.name}-k8s/login", {"role": "web", "jwt": self.jwt}
            first, second = await client.call(*login), await client.call(*login)
            assert (is_hit(first), is_hit(second), get_token(second)) == (False, True, get_token(first))
            assert (await client.get(self.expand("SECRET"), get_token(second))).status == 200

    @property
    def log(self) -> str:
        return read(self.directory / "log") or ""

    def _build_config(self, annotations: dict[str, str], *, is_init: bool) -> dict:
        """Build the JSON that the injector derives from the annotations."""
        get = annotations.get
        default = JSON_TEMPLATE if get("agent-inject-default-template") == "json" else MAP_TEMPLATE
        template = {
            "destination": f"@/vault/secrets/{get('agent-inject-file-db', 'db')}",
            "contents": get("agent-inject-template-db", default),
            "left_delimiter": get("agent-template-left-delim-db", "{{"),
            "right_delimiter": get("agent-template-right-delim-db", "}}"),
            "command": get("agent-inject-command-db"),
            "perms": get("agent-inject-perms-db"),
        }
        sinks = ["@/home/vault/.vault-token", *(["@/vault/secrets/token"] if get("agent-inject-token") else [])]
        login = {"role": "web", "token_path": "@/vault/account/token"}
        config = {
            "auto_auth": {
                "method": {"type": "kubernetes", "mount_path": f"auth/{self.app.name}-k8s", "config": login},
                "sink": [{"type": "file", "config": {"path": path}} for path in sinks],
            },
            "exit_after_auth": is_init,
            "pid_file": "@/home/vault/.pid",
            "vault": {"address": self.app.address},
            "template": [{name: value for name, value in template.items() if value}],
            "template_config": {"exit_on_retry_failure": True},
        }
        if get("agent-cache-enable"):
            listener = {"type": "tcp", "address": f"127.0.0.1:{self.port}", "tls_disable": True}
            config["listener"] = [listener | {"agent_api": {"enable_quit": bool(get("agent-enable-quit"))}}]
            persist = {
                "type": "kubernetes",
                "path": "@/vault/agent-cache",
                "service_account_token_file": login["token_path"],
            }
            config["cache"] = {"use_auto_auth_token": get("agent-cache-use-auto-auth-token"), "persist": persist}
        return config

    def _build_hcl(self) -> str:
        """Build a ConfigMap's file in the style of the injector's manual, with quoted keys."""
        return f"""
            "auto_auth" = {{
              "method" = {{
                "config" = {{ "role" = "web", "token_path" = "@/vault/account/token" }}
                "mount_path" = "auth/{self.app.name}-k8s"
                "type" = "kubernetes"
              }}
              "sink" = {{
                "config" = {{ "path" = "@/home/vault/.vault-token" }}
                "type" = "file"
              }}
            }}
            "exit_after_auth" = true
            "pid_file" = "@/home/vault/.pid"
            "template" = {{
              "contents" = {json.dumps(MAP_TEMPLATE)}
              "destination" = "@/vault/secrets/db"
            }}
            "vault" = {{ "address" = "{self.app.address}" }}
        """


def create_host_pod(app: Application, jwt: str, directory: Path, binary: Path) -> Pod:
    """Create a pod whose commands run on this host, with `binary` on the path as `vault`, and the image's variables."""
    (directory / "bin").mkdir()
    (directory / "bin/vault").symlink_to(binary)
    assignments = " ".join(re.findall(r"^ENV (.*)", CONTAINERFILE.read_text(), re.MULTILINE)).split()
    environment = dict(assignment.split("=", 1) for assignment in assignments)
    return Pod(app, jwt, directory, environment | {"PATH": f"{directory}/bin:/usr/bin:/bin", "CHECKPOINT_DISABLE": "1"})
