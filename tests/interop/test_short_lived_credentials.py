"""`run -aws` and the broker with real boto3, Terraform, MinIO and Consul, on three nodes whose active one is killed."""

import asyncio
import base64
import json
import os
import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager

import boto3
import pytest
import requests
from support.broker.fakes import FakeAPI, build_response, create_ca, create_server_context, write_server_identity
from support.harness.audit import read_audit_entries
from support.harness.clients.agents import Application, agent_process
from support.harness.clusters.cluster import running_cluster
from support.harness.manual import PROJECT, Step, find_step, run_on_dev_server
from support.harness.polling import wait_for
from support.servers.buckets import minio
from support.servers.conda import find_program
from support.servers.real_services import ADMIN_TOKEN, running_consul
from support.servers.server import BINARY, create_offline_environment, free_port
from support.servers.terraform import configure_terraform

pytestmark = [pytest.mark.interop, pytest.mark.slow, pytest.mark.real_exec, pytest.mark.timeout(600)]

PAGE = PROJECT / "docs/operations/short-lived-credentials.md"
PRINT_ENVIRONMENT = "import json, os, sys; print(json.dumps(dict(os.environ)), flush=True); sys.stdin.read()"
USE_S3 = """
import boto3, datetime, json, sys
session = boto3.Session()
s3 = session.client("s3")
credentials = session.get_credentials()
for _ in sys.stdin:
    s3.put_object(Bucket="state", Key="boto3", Body=b"a")
    seconds = (credentials._expiry_time - datetime.datetime.now(datetime.UTC)).total_seconds()
    print(json.dumps([credentials.method, credentials._access_key, seconds]), flush=True)
"""
BACKEND = """
terraform {
  backend "s3" {
    bucket                      = "state"
    key                         = "shop.tfstate"
    use_path_style              = true
    skip_credentials_validation = true
    skip_requesting_account_id  = true
  }
}
resource "terraform_data" "a" {}
"""


class Site:
    """A cluster with an audit file, whose clients use one standby."""

    def __init__(self, cluster, directory) -> None:
        self.cluster, self.directory, self.node = cluster, directory, cluster.standbys()[0]
        self.write("sys/audit/file", type="file", options={"file_path": str(directory / "audit.log")})

    def write(self, path: str, **fields):
        return self.cluster.root(self.node, "PUT", path, fields)

    def create_token(self, rules: str) -> str:
        name = f"policy{abs(hash(rules))}"
        self.write(f"sys/policies/acl/{name}", policy=rules)
        self.write(f"auth/token/roles/{name}", allowed_entity_aliases=name, allowed_policies=name)
        return self.write(f"auth/token/create/{name}", entity_alias=name, policies=[name]).body["auth"]["client_token"]

    def count_leases(self, path: str) -> int:
        reply = self.node.request("LIST", f"sys/leases/lookup/{path}", token=self.cluster.token)
        assert reply.status in {200, 404}, reply
        return len(reply.data["keys"]) if reply.status == 200 else 0

    def count_audited(self, text: str) -> int:
        entries = read_audit_entries(self.directory / "audit.log")
        return sum(entry["type"] == "request" and text in str(entry["request"].get("headers")) for entry in entries)

    @contextmanager
    def fail_over(self):
        """Kill the active node, run the block during the election, and bring the node back."""
        if self.cluster.leader() is self.node:
            self.cluster.activate(self.cluster.standbys()[0])
        leader = self.cluster.leader()
        self.cluster.kill(leader)
        yield
        self.cluster.leader()
        self.cluster.start(leader)
        self.cluster.unseal(leader)

    @contextmanager
    def run(self, token: str, flag: str, program: str, environment):
        """Start a Python program with `run`, which must exit with 0 when its input ends."""
        environment = {**environment, "VAULT_ADDR": self.node.address, "VAULT_TOKEN": token}
        command = [BINARY, "run", flag, "--", sys.executable, "-c", program]
        with subprocess.Popen(
            command, env=environment, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True
        ) as run:
            yield run
        assert run.returncode == 0

    @contextmanager
    def run_broker(self, token: str, source, environment=None):
        """Yield a function that sends a GET as the program of `run -broker` would."""
        with self.run(token, f"-broker={source}", PRINT_ENVIRONMENT, environment or {}) as run:
            variables = json.loads(run.stdout.readline())

            def get(url: str) -> requests.Response:
                with requests.Session() as session:
                    session.trust_env = False
                    proxies = {"https": variables["HTTPS_PROXY"]}
                    return session.get(url, proxies=proxies, verify=variables["SSL_CERT_FILE"], timeout=60)

            yield get


def get_after_election(get, url: str) -> requests.Response:
    """Repeat a request while it gets the broker's 503: on a busy machine, an election outlasts its timeout."""
    return wait_for(lambda: (reply := get(url)).headers.get("X-Broker-Error") != "server_unavailable" and [reply])[0]


