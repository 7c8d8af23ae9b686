"""`operator diagnose` reports injected faults, each with its remedy."""

import io
import json
import socket
import time
from pathlib import Path

import pytest
from cryptography import x509
from support.samples.certificates import DAY, SERVER, SampleCA
from support.samples.seal_sets import format_static_seals
from support.servers.server import free_port

from strongroom_node.cli.main import run
from strongroom_node.cli.streams import Streams
from strongroom_node.server.diagnosis import diagnose
from strongroom_node.server.diagnosis.machine import check_readability, find_file_system_type
from strongroom_node.storages.raft_settings import DATA_OWNER_FILE

AUTOMATIC_RENEWAL_ADVICE = "Start the server and unseal it: it requests a new one automatically."

PASSING = {"success", "info"}


class Installation:
    """A directory with a correct configuration, into which a test can inject a fault."""

    def __init__(self, directory):
        self.directory, self.port, self.cluster_port = directory, free_port(), free_port()
        self.issue(days=90)
        self.listener = ""
        self.storage = ""
        self.rest = (
            f'api_addr = "https://localhost:{self.port}"\ncluster_addr = "https://localhost:{self.cluster_port}"\n'
        )

    def issue(self, days, name="localhost", start_days=0):
        ca = SampleCA(now=time.time() + start_days * DAY.total_seconds() - 60, days=400)
        issued = ca.issue(name, names=[x509.DNSName(name)], usages=(SERVER,), days=days)
        (self.directory / "crt.pem").write_text(issued.pem)
        (self.directory / "key.pem").write_text(issued.key_pem)

    def diagnose(self, **environment):
        file = self.directory / "server.hcl"
        file.write_text(f"""
storage "raft" {{
  path = "{self.directory}/data"
  {self.storage}
}}
listener "tcp" {{
  address         = "127.0.0.1:{self.port}"
  cluster_address = "127.0.0.1:{self.cluster_port}"
  tls_cert_file   = "{self.directory}/crt.pem"
  tls_key_file    = "{self.directory}/key.pem"
  {self.listener}
}}
{self.rest}
""")
        return diagnose([str(file)], environment, ["machine", "updates"])


@pytest.fixture
def installation(tmp_path):
    return Installation(tmp_path)


def misspell_setting(installation):
    installation.listener = "tls_min_versoin = 1"


def break_syntax(installation):
    installation.rest = "api_addr = "


def expire_certificate(installation):
    installation.issue(days=-1)


def expire_certificate_soon(installation):
    installation.issue(days=5)


def postdate_certificate(installation):
    installation.issue(days=9, start_days=3)


def issue_for_another_name(installation):
    installation.issue(days=90, name="vault.example.com")


def mismatch_key(installation):
    key = (installation.directory / "key.pem").read_text()
    installation.issue(days=90)
    (installation.directory / "key.pem").write_text(key)


def put_file_in_place_of_directory(installation):
    (installation.directory / "data").write_text("")


def advertise_wildcard_address(installation):
    installation.rest = installation.rest.replace("https://localhost", "https://0.0.0.0", 1)


def use_data_of_another_node(installation):
    installation.storage = 'node_id = "two"'
    (installation.directory / "data").mkdir()
    (installation.directory / "data" / DATA_OWNER_FILE).write_text("one")
    (installation.directory / "data/ballot").touch()


def use_missing_log_directory(installation):
    installation.rest += f'log_file = "{installation.directory}/nowhere/server.log"\n'


def join_unreachable_member(installation):
    installation.storage = f'retry_join {{ leader_api_addr = "http://127.0.0.1:{free_port()}" }}'


def break_seal(installation):
    installation.rest += f'seal "transit" {{ address = "http://127.0.0.1:{free_port()}" token = "hvs.x" key_name = "k" mount_path = "transit/" disable_renewal = "true" }}\n'


@pytest.mark.parametrize(
    ("inject_fault", "status", "about", "text", "repair"),
    [
        (misspell_setting, "failure", "configuration", "did you mean tls_min_version?", "Correct"),
        (break_syntax, "failure", "configuration", "server.hcl:1", "Correct"),
        (expire_certificate, "failure", "listener", "the certificate expired on", "SIGHUP"),
        (expire_certificate_soon, "warning", "listener", "the certificate expires on", "SIGHUP"),
        (postdate_certificate, "failure", "listener", "the certificate is not valid before", "clock"),
        (issue_for_another_name, "warning", "listener", "is not valid for localhost", "api_addr"),
        (mismatch_key, "failure", "listener", "does not match the certificate", "certificate and key"),
        (put_file_in_place_of_directory, "failure", "storage", "is a file, not a directory", "another path"),
        (use_data_of_another_node, "failure", "storage", 'contains the data of node "one"', "another node"),
        (advertise_wildcard_address, "warning", "address", "which clients cannot connect to", "Set api_addr"),
        (use_missing_log_directory, "failure", "log", "nowhere does not exist", "install -d"),
        (join_unreachable_member, "warning", "member", "Connection refused", "Start that node"),
        (break_seal, "failure", "seal", '"transit" failed its health check', "its KMS"),
    ],
)
def test_injected_fault_is_reported_with_its_remedy(installation, inject_fault, status, about, text, repair):
    inject_fault(installation)
    findings = [
        finding for finding in installation.diagnose() if finding.status not in PASSING and text in finding.text
    ]
    assert [(finding.status, finding.about.split()[0]) for finding in findings] == [(status, about)], findings
    assert repair in findings[0].repair


