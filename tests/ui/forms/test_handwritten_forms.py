"""Changing one field in a handwritten form leaves all other stored fields as they were."""

import re
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

import pytest
from support.harness.clients.browser import unique
from support.harness.clients.threaded_node import list_differences
from support.suites.differential.values import CA_PEM, URL

from strongroom_node.http import ui

PAGES = Path(ui.DIRECTORY, "pages")
POLICY = 'path "a" { capabilities = ["read"] }'
_NEW = "creates a record, and rejects the name of an existing one"
_ACTION = "runs an action or a search, and edits no record"
NO_CASE = {
    **dict.fromkeys(("audit/enable.js", "database/connect.js", "mount_enable.js"), _NEW),
    **dict.fromkeys(("connect/guide.js", "namespaces/tree.js", "people/add.js", "pki/setup_role.js"), _NEW),
    **dict.fromkeys(("audit/search.js", "backups/drill.js", "database/credentials.js", "generic/action.js"), _ACTION),
    **dict.fromkeys(("home/grants.js", "kv/bulk.js", "kv/history.js", "trash/index.js", "login.js"), _ACTION),
    **dict.fromkeys(("mfa/enroll.js", "pki/issue.js", "search.js", "setup/initialize.js", "setup/unseal.js"), _ACTION),
    **dict.fromkeys(("share/create.js", "sites/link.js", "sites/secondary.js", "sites/switchover.js"), _ACTION),
    **dict.fromkeys(("approle/index.js", "tokens/create.js", "tokens/index.js", "transit/workbench.js"), _ACTION),
    **dict.fromkeys(
        ("account/passkeys.js", "mfa/add_passkey.js", "mfa/login_step.js", "setup/recovery_keys.js"), _ACTION
    ),
    "access_review.js": _ACTION,
    "mfa/passkey_admin.js": _NEW,
    "backups/schedules.js": "needs Raft; tests/ui/jobs/test_backups.py compares the schedule",
    "denied.js": "adds a rule to a policy's text, which it shows in full",
    "generic/editor.js": "test_generated_forms.py",
    "pki/setup_ca.js": "creates an issuer, and sets the URLs only if there are none",
    "plugins/register.js": "registers a whole version, and names what that replaces",
    "policies/builder.js": "changes only the text in the editor",
}
"""The files with a form that need no case here."""


@dataclass(frozen=True)
class Form:
    """`prepare` stores a record under a name, and returns the route of its form.

    `steps` are buttons to click, and fields to fill. `changed` matches the stored fields that must differ afterwards.
    """

    file: str
    prepare: Callable[..., str]
    steps: list[str | tuple[str, str]]
    changed: str


def prepare_webhook(node, name):
    options = {"namespaces": ["team"], "filter": 'operation == "write"', "format": "text", "ca_cert": CA_PEM.strip()}
    node.write(f"sys/events/webhooks/{name}", url=URL, event_types=["pki/*"], **options)
    return "sys/events/webhooks/"


def prepare_external_key(node, name):
    options = {"mount_path": "hsm", "namespace": "team", "tls_server_name": "hsm.test", "tls_skip_verify": True}
    node.write(f"sys/external-keys/configs/{name}", plugin="transit", address=URL, token="t", verify=False, **options)
    return f"sys/external-keys/configs/{name}?view=edit"


def prepare_mount(node, name):
    node.write(f"sys/auth/{name}", type="userpass")
    lists = ("audit_non_hmac_request_keys", "audit_non_hmac_response_keys", "allowed_response_headers")
    node.write(
        f"sys/auth/{name}/tune",
        **dict.fromkeys((*lists, "passthrough_request_headers"), ("A", "B")),
        description="old",
        default_lease_ttl=90,
        max_lease_ttl=900,
        listing_visibility="unauth",
        token_type="batch",
        options={"a": "b"},
        user_lockout_config={"lockout_threshold": "7"},
    )
    return f"sys/auth/{name}/tune"


def prepare_secret(node, name, view):
    settings = {"max_versions": 7, "cas_required": True, "delete_version_after": "90h"}
    node.write(f"sys/mounts/{name}", type="kv-v2")
    node.write(f"{name}/config", **settings)
    node.write(f"{name}/metadata/a", custom_metadata={"owner": "ann"}, **settings)
    node.write(f"{name}/data/a", data={"a": "1"}, options={"cas": 0})
    return f"{name}/{view}"


def prepare_unversioned_secret(node, name):
    node.write(f"sys/mounts/{name}", type="kv")
    node.write(f"{name}/a", a="1", number=5, nested={"list": [1, "two"]}, text=" two\nlines ")
    return f"{name}/a?view=edit"


def prepare_limits(node, name):
    node.write(f"sys/namespaces/{name}")
    node.write(
        f"sys/quotas/namespace/{name}", max_bytes=1_234_567, max_leases=5, max_mounts=6, max_namespaces=7, rate=8
    )
    return f"sys/namespaces/{name}"


def prepare_person(node, name):
    accessor = node.read("sys/auth/token")["accessor"]
    entity = node.write("identity/entity", name=name, policies=["a"], metadata={"team": "a"}, disabled=True)["id"]
    node.write("identity/entity-alias", name=name, mount_accessor=accessor, canonical_id=entity)
    node.write("identity/group", member_entity_ids=[entity])
    return f"identity/entity/id/{entity}"


