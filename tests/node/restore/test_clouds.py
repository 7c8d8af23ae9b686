"""The objects that the AWS, Azure and GCP engines manage in fake clouds, through a restore."""

import pytest
from node.engines.azure.conftest import Mount as AzureMount
from support.fakes.aws.strict import list_access_keys, running_strict_aws
from support.fakes.gcp import PROJECT
from support.fakes.gcp.mounts import PROJECT_NAME, SCOPE, format_bindings
from support.harness.due_work import revoke_all_due
from support.servers.moto import running_moto

from strongroom_node.sdk.errors import BadRequest

pytestmark = pytest.mark.integration


@pytest.fixture
def node(root_node):
    return root_node


async def advance(node, *steps) -> None:
    for seconds in steps:
        node.clock.advance(seconds)
        await revoke_all_due(node.core.components.expiration)


class SharedTime:
    """The time of a restoring node, in the form that a fake cloud's clock attaches to."""

    def __init__(self, node) -> None:
        self._clock = node.clock

    @property
    def time(self) -> float:
        return self._clock.now

    @time.setter
    def time(self, now: float) -> None:
        self._clock.now = now


async def test_deleted_aws_static_role_gets_a_new_key_unless_a_later_role_has_its_user(node, monkeypatch):
    with running_moto() as moto, running_strict_aws(moto) as aws:
        for name in ("AWS_ENDPOINT_URL", "AWS_ENDPOINT_URL_IAM", "AWS_ENDPOINT_URL_STS"):
            monkeypatch.setenv(name, aws.address)
        await node.write("sys/mounts/aws", type="aws")
        await node.write("aws/config/root", access_key="AKIAIOSFODNN7EXAMPLE", secret_key="wJalr/K7M")
        for name in ("a", "b"):
            moto.call("iam", "CreateUser", UserName=name)
            await node.write(f"aws/static-roles/{name}", username=name, rotation_period="24h")
        archive = await node.save()
        for name in ("a", "b"):
            await node.delete(f"aws/static-roles/{name}")
        await node.write("aws/static-roles/new", username="b", rotation_period="24h")

        await node.restore(archive)
        assert await node.read_report() == {
            "returned_with_credentials": ["aws/static-roles/a"],
            "still_deleted": ["aws/static-roles/b"],
            "kept": ["aws/static-roles/new"],
        }
        await advance(node, 11)
        for role, user in (("a", "a"), ("new", "b")):
            assert list_access_keys(moto, user) == [(await node.read(f"aws/static-creds/{role}"))["access_key"]]


@pytest.fixture
async def azure_mount(node, azure):
    azure.clock.attach(SharedTime(node))
    await node.write("sys/mounts/azure", type="azure")
    mount = AzureMount(node, azure)
    await mount.configure()
    return mount


@pytest.mark.parametrize(("persist_app", "expected"), [(False, ["Reader", "ops"]), (True, ["Reader", "dev"])])
async def test_changed_azure_role_is_restored_unless_it_has_an_application(node, azure_mount, persist_app, expected):
    await azure_mount.write_role(["Reader"], ["ops"], persist_app=persist_app)
    archive = await node.save()
    await azure_mount.write_role(groups=["dev"])
    await node.restore(archive)
    assert await node.read_report() == ({"changed": ["azure/roles/app"]} if persist_app else {})
    assert azure_mount.list_access((await azure_mount.issue()).data["client_id"]) == expected
    assert (await node.read("azure/roles/app"))["azure_groups"][0]["group_name"] == expected[1]


async def test_deleted_azure_role_returns_without_its_application_until_it_is_written(node, azure_mount):
    await azure_mount.write_role(["Reader"], persist_app=True)
    archive = await node.save()
    await node.delete("azure/roles/app")
    await node.restore(archive)
    with pytest.raises(BadRequest, match="write the role again"):
        await azure_mount.issue()
    await azure_mount.write_role()
    await advance(node, 601, 601)
    assert azure_mount.can_log_in(await azure_mount.issue())


async def test_gcp_roleset_keeps_its_later_key_and_a_deleted_one_works_after_a_rotation(node, gcp):
    gcp.clock.attach(SharedTime(node))
    await node.write("sys/mounts/gcp", type="gcp")
    await node.write("gcp/config", credentials=gcp.iam.add_key(gcp.iam.add_account("strongroom", ["*"])).file)
    bindings = format_bindings({PROJECT_NAME: ["roles/viewer"]})
    for name in ("rotated", "deleted"):
        await node.write(f"gcp/roleset/{name}", project=PROJECT, bindings=bindings, token_scopes=SCOPE)
    archive = await node.save()
    await node.write("gcp/roleset/rotated/rotate-key")
    await node.delete("gcp/roleset/deleted")

    await node.restore(archive)
    expected = {"returned_with_credentials": ["gcp/roleset/deleted"], "changed": ["gcp/roleset/rotated"]}
    assert await node.read_report() == expected
    await node.write("gcp/roleset/deleted/rotate")
    await advance(node, 601, 601)
    for name in ("rotated", "deleted"):
        assert (await node.read(f"gcp/roleset/{name}/token"))["token"] in gcp.tokens
