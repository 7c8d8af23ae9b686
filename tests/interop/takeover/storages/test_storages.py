"""Storages that a real server has written: read directly, or after the manual's `vault operator migrate`."""

import json
import re
import subprocess
from contextlib import ExitStack
from pathlib import Path

import pytest
from support.harness.polling import wait_for
from support.servers.buckets.seaweedfs import ACCESS_KEY, READER_ACCESS_KEY, SECRET_KEY, running_s3
from support.servers.conda import find_program
from support.servers.moto import REGION, running_moto
from support.servers.real_services import ADMIN_TOKEN, request_json, running_consul, running_program
from support.servers.server import BINARY, free_port
from support.takeover.servers import Source, retry

pytestmark = [pytest.mark.interop, pytest.mark.slow]

REFERENCE = Path(__file__).parents[4] / "docs/reference/takeover.md"
SECRETS = {"a%20b/%C3%BC": "x" * 300_000, "100%25+%23%3F%2A": "special", **{f"n/{n}": str(n) * 99 for n in range(150)}}


@pytest.fixture
def stack():
    with ExitStack() as stack:
        yield stack


def start_source(tmp_path, stack, storage, name="vault_other", **stanzas):
    source = Source(name, tmp_path, stack, storage=storage, **stanzas)
    source.post("sys/mounts/kv", type="kv")
    retry(lambda: source.post("kv/deleted", value="x") is not None)
    for path, value in SECRETS.items():
        source.post(f"kv/{path}", value=value)
    source.delete("kv/deleted")
    return source


def assert_converted(server):
    assert {path: server.get(f"kv/{path}")["value"] for path in SECRETS} == SECRETS
    assert (server.get("kv/deleted"), server.list_omitted("")) == (None, {})


def run_plan(source):
    command = [BINARY, "operator", "takeover", "-format=json", "-config=plan.hcl", "-from-config=old.hcl"]
    (source.directory / "plan.hcl").write_text(
        'storage "file" { path = "plan" }\nlistener "tcp" { tls_disable = true }'
    )
    options = {"env": source.environment, "cwd": source.directory, "capture_output": True, "text": True}
    return subprocess.run(command, input="\n".join(source.keys[:2]), check=False, **options)


@pytest.mark.parametrize("name", ["vault_other", "openbao_other"])
def test_raft_directory_is_read_once_its_server_has_stopped(tmp_path, stack, name):
    source = start_source(tmp_path, stack, f'storage "raft" {{ path = "{tmp_path}/old" }}', name)
    assert "vault.db is in use" in run_plan(source).stderr
    earlier_state = (tmp_path / "old/vault.db").read_bytes()
    source.post("kv/late", value="x")
    server = source.take_over()
    assert_converted(server)
    assert (server.get("kv/late"), server.report["source"]["raft_index"] > len(SECRETS)) == ({"value": "x"}, True)
    (tmp_path / "old/vault.db").write_bytes(earlier_state)
    (omission,) = json.loads(run_plan(source).stdout)["omitted"]
    assert (omission["path"], "has not applied" in omission["reason"]) == ("sys/storage/raft", True)


def test_s3_storage_is_read_with_a_key_that_cannot_write(tmp_path, stack):
    s3 = stack.enter_context(running_s3())
    bucket = s3.create_bucket()
    s3.call("put_object", Bucket=bucket, Key="team/vault-other/core/keyring", Body=b"x")
    settings = f'endpoint = "{s3.address}"\nbucket = "{bucket}"\npath = "team/vault"\ns3_force_path_style = true'
    keys = f'access_key = "{ACCESS_KEY}"\nsecret_key = "{SECRET_KEY}"'
    source = start_source(tmp_path, stack, f'storage "s3" {{\n{settings}\n{keys}\n}}')
    source.freeze()
    config = (tmp_path / "old.hcl").read_text().replace(f'"{ACCESS_KEY}"', f'"{READER_ACCESS_KEY}"')
    config = config.replace(s3.address, s3.tls_address)
    source.environment["AWS_CA_BUNDLE"] = str(s3.ca_file)
    (tmp_path / "old.hcl").write_text(config.replace(SECRET_KEY, "wrong-secret"))
    error = run_plan(source).stderr
    assert ("credentials are wrong" in error, "wrong-secret" in error) == (True, False), error
    (tmp_path / "old.hcl").write_text(config)
    assert_converted(source.take_over())


def start_dynamodb(_tmp_path, stack):
    moto = stack.enter_context(running_moto())
    return f'endpoint = "{moto.address}"\nregion = "{REGION}"\naccess_key = "AKIAIOSFODNN7EXAMPLE"\nsecret_key = "x"'