@pytest.fixture(scope="module")
def site(tmp_path_factory):
    directory = tmp_path_factory.mktemp("audit")
    with running_cluster(tmp_path_factory.mktemp("cluster"), extra=f'audit_file_dirs = ["{directory}"]') as cluster:
        yield Site(cluster, directory)


@pytest.fixture(scope="module")
def s3():
    with minio.running_minio() as address, pytest.MonkeyPatch.context() as patch:
        patch.setenv("AWS_EC2_METADATA_DISABLED", "true")
        client = boto3.Session(minio.ACCESS_KEY, minio.SECRET_KEY).client("s3", "us-east-1", endpoint_url=address)
        client.create_bucket(Bucket="state")
        yield client
        client.close()


@pytest.fixture
def aws_environment(s3, tmp_path):
    """The environment of a user who has other AWS credentials everywhere, none of which MinIO accepts."""
    (tmp_path / ".aws").mkdir()
    keys = "aws_access_key_id = old\naws_secret_access_key = old\n"
    (tmp_path / ".aws/credentials").write_text(f"[default]\n{keys}[old]\n{keys}")
    (tmp_path / ".aws/config").write_text(f"[default]\n{keys}")
    inherited = dict.fromkeys(("AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY", "AWS_PROFILE"), "old")
    with create_offline_environment() as offline:
        yield {**offline, **inherited, "HOME": str(tmp_path), "AWS_ENDPOINT_URL": s3.meta.endpoint_url}


@pytest.fixture(scope="module")
def consul(site):
    with running_consul() as consul:
        consul.create_token("readers", 'key_prefix "shop/" { policy = "read" }')
        consul.call("PUT", "kv/shop/a", 1)
        site.write("sys/mounts/consul", type="consul")
        site.write("consul/config/access", address=consul.address.removeprefix("http://"), token=ADMIN_TOKEN)
        (site.directory / "consul.pem").write_text(consul.ca_pem)
        yield consul


def describe_consul_service(site, consul, role: str) -> str:
    site.write(f"consul/roles/{role}", consul_policies="readers", ttl="1h")
    return f'service "{role}" {{ host = "localhost:{consul.tls_port}" secret = "consul/creds/{role}" field = "token" }}'


def test_documented_commands_keep_terraforms_state_in_minio(s3, aws_environment, tmp_path):
    (tmp_path / "main.tf").write_text(BACKEND)
    keys = f"access_key={minio.ACCESS_KEY} secret_key={minio.SECRET_KEY} sts_endpoint={s3.meta.endpoint_url}"
    configure = find_step(PAGE, "secrets enable aws").substitute({"access_key=AKIA... secret_key=...": keys})
    log_in = Step("export VAULT_TOKEN=$(strongroom token create -field=token -policy=deploy)\n")
    program = f"sh -c 'terraform init && terraform apply -auto-approve && {sys.executable} -c \"$USE_S3\" < main.tf'"
    apply = find_step(PAGE, "terraform apply").substitute({"terraform apply": program})
    count = Step("VAULT_TOKEN=root strongroom list sys/leases/lookup/aws/sts/deploy | tail -n +3 | wc -l\n", "1")
    path = os.pathsep.join([str(BINARY.parent), str(find_program("vault", "terraform").parent), os.defpath])
    environment = {**configure_terraform(tmp_path), **aws_environment, "PATH": path, "USE_S3": USE_S3}
    outputs = run_on_dev_server([configure, log_in, apply, count], tmp_path, environment)
    assert "WARNING" not in outputs[2]
    assert {entry["Key"] for entry in s3.list_objects_v2(Bucket="state")["Contents"]} == {"shop.tfstate", "boto3"}


def test_running_boto3_never_holds_an_expired_key(site, s3, aws_environment):
    site.write("sys/mounts/aws", type="aws", config={"max_lease_ttl": "45s"})  # STS itself grants at least 15 minutes
    endpoint = s3.meta.endpoint_url
    site.write("aws/config/root", access_key=minio.ACCESS_KEY, secret_key=minio.SECRET_KEY, sts_endpoint=endpoint)
    site.write("aws/roles/app", credential_type="assumed_role", role_arns="arn:aws:iam::123456789012:role/app")
    token = site.create_token('path "aws/sts/app" { capabilities = ["read"] }')
    with site.run(token, "-aws=aws/sts/app", USE_S3, {**aws_environment, "AWS_DEFAULT_REGION": "us-east-1"}) as run:

        def use_s3() -> str:
            print(file=run.stdin, flush=True)
            method, key, seconds = json.loads(run.stdout.readline())
            assert (method, seconds > 0) == ("container-role", True)
            return key

        keys = {use_s3()}
        with site.fail_over():
            keys.add(use_s3())
        deadline = time.monotonic() + 50
        while time.monotonic() < deadline:
            keys.add(use_s3())
            time.sleep(0.5)
    assert 2 <= len(keys) <= 4
    assert site.count_audited("run -aws=aws/sts/app") > len(keys)


