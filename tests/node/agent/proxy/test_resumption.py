"""Which logins and leases of the persistent cache a later process resumes. The server is a list of responses."""

import json
from types import SimpleNamespace

import pytest
from support.harness.clocks import ManualClock

from strongroom_client.errors import RequestRejected
from strongroom_client.mounts import MountCache
from strongroom_client.token_renewer import TokenRenewer
from strongroom_node.agent.config.schema import PersistConfig
from strongroom_node.agent.proxy import cache_file
from strongroom_node.agent.proxy.messages import build_response
from strongroom_node.agent.proxy.persistence import PersistentCache
from strongroom_node.agent.template import SecretRead

UNREACHABLE = RequestRejected("unreachable", status=503)


def encode_response(body):
    return build_response(200, [("Content-Type", "application/json")], json.dumps(body).encode())


def build_lease(lease_id, *, is_renewable=False, ttl_seconds=100):
    return {"lease_id": lease_id, "lease_duration": ttl_seconds, "renewable": is_renewable, "data": {"user": lease_id}}


class Pod:
    """A pod whose first process has logged in as `first`."""

    def __init__(self, directory):
        (directory / "jwt").write_text("account")
        self.config = PersistConfig(
            path=str(directory), service_account_token_file=str(directory / "jwt"), keep_after_import=True
        )
        self.clock = ManualClock()
        self.mounts = MountCache(self)
        self.responses = []
        self._start()
        self.log_in("first")

    def _start(self):
        templates = SimpleNamespace(lease_renewal_threshold=0.75)
        runtime = SimpleNamespace(clock=self.clock, config=SimpleNamespace(template_config=templates))
        self.auth = SimpleNamespace(renewer=TokenRenewer(self, None))
        self.cache = PersistentCache(runtime, self.config, self.auth, None)

    def restart(self):
        self.cache.flush()
        self._start()

    def log_in(self, token):
        self.auth.renewer.restore(encode_response({"auth": {"client_token": token, "lease_duration": 600}}).envelope())

    def with_approval(self, **_options):
        return self

    async def request(self, *_arguments, **_options):
        if isinstance(response := self.responses.pop(0), Exception):
            raise response
        return encode_response(response)

    async def fetch(self, *responses, token="first", path="db/creds/a"):
        self.responses = list(responses)
        return await self.cache.create_fetcher(self).fetch(SecretRead(path), token, path)

    async def is_resumed(self, *renewal, **options):
        return (await self.fetch(*renewal, build_lease("new"), **options)).envelope.lease_id != "new"


@pytest.fixture
def pod(tmp_path):
    return Pod(tmp_path)


@pytest.mark.parametrize(
    ("lookup", "ttl_seconds"),
    [
        ({"data": {"ttl": 42}}, 42),
        ({"data": {"ttl": 0}}, 1),
        (UNREACHABLE, 1),
        (RequestRejected("denied", status=403, errors=["1 error occurred: permission denied"]), 1),
        (RequestRejected("invalid", status=403, errors=["permission denied"]), None),
    ],
    ids=["valid", "last second", "outage", "lookup denied", "revoked"],
)
async def test_login_is_resumed_with_the_ttl_that_the_server_confirms(pod, lookup, ttl_seconds):
    pod.restart()
    pod.responses = [lookup]
    login = await pod.auth.load_persisted_login(pod)
    assert (None if login is None else login.auth["lease_duration"]) == ttl_seconds


async def test_persisted_lease_is_reused_once_after_a_restart_and_only_for_its_own_path(pod):
    await pod.fetch(build_lease("old"))
    pod.restart()
    assert not await pod.is_resumed(path="db/creds/b")
    assert [await pod.is_resumed(), await pod.is_resumed()] == [True, False]


@pytest.mark.parametrize(("age_seconds", "is_resumed"), [(74, True), (76, False)])
async def test_lease_is_resumed_only_before_its_renewal_threshold(pod, age_seconds, is_resumed):
    await pod.fetch(build_lease("old"))
    pod.clock.advance(age_seconds)
    pod.restart()
    assert await pod.is_resumed() == is_resumed


@pytest.mark.parametrize(
    ("renewal", "is_resumed"),
    [({"lease_duration": 26}, True), ({"lease_duration": 25}, False), (RequestRejected("gone", status=400), False)],
)
async def test_renewable_lease_is_resumed_only_if_the_server_extends_it(pod, renewal, is_resumed):
    await pod.fetch(build_lease("old", is_renewable=True))
    pod.restart()
    assert await pod.is_resumed(renewal) == is_resumed


async def test_restored_lease_is_kept_during_an_outage_and_resumed_afterwards(pod):
    await pod.fetch(build_lease("old", is_renewable=True))
    pod.restart()
    with pytest.raises(RequestRejected):
        await pod.is_resumed(UNREACHABLE)
    assert await pod.is_resumed({"lease_duration": 100})


@pytest.mark.parametrize("token", ["first", "second"])
async def test_lease_is_not_resumed_after_a_login_with_another_token(pod, token):
    await pod.fetch(build_lease("old"))
    pod.restart()
    pod.log_in(token)
    assert await pod.is_resumed(token=token) == (token == "first")


async def test_lease_in_flight_during_a_new_login_is_not_saved(pod):
    pod.log_in("second")
    await pod.fetch(build_lease("old"), token="first")
    pod.restart()
    assert not await pod.is_resumed(token="second")


def test_cache_file_of_another_version_or_above_the_size_limit_is_rejected(monkeypatch):
    file = cache_file.encrypt_contents(cache_file.CacheContents(b"login"), b"account")
    monkeypatch.setattr(cache_file, "FILE_BYTES_MAX", len(file))
    assert cache_file.decrypt_contents(file, b"account").login == b"login"
    for invalid in (file.replace(b"cache 1", b"cache 2", 1), file + b"x"):
        with pytest.raises(cache_file.CacheFileInvalid, match="unsupported cache file format or version"):
            cache_file.decrypt_contents(invalid, b"account")
