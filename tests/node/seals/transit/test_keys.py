"""The transit seal against a real OpenBao."""

import pytest
from structlog.testing import capture_logs
from support.servers.server import free_port
from support.servers.transit_server import TransitServer
from support.suites.seal_suite import KEY, SealSuite

from strongroom_node.seals.registry import create_seal
from strongroom_node.seals.stanza import SealStanza
from strongroom_node.seals.transit.client import TransitClient
from strongroom_node.seals.transit.renewal import TransitTokenRenewer
from strongroom_node.seals.transit.settings import read_settings
from strongroom_storage.seal.errors import SealRefused, UnwrapFailed
from strongroom_storage.seal.wrapped import read_wrapped_key

pytestmark = pytest.mark.integration


def settings(transit_server: TransitServer, key: str, **more) -> dict[str, str]:
    return {
        "address": transit_server.address,
        "mount_path": "transit/",
        "key_name": key,
        "token": transit_server.make_token(key, period="1h"),
        **more,
    }


@pytest.fixture
def given(transit_server, transit_key):
    return settings(transit_server, transit_key)


@pytest.fixture
def seal(given):
    return create_seal("transit", given)


class TestTransit(SealSuite):
    @pytest.fixture
    def stranger(self, transit_server):
        transit_server.make_key("stranger")
        return create_seal("transit", settings(transit_server, "stranger"))

    @pytest.fixture
    def away(self, given):
        return create_seal("transit", {**given, "address": f"http://127.0.0.1:{free_port()}"})

    @pytest.fixture
    def rotate(self, transit_server, transit_key, seal):
        async def rotated():
            transit_server.rotate(transit_key)
            return seal

        return rotated


async def test_the_key_id_tells_mount_key_and_version(transit_server, transit_key, given, seal):
    assert read_wrapped_key(await seal.wrap(KEY)).key_id == f"transit/{transit_key}:v1"
    transit_server.rotate(transit_key)
    prefixed = create_seal("transit", {**given, "key_id_prefix": "east/"})
    assert read_wrapped_key(await prefixed.wrap(KEY)).key_id == f"east/transit/{transit_key}:v2"


async def test_a_version_that_may_not_decrypt_any_more_is_refused(transit_server, transit_key, seal):
    blob = await seal.wrap(KEY)
    transit_server.rotate(transit_key)
    transit_server.request("POST", f"transit/keys/{transit_key}/config", {"min_decryption_version": 2})
    with pytest.raises(UnwrapFailed, match=r"400.*too old"):
        await seal.unwrap(blob)


@pytest.mark.parametrize(
    ("change", "reason"),
    [
        ({"token": "hvs.wrong"}, "permission denied"),
        ({"token": ""}, "permission denied"),
        ({"key_name": "of/others"}, "permission denied"),
        ({"mount_path": "elsewhere"}, "permission denied"),
    ],
)
async def test_what_the_server_does_not_allow_is_refused_and_not_unavailable(given, change, reason):
    seal = create_seal("transit", {**given, **change})
    with pytest.raises(SealRefused, match=reason) as refused:
        await seal.wrap(KEY)
    assert "hvs" not in str(refused.value)
    assert not (await seal.health()).is_healthy


async def test_a_mount_that_is_not_there_is_said(transit_server, given):
    seal = create_seal("transit", {**given, "token": transit_server.token, "mount_path": "elsewhere"})
    with pytest.raises(SealRefused, match="no transit engine at mount_path"):
        await seal.wrap(KEY)


async def test_a_token_that_has_expired_is_refused(transit_server, transit_key, given):
    token = transit_server.make_token(transit_key, ttl="1h")
    seal = create_seal("transit", {**given, "token": token})
    blob = await seal.wrap(KEY)
    transit_server.request("POST", "auth/token/revoke", {"token": token})
    with pytest.raises(SealRefused, match="the token has expired"):
        await seal.unwrap(blob)


@pytest.mark.parametrize("transit_server", ["openbao"], indirect=True)  # we have no namespaces
async def test_a_namespace_is_asked_for_by_header(transit_server, transit_key, given):
    transit_server.request("POST", "sys/namespaces/team")
    transit_server.request("POST", "team/sys/mounts/transit", {"type": "transit"})
    transit_server.request("POST", f"team/transit/keys/{transit_key}")
    there = create_seal("transit", {**given, "token": transit_server.token, "namespace": "team/"})
    blob = await there.wrap(KEY)
    assert (await there.unwrap(blob)).reveal() == KEY
    with pytest.raises(UnwrapFailed):
        await create_seal("transit", given).unwrap(blob)


async def test_the_token_is_renewed_until_the_server_refuses(transit_server, transit_key, given):
    token = transit_server.make_token(transit_key, period="1h")
    pauses = []

    async def pause(seconds):
        pauses.append(seconds)
        if len(pauses) == 2:
            transit_server.request("POST", "auth/token/revoke", {"token": token})

    client = TransitClient(read_settings(SealStanza("transit", {**given, "token": token})))
    with capture_logs() as logs:
        await TransitTokenRenewer(client, pause).run()
    assert pauses == [2400.0, 2400.0]
    assert [(entry["log_level"], entry["event"]) for entry in logs] == [
        ("error", "seal token can no longer be renewed")
    ]
    assert token not in str(logs)


@pytest.mark.parametrize("wishes", [{"renewable": False, "ttl": "1h"}, {}])
async def test_a_token_that_cannot_be_renewed_is_left_alone(transit_server, transit_key, given, wishes):
    token = transit_server.make_token(transit_key, **wishes) if wishes else transit_server.token
    client = TransitClient(read_settings(SealStanza("transit", {**given, "token": token})))
    with capture_logs() as logs:
        await TransitTokenRenewer(client, None).run()
    assert [entry["log_level"] for entry in logs] == ["warning"]
