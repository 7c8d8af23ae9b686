"""hvac's `auth.kubernetes`, `auth.github` and `auth.aws` against a real server process and fake external services."""

from collections.abc import Callable, Iterator
from urllib.error import HTTPError

import hvac
import hvac.exceptions as errors
import pytest
from support.fakes.github import running_github
from support.fakes.kubernetes import REVIEWER, running_cluster_api
from support.servers.moto import Moto, running_moto

from strongroom_client.common.aws_signature import AWSKeys

Open = Callable[..., hvac.Client]
ROLE = "arn:aws:iam::123456789012:role/any"


@pytest.fixture
def mounted(root: hvac.Client, unique: Callable[[str], str]) -> Iterator[Callable[[str], str]]:
    """Return a function that enables an auth method at a unique path."""
    paths = []

    def enable(kind: str) -> str:
        paths.append(unique(kind))
        root.sys.enable_auth_method(kind, path=paths[-1])
        return paths[-1]

    yield enable
    for path in paths:
        root.sys.disable_auth_method(path)


def test_hvac_configures_kubernetes_auth_and_logs_in(
    root: hvac.Client, open_client: Open, mounted: Callable[[str], str]
) -> None:
    mount = mounted("kubernetes")
    with running_cluster_api() as cluster:
        root.auth.kubernetes.configure(cluster.address, token_reviewer_jwt=REVIEWER, mount_point=mount)
        assert root.auth.kubernetes.read_config(mount_point=mount)["kubernetes_host"] == cluster.address
        root.auth.kubernetes.create_role("web", "web", ["prod"], ttl="10m", policies=["default"], mount_point=mount)
        assert root.auth.kubernetes.read_role("web", mount_point=mount)["token_ttl"] == 600
        assert root.auth.kubernetes.list_roles(mount_point=mount)["keys"] == ["web"]
        client = open_client(None)
        auth = client.auth.kubernetes.login("web", cluster.token(), mount_point=mount)["auth"]
        assert (auth["metadata"]["service_account_namespace"], auth["lease_duration"]) == ("prod", 600)
        assert client.auth.token.lookup_self()["data"]["display_name"] == f"{mount}-prod-web"
        assert client.auth.token.renew_self()["auth"]["renewable"]
        with pytest.raises(errors.Forbidden):
            open_client(None).auth.kubernetes.login("web", cluster.token(name="job"), mount_point=mount)
        root.auth.kubernetes.delete_role("web", mount_point=mount)
        with pytest.raises(errors.Forbidden):
            client.auth.token.renew_self()


def test_hvac_configures_github_auth_and_logs_in(
    root: hvac.Client, open_client: Open, mounted: Callable[[str], str]
) -> None:
    mount = mounted("github")
    with running_github() as github:
        root.auth.github.configure("acme", base_url=github.address, ttl="10m", mount_point=mount)
        assert root.auth.github.read_configuration(mount_point=mount)["data"]["organization_id"] == 7
        root.auth.github.map_team("dev-ops", ["default", "ops"], mount_point=mount)
        root.auth.github.map_user("ann", ["ann"], mount_point=mount)
        assert root.auth.github.read_team_mapping("dev-ops", mount_point=mount)["data"]["value"] == "default,ops"
        assert root.auth.github.read_user_mapping("ann", mount_point=mount)["data"]["value"] == "ann"
        client, token = open_client(None), github.token("ann", ["acme"], {"acme": ["Dev Ops"]})
        auth = client.auth.github.login(token, mount_point=mount)["auth"]
        assert (auth["policies"], auth["lease_duration"]) == (["ann", "default", "ops"], 600)
        assert client.auth.token.renew_self()["auth"]["lease_duration"] == 600
        with pytest.raises(errors.Forbidden):
            open_client(None).auth.github.login(github.token("eve", ["other"]), mount_point=mount)
        github.users.clear()
        with pytest.raises(errors.Forbidden):
            client.auth.token.renew_self()


@pytest.fixture(scope="module")
def aws() -> Iterator[Moto]:
    """Provide a fake AWS that verifies signatures."""
    with running_moto() as moto:
        moto.require_signatures()
        yield moto


