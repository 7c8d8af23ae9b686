"""The gcpckms seal, against the fake GCP."""

import re
import time

import pytest
from support.fakes.gcp import PROJECT
from support.harness.clients.operator import Operator
from support.servers.server import running_production
from support.suites.seal_suite import KEY, SealSuite

from strongroom_node.config.seal import SealConfig
from strongroom_node.config.seal_environment import apply_seal_environment
from strongroom_node.seals.registry import create_seal
from strongroom_storage.seal.errors import SealConfigInvalid, SealRefused, SealUnavailable

pytestmark = pytest.mark.integration

PERMISSIONS = ["cloudkms.cryptoKeyVersions.useToEncrypt", "cloudkms.cryptoKeyVersions.useToDecrypt"]
SETTINGS = {"project": PROJECT, "key_ring": "ring", "crypto_key": "unseal"}


@pytest.fixture
def account(gcp):
    return gcp.iam.add_account("unsealer", PERMISSIONS)


@pytest.fixture
def crypto_key(gcp):
    return gcp.kms.add_key("unseal")


@pytest.fixture
def settings(gcp, account, crypto_key, tmp_path):
    (tmp_path / "key.json").write_text(gcp.iam.add_key(account).file, encoding="utf-8-sig")
    return SETTINGS | {"credentials": str(tmp_path / "key.json")}


@pytest.fixture
def seal(settings):
    return create_seal("gcpckms", settings)


class TestCloudKMS(SealSuite):
    @pytest.fixture
    def stranger(self, gcp, settings):
        gcp.kms.add_key("other")
        return create_seal("gcpckms", settings | {"crypto_key": "other"})

    @pytest.fixture
    def away(self, gcp, settings):
        gcp.inject("cryptoKeys/unreachable", times=99)
        return create_seal("gcpckms", settings | {"crypto_key": "unreachable"})

    @pytest.fixture
    def rotate(self, seal, crypto_key):
        async def rotate_key():
            crypto_key.rotate()
            return seal

        return rotate_key


async def test_throttled_and_failed_calls_are_retried(gcp, seal):
    gcp.throttle_every = 3
    gcp.inject(":decrypt", status=503)
    for _ in range(2):
        assert (await seal.unwrap(await seal.wrap(KEY))).reveal() == KEY
    gcp.throttle_every = 1
    with pytest.raises(SealUnavailable, match="throttled"):
        await seal.wrap(KEY)


async def test_a_corrupted_response_is_never_used(gcp, seal):
    blob = await seal.wrap(KEY)
    gcp.kms.corrupts_responses = True
    for call in (seal.wrap(KEY), seal.unwrap(blob)):
        with pytest.raises(SealUnavailable, match="checksum"):
            await call


async def test_kms_rejection_reports_its_cause_without_the_project_name(gcp, seal, account, crypto_key):
    blob = await seal.wrap(KEY)
    causes = {
        "disabled": lambda: setattr(crypto_key, "is_enabled", False),
        "no such key": gcp.kms.keys.clear,
        "lack permission": account.permissions.clear,
        "rejected the credentials": lambda: (account.keys.clear(), gcp.tokens.clear()),
    }
    for cause, break_seal in causes.items():
        break_seal()
        with pytest.raises(SealRefused, match=cause) as rejection:
            await seal.unwrap(blob)
        assert PROJECT not in str(rejection.value), "the seal status is public"


async def test_credentials_may_be_inline(gcp, account, crypto_key):
    inline = {"credentials": gcp.iam.add_key(account).file, "user_agent": "ours"}
    assert (await create_seal("gcpckms", SETTINGS | inline).health()).is_healthy
    assert gcp.requests[-1].headers["user-agent"] == "ours"


@pytest.mark.parametrize(
    ("change", "message"),
    [
        ({"project": ""}, "project is required"),
        ({"key_ring": "projects/p/locations/global/keyRings/r"}, "key_ring must be a plain ID"),
        ({"credentials": "/nonexistent/key.json"}, "cannot read the file in credentials"),
        ({"credentials": '{"type": "external_account"}'}, "GOOGLE_APPLICATION_CREDENTIALS"),
    ],
)
def test_an_invalid_stanza_is_rejected(change, message):
    with pytest.raises(SealConfigInvalid, match=message):
        create_seal("gcpckms", SETTINGS | change)


def test_the_environment_overrides_the_stanza():
    environment = {"GOOGLE_PROJECT": "p", "GOOGLE_REGION": "r", "GOOGLE_CREDENTIALS": "c"}
    environment |= {"VAULT_GCPCKMS_SEAL_KEY_RING": "a", "VAULT_GCPCKMS_SEAL_CRYPTO_KEY": "b"}
    merged = apply_seal_environment(SealConfig("gcpckms", settings=SETTINGS), environment).settings
    assert merged == {"project": "p", "region": "r", "credentials": "c", "key_ring": "a", "crypto_key": "b"}


def test_server_auto_unseals_with_the_service_account_of_its_instance(gcp, account, crypto_key, tmp_path):
    gcp.host_account, gcp.clock.now = account, time.time()
    stanza = f'seal "gcpckms" {{\n project = "{PROJECT}"\n key_ring = "ring"\n crypto_key = "unseal"\n}}'
    with running_production(tmp_path, stanza) as server:
        output = Operator(server).run("operator", "init")
        (token,) = re.findall(r"^Initial Root Token: (\S+)$", output, re.MULTILINE)
    crypto_key.rotate()
    with running_production(tmp_path, stanza) as server:
        operator = Operator(server, token)
        operator.wait_until_unsealed()
        operator.wait_until(lambda: "stored keys wrapped with the current seal key" in server.log)
        assert "ya29." not in server.log
