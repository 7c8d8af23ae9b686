"""Complete jobs, done from the home page of a standby in a cluster of three. `STRONGROOM_UI_NODES=1` uses one node."""

import os

import pytest
from support.harness.clients.browser import API
from support.harness.clients.ui_user import User
from support.harness.clusters.cluster import running_cluster


@pytest.fixture(scope="session")
def job_api(request, browser, tmp_path_factory):
    """The root token and a standby. All jobs share the cluster, so each creates its own mounts and names."""
    if os.environ.get("STRONGROOM_UI_NODES") == "1":
        yield request.getfixturevalue("api")
        return
    with running_cluster(tmp_path_factory.mktemp("jobs"), extra="ui = true\n") as cluster:
        yield API(cluster.standbys()[0].address, cluster.token)


@pytest.fixture
def open_user(open_tab, job_api):
    """Open a new browser profile, and log in with a token unless it is None. `options` are Playwright's."""

    def open_one(token, **options):
        tab = open_tab(job_api.address, **{"viewport": {"width": 1280, "height": 720}, **options})
        if token is not None:
            tab.log_in(token)
        return User(tab, job_api)

    return open_one


@pytest.fixture
def user(open_user, job_api):
    """An administrator on the home page."""
    return open_user(job_api.token)
