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


def build_settings(transit_server: TransitServer, key: str, **overrides) -> dict[str, str]:
    return {
        "address": transit_server.address,
        "mount_path": "transit/",
        "key_name": key,
        "token": transit_server.make_token(key, period="1h"),
        **overrides,
    }


@pytest.fixture
def settings(transit_server, transit_key):
    return build_settings(transit_server, transit_key)


@pytest.fixture
def seal(settings):
    return create_seal("transit", settings)


class TestTransit(SealSuite):
    @pytest.fixture
    def stranger(self, transit_server):
        transit_server.make_key("stranger")
        return create_seal("transit", build_settings(transit_server, "stranger"))

    @pytest.fixture
    def away(self, settings):
        return create_seal("transit", {**settings, "address": f"http://127.0.0.1:{free_port()}"})

    @pytest.fixture
    def rotate(self, transit_server, transit_key, seal):
        async def rotated():
            transit_server.rotate(transit_key)
            return seal

        return rotated


async def test_key_id_contains_mount_key_and_version(transit_server, transit_key, settings, seal):
    assert read_wrapped_key(await seal.wrap(KEY)).key_id == f"transit/{transit_key}:v1"
    transit_server.rotate(transit_key)
    prefixed = create_seal("transit", {**settings, "key_id_prefix": "east/"})
    assert read_wrapped_key(await prefixed.wrap(KEY)).key_id == f"east/transit/{transit_key}:v2"


async def test_version_below_min_decryption_version_fails_to_unwrap(transit_server, transit_key, seal):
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
async def test_permission_denied_is_a_rejection_rather_than_an_outage(settings, change, reason):
    seal = create_seal("transit", {**settings, **change})
    with pytest.raises(SealRefused, match=reason) as raised:
        await seal.wrap(KEY)
    assert "hvs" not in str(raised.value)
    assert not (await seal.health()).is_healthy


async def test_missing_mount_is_reported(transit_server, settings):
    seal = create_seal("transit", {**settings, "token": transit_server.token, "mount_path": "elsewhere"})
    with pytest.raises(SealRefused, match="no transit engine at mount_path"):
        await seal.wrap(KEY)


async def test_revoked_token_is_rejected(transit_server, transit_key, settings):
    token = transit_server.make_token(transit_key, ttl="1h")
    seal = create_seal("transit", {**settings, "token": token})
    blob = await seal.wrap(KEY)
    transit_server.request("POST", "auth/token/revoke", {"token": token})
    with pytest.raises(SealRefused, match="the token has expired"):
        await seal.unwrap(blob)


@pytest.mark.parametrize("transit_server", ["openbao"], indirect=True)  # we have no namespaces
async def test_namespace_setting_selects_the_namespace(transit_server, transit_key, settings):
    transit_server.request("POST", "sys/namespaces/team")
    transit_server.request("POST", "team/sys/mounts/transit", {"type": "transit"})
    transit_server.request("POST", f"team/transit/keys/{transit_key}")
    namespaced_seal = create_seal("transit", {**settings, "token": transit_server.token, "namespace": "team/"})
    blob = await namespaced_seal.wrap(KEY)
    assert (await namespaced_seal.unwrap(blob)).reveal() == KEY
    with pytest.raises(UnwrapFailed):
        await create_seal("transit", settings).unwrap(blob)


async def test_token_is_renewed_until_the_server_rejects_it(transit_server, transit_key, settings):
    token = transit_server.make_token(transit_key, period="1h")
    sleeps = []

    async def sleep(seconds):
        sleeps.append(seconds)
        if len(sleeps) == 2:
            transit_server.request("POST", "auth/token/revoke", {"token": token})

    client = TransitClient(read_settings(SealStanza("transit", {**settings, "token": token})))
    with capture_logs() as logs:
        await TransitTokenRenewer(client, sleep).run()
    assert sleeps == [2400.0, 2400.0]
    assert [(entry["log_level"], entry["event"]) for entry in logs] == [
        ("error", "seal token can no longer be renewed")
    ]
    assert token not in str(logs)


@pytest.mark.parametrize("token_fields", [{"renewable": False, "ttl": "1h"}, {}])
async def test_non_renewable_token_is_not_renewed_and_logs_a_warning(
    transit_server, transit_key, settings, token_fields
):
    token = transit_server.make_token(transit_key, **token_fields) if token_fields else transit_server.token
    client = TransitClient(read_settings(SealStanza("transit", {**settings, "token": token})))
    with capture_logs() as logs:
        await TransitTokenRenewer(client, None).run()
    assert [entry["log_level"] for entry in logs] == ["warning"]
