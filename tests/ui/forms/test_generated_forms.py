"""Changing one field in a generated form leaves all other stored fields as they were.

Each case writes every field that the path accepts. The UI's own code then builds the request that changes one field,
and the request that changes it back. The whole store must be as it was, so a field that either request lost shows up.
"""

import itertools
import json
import re
from contextlib import ExitStack, suppress
from string import Template

import pytest
from support.harness.catalog import mount_everything
from support.harness.clients.browser import is_full_run
from support.harness.clients.threaded_node import list_differences
from support.samples.form_records import EXTERNAL_CASES, LOCAL_CASES, prepare_aws, prepare_provider
from support.suites.differential.case import With
from support.suites.differential.values import generate_value

from strongroom_node.sdk.errors import RequestError
from strongroom_node.sdk.request import Operation

INSTALL = """async () => {
  const { describeMount, listRelated, matchEndpoint } = await import("/ui/openapi.js");
  const { buildRequest, buildUndoRequest, describeEdit } = await import("/ui/pages/generic/save_request.js");
  const { isRestorable, pickWritable } = await import("/ui/pages/generic/record.js");
  const { SYSTEM_TOOLS } = await import("/ui/pages/registry.js");
  const { read } = await import("/ui/api.js");
  window.forms = {
    mounts: {},
    async load(mount) {
      const endpoints = describeMount(await read("sys/internal/specs/openapi", { mount }), mount);
      this.mounts[mount] = endpoints.filter(({ template }) => mount !== "sys/" || SYSTEM_TOOLS.test(template));
      return this.mounts[mount].filter(({ type, canWrite }) => canWrite && ["item", "settings"].includes(type))
        .map(({ template }) => template);
    },
    open({ mount, path, data }) {
      const endpoints = this.mounts[mount], match = matchEndpoint(endpoints, path), { endpoint } = match;
      this.edit = describeEdit({ endpoints, ...match }, data, false);
      const related = endpoint.list ? listRelated(endpoint, endpoints) : [];
      return {
        shown: pickWritable(data, this.edit.fields),
        asked: this.edit.unreadable.map(({ name }) => name),
        recreation:
          endpoint.canDelete && isRestorable(endpoint, data, related, mount) && pickWritable(data, endpoint.fields),
      };
    },
    save(changes) { return buildRequest(this.edit, changes); },
    undo({ changed, data }) { return buildUndoRequest(this.edit, changed, pickWritable(data, this.edit.writable)); },
  };
}"""
CALL = "async ([name, text]) => JSON.stringify(await forms[name](JSON.parse(text)))"
NO_RECORD = {
    "auth/aws/roletag-blacklist/{}": "the path is the whole record, and the form has no field",
    "auth/aws/roletag-denylist/{}": "the path is the whole record, and the form has no field",
    "ssh/config/ca": "the path rejects every update",
    "identity/oidc/provider/{}/userinfo": "belongs to the OIDC protocol, and stores nothing",
    "identity/scim/v2/Users": "belongs to the SCIM protocol, which only a client's principal may use",
    "identity/scim/v2/Groups": "belongs to the SCIM protocol, which only a client's principal may use",
    "pki/acme/mgmt/account/keyid/{}": "the form has one field, and only an ACME client creates the record",
}
"""The generated forms without a case."""
ASKED = {
    "auth/cert/crls/$name": "crl url",
    "auth/kubernetes/config": "token_reviewer_jwt",
    "consul/config/access": "token ca_cert client_cert client_key",
    "identity/mfa/method/duo/$method": "secret_key integration_key",
    "identity/mfa/method/okta/$method": "api_token primary_email",
    "identity/mfa/method/pingid/$method": "username_format settings_file_base64",
    "totp/keys/$name": "generate exported key_size key skew qr_size url",
}
"""The fields that a form makes the user enter again, because a save replaces them and a read omits them."""
IRREVERSIBLE = {"allow_plaintext_backup", "exportable", "persist_app", "resolve_aws_unique_ids"}
"""The switches that cannot be turned off again."""
CHANGES_MAX = 3
"""How many fields of a path without credentials are changed in turn, unless `make full AREA=ui` changes all."""
_numbers = itertools.count(1)


def call(tab, name, argument):
    """Call a method of `forms` in the page. JSON text is much cheaper than Playwright's own serialization."""
    return json.loads(tab.page.evaluate(CALL, [name, json.dumps(argument)]))


def format_template(path):
    return re.sub(r"\$\w+|\{\w+\}", "{}", path)


def find_mount(path):
    return re.match(r"(auth/)?[\w-]+/", path)[0]


@pytest.fixture(scope="module")
def editable(node, node_tab):
    """The paths that have a generated form, with `{}` for each name."""
    node.run(mount_everything(node.node))
    node_tab.page.evaluate(INSTALL)
    mounts = node.node.core.components.mounts.all()
    paths = [path for path, mount in mounts.items() if mount.type not in {"kv", "cubbyhole"}]
    return {format_template(template) for path in paths for template in call(node_tab, "load", path)}


