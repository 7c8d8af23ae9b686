"""Every prefix of the store has a recorded decision: how the loss report names its records, or why it omits them.

Only lost revocations, denials and leases are repeated. If a new kind of record takes access away without being
reported to the operator, add it to `sites/loss_replay.py`.
"""

import ast
import importlib
from pathlib import Path

import pytest
from support.harness.node import running_node
from support.samples.stored import LATER_WRITES

import strongroom_node
from strongroom_cluster.shipping.local_keys import is_replicated_key
from strongroom_node.sites.object_names import APIPathResolver

SOURCE = Path(strongroom_node.__file__).parent
OMITTED = None

DECISIONS = {
    "core/audit/devices": "sys/audit",
    "core/config/cors": "sys/config/cors",
    "core/plugins/secret/x": "sys/plugins/catalog/secret/x",
    "core/takeover/state": "sys/takeover",
    "core/takeover/catch-up/source": OMITTED,
    "core/takeover/lockouts/x": OMITTED,  # a lost unlock leaves the user locked out
    "core/takeover/report/0": OMITTED,  # written once, before the cluster starts
    "counters/x": OMITTED,
    "cubbyhole/key/x": OMITTED,  # private to a token; see test_lost_approvals.py for requests that need approval
    "events/head": OMITTED,
    "events/ring/0": OMITTED,
    "external-keys/configs/hsm": "sys/external-keys/configs/hsm",
    "external-keys/keys/hsm/k": "sys/external-keys/configs/hsm/keys/k",
    "identity/entity/id/x": "identity/entity/id/x",
    "lease/id/x": OMITTED,  # repeated
    "lease/token/x/y": OMITTED,  # an index of leases
    "mfa/method/x": "identity/mfa/method/x",
    "namespaces/due/x": OMITTED,
    "namespaces/ledger/x": OMITTED,
    "namespaces/trash/x": OMITTED,  # changes with the namespace's record
    "namespaces/trash-due/x": OMITTED,
    "oidc/x": "identity/oidc/x",
    "shares/sender/key": OMITTED,  # an index of wrapping tokens, whose revocations are repeated
    "sync/config": "sys/sync/config",
    "sys/control-group/config": "sys/config/control-group",
    "sys/policy/acl/x": "sys/policies/acl/x",
    "sys/policy/password/x": "sys/policies/password/x",
    "sys/policy/ttl/x": OMITTED,  # changes only with its policy
    "sys/quota/config": "sys/quotas/config",
    "token/accessor/x": OMITTED,
    "token/id/x": OMITTED,  # repeated
    "webhooks/config/chat": "sys/events/webhooks/chat",
    "webhooks/queue/x/0": OMITTED,
    "webhooks/state/x": OMITTED,
}


@pytest.fixture
async def node():
    async with running_node() as running:
        yield running


def list_view_prefixes():
    """Return each constant prefix for which the server opens a view of the barrier or of a namespace's scope."""
    prefixes = set()
    for path in SOURCE.rglob("*.py"):
        text = path.read_text()
        if "scope.view(" not in text and "barrier.view(" not in text:
            continue
        name = ".".join(path.relative_to(SOURCE.parent).with_suffix("").parts)
        if name.split(".")[1] in {
            "handback",
            "takeover",
            "recovery",
        }:  # they write or read the other packages' records
            continue
        for call in ast.walk(ast.parse(text)):
            if isinstance(call, ast.Call) and ast.unparse(call.func).endswith(("scope.view", "barrier.view")):
                if ast.unparse(call.func) == "self._scope.view" and name == "strongroom_node.namespaces.store":
                    continue  # a scope below `namespaces/`
                try:
                    prefixes.add(eval(ast.unparse(call.args[0]), vars(importlib.import_module(name)).copy()))
                except NameError:  # it depends on a mount
                    continue
    return prefixes


@pytest.mark.integration
def test_every_replicated_prefix_has_a_decision():
    prefixes = {prefix for prefix in list_view_prefixes() - {"ns/"} if is_replicated_key(prefix.encode())}
    assert {"webhooks/", "core/plugins/", "sys/control-group/", "external-keys/"} <= prefixes
    undecided = sorted(prefix for prefix in prefixes if not any(key.startswith(prefix) for key in DECISIONS))
    assert undecided == [], "add each prefix to sites/object_names.py, and a key of it to DECISIONS"


async def test_loss_report_names_or_omits_each_kind_of_record_as_decided(node):
    resolver = APIPathResolver(node.core.namespaces)
    changes = {key: resolver.describe(key, is_deleted=False) for key in DECISIONS}
    assert {key: change and change.path for key, change in changes.items()} == DECISIONS
    assert all(change.is_api_path for change in changes.values() if change)
    assert resolver.describe("events/head", is_deleted=True).path == "sys/events/recording"


@pytest.mark.integration
async def test_no_record_of_the_sample_data_is_reported_by_its_storage_key(node):
    await node.request("update", "sys/mounts/transit", type="transit")
    for writes in LATER_WRITES:
        for path, body in writes.items():
            await node.request("update", path, "root", body)
    resolver = APIPathResolver(node.core.namespaces)
    keys = [key for key, _ in node.core.store.backend.scan_records(b"\x01")(1 << 20) if is_replicated_key(key)]
    changes = [resolver.describe(key.decode(), is_deleted=False) for key in keys]
    assert [change.path for change in changes if change and not change.is_api_path] == []
