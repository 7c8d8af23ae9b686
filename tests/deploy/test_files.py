"""The configurations in `deploy/` are valid for this version, and the files that they reference exist."""

import json
import re
import subprocess
from contextlib import closing
from ipaddress import ip_address, ip_network
from pathlib import Path

import pytest
import yaml
from support.harness.clusters.cluster import Cluster
from support.servers.conda import find_program
from support.servers.debian import package
from support.servers.helm.release import CHART

from strongroom_node.config.load import merge_sources
from strongroom_node.config.sources import ConfigSource, parse_source
from strongroom_node.config.telemetry import build_metrics_settings
from strongroom_node.http.server.acceptor import PENDING_CONNECTIONS_DIVISOR
from strongroom_node.http.settings import CONNECTIONS_MAX
from strongroom_node.telemetry.metrics import Metrics

DEPLOY = Path(__file__).resolve().parents[2] / "deploy"
COMPOSE = DEPLOY / "compose"
INITIALIZE = COMPOSE / "config/initialize.hcl"


def read(file):
    return yaml.safe_load((DEPLOY / file).read_text())


def helm(name):
    """Return the configuration with a name in place of each template expression, and without the loop."""
    ha = read(f"helm/values-{name}.yml")["server"]["ha"]
    return re.sub(r"\{\{.*?\}\}", "vault", re.sub(r"\{\{-.*", "", ha.get("raft", ha)["config"]))


def service(name, file="postgresql"):
    return read(f"compose/{file}.yml")["services"][name]


CONFIGURATIONS = {
    "compose/raft": (COMPOSE / "config/node.hcl").read_text,
    "compose/postgresql": lambda: service("one")["environment"]["VAULT_LOCAL_CONFIG"],
    "compose/mysql": lambda: service("one", "mysql")["environment"]["VAULT_LOCAL_CONFIG"],
    "helm/raft": lambda: helm("raft"),
    "helm/postgresql": lambda: helm("postgresql"),
}


@pytest.mark.parametrize("name", CONFIGURATIONS)
def test_shipped_configuration_has_no_unexpected_warning(name):
    """The only expected warning is the documented one: a listener inside a container network has no TLS."""
    texts = [CONFIGURATIONS[name](), *([INITIALIZE.read_text()] if name.startswith("compose") else [])]
    sources = [ConfigSource(name, parse_source(name, text)) for text in texts]
    addresses = {"VAULT_API_ADDR": "http://one:8200", "VAULT_CLUSTER_ADDR": "https://one:8201"}
    loaded = merge_sources(sources, {**addresses, "VAULT_PG_CONNECTION_URL": "postgres://vault@database/vault"})
    assert [str(notice) for notice in loaded.notices if "TLS disabled" not in str(notice)] == []
    assert [request.name for request in loaded.config.initialize] == ["policy", "method", "user", "quota"]
    (device,) = loaded.config.audit_devices
    options = device.sink_options
    assert options["file_path"] == "stdout" or options.keys() >= {"max_bytes", "max_duration", "max_files"}
    assert loaded.config.ui
    assert loaded.config.enable_unauthenticated_access == ()
    assert loaded.config.telemetry.disable_hostname or name in {"compose/postgresql", "compose/mysql"}


@pytest.mark.parametrize("name", [*CONFIGURATIONS, "systemd/server.hcl"])
def test_shipped_configuration_exports_no_policy_name_without_a_token(name):
    text = CONFIGURATIONS.get(name, (DEPLOY / name).read_text)()
    variables = {"VAULT_CLUSTER_ADDR": "https://one:8201", "VAULT_PG_CONNECTION_URL": "postgres://vault@database/vault"}
    config = merge_sources([ConfigSource(name, parse_source(name, text))], variables).config
    metrics = Metrics(build_metrics_settings(config.telemetry, "one"))
    metrics.gauge("token.count.by_policy", 1, namespace="root", policy="payroll")
    is_public = any(listener.telemetry.unauthenticated_metrics_access for listener in config.listeners)
    assert (b"payroll" in metrics.render("").body) != is_public


@pytest.mark.parametrize("name", ["raft", "postgresql"])
def test_helm_recovery_values_add_a_second_seal_and_retain_the_volumes(name):
    texts = [helm(name), (DEPLOY / "helm/recovery.hcl").read_text()]
    variables = {"VAULT_API_ADDR": "http://one:8200", "VAULT_CLUSTER_ADDR": "https://one:8201"}
    variables["VAULT_PG_CONNECTION_URL"] = "postgres://vault@database/vault"
    loaded = merge_sources([ConfigSource(name, parse_source(name, text)) for text in texts], variables)
    assert ([seal.effective_name for seal in loaded.config.seals], list(loaded.notices)) == (["static", "kms"], [])
    volumes = read("helm/values-recovery.yml")["server"]["extraVolumes"]  # Helm replaces a list instead of merging it
    assert volumes[:-1] == read(f"helm/values-{name}.yml")["server"]["extraVolumes"]


