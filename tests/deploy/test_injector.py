"""The commands of Vault's injector and CSI provider work unchanged. `make full AREA=image` repeats them in the image."""

import stat

import pytest
from support.fakes.kubernetes import running_cluster_api
from support.harness.clients.agents import Application
from support.servers.hosts.image import build_launcher, built_image, missing
from support.servers.injector import ANNOTATION_SETS, VOLUMES, Pod, create_host_pod, mount_kubernetes_auth
from support.servers.server import BINARY

pytestmark = pytest.mark.integration


@pytest.fixture(scope="module")
def account(dev_server, tmp_path_factory):
    """An application with a secret, and the token of its service account."""
    app = Application(dev_server.address, dev_server.token, tmp_path_factory.mktemp("app"))
    app.put("db", "p<a>ss")
    with running_cluster_api() as cluster:
        yield app, mount_kubernetes_auth(app, cluster)


@pytest.fixture(scope="module")
def image():
    if lacks := missing():
        pytest.skip(f"the image cannot be built without {', '.join(lacks)}")
    with built_image() as image:
        yield image


@pytest.fixture(params=["host", pytest.param("image", marks=[pytest.mark.slow, pytest.mark.timeout(3600)])])
def pod(request, account, tmp_path_factory):
    directory = tmp_path_factory.mktemp("p")  # short, because it holds a Unix socket
    if request.param == "host":
        return create_host_pod(*account, directory, BINARY)
    root, environment = request.getfixturevalue("image")
    return Pod(*account, directory, environment, build_launcher(root, directory, VOLUMES))


@pytest.mark.parametrize("name", ANNOTATION_SETS)
def test_the_init_container_writes_the_same_files_as_openbao(pod, account, tmp_path, name):
    reference = create_host_pod(*account, tmp_path, BINARY.with_name("bao"))
    files = pod.run_init_container(ANNOTATION_SETS[name])
    assert files == reference.run_init_container(ANNOTATION_SETS[name])
    assert any(b"ss" in contents for contents, _ in files.values())


@pytest.mark.parametrize("name", ["default", "config-map"])
def test_application_under_another_user_can_read_the_injected_file(pod, name):
    _, mode = pod.run_init_container(ANNOTATION_SETS[name])["db"]
    assert stat.S_IMODE(mode) == 0o644


async def test_sidecar_reuses_the_token_of_the_init_container(pod, request):
    await pod.check_sidecar("vault" if request.node.callspec.params["pod"] == "host" else "/bin/vault")


async def test_second_login_of_the_csi_provider_is_served_from_the_agent_cache(pod):
    await pod.check_csi_agent()