def prepare_group(node, name):
    members = {"member_entity_ids": [node.write("identity/entity")["id"]]}
    members["member_group_ids"] = [node.write("identity/group")["id"]]
    group = node.write("identity/group", name=name, policies=["a"], metadata={"team": "a"}, **members)["id"]
    return f"identity/group/id/{group}?view=edit"


def prepare_password(node, name):
    node.write(f"sys/auth/{name}", type="userpass")
    node.write(f"auth/{name}/users/ann", password="old", token_policies=["a"], token_ttl=90, token_num_uses=3)
    entity, accessor = node.write("identity/entity", name=name)["id"], node.read(f"sys/auth/{name}")["accessor"]
    node.write("identity/entity-alias", name="ann", mount_accessor=accessor, canonical_id=entity)
    return f"identity/entity/id/{entity}"


def prepare_enforcement(node, name):
    node.write(f"sys/auth/{name}", type="radius")
    node.write(
        f"identity/mfa/login-enforcement/{name}",
        mfa_method_ids=[node.write("identity/mfa/method/totp", issuer="shop")["method_id"]],
        auth_method_accessors=[node.read(f"sys/auth/{name}")["accessor"]],
        auth_method_types=["okta", "github"],
        identity_entity_ids=[node.write("identity/entity")["id"]],
        identity_group_ids=[node.write("identity/group")["id"]],
    )
    return f"identity/mfa/login-enforcement/{name}"


def prepare_policy(node, name):
    node.write(f"sys/policies/acl/{name}", policy=POLICY)
    return f"sys/policies/acl/{name}?view=edit"


def prepare_connection(node, name):
    node.write(f"sys/mounts/{name}", type="database")
    options = {"username": "root", "password": "p", "allowed_roles": "a", "max_open_connections": 7}
    url = "{{username}}:{{password}}@tcp(127.0.0.1:1)/shop"
    node.write(
        f"{name}/config/shop",
        plugin_name="mysql-database-plugin",
        connection_url=url,
        verify_connection=False,
        **options,
    )
    return f"{name}/roles/{{name}}"


FORMS = {
    "webhook": Form(
        "webhooks/forms.js", prepare_webhook, ["Edit @", ("Events", "ssh/*"), "Save webhook"], "event_types"
    ),
    "external key": Form(
        "external_keys/forms.js",
        prepare_external_key,
        [("Token", "t"), ("Mount path", "other"), "Test and save"],
        "mount_path",
    ),
    "mount": Form("mount_settings.js", prepare_mount, [("Description", "new"), "Save"], "description"),
    "version settings": Form(
        "kv/settings.js",
        lambda node, name: prepare_secret(node, name, "?view=config"),
        [("Max versions", "8"), "Save"],
        "config 0",  # these records are stored without field names
    ),
    "metadata": Form(
        "kv/settings.js",
        lambda node, name: prepare_secret(node, name, "a?view=metadata"),
        [("Max versions", "8"), "Save"],
        "metadata/a 6",
    ),
    "secret": Form("kv/editor.js", prepare_unversioned_secret, [("Value 1", "2"), "Review changes", "Save"], "a"),
    "limits": Form(
        "namespaces/limits.js", prepare_limits, ["Edit limits", ("Leases and tokens", "9"), "Save"], "max_leases"
    ),
    "person": Form("people/person_actions.js", prepare_person, ["Edit", ("Name", "new-@"), "Save"], "name|name/.*"),
    "group": Form("people/group_editor.js", prepare_group, [("Name", "new-@"), "Save"], "name|name/.*"),
    "password": Form(
        "people/password_form.js",
        prepare_password,
        ["Set password", ("New password", "new"), ("Repeat the password", "new"), "Set password"],
        "password_hash",
    ),
    "enforcement": Form(
        "mfa/enforcement.js",
        prepare_enforcement,
        ["Remove okta", "Check who is affected", "Save", "Require anyway"],
        "auth_method_types",
    ),
    "policy": Form(
        "policies/editor.js",
        prepare_policy,
        [("Rules", f"{POLICY}\n" + "# more"), "Review changes", "Save"],
        "text|version",
    ),
    "allowed roles": Form(
        "database/role.js", prepare_connection, [("Role name", "b"), "Create role"], "allowed_roles|role/b .*"
    ),
}


def test_every_handwritten_form_has_a_case():
    has_form = re.compile(r"JobForm\(|createForm\(|onsubmit")
    files = {path.relative_to(PAGES).as_posix() for path in PAGES.rglob("*.js") if has_form.search(path.read_text())}
    assert files - {form.file for form in FORMS.values()} == NO_CASE.keys()


@pytest.mark.parametrize("form", FORMS.values(), ids=FORMS)
def test_save_changes_only_the_edited_field(node, tab, form):
    name = unique("form")
    route = form.prepare(node, name)
    stored = node.dump_store()
    tab.go("")  # loads the new mounts
    tab.go(route)
    for step in form.steps:
        if isinstance(step, str):
            tab.click(step.replace("@", name))
        else:
            scope = tab.page.locator("dialog, body:not(:has(dialog)) main")
            scope.get_by_label(re.compile(f"^{step[0]}(required)?$")).first.fill(step[1].replace("@", name))
    tab.page.wait_for_function("(jobs) => !jobs.hasJobs()", arg=tab.page.evaluate_handle("import('/ui/jobs.js')"))
    differences = list_differences(stored, node.dump_store())
    assert differences
    assert not {key: values for key, values in differences.items() if not re.search(f"[ /]({form.changed})$", key)}