@pytest.mark.parametrize("name", ["raft", "postgresql", "mysql"])
def test_compose_files_reference_existing_files_volumes_and_services(name):
    whole = read(f"compose/{name}.yml")
    for each in whole["services"].values():
        for volume in each.get("volumes", ()):
            source = volume.partition(":")[0]
            assert (COMPOSE / source).is_file() if source.startswith(".") else source in whole["volumes"], volume
        assert set(each.get("depends_on", ())) <= whole["services"].keys()
        if "build" in each:
            context = COMPOSE / each["build"]["context"]
            assert (context / each["build"]["dockerfile"]).is_file()
            assert each["environment"]["VAULT_API_ADDR"].startswith("http://")
            assert each["environment"].keys() >= {"SEAL_KEY", "ADMIN_PASSWORD"}
            assert any(volume.startswith("./config/initialize.hcl:") for volume in each["volumes"])


@pytest.mark.slow
@pytest.mark.parametrize("name", ["compose/raft", "helm/raft", "helm/postgresql"])
def test_shipped_initialize_stanzas_set_up_an_audit_device_and_an_administrator(tmp_path, name):
    text = INITIALIZE.read_text() if name.startswith("compose") else CONFIGURATIONS[name]()
    stanzas = re.sub("/vault/(logs|audit)", str(tmp_path), text[text.index('seal "static"') :])
    environment = {"SEAL_KEY": "ab" * 32, "ADMIN_PASSWORD": "first"}
    with closing(Cluster(tmp_path, 1, seal="", extra=stanzas, environment=environment)) as cluster:
        cluster.start(cluster["n0"])
        login = cluster.leader().request("POST", "auth/userpass/login/admin", {"password": "first"})
        cluster.token = login.body["auth"]["client_token"]
        assert "main/" in cluster.root(cluster["n0"], "GET", "sys/audit").data


@pytest.mark.slow
def test_shipped_initialize_stanzas_do_not_change_an_existing_shamir_cluster(tmp_path):
    """The node asks for a seal migration, and the earlier configuration still works."""
    stanzas = INITIALIZE.read_text().replace("/vault/logs", str(tmp_path))
    with closing(Cluster(tmp_path, 1, seal="", plan=(1, 1), environment={"SEAL_KEY": "ab" * 32})) as cluster:
        (node,) = cluster
        cluster.bootstrap()
        cluster.stop(node)
        node.extra = stanzas
        cluster.start(node)
        assert node.request("GET", "sys/seal-status").body["migration"]
        assert "migrate" in node.request("PUT", "sys/unseal", {"key": cluster.shares[0]}).errors
        cluster.stop(node)
        node.extra = ""
        cluster.start(node)
        assert not node.request("PUT", "sys/unseal", {"key": cluster.shares[0]}).body["sealed"]
        assert "userpass/" not in cluster.root(cluster.leader(), "GET", "sys/auth").data


def assert_succeeds(command, **environment):
    done = subprocess.run(command, env=environment, check=False, capture_output=True, text=True, timeout=60)
    assert done.returncode == 0, done.stdout + done.stderr


@pytest.mark.slow
@pytest.mark.parametrize("name", ["raft", "postgresql", "mysql"])
def test_docker_compose_accepts_the_compose_files(name):
    compose = package("docker-compose")
    modules = {"PYTHONPATH": str(compose.path("/usr/lib/python3/dist-packages"))}
    modules["SEAL_KEY"] = "key"
    assert_succeeds(
        [compose.program, "--file", COMPOSE / f"{name}.yml", "config", "--quiet"], **compose.environment, **modules
    )


@pytest.mark.slow
def test_haproxy_accepts_the_compose_configuration():
    haproxy = package("haproxy")
    assert_succeeds([haproxy.program, "-c", "-f", COMPOSE / "config/haproxy.cfg"], **haproxy.environment)


@pytest.mark.parametrize("file", ["balancers/haproxy.cfg", "compose/config/haproxy.cfg"])
def test_haproxy_derives_its_connection_limit_from_the_file_limit(file):
    assert not re.search(r"(?m)^[^#\n]*maxconn", (DEPLOY / file).read_text())


