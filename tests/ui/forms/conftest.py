"""A node whose store the tests can read, and a tab that is logged in to it."""

import pytest
from support.harness.clients.browser import Tab
from support.harness.clients.threaded_node import running_threaded_node


@pytest.fixture(scope="module")
def node():
    with running_threaded_node() as running:
        yield running


@pytest.fixture(scope="module")
def node_tab(browser, node):
    tab = Tab(browser.new_context(viewport={"width": 900, "height": 900}), node.address)
    tab.log_in("root", "sys/policies/acl/root")
    yield tab
    tab.page.context.close()


@pytest.fixture
def tab(node_tab):
    yield node_tab
    problems = node_tab.list_unexpected()
    node_tab.problems.clear()
    node_tab.allowed.clear()
    assert not problems
