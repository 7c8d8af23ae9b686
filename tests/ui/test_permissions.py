"""No dead buttons: under random policies, an action is offered exactly if the server allows its requests."""

import json
import random

import pytest
from support.harness.clients.browser import API, limit_cases, unique

CAPABILITIES = ("create", "read", "update", "delete", "list", "sudo")
PATHS = (
    *(f"@kv/{section}/*" for section in ("data", "metadata", "undelete", "destroy")),
    *("@transit/keys/*", "@transit/encrypt/a", "@transit/keys/a/rotate", "@transit/keys/a/config"),
    *("auth/@users/users/*", "sys/policies/acl/*", "sys/mounts/@transit", "sys/mounts/@transit/tune"),
)
DATA, VERSION = {"data": {"a": "1"}}, {"versions": [1]}
READ_METADATA, READ_POLICY = ("GET", "@kv/metadata/a"), ("GET", "sys/policies/acl/@kv")
# For each route and button, the requests that the page and the action need. Later actions destroy what earlier ones use.
ACTIONS = {
    "@kv/": {"Create secret": [("POST", "@kv/data/b", DATA)]},
    "@kv/a?view=history": {
        "Undelete version 1": [READ_METADATA, ("POST", "@kv/undelete/a", VERSION)],
        "Restore version 2": [READ_METADATA, ("GET", "@kv/data/a"), ("POST", "@kv/data/a", DATA)],
        "Destroy version 1": [READ_METADATA, ("POST", "@kv/destroy/a", VERSION)],
    },
    "@kv/a": {"Edit": [("POST", "@kv/data/a", DATA)], "History": [READ_METADATA], "Delete": [("DELETE", "@kv/data/a")]},
    "@transit/keys/a": {
        "Encrypt": [("POST", "@transit/encrypt/a", {"plaintext": ""})],
        "Rotate": [("POST", "@transit/keys/a/rotate")],
        "Edit": [("POST", "@transit/keys/a/config")],
        "Delete": [("DELETE", "@transit/keys/a")],
    },
    "auth/@users/": {"Create in Users": [("POST", "auth/@users/users/b", {"password_hash": "invalid"})]},
    "auth/@users/users/a": {"Edit": [("POST", "auth/@users/users/a")], "Delete": [("DELETE", "auth/@users/users/a")]},
    "sys/policies/acl/@kv": {
        "Edit": [READ_POLICY, ("POST", "sys/policies/acl/@kv", {"policy": "# b"})],
        "Delete": [READ_POLICY, ("DELETE", "sys/policies/acl/@kv")],
    },
    "sys/mounts/@transit/tune": {
        "Save": [("GET", "sys/mounts/@transit/tune"), ("POST", "sys/mounts/@transit/tune")],
        "Disable": [("DELETE", "sys/mounts/@transit")],
    },
}
LIST_CONTROLS = """[...document.querySelectorAll("main :is(a, button)")].map(
  (control) => control.getAttribute("aria-label") ?? (control.querySelector("strong") ?? control).textContent)"""


def create_data(api, prefix):
    api.write(f"sys/mounts/{prefix}kv", type="kv-v2")
    for _ in range(3):
        api.write(f"{prefix}kv/data/a", **DATA)
    api.write(f"{prefix}kv/delete/a", **VERSION)
    api.write(f"sys/mounts/{prefix}transit", type="transit")
    api.write(f"{prefix}transit/keys/a")
    api.write(f"{prefix}transit/keys/a/config", deletion_allowed=True)
    api.write(f"sys/auth/{prefix}users", type="userpass")
    api.write(f"auth/{prefix}users/users/a", password="pw")
    api.write(f"sys/policies/acl/{prefix}kv", policy="# a")


@pytest.mark.parametrize("seed", limit_cases(range(10), 2))
def test_ui_shows_an_action_if_and_only_if_the_policy_allows_it(tab, api, seed):
    prefix, generator = unique("acl"), random.Random(seed)
    create_data(api, prefix)
    rules = {
        path.replace("@", prefix): {
            "capabilities": [name for name in CAPABILITIES if generator.random() < 0.55] or ["deny"]
        }
        for path in PATHS
    }
    user = API(api.address, api.create_token(json.dumps({"path": rules})))
    tab.switch_token(user.token)
    tab.allow("status of 403")  # opening a page by its URL
    offered, allowed = set(), set()
    for route, actions in ACTIONS.items():
        tab.go(route.replace("@", prefix))
        # A token that may not read a secret can only replace it, and the button says so.
        names = {name.replace("Write new version", "Edit") for name in tab.page.evaluate(LIST_CONTROLS)}
        offered |= {(route, name) for name in names if name in actions}
    for route, actions in ACTIONS.items():
        for name, requests in actions.items():
            if all(user.send(method, path.replace("@", prefix), *body)[0] != 403 for method, path, *body in requests):
                allowed.add((route, name))
    assert offered == allowed