def test_consul_requests_share_one_lease_that_is_replaced_after_its_revocation(site, consul, tmp_path):
    (tmp_path / "broker.hcl").write_text(f"broker {{ {describe_consul_service(site, consul, 'local')} }}")
    token = site.create_token('path "consul/creds/local" { capabilities = ["read"] }')
    url = f"https://localhost:{consul.tls_port}/v1/kv/shop/a"
    token_count = len(consul.call("GET", "acl/tokens")[1])
    with site.run_broker(token, tmp_path / "broker.hcl", {"SSL_CERT_FILE": f"{site.directory}/consul.pem"}) as get:
        with site.fail_over(), ThreadPoolExecutor(12) as pool:
            assert set(pool.map(lambda _: get_after_election(get, url).status_code, range(12))) == {200}
        assert site.count_leases("consul/creds/local") == 1
        site.write("sys/leases/revoke-prefix/consul/creds/local", sync=True)
        assert get(url).status_code == 403
        wait_for(lambda: get(url).status_code == 200, seconds=20)
    wait_for(lambda: len(consul.call("GET", "acl/tokens")[1]) == token_count, seconds=20)


def test_shared_broker_serves_a_caller_who_cannot_read_the_source(site, consul, tmp_path):
    app = Application(site.node.address, site.cluster.token, tmp_path)
    app.write(f"sys/policies/acl/{app.name}", policy='path "consul/creds/shared" { capabilities = ["read"] }')
    token = site.create_token('path "broker/shared" { capabilities = ["read"] }')
    assert site.node.request("GET", "consul/creds/shared", token=token).status == 403
    address = f"127.0.0.1:{free_port()}"
    service = describe_consul_service(site, consul, "shared")
    config = app.configure(
        app.auto_auth(), f'broker {{ address = "{address}" ca_key_file = "{tmp_path}/ca.key" {service} }}'
    )
    url = f"https://localhost:{consul.tls_port}/v1/kv/shop/a"
    with agent_process(config, command="proxy", SSL_CERT_FILE=f"{site.directory}/consul.pem") as proxy:
        proxy.wait_for(lambda: "logged in" in proxy.log)
        with site.run_broker(token, f"http://{address}") as get:
            with ThreadPoolExecutor(12) as pool:
                assert set(pool.map(lambda _: get_after_election(get, url).status_code, range(12))) == {200}
            with site.fail_over():
                assert get_after_election(get, url).status_code == 200
            assert site.count_leases("consul/creds/shared") == 1
        proxy.process.terminate()
        assert proxy.wait() == 0
    wait_for(lambda: not site.count_leases("consul/creds/shared"), seconds=20)


async def test_identity_tokens_serve_masked_and_audited_requests_until_a_revocation(site, tmp_path):
    site.write("identity/oidc/key/app", allowed_client_ids="*")
    site.write("identity/oidc/role/app", key="app", ttl="10s")
    token = site.create_token('path "identity/oidc/token/app" { capabilities = ["read"] }')
    ca, ca_file = create_ca(tmp_path)

    async def echo_valid_token(request, writer):
        bearer = request.get_all("authorization")[0].removeprefix("Bearer ")
        is_valid = json.loads(base64.urlsafe_b64decode(bearer.split(".")[1] + "=="))["exp"] > time.time()
        writer.write(build_response(bearer.encode(), status="200 OK" if is_valid else "401 Expired"))

    def send_requests(url: str) -> None:
        with site.run_broker(token, tmp_path / "broker.hcl", {"SSL_CERT_FILE": str(ca_file)}) as get:
            deadline = time.monotonic() + 25
            replies = []
            while time.monotonic() < deadline:
                replies.append(get(f"{url}/steady"))
                time.sleep(0.25)
            wait_for(lambda: site.count_audited("/steady") == len(replies))
            with site.fail_over():
                replies.append(get_after_election(get, url))
            assert {(reply.status_code, reply.text.strip("*")) for reply in replies} == {(200, "")}
            site.write("auth/token/revoke", token=token)
            assert get(url).headers["X-Broker-Error"] == "secret_denied"

    async with FakeAPI(create_server_context(write_server_identity(ca, tmp_path / "api.pem", "localhost"))) as api:
        api.response = echo_valid_token
        service = f'host = "localhost:{api.port}" secret = "identity/oidc/token/app" field = "token"'
        (tmp_path / "broker.hcl").write_text(f'broker {{ service "api" {{ {service} }} }}')
        await asyncio.to_thread(send_requests, f"https://localhost:{api.port}")
    assert 3 <= len({request.get_all("authorization")[0] for request in api.requests}) <= 6