@pytest.mark.parametrize("file", ["balancers/haproxy.cfg", "compose/config/haproxy.cfg"])
def test_haproxy_falls_back_to_the_same_servers_if_they_are_unhealthy(file):
    frontend, *backends = (DEPLOY / file).read_text().split("\nbackend ")
    assert "use_backend fallback if { nbsrv(nodes) eq 0 }" in frontend
    nodes, fallback = (re.findall(r"(?m)^ +server .*", backend) for backend in backends)
    assert nodes == fallback != []
    assert [re.findall(r"expect status (.*)", backend) for backend in backends] == [["200"], ["200,503"]]


@pytest.mark.parametrize("setting", ["inter", "timeout connect"])
def test_haproxy_gives_the_handshake_of_a_check_two_seconds(setting):
    (seconds,) = re.findall(rf" {setting} (\d+)s", (DEPLOY / "balancers/haproxy.cfg").read_text())
    assert int(seconds) >= 2


@pytest.mark.parametrize("setting", ["worker_connections", "worker_rlimit_nofile"])
def test_nginx_accepts_more_connections_than_five_nodes(setting):
    (limit,) = re.findall(rf"{setting} (\d+);", (DEPLOY / "balancers/nginx.conf").read_text())
    assert int(limit) // 2 > 5 * (CONNECTIONS_MAX + CONNECTIONS_MAX // PENDING_CONNECTIONS_DIVISOR)


def test_nodes_trust_the_proxy_protocol_from_the_balancer_address():
    address = service("balancer", "raft")["networks"]["cluster"]["ipv4_address"]
    assert f'proxy_protocol_authorized_addrs = ["{address}/32"]' in (COMPOSE / "config/node.hcl").read_text()


def test_no_node_can_get_the_balancer_address():
    address = ip_address(service("balancer", "raft")["networks"]["cluster"]["ipv4_address"])
    (pool,) = read("compose/raft.yml")["networks"]["cluster"]["ipam"]["config"]
    assert address in ip_network(pool["subnet"])
    assert address not in ip_network(pool["ip_range"])


def test_every_example_creates_recovery_keys_that_can_unseal():
    files = [*DEPLOY.rglob("*.hcl"), *DEPLOY.rglob("*.yml"), *(DEPLOY.parent / "docs").rglob("*.md")]
    pattern = re.compile(r"(?:recovery/init secret_shares|operator init -recovery-shares).*")
    examples = [example for file in files for example in pattern.findall(file.read_text())]
    assert len(examples) > 5
    assert [example for example in examples if not re.search("recovery_unseal=true|-recovery-unseal", example)] == []


@pytest.mark.slow
@pytest.mark.parametrize("name", ["raft", "postgresql"])
@pytest.mark.parametrize(("release", "replicas"), [("vault", 3), ("strongroom", 5)])
def test_helm_values_advertise_and_join_the_pods_of_any_release(name, release, replicas):
    command = [find_program("helm", "helm"), "template", release, CHART, f"--values={DEPLOY}/helm/values-{name}.yml"]
    output = subprocess.check_output([*command, f"--set=server.ha.replicas={replicas}"])
    manifests = {manifest["kind"]: manifest for manifest in yaml.safe_load_all(output) if manifest}
    spec = manifests["StatefulSet"]["spec"]
    pods = [f"{manifests['StatefulSet']['metadata']['name']}-{number}" for number in range(replicas)]
    addresses = [f"https://{pod}.{spec['serviceName']}:8200" for pod in pods]
    text = manifests["ConfigMap"]["data"]["extraconfig-from-values.hcl"].replace("HOSTNAME", pods[1])
    variables = {entry["name"]: entry.get("value") for entry in spec["template"]["spec"]["containers"][0]["env"]}
    environment = {"VAULT_API_ADDR": variables["VAULT_API_ADDR"], "VAULT_PG_CONNECTION_URL": "postgres://database"}
    assert merge_sources([ConfigSource(name, parse_source(name, text))], environment).config.api_addr == addresses[1]
    assert re.findall(r'leader_api_addr += "(.*)"', text) == (addresses if name == "raft" else [])


def test_containerfile_provides_the_required_files_and_directories():
    containerfile = (DEPLOY / "container/Containerfile").read_text()
    for source in re.findall(r"^COPY (?!--from)(.+) \S+$", containerfile, re.MULTILINE):
        for file in source.split():
            assert (DEPLOY.parent / file).exists(), file
    assert json.loads(re.search(r"^ENTRYPOINT (.+)$", containerfile, re.MULTILINE)[1]) == ["docker-entrypoint.sh"]
    for folder in ("/vault/config", "/vault/data", "/vault/audit", "/vault/logs"):
        assert folder in containerfile