def test_one_seal_is_noted_and_a_failure_beside_a_working_seal_is_only_a_warning(installation):
    def list_seal_findings():
        return [(finding.status, finding.text) for finding in installation.diagnose() if finding.about == "seal"]

    installation.rest += format_static_seals("main")
    ((status, text),) = list_seal_findings()
    assert (status, "depend on this one key" in text) == ("info", True)
    break_seal(installation)
    ((status, text),) = list_seal_findings()
    assert (status, text.startswith('"transit" failed')) == ("warning", True)


def test_unreadable_data_file_is_reported_with_a_chown_command(tmp_path):
    for name in ("journal/1.log", "lost+found/x", "store/data.mdb"):
        (tmp_path / name).parent.mkdir()
        (tmp_path / name).touch()
    assert check_readability(tmp_path) is None
    assert check_readability(tmp_path, lambda path: path.name != "lost+found") is None
    finding = check_readability(tmp_path, lambda path: path.name != "data.mdb")
    assert f"{tmp_path}/store/data.mdb cannot be read" in finding.text
    assert finding.repair.endswith(f"chown -R USER_OF_THE_SERVER {tmp_path}")


def test_unreachable_database_is_reported_without_its_password(installation):
    port = free_port()
    url = f"postgres://vault:hunter2@127.0.0.1:{port}/vault"
    installation.diagnose()
    file = installation.directory / "server.hcl"
    text = file.read_text().replace('storage "raft" {', f'storage "postgresql" {{ connection_url = "{url}"')
    file.write_text(text)
    (failure,) = [
        finding for finding in diagnose([str(file)], {}, ["machine", "updates"]) if finding.status == "failure"
    ]
    assert (failure.about, "grants.sql" in failure.repair) == ("database", True)
    assert str(port) in failure.text
    assert "hunter2" not in str(failure)


def test_address_in_use_is_only_a_warning(installation):
    with socket.create_server(("127.0.0.1", installation.port)):
        (warning,) = [finding for finding in installation.diagnose() if finding.status not in PASSING]
    assert (warning.about, warning.status) == (f"listener 127.0.0.1:{installation.port}", "warning")
    assert f"ss -ltnp 'sport = :{installation.port}'" in warning.repair


@pytest.mark.parametrize("days", [None, 0, 5, 90, -1])
def test_automatically_renewed_certificate_is_reported_only_once_expired(installation, days):
    """`days` is None for a missing file, and 0 for a corrupt one."""
    if days:
        installation.issue(days=days)
    installation.diagnose()
    file, pem_file = (
        installation.directory / "server.hcl",
        installation.directory / "data" / f"listener-127.0.0.1-{installation.port}.pem",
    )
    pem_file.parent.mkdir()
    if days is not None:
        pair = "".join((installation.directory / name).read_text() for name in ("key.pem", "crt.pem"))
        pem_file.write_text(pair if days else "?")
    text = file.read_text().replace(
        f'tls_key_file    = "{installation.directory}/key.pem"', 'tls_pki_names = ["localhost"]'
    )
    file.write_text(
        text.replace(f'tls_cert_file   = "{installation.directory}/crt.pem"', 'tls_pki_path = "pki/sign/node"')
    )
    findings = [
        finding for finding in diagnose([str(file)], {}, ["machine", "updates"]) if finding.status not in PASSING
    ]
    assert [finding.repair for finding in findings] == ([] if days != -1 else [AUTOMATIC_RENEWAL_ADVICE])


def test_correct_configuration_passes_and_is_not_modified(installation):
    before = sorted(installation.directory.iterdir())
    assert {finding.status for finding in installation.diagnose()} <= PASSING
    assert set(installation.directory.iterdir()) - set(before) == {installation.directory / "server.hcl"}


def test_diagnose_command_prints_remedies_and_exits_with_the_worst_status(installation):
    installation.diagnose()

    def run_diagnose(*words):
        out = io.StringIO()
        arguments = [
            "operator",
            "diagnose",
            f"-config={installation.directory}/server.hcl",
            "-skip=machine",
            "-skip=updates",
            *words,
        ]
        return run(arguments, {}, Streams(io.BytesIO(), out, out), "vault"), out.getvalue()

    assert run_diagnose()[0] == 0
    assert 'Ignoring unknown check "clocks"' in run_diagnose("-skip=clocks")[1]
    expire_certificate_soon(installation)
    assert run_diagnose()[0] == 2
    expire_certificate(installation)
    status, text = run_diagnose()
    assert status == 1
    assert f"\n              Renew {installation.directory}/crt.pem" in text
    status, text = run_diagnose("-format=json")
    assert status == 1
    findings = json.loads(text)
    assert [finding["about"] for finding in findings if finding["status"] == "failure"] == [
        f"listener 127.0.0.1:{installation.port}"
    ]


MOUNTS = """\
21 1 8:1 / / rw,relatime shared:1 - ext4 /dev/sda1 rw
22 21 0:22 / /var rw - tmpfs tmpfs rw
23 22 0:23 / /var/lib\\040data rw,noatime - nfs4 server:/x rw
24 21 0:24 / /var rw - xfs /dev/sdb rw
"""


@pytest.mark.parametrize(
    ("path", "kind"), [("/opt/x", "ext4"), ("/var/lib", "xfs"), ("/var/lib data/raft", "nfs4"), ("/variable", "ext4")]
)
def test_file_system_type_is_that_of_the_deepest_mount(path, kind):
    assert find_file_system_type(Path(path), MOUNTS) == kind
