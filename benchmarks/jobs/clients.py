"""Jobs of programs other than the CLI: the agent, the proxy, Terraform, Prometheus and relying parties."""

import json
import subprocess
from http.client import HTTPSConnection
from itertools import count, repeat
from typing import Any
from urllib.parse import urlencode

from support.servers.server import create_offline_environment, free_port, stop
from support.servers.terraform import Terraform

from benchmarks.jobs.job import Job, Rounds, list_writes
from benchmarks.jobs.workspace import Workspace, send_requests
from benchmarks.macro import generator
from benchmarks.macro.workloads import PASSWORD, encode_request

AGENT_CONFIGURATION = """
exit_after_auth = true
auto_auth {
  method "token_file" {
    config = { token_file_path = "token" }
  }
}
template {
  destination = "app.env"
  contents    = <<-END
    {{ range $folder := secrets "kv/metadata/app/" }}{{ range secrets (print "kv/metadata/app/" $folder) }}
    {{- with secret (print "kv/data/app/" $folder .) }}{{ range $key, $value := .Data.data }}{{ $key }}={{ $value }}
    {{ end }}{{ end }}{{ end }}{{ end }}
  END
}
"""
PROXY_CONFIGURATION = """
cache {{}}
listener "tcp" {{
  address     = "127.0.0.1:{port}"
  tls_disable = true
}}
auto_auth {{
  method "token_file" {{
    config = {{ token_file_path = "token" }}
  }}
  sink "file" {{
    config = {{ path = "sink" }}
  }}
}}
"""
TERRAFORM_CONFIGURATION = """
terraform {
  required_providers {
    vault = { source = "hashicorp/vault" }
  }
}
variable "size" {}
variable "prefix" {}
resource "vault_policy" "team" {
  count  = var.size / 3
  name   = "${var.prefix}${count.index}"
  policy = "path \\"kv/data/${var.prefix}${count.index}/*\\" { capabilities = [\\"read\\"] }"
}
resource "vault_identity_group" "team" {
  count    = var.size / 3
  name     = "${var.prefix}${count.index}"
  policies = ["${var.prefix}${count.index}"]
}
resource "vault_token_auth_backend_role" "team" {
  count            = var.size / 3
  role_name        = "${var.prefix}${count.index}"
  allowed_policies = ["${var.prefix}${count.index}"]
}
"""
REDIRECT_URI = "https://127.0.0.1/callback"


def render_folder(space: Workspace, size: int) -> Rounds:
    space.prepare(list_writes("kv/data/app", size))
    (space.directory / "token").write_text(space.peer.token)
    (space.directory / "agent.hcl").write_text(AGENT_CONFIGURATION)
    run_agent = space.plan_command("agent -config=agent.hcl", VAULT_TOKEN="")
    output = space.directory / "app.env"

    def render() -> None:
        run_agent()
        if output.read_text().count("PASSWORD_") != size:
            raise SystemExit("the agent's file lacks secrets")
        output.unlink()

    return repeat(render)


def repeat_cached_login(space: Workspace, size: int) -> Rounds:
    """Repeat a login, because OpenBao's proxy caches no static secret."""
    port = free_port()
    (space.directory / "token").write_text(space.peer.token)
    (space.directory / "proxy.hcl").write_text(PROXY_CONFIGURATION.format(port=port))
    with (space.directory / "proxy.log").open("wb") as log:
        command = space.build_command("proxy -config=proxy.hcl")
        environment = space.environment | {"VAULT_TOKEN": ""}
        proxy = subprocess.Popen(command, env=environment, cwd=space.directory, stdout=log, stderr=log)
    space.cleanup.callback(stop, proxy)
    space.helper_pids.append(proxy.pid)
    space.peer.cluster.wait((space.directory / "sink").exists, "the proxy has logged in")
    login = encode_request("POST", "auth/userpass/login/bench", "", {"password": PASSWORD}).encode()
    send_requests(port, [login], 1, uses_tls=False)
    return repeat(lambda: send_requests(port, size * [login], 1, uses_tls=False))


def apply_terraform(space: Workspace, size: int) -> Rounds:
    (space.directory / "main.tf").write_text(TERRAFORM_CONFIGURATION)
    offline_environment = space.cleanup.enter_context(create_offline_environment())
    terraform = Terraform.initialize(space.directory, space.environment | offline_environment)
    for number in count():
        terraform.variables = {"size": size, "prefix": f"round{number}-"}
        yield terraform.apply
        (space.directory / "terraform.tfstate").unlink()


def enable_mounts(space: Workspace, size: int) -> None:
    space.prepare(("POST", f"sys/mounts/team{number}", {"type": "kv"}) for number in range(size))


def scrape_metrics(space: Workspace, size: int) -> Rounds:
    """Scrape 20 times, each after a write to every mount, whose CPU time is not counted."""
    enable_mounts(space, size)
    while True:
        space.prepare(("POST", f"team{number}/key", {"value": "x"}) for number in range(size))
        yield space.plan_requests(20 * [("GET", "sys/metrics?format=prometheus", None)], connections=1)


def sign_in(space: Workspace, size: int) -> Rounds:
    """Obtain a code, exchange it, and read the user's claims."""
    space.write("identity/oidc/client/app", redirect_uris=[REDIRECT_URI], assignments=["allow_all"])
    space.write("identity/oidc/provider/default", allowed_client_ids=["*"])
    client = space.peer.request("GET", "identity/oidc/client/app")["data"]
    token = space.write("auth/userpass/login/bench", password=PASSWORD)["auth"]["client_token"]
    fields = {"client_id": client["client_id"], "redirect_uri": REDIRECT_URI}
    query = urlencode(fields | {"scope": "openid", "response_type": "code", "state": "s", "nonce": "n"})
    exchange = fields | {"client_secret": client["client_secret"], "grant_type": "authorization_code"}

    def sign_in_repeatedly() -> None:
        connection = HTTPSConnection("127.0.0.1", space.port, context=generator.create_tls_context())

        def call(path: str, headers: dict[str, str], body: str | None = None) -> Any:
            connection.request("POST" if body else "GET", f"/v1/identity/oidc/provider/default/{path}", body, headers)
            return json.load(connection.getresponse())

        for _ in range(size):
            code = call(f"authorize?{query}", {"X-Vault-Token": token})["code"]
            access_token = call("token", {}, json.dumps(exchange | {"code": code}))["access_token"]
            if "sub" not in call("userinfo", {"Authorization": f"Bearer {access_token}"}):
                raise SystemExit("a sign-in failed")
        connection.close()

    return repeat(sign_in_repeatedly)


JOBS = (
    Job("agent", "Agent, one template over a folder", "secrets", 600, 6000, render_folder, target=1.5),
    Job("proxy", "Proxy, cache hits", "requests", 1000, 10_000, repeat_cached_login, target=0.46),
    Job("terraform", "`terraform apply`", "resources", 300, 30, apply_terraform),
    Job("scrapes", "20 Prometheus scrapes", "mounts", 500, 50, scrape_metrics),
    Job("oidc", "OIDC provider", "sign-ins", 100, 1000, sign_in),
)