class Record:
    """One case's record, on a new mount."""

    def __init__(self, node, tab, case, variables):
        self.node, self.tab, self.case = node, tab, case
        self.variables = {"name": f"item{next(_numbers)}x", "account": "210987654321", **variables}
        if case.mount:
            mount_path = f"sys/{case.mount}" if case.mount.startswith("auth/") else f"sys/mounts/{case.mount}"
            node.request("delete", mount_path)
            node.write(mount_path, type=case.mount.removeprefix("auth/"))
        for step in case.setup:
            operation = "read" if step.method == "GET" else "update"
            data = node.request(operation, self.expand(step.path), self.expand(step.body)).get("data")
            self.variables |= {variable: data[key] for variable, key in step.keep.items()}
        self.path = self.expand(case.path)
        self.written = {}

    def expand(self, value):
        quoted = {name: json.dumps(text)[1:-1] for name, text in self.variables.items()}
        return json.loads(Template(json.dumps(value)).safe_substitute(quoted))

    def fill(self):
        """Write the case's base, then add each field that the path accepts beside those before it."""
        self.written = self.expand(self.case.base)
        self.node.request("update", self.path, self.written)
        route = self.node.node.core.components.router.find(self.path)
        declaration, _ = route.match(self.path.removeprefix(route.mount.path), Operation.UPDATE)
        self.fields = declaration.fields
        names = self.case.only or sorted(declaration.effective_fields)
        for name in (name for name in names if name in self.fields and name not in self.case.base):
            field = self.fields[name]
            value = self.case.values.get(name, generate_value(name, {**field.schema, "default": field.default}))
            if field.choices or field.options:
                value = self.case.values.get(name, (field.choices or field.options)[-1])
            added = {**value.others, name: value.value} if isinstance(value, With) else {name: value}
            with suppress(RequestError):
                self.node.request("update", self.path, self.written | self.expand(added))
                self.written |= self.expand(added)

    def read(self):
        return self.node.read(self.expand(self.case.read) or self.path)

    def open_form(self):
        return call(self.tab, "open", {"mount": find_mount(self.path), "path": self.path, "data": self.read()})

    def send(self, request):
        self.node.request("update", request["path"], request["body"])

    def save(self, changes):
        """Save the form, after entering the values that it asks for. Return the request of its Undo button, if any."""
        reentered = {name: self.written[name] for name in self.open_form()["asked"] if name in self.written}
        request = call(self.tab, "save", reentered | changes)
        self.send(request)
        return call(self.tab, "undo", {"changed": request["changed"], "data": self.read()})


def build_other_value(value):
    """Return another value of the same kind, or None."""
    if isinstance(value, bool):
        return not value
    if isinstance(value, int):
        return value + 1
    if isinstance(value, list):
        return value[:-1] if len(value) > 1 else [*value, *filter(None, map(build_other_value, value))]
    if isinstance(value, dict):
        return {**value, "other": "x"}
    if isinstance(value, str) and re.fullmatch(r"(\d+[hms])+", value):
        return f"{value}1s"
    if isinstance(value, str) and value:
        return value.replace("127.0.0.1", "localhost") if "127.0.0.1" in value else f"{value}x"
    return None


_EXTERNAL = [(case, prepare) for prepare, cases in EXTERNAL_CASES.items() for case in cases]
CASES = [*((case, None) for case in LOCAL_CASES), *_EXTERNAL]
SELECTED = [(case, prepare) for case, prepare in CASES if prepare is not prepare_aws or is_full_run()]  # moto is slow


def test_every_generated_form_has_a_case(editable):
    covered = {format_template(case.read or case.path) for case, _ in CASES}
    assert editable - covered == NO_RECORD.keys()
    assert covered <= editable


def change_fields(record, form):
    """Change fields through the form and change them back, and yield each one's name."""
    for name, value in form["shown"].items():
        other = build_other_value(value)
        # An account that leaves a library and returns gets a new password.
        if other in (None, value) or name in {*form["asked"], "service_account_names"}:
            continue
        if name in IRREVERSIBLE:
            assert call(record.tab, "undo", {"changed": {name: True}, "data": record.read()}) is None
            continue
        try:
            undo = record.save({name: other})
        except RequestError:  # the value is invalid
            continue
        if undo:
            record.send(undo)
        else:
            record.save({name: record.written.get(name, value)})
        yield name


@pytest.mark.filterwarnings("ignore:ssl.TLSVersion.TLSv1_1 is deprecated")
@pytest.mark.parametrize(("case", "prepare"), SELECTED, ids=[case.path for case, _ in SELECTED])
def test_save_and_undo_leave_all_other_stored_fields_unchanged(node, tab, editable, request, case, prepare):
    with ExitStack() as stack:
        record = Record(node, tab, case, prepare(node, request, stack) if prepare else {})
        record.fill()
        stored, form = node.dump_store(), record.open_form()
        if prepare is not prepare_provider:
            assert form["asked"] == ASKED.get(case.path, "").split()
        record.save({})
        assert not list_differences(stored, node.dump_store())

        has_credential = any(field.secret for field in record.fields.values())
        count = None if has_credential or is_full_run() else CHANGES_MAX
        for name in itertools.islice(change_fields(record, form), count):
            assert not list_differences(stored, node.dump_store()), name

        if form["recreation"]:  # the Undo button of a deletion
            node.request("delete", record.path)
            node.request("update", record.path, form["recreation"])
            assert not list_differences(stored, node.dump_store())