@pytest.mark.filterwarnings("ignore:datetime.datetime.utcnow:DeprecationWarning:hvac")
def test_hvac_configures_aws_auth_and_logs_in(
    root: hvac.Client, open_client: Open, mounted: Callable[[str], str], aws: Moto
) -> None:
    mount = mounted("aws")
    admin, ann = aws.admin, aws.make_user("ann")
    root.auth.aws.configure(
        access_key=admin.access_key,
        secret_key=admin.secret_key,
        iam_endpoint=aws.address,
        sts_endpoint=aws.address,
        iam_server_id_header_value="vault.test",
        mount_point=mount,
    )
    assert root.auth.aws.read_config(mount_point=mount)["access_key"] == admin.access_key
    arn = "arn:aws:iam::123456789012:user/ann"
    root.auth.aws.create_role("dev", bound_iam_principal_arn=arn, ttl="10m", policies=["default"], mount_point=mount)
    client = open_client(None)
    keys = {"access_key": ann.access_key, "secret_key": ann.secret_key, "role": "dev", "mount_point": mount}
    auth = client.auth.aws.iam_login(header_value="vault.test", **keys)["auth"]
    assert (auth["metadata"]["account_id"], auth["lease_duration"]) == ("123456789012", 600)
    assert client.auth.token.renew_self()["auth"]["lease_duration"] == 600
    with pytest.raises(errors.InvalidRequest, match="header: the value does not match"):
        open_client(None).auth.aws.iam_login(header_value="other.test", **keys)
    with pytest.raises(errors.Forbidden):
        open_client(None).auth.aws.iam_login(header_value="vault.test", **{**keys, "secret_key": "x"})


def test_aws_credentials_work_until_their_lease_is_revoked(
    root: hvac.Client, unique: Callable[[str], str], aws: Moto
) -> None:
    at, engine = {"mount_point": unique("aws")}, root.secrets.aws
    root.sys.enable_secrets_engine("aws", path=at["mount_point"])
    root_keys, where = aws.make_administrator("vault"), {"iam_endpoint": aws.address, "sts_endpoint": aws.address}
    engine.configure_root_iam_credentials(root_keys.access_key, root_keys.secret_key, **where, **at)
    rotated = engine.rotate_root_iam_credentials(**at)["data"]["access_key"]
    assert rotated != root_keys.access_key
    with pytest.raises(HTTPError):
        aws.call("sts", "GetCallerIdentity", root_keys)
    engine.configure_lease("1h", "2h", **at)
    assert engine.read_lease_config(**at)["data"]["lease"] == "1h0m0s"
    policy = {"Statement": {"Effect": "Allow", "Action": "iam:ListGroups", "Resource": "*"}, "Version": "2012-10-17"}
    engine.create_or_update_role("groups", "iam_user", policy_document=policy, iam_tags={"team": "a"}, **at)
    assert engine.list_roles(**at)["data"]["keys"] == ["groups"]
    credentials = engine.generate_credentials("groups", **at)
    assert (credentials["lease_duration"], credentials["renewable"]) == (3600, True)
    keys = AWSKeys(credentials["data"]["access_key"], credentials["data"]["secret_key"])
    aws.call("iam", "ListGroups", keys)
    with pytest.raises(HTTPError):
        aws.call("iam", "ListUsers", keys)
    root.write("sys/leases/revoke", lease_id=credentials["lease_id"], sync=True)
    with pytest.raises(HTTPError):
        aws.call("iam", "ListGroups", keys)
    engine.create_or_update_role("session", "assumed_role", role_arns=[ROLE], **at)
    session = engine.generate_credentials("session", endpoint="sts", ttl="15m", **at)["data"]
    assert session["arn"].startswith("arn:aws:sts::123456789012:assumed-role/any/")
    root.sys.disable_secrets_engine(at["mount_point"])


def test_hvac_manages_aws_auth_settings_without_calling_aws(root: hvac.Client, mounted: Callable[[str], str]) -> None:
    at, aws = {"mount_point": mounted("aws")}, root.auth.aws
    aws.configure_identity_integration(iam_alias="unique_id", **at)
    assert aws.read_identity_integration(**at)["iam_alias"] == "unique_id"
    aws.create_sts_role("111122223333", "arn:aws:iam::111122223333:role/ask", **at)
    assert aws.list_sts_roles(**at)["keys"] == ["111122223333"]
    assert aws.read_sts_role("111122223333", **at)["sts_role"].endswith("ask")
    aws.configure_identity_whitelist_tidy(safety_buffer="48h", **at)
    assert aws.read_identity_whitelist_tidy(**at)["safety_buffer"] == 48 * 3600
    aws.configure_role_tag_blacklist_tidy(disable_periodic_tidy=True, **at)
    assert aws.read_role_tag_blacklist_tidy(**at)["disable_periodic_tidy"] is True
    aws.create_role("node", auth_type="ec2", bound_ami_id=["ami-1"], role_tag="Strongroom", policies=["default"], **at)
    assert aws.read_role("node", **at)["bound_ami_id"] == ["ami-1"]
    assert aws.list_roles(**at)["keys"] == ["node"]
    tag = "//"
    while "//" in tag:  # happens once in a hundred runs; hvac collapses double slashes in a path
        tag = aws.create_role_tags("node", policies=["default"], **at)["data"]["tag_value"]
    aws.place_role_tags_in_blacklist(tag, **at)
    assert aws.list_blacklist_tags(**at)["keys"] == [tag]
    assert aws.read_role_tag_blacklist(tag, **at)["creation_time"]
    aws.delete_blacklist_tags(tag, **at)
    aws.tidy_blacklist_tags(**at)
    aws.tidy_identity_whitelist_entries(**at)
    aws.delete_role("node", **at)
