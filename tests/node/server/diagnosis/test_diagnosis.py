"""`operator diagnose` names planted faults, and what to do about each."""

import io
import json
import socket
import time
from pathlib import Path

import pytest
from cryptography import x509
from support.samples.certificates import DAY, SERVER, Authority
from support.servers.server import free_port

from strongroom_node.cli.main import run
from strongroom_node.cli.streams import Streams
from strongroom_node.server.diagnosis import diagnose
from strongroom_node.server.diagnosis.machine import check_ownership, find_file_system_type
from strongroom_node.storages.membership import VOTER_FILE

RENEWED_BY_ITSELF = "Start the server and unseal it: it requests a new one automatically."


class Place:
    """A folder with a configuration in which everything is right, until a test plants something."""

    def __init__(self, folder):
        self.folder, self.port, self.cluster_port = folder, free_port(), free_port()
        self.issue(days=90)
        self.listener = ""
        self.storage = ""
        self.rest = (
            f'api_addr = "https://localhost:{self.port}"\ncluster_addr = "https://localhost:{self.cluster_port}"\n'
        )

    def issue(self, days, name="localhost", begins=0):
        authority = Authority(now=time.time() + begins * DAY.total_seconds() - 60, days=400)
        issued = authority.issue(name, names=[x509.DNSName(name)], usages=(SERVER,), days=days)
        (self.folder / "crt.pem").write_text(issued.pem)
        (self.folder / "key.pem").write_text(issued.key_pem)

    def diagnose(self, **environment):
        file = self.folder / "server.hcl"
        file.write_text(f"""
storage "raft" {{
  path = "{self.folder}/data"
  {self.storage}
}}
listener "tcp" {{
  address         = "127.0.0.1:{self.port}"
  cluster_address = "127.0.0.1:{self.cluster_port}"
  tls_cert_file   = "{self.folder}/crt.pem"
  tls_key_file    = "{self.folder}/key.pem"
  {self.listener}
}}
{self.rest}
""")
        return diagnose([str(file)], environment, ["machine"])


@pytest.fixture
def place(tmp_path):
    return Place(tmp_path)


def misspell(place):
    place.listener = "tls_min_versoin = 1"


def break_syntax(place):
    place.rest = "api_addr = "


def end_certificate(place):
    place.issue(days=-1)


def end_certificate_soon(place):
    place.issue(days=5)


def begin_certificate_later(place):
    place.issue(days=9, begins=3)


def name_somebody_else(place):
    place.issue(days=90, name="vault.example.com")


def mix_keys(place):
    key = (place.folder / "key.pem").read_text()
    place.issue(days=90)
    (place.folder / "key.pem").write_text(key)


def put_file_in_place_of_folder(place):
    (place.folder / "data").write_text("")


def name_wildcard(place):
    place.rest = place.rest.replace("https://localhost", "https://0.0.0.0", 1)


def take_the_data_of_another(place):
    place.storage = 'node_id = "two"'
    (place.folder / "data").mkdir()
    (place.folder / "data" / VOTER_FILE).write_text("one")
    (place.folder / "data/ballot").touch()


def lose_log_folder(place):
    place.rest += f'log_file = "{place.folder}/nowhere/server.log"\n'


def lose_member(place):
    place.storage = f'retry_join {{ leader_api_addr = "http://127.0.0.1:{free_port()}" }}'


def break_seal(place):
    place.rest += f'seal "transit" {{ address = "http://127.0.0.1:{free_port()}" token = "hvs.x" key_name = "k" mount_path = "transit/" disable_renewal = "true" }}\n'


@pytest.mark.parametrize(
    ("plant", "status", "about", "text", "repair"),
    [
        (misspell, "warning", "configuration", "did you mean tls_min_version?", ""),
        (break_syntax, "failure", "configuration", "server.hcl:1", "Correct"),
        (end_certificate, "failure", "listener", "its certificate expired on", "SIGHUP"),
        (end_certificate_soon, "warning", "listener", "its certificate expires on", "SIGHUP"),
        (begin_certificate_later, "failure", "listener", "its certificate is not valid before", "clock"),
        (name_somebody_else, "warning", "listener", "does not name localhost", "api_addr"),
        (mix_keys, "failure", "listener", "does not belong to the certificate", "files"),
        (put_file_in_place_of_folder, "failure", "storage", "is a file, not a directory", "another path"),
        (take_the_data_of_another, "failure", "storage", 'has the data of the node "one"', "another machine"),
        (name_wildcard, "warning", "address", "no address that anybody can call", "Set api_addr"),
        (lose_log_folder, "failure", "log", "nowhere does not exist", "install -d"),
        (lose_member, "warning", "member", "Connection refused", "Start that node"),
        (break_seal, "failure", "seal", '"transit" does not work', "key service"),
    ],
)
def test_a_planted_fault_is_named(place, plant, status, about, text, repair):
    plant(place)
    found = [each for each in place.diagnose() if each.status != "success" and text in each.text]
    assert [(each.status, each.about.split()[0]) for each in found] == [(status, about)], found
    assert repair in found[0].repair


