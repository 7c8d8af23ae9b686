"""A server under load is killed repeatedly, and every write that its API acknowledged survives."""

import http.client
import json
import threading
from pathlib import Path

import hvac
import pytest
from support.servers.server import Server, exits_within, running_production

pytestmark = pytest.mark.integration

WRITERS = 8
UNSEALED_SECONDS_MAX = 30


class Load:
    """Threads that write numbered secrets until the server is killed, and record the acknowledgements."""

    def __init__(self, server: Server, token: str, turn: int) -> None:
        self.host = server.address.removeprefix("http://")
        self.token, self.turn = token, turn
        self.acknowledged: set[str] = set()
        self.unexpected: list[int] = []
        self.enough = threading.Event()
        self.count = 0

    def run(self, count: int, server: Server) -> None:
        """Kill the server after `count` acknowledged writes, while more are in flight."""
        self.count = count
        threads = [threading.Thread(target=self.write, args=(number,)) for number in range(WRITERS)]
        for thread in threads:
            thread.start()
        assert self.enough.wait(60), "the server is too slow, or refuses"
        server.process.kill()
        for thread in threads:
            thread.join(30)
        assert exits_within(server.process, 10)
        assert not [status for status in self.unexpected if status >= 500]

    def write(self, writer: int) -> None:
        connection = http.client.HTTPConnection(self.host, timeout=20)
        headers = {"X-Vault-Token": self.token, "Content-Type": "application/json"}
        try:
            for number in range(1_000_000):
                name = f"{self.turn}-{writer}-{number}"
                connection.request("POST", f"/v1/kill/data/{name}", json.dumps({"data": {"name": name}}), headers)
                response = connection.getresponse()
                response.read()
                if response.status == 200:
                    self.acknowledged.add(name)
                else:
                    self.unexpected.append(response.status)
                if len(self.acknowledged) >= self.count:
                    self.enough.set()
        except OSError, http.client.HTTPException:
            return  # killed
        finally:
            connection.close()


def unseal_server(server: Server, share: str) -> None:
    client = hvac.Client(url=server.address, token="")
    client.sys.submit_unseal_key(share)
    for _ in range(UNSEALED_SECONDS_MAX * 20):
        if client.sys.read_health_status(method="HEAD").status_code == 200:
            break
        assert not exits_within(server.process, 0.05)
    client.adapter.close()


def read_all_secrets(server: Server, token: str) -> dict[str, str]:
    """Return the content of every listed secret, by name."""
    client = hvac.Client(url=server.address, token=token)
    names = client.secrets.kv.v2.list_secrets("", mount_point="kill")["data"]["keys"]
    read = client.secrets.kv.v2.read_secret_version
    content = {
        name: read(name, mount_point="kill", raise_on_deleted_version=True)["data"]["data"]["name"] for name in names
    }
    client.adapter.close()
    return content


def kill_repeatedly(folder: Path, turns: list[int]) -> None:
    acknowledged: set[str] = set()
    with running_production(folder) as server:
        client = hvac.Client(url=server.address, token="")
        init_result = client.sys.initialize(secret_shares=1, secret_threshold=1)
        share, token = init_result["keys_base64"][0], init_result["root_token"]
        unseal_server(server, share)
        client.token = token
        client.sys.enable_secrets_engine("kv", path="kill", options={"version": "2"})
        client.adapter.close()
        first = Load(server, token, 0)
        first.run(turns[0], server)
        acknowledged |= first.acknowledged
    for turn, count in enumerate(turns[1:], 1):
        with running_production(folder) as server:
            unseal_server(server, share)
            present = read_all_secrets(server, token)
            assert not acknowledged - present.keys()
            assert all(name == content for name, content in present.items())
            load = Load(server, token, turn)
            load.run(count, server)
            acknowledged |= load.acknowledged
    with running_production(folder) as server:
        unseal_server(server, share)
        assert not acknowledged - read_all_secrets(server, token).keys()


def test_acknowledged_writes_survive_two_server_crashes(tmp_path: Path) -> None:
    kill_repeatedly(tmp_path, [60, 200])


@pytest.mark.slow
@pytest.mark.timeout(400)
def test_acknowledged_writes_survive_many_server_crashes(tmp_path: Path) -> None:
    kill_repeatedly(tmp_path, [1, 30, 300, 1000, 7, 500, 90, 700])


def read_audit_types(log: Path) -> dict[str, set[str]]:
    """Return the audit record types of each written secret, and check that the record numbers are consecutive."""
    types_by_secret: dict[str, set[str]] = {}
    numbers = []
    for line in log.read_text().splitlines():
        entry = json.loads(line)
        numbers.append(entry["chain"]["number"])
        if entry["request"]["operation"] == "create" and not entry.get("error"):
            types_by_secret.setdefault(entry["request"]["path"].removeprefix("kill/data/"), set()).add(entry["type"])
    assert numbers == list(range(1, len(numbers) + 1))
    return types_by_secret


def test_acknowledged_write_has_request_and_response_audit_records_after_a_kill(tmp_path: Path) -> None:
    log = tmp_path / "logs" / "audit.log"
    log.parent.mkdir()
    configuration = f'audit_file_dirs = ["{log.parent}"]'
    share = token = ""
    acknowledged: set[str] = set()
    for turn, count in enumerate([40, 150]):
        with running_production(tmp_path, configuration) as server:
            client = hvac.Client(url=server.address, token=token)
            if not turn:
                init_result = client.sys.initialize(secret_shares=1, secret_threshold=1)
                share, token = init_result["keys_base64"][0], init_result["root_token"]
            unseal_server(server, share)
            if not turn:
                client.token = token
                client.sys.enable_secrets_engine("kv", path="kill", options={"version": "2"})
                client.sys.enable_audit_device("file", options={"file_path": str(log)})
            client.adapter.close()
            load = Load(server, token, turn)
            load.run(count, server)
            acknowledged |= load.acknowledged
    with running_production(tmp_path, configuration) as server:
        unseal_server(server, share)
        assert acknowledged <= read_all_secrets(server, token).keys()
    entries = read_audit_types(log)  # a server delivers its remaining records during shutdown
    assert all(entries.get(name) == {"request", "response"} for name in acknowledged)
