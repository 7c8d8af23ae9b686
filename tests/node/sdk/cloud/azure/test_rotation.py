"""Root rotation of the Azure auth method and engine, with only the permission that their manuals list for it."""

import itertools

import pytest
from structlog.testing import capture_logs
from support.fakes.azure.graph import ALL_APPLICATIONS, OWNED_APPLICATIONS, Password
from support.fakes.azure.tenant import TENANT, advance
from support.harness.node import running_node

from strongroom_node.sdk.cloud.rest import CloudError
from strongroom_node.sdk.errors import BadRequest, RequestError

pytestmark = pytest.mark.integration


class Mount:
    def __init__(self, node, azure, path):
        self.node, self.azure, self.path = node, azure, path

    async def configure(self, *permissions):
        self.application = self.azure.add_application(*permissions or (ALL_APPLICATIONS,))
        self.passwords = self.azure.graph.objects[self.application.object_id].passwords
        self.passwords.append(Password("of the seal", 0, 4e9, "=seal"))
        credentials = {"client_id": self.application.client_id, "client_secret": self.application.client_secret}
        await self.write(tenant_id=TENANT, resource="api://app", subscription_id="subscription", **credentials)

    async def write(self, **fields):
        await self.node.request("update", f"{self.path}/config", **fields)

    async def rotate(self):
        return await self.node.request("update", f"{self.path}/rotate-root")

    async def disable(self):
        await self.node.request("delete", "sys/auth/azure" if "/" in self.path else "sys/mounts/azure")

    @property
    def engine(self):
        return self.node.core.components.router.find(f"{self.path}/").engine

    @property
    def secret(self):
        return self.engine.get_client().credentials.client_secret

    def assert_only_the_configured_and_the_foreign_secret_remain(self):
        assert {password.secret for password in self.passwords} == {self.secret, "=seal"}


@pytest.fixture(params=["auth/azure", "azure"])
async def mount(azure, request):
    async with running_node() as node:
        azure.clock.attach(node)
        await node.request("update", "sys/auth/azure" if "/" in request.param else "sys/mounts/azure", type="azure")
        mount = Mount(node, azure, request.param)
        await mount.configure()
        yield mount


async def test_rotation_removes_only_the_replaced_secret_after_ten_minutes(mount):
    await mount.write(root_password_ttl="24h")
    for expiry in ("2023-11-15T22:13:20Z", "2023-11-15T22:23:21Z"):
        old_secret = mount.secret
        assert await mount.rotate() is None
        config = (await mount.node.request("read", f"{mount.path}/config")).data
        assert config["root_password_expiration_date"] == expiry
        assert mount.secret != old_secret
        assert mount.secret not in str(config)
        assert len(mount.passwords) == 3
        await advance(mount.node, 601)
        mount.assert_only_the_configured_and_the_foreign_secret_remain()


async def test_new_secret_is_used_only_once_azure_accepts_it(mount, azure):
    azure.lag_seconds = 300
    assert "does not accept the new key yet" in (await mount.rotate()).warnings[0]
    await advance(mount.node, 31)
    assert mount.secret == mount.application.client_secret
    await advance(mount.node, 300, 601)
    assert mount.secret != mount.application.client_secret
    mount.assert_only_the_configured_and_the_foreign_secret_remain()


async def test_login_falls_back_to_the_old_secret_until_the_new_one_has_propagated(mount, azure):
    await mount.rotate()
    azure.lag_seconds = 300
    assert await mount.engine.get_client().get_token_cache("https://graph.microsoft.com").get()


async def test_a_rotation_that_is_interrupted_at_any_call_leaves_a_working_mount(mount, azure):
    for is_after in (False, True):
        for skip in itertools.count():
            await mount.configure()
            fault = azure.inject(status=503, skip=skip, is_after=is_after, times=4)
            try:
                await mount.rotate()
            except RequestError:
                assert fault.hits
            await advance(mount.node, 61, 601, 61, 601, 601)
            azure.faults.clear()
            mount.assert_only_the_configured_and_the_foreign_secret_remain()
            if not fault.hits:
                assert skip >= 6
                break


async def test_no_password_is_removed_if_the_secret_hint_matches_several(mount):
    mount.passwords.append(Password("twin", 0, 4e9, mount.secret[:3] + "-twin"))
    assert "cannot be identified" in (await mount.rotate()).warnings[0]
    await advance(mount.node, 601)
    assert len(mount.passwords) == 4


async def test_a_pending_secret_of_a_replaced_application_is_removed(mount, azure):
    azure.lag_seconds, passwords = 60, mount.passwords
    await mount.rotate()
    await mount.configure(OWNED_APPLICATIONS)
    await advance(mount.node, 61, 601)
    assert [password.name for password in passwords] == ["initial", "of the seal"]


async def test_disabling_the_mount_removes_the_replaced_secret_immediately(mount):
    await mount.rotate()
    new_secret = mount.secret
    await mount.disable()
    assert {password.secret for password in mount.passwords} == {new_secret, "=seal"}


async def test_disabling_the_mount_abandons_a_pending_rotation(mount, azure):
    azure.lag_seconds = 60
    await mount.rotate()
    azure.lag_seconds = 0
    await mount.disable()
    assert [password.name for password in mount.passwords] == ["initial", "of the seal"]


async def test_disabling_the_mount_during_an_outage_logs_the_id_of_the_undeleted_old_secret(mount, azure):
    await mount.rotate()
    azure.is_down = True
    with capture_logs() as logs:
        await mount.disable()
    (line,) = (line for line in logs if line["event"] == "cannot delete a root credential of a disabled mount")
    assert (line["key"], mount.application.client_id in line["rotation"]) == ("old", True)
    assert mount.application.client_secret not in str(logs)


@pytest.mark.parametrize(
    "fields",
    [
        {"rotation_period": "8760h"},
        {"rotation_period": "24h", "root_password_ttl": "24h"},
        {"rotation_schedule": "0 0 1 1 *"},
        {"rotation_schedule": "0 0 * * 1-5", "root_password_ttl": "48h"},
    ],
    ids=["default-ttl", "equal", "yearly", "weekend"],
)
async def test_root_password_ttl_must_be_longer_than_the_automated_rotation_interval(mount, fields):
    with pytest.raises(BadRequest, match="root_password_ttl must be longer"):
        await mount.write(**fields)
    await mount.write(**fields, disable_automated_rotation=True)


async def test_secret_is_rotated_after_its_rotation_period(mount):
    await mount.write(rotation_period="1h")
    await advance(mount.node, 3601, 601)
    assert mount.secret != mount.application.client_secret
    mount.assert_only_the_configured_and_the_foreign_secret_remain()
    await mount.node.request("delete", f"{mount.path}/config")
    assert mount.engine.system.get_task("rotate-root-on-schedule", "root") is None


async def test_failed_rotation_reports_its_cause(mount):
    await mount.configure(OWNED_APPLICATIONS)
    with pytest.raises(CloudError, match="add a password: Authorization_RequestDenied"):
        await mount.rotate()
    await mount.write(client_secret="")
    with pytest.raises(BadRequest, match="needs client_id and client_secret"):
        await mount.rotate()
    with pytest.raises(BadRequest, match="scheduled root rotation requires"):
        await mount.write(rotation_period="1h")


async def test_password_created_by_a_failed_call_is_removed_with_the_old_one(mount, azure):
    azure.inject("addPassword", status=503, is_after=True)
    await mount.rotate()
    assert len(mount.passwords) == 4
    await advance(mount.node, 601)
    mount.assert_only_the_configured_and_the_foreign_secret_remain()