def start_etcd(tmp_path, stack):
    clients, peers = (f"http://127.0.0.1:{free_port()}" for _ in range(2))
    flags = f"""--data-dir=etcd --unsafe-no-fsync --listen-client-urls={clients} --advertise-client-urls={clients}
        --listen-peer-urls={peers} --initial-advertise-peer-urls={peers} --initial-cluster=default={peers}"""
    command = [find_program("services", "etcd"), *flags.split()]
    stack.enter_context(running_program(command, tmp_path, lambda: request_json("GET", f"{clients}/health")[0] == 200))
    return f'address = "{clients}"\netcd_api = "v3"'


@pytest.mark.parametrize(("kind", "start"), [("dynamodb", start_dynamodb), ("etcd", start_etcd)])
def test_manuals_commands_copy_another_storage(tmp_path, stack, kind, start):
    settings = start(tmp_path, stack)
    source = start_source(tmp_path, stack, f'storage "{kind}" {{\n{settings}\n}}')
    source.freeze()
    (script,) = re.findall(r"```sh\n(mkdir copy.+?)```", REFERENCE.read_text(), re.DOTALL)
    (tmp_path / "server.hcl").write_text('storage "file" { path = "new" }\nlistener "tcp" { tls_disable = true }')
    source.environment["PATH"] = f"{source.program.parent}:{BINARY.parent}:{source.environment['PATH']}"
    command = ["sh", "-ec", script.replace("TYPE", kind).replace("SETTINGS", f"\n{settings}\n")]
    options = {"env": source.environment, "cwd": tmp_path, "capture_output": True, "text": True}
    result = subprocess.run(command, input="\n".join(source.keys[:2]), check=False, **options)
    assert (result.returncode, f"{len(SECRETS)} secrets" in result.stdout) == (2, True), result.stderr
    (tmp_path / "old.hcl").write_text(f'storage "raft" {{ path = "{tmp_path}/copy" }}')
    assert_converted(source.take_over())


def run_in_directory(source, *command):
    options = {"env": source.environment, "cwd": source.directory, "capture_output": True, "text": True}
    return subprocess.run(command, input="\n".join(source.keys[:2]), check=False, **options)


def assert_advised_command_plans_the_takeover(source, advice):
    (source.directory / "NEW.hcl").write_text(
        'storage "raft" { path = "plan" }\ncluster_addr = "https://127.0.0.1:8201"\nlistener "tcp" { tls_disable = true }'
    )
    arguments = re.search('"strongroom (.+?)"', advice)[1].replace("OLD.hcl", "old.hcl").split()
    result = run_in_directory(source, BINARY, *arguments)
    assert (result.returncode, f"{len(SECRETS)} secrets" in result.stdout) == (2, True), result.stderr


def test_advice_for_consul_storage_carries_the_data_and_the_active_service(tmp_path, stack):
    consul = stack.enter_context(running_consul())
    settings = f'{{\naddress = "{consul.address.removeprefix("http://")}"\ntoken = "{ADMIN_TOKEN}"\n}}'
    source = start_source(tmp_path, stack, f'storage "consul" {settings}')

    def list_active():
        return consul.call("GET", "health/service/vault?passing&tag=active")[1]

    wait_for(list_active)
    source.freeze()
    wait_for(lambda: not list_active())
    advice = run_in_directory(source, BINARY, "server", "-config=old.hcl").stderr
    assert_advised_command_plans_the_takeover(source, advice)
    registration = re.search(r'add (\w+ "consul")', advice)[1]
    assert_converted(source.take_over(f'storage "raft" {{ path = "{tmp_path}/new" }}\n{registration} {settings}'))
    wait_for(list_active)


def test_advice_for_dynamodb_storage_works_with_auto_unseal(tmp_path, stack):
    moto = stack.enter_context(running_moto())
    settings = (
        f'endpoint = "{moto.address}"\nregion = "{REGION}"\naccess_key = "AKIAIOSFODNN7EXAMPLE"\nsecret_key = "x"'
    )
    seal = f'seal "awskms" {{\n{settings}\nkms_key_id = "{moto.make_key()}"\n}}'
    source = start_source(tmp_path, stack, f'storage "dynamodb" {{\n{settings}\n}}', seal=seal)
    source.freeze()
    advice = run_in_directory(source, BINARY, "server", "-config=old.hcl").stderr
    copy = f'"raft" {{ path = "{tmp_path}/copy" }}'
    (tmp_path / "copy").mkdir()
    (tmp_path / "migrate.hcl").write_text(
        f'storage_source "dynamodb" {{\n{settings}\n}}\nstorage_destination {copy}\ncluster_addr = "https://127.0.0.1:8201"'
    )
    arguments = re.search('"vault (.+?)"', advice)[1].split()
    assert run_in_directory(source, source.program, *arguments, "-config=migrate.hcl").returncode == 0
    (tmp_path / "old.hcl").write_text(f"storage {copy}\n{seal}")
    assert_advised_command_plans_the_takeover(source, advice)
    assert_converted(source.take_over())