def test_files_of_a_server_that_root_has_started_once_are_given_back(tmp_path):
    for name in ("journal/1.log", "lost+found/x", "store/data.mdb"):
        (tmp_path / name).parent.mkdir()
        (tmp_path / name).touch()
    assert check_ownership(tmp_path) is None
    assert check_ownership(tmp_path, lambda path: path.name != "lost+found") is None
    found = check_ownership(tmp_path, lambda path: path.name != "data.mdb")
    assert f"{tmp_path}/store/data.mdb cannot be read" in found.text
    assert found.repair.endswith(f"chown -R USER_OF_THE_SERVER {tmp_path}")


def test_a_database_that_is_away_is_named_without_its_password(place):
    port = free_port()
    url = f"postgres://vault:hunter2@127.0.0.1:{port}/vault"
    place.diagnose()
    file = place.folder / "server.hcl"
    text = file.read_text().replace('storage "raft" {', f'storage "postgresql" {{ connection_url = "{url}"')
    file.write_text(text)
    (found,) = [each for each in diagnose([str(file)], {}, ["machine"]) if each.status == "failure"]
    assert (found.about, "grants.sql" in found.repair) == ("database", True)
    assert str(port) in found.text
    assert "hunter2" not in str(found)


def test_an_address_in_use_is_perhaps_the_running_server(place):
    with socket.create_server(("127.0.0.1", place.port)):
        (found,) = [each for each in place.diagnose() if each.status != "success"]
    assert (found.about, found.status) == (f"listener 127.0.0.1:{place.port}", "warning")
    assert f"ss -ltnp 'sport = :{place.port}'" in found.repair


@pytest.mark.parametrize("days", [None, 0, 5, 90, -1])
def test_a_certificate_that_the_node_asks_for_itself_ends_soon_by_nature(place, days):
    """None: there is no file yet; 0: a damaged one."""
    if days:
        place.issue(days=days)
    place.diagnose()
    file, kept = place.folder / "server.hcl", place.folder / "data" / f"listener-127.0.0.1-{place.port}.pem"
    kept.parent.mkdir()
    if days is not None:
        pair = "".join((place.folder / name).read_text() for name in ("key.pem", "crt.pem"))
        kept.write_text(pair if days else "?")
    text = file.read_text().replace(f'tls_key_file    = "{place.folder}/key.pem"', 'tls_pki_names = ["localhost"]')
    file.write_text(text.replace(f'tls_cert_file   = "{place.folder}/crt.pem"', 'tls_pki_path = "pki/sign/node"'))
    found = [each for each in diagnose([str(file)], {}, ["machine"]) if each.status != "success"]
    assert [each.repair for each in found] == ([] if days != -1 else [RENEWED_BY_ITSELF])


def test_nothing_is_found_where_nothing_is_wrong_and_nothing_is_changed(place):
    before = sorted(place.folder.iterdir())
    assert {each.status for each in place.diagnose()} == {"success"}
    assert set(place.folder.iterdir()) - set(before) == {place.folder / "server.hcl"}


def test_the_command_shows_repairs_and_ends_with_the_worst(place):
    place.diagnose()

    def command(*words):
        out = io.StringIO()
        named = ["operator", "diagnose", f"-config={place.folder}/server.hcl", "-skip=machine", *words]
        return run(named, {}, Streams(io.BytesIO(), out, out), "vault"), out.getvalue()

    assert command()[0] == 0
    assert 'No check is called "clocks"' in command("-skip=clocks")[1]
    end_certificate_soon(place)
    assert command()[0] == 2
    end_certificate(place)
    status, text = command()
    assert status == 1
    assert f"\n              Renew {place.folder}/crt.pem" in text
    status, text = command("-format=json")
    assert status == 1
    found = json.loads(text)
    assert [each["about"] for each in found if each["status"] == "failure"] == [f"listener 127.0.0.1:{place.port}"]


MOUNTS = """\
21 1 8:1 / / rw,relatime shared:1 - ext4 /dev/sda1 rw
22 21 0:22 / /var rw - tmpfs tmpfs rw
23 22 0:23 / /var/lib\\040data rw,noatime - nfs4 server:/x rw
24 21 0:24 / /var rw - xfs /dev/sdb rw
"""


@pytest.mark.parametrize(
    ("path", "kind"), [("/opt/x", "ext4"), ("/var/lib", "xfs"), ("/var/lib data/raft", "nfs4"), ("/variable", "ext4")]
)
def test_the_file_system_of_a_folder_is_that_of_the_deepest_mount(path, kind):
    assert find_file_system_type(Path(path), MOUNTS) == kind
