"""Scenarios with several nodes and browsers, for the web UI's tests and its benchmark."""

from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from playwright.sync_api import expect
from support.harness.clients.browser import Tab
from support.harness.clusters.cluster import SHAMIR, Cluster, running_cluster


@contextmanager
def running_ui_cluster(folder: Path) -> Iterator[Cluster]:
    """Run three Raft nodes that need three key shares, and that may write audit files to `folder`."""
    extra = f'ui = true\naudit_file_dirs = ["{folder}"]\n'
    with running_cluster(folder, seal=SHAMIR, plan=(5, 3), extra=extra) as cluster:
        yield cluster


def submit_share(tab: Tab, share: str) -> None:
    tab.page.get_by_label("key share").fill(share)
    tab.page.keyboard.press("Enter")


def unseal_together(tabs: list[Tab], shares: list[str]) -> None:
    """Enter one share in each tab, and wait until all tabs show each step."""
    for count, (tab, share) in enumerate(zip(tabs, shares, strict=False), 1):
        submit_share(tab, share)
        text = "This node is now unsealed" if count == len(tabs) else f"{count} of {len(tabs)} shares"
        for each in tabs:
            each.page.get_by_text(text).wait_for()


def wait_for_new_leader(tab: Tab, old_name: str) -> str:
    """Wait until the cluster page shows another leader, and return its name."""
    leader = tab.page.locator(".diagram .leader .name").filter(has_not_text=old_name[-12:])
    expect(leader).to_be_visible()
    return leader.text_content() or ""
