"""A webhook gets all events of its folder, and is called healthy only if it can deliver."""

import json

import pytest
from playwright.sync_api import expect
from support.harness.clients.browser import API, unique
from support.harness.polling import wait_for
from support.servers.server import running_dev

WEBHOOKS = "sys/events/webhooks/"


@pytest.fixture(scope="module")
def api(browser):
    """A server of its own, because a webhook starts the recording of events."""
    with running_dev() as server:
        yield API(server.address, server.token)


@pytest.fixture
def tab(open_tab, api):
    opened = open_tab(api.address)
    opened.log_in(api.token, WEBHOOKS)
    return opened


@pytest.fixture
def name(api):
    created = unique("hook")
    yield created
    api.send("DELETE", WEBHOOKS + created)


def list_events(receiver):
    events = [json.loads(request.body) for request in receiver.requests]
    return [(event["type"], event["data"]["data"]["event"]["metadata"]["path"]) for event in events]


def test_webhook_for_a_folder_gets_its_deletions_destroys_and_moves_and_no_neighbours(tab, api, receiver, name):
    mount = api.mount("kv-v2")
    folders = ("shop.v1-old", "shopXv1", "other/shop.v1", "shop.v1")
    api.write_many([f"{mount}/data/{folder}/db" for folder in folders], data={"a": "1"})
    tab.click("Add a webhook")
    for label, text in {"Name": name, "URL": receiver.url, "Folder": f"{mount}/data/shop.v1"}.items():
        tab.page.get_by_label(label, exact=True).fill(text)
    tab.click("Save webhook")
    expect(tab.page.get_by_role("alert")).to_contain_text("without data/")
    tab.page.get_by_label("Folder").fill(f"{mount}/shop.v1")
    tab.click("Save webhook")
    tab.expect_text(f"Folder{mount}/shop.v1/")
    assert "download" not in tab.page.inner_text("main")
    for folder in folders:
        api.send("DELETE", f"{mount}/data/{folder}/db")
        api.write(f"{mount}/destroy/{folder}/db", versions=[1])
        api.write("sys/move", **{"from": f"{mount}/{folder}/db", "to": f"{mount}/{unique('moved')}"})
    expected = [
        (f"kv-v2/{operation}", f"{mount}/{section}/shop.v1/db")
        for operation, section in (
            ("data-delete", "data"),
            ("destroy", "destroy"),
            ("data-delete", "data"),
            ("metadata-delete", "metadata"),
        )
    ]
    wait_for(lambda: len(receiver.requests) >= len(expected), lambda: list_events(receiver))
    assert list_events(receiver) == expected


@pytest.mark.parametrize(
    ("kind", "folder"), [("kv-v2", 'a "b" \\(c)`|<i>/'), ("kv-v2", ""), ("kv", "(data|metadata)/")]
)
def test_folder_and_filter_survive_an_edit(tab, api, receiver, name, kind, folder):
    path = f"{api.mount(kind)}/{folder}"
    api.write(WEBHOOKS + name, url=receiver.url, event_types="kv*", filter="operation != write")
    tab.go(WEBHOOKS)
    tab.click(f"Edit {name}")
    tab.page.get_by_label("Folder").fill(path)
    tab.click("Save webhook")
    tab.expect_text(f"Folder{path}Filteroperation != write")
    tab.click(f"Edit {name}")
    expect(tab.page.get_by_label("Folder")).to_have_value(path)
    tab.page.get_by_label("Folder").fill("")
    tab.click("Save webhook")
    expect(tab.page.get_by_role("dialog")).to_have_count(0)
    assert api.read(WEBHOOKS + name)["filter"] == "operation != write"


@pytest.mark.parametrize("event_type", ["control-group/*", "kv-v1/*"])
def test_folder_is_rejected_with_an_event_type_that_it_would_silence(tab, api, receiver, name, event_type):
    api.write(WEBHOOKS + name, url=receiver.url, event_types=["*/data-write", "kv-v2/destroy", "kv*", event_type])
    tab.go(WEBHOOKS)
    tab.click(f"Edit {name}")
    tab.page.get_by_label("Folder").fill(f"{api.mount('kv-v2')}/shop/")
    tab.click("Save webhook")
    expect(tab.page.get_by_role("alert")).to_contain_text(f"would get no {event_type}. ")
    assert api.read(WEBHOOKS + name)["filter"] == ""


def test_webhook_is_not_healthy_after_a_failed_test(tab, api, receiver, name):
    api.write(WEBHOOKS + name, url=receiver.url, event_types="control-group/*")
    tab.go(WEBHOOKS)
    for status, title in ((500, "Failing"), (204, "Healthy")):
        receiver.status = status
        tab.click("Send a test")
        expect(tab.page.locator("h2 .badge")).to_have_text(title)


def test_webhook_is_not_healthy_with_an_event_type_that_cannot_match(tab, api, receiver, name):
    api.write(WEBHOOKS + name, url=receiver.url, event_types="kv-v2/*,kv/write")
    tab.go(WEBHOOKS)
    expect(tab.page.locator("h2 .badge")).to_have_text("Misconfigured")
    tab.expect_text("No event has a type that matches kv/write.")


def test_page_that_cannot_load_its_status_again_says_how_old_it_is(tab, api, receiver, name):
    api.write(WEBHOOKS + name, url=receiver.url, event_types="*")
    tab.go(WEBHOOKS)
    tab.allow("status of 503")
    tab.page.route("**/status", lambda route: route.fulfill(status=503, json={"errors": ["no leader"]}), times=1)
    tab.click("Send a test")
    expect(tab.page.get_by_role("alert")).to_contain_text("This page is out of date: no leaderStatus as of")
    tab.click("Send a test")
    expect(tab.page.get_by_role("alert")).to_have_count(0)
