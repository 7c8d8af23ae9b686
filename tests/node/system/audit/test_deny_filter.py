"""An audit search withholds the errors that may name a secret, and sees a denied path inside another one."""

from types import SimpleNamespace

import pytest

from strongroom_node.system.audit.deny_filter import AuditFilter


@pytest.mark.parametrize("namespace", ["", "team/"])
@pytest.mark.parametrize("path", ["sys/move", "sys/undo/", "sys/undo/snapshot", "sys/mounts"])
def test_error_message_of_a_recursive_kv_operation_is_redacted(namespace, path):
    access = SimpleNamespace(path=namespace + path, namespace=namespace, error="cannot read kv/hidden")
    assert ("kv/hidden" in AuditFilter(None, None, ()).redact_error(access)) == (path == "sys/mounts")


async def test_deny_filter_checks_the_path_embedded_in_a_system_path(node):
    await node.request("update", "sys/namespaces/team")
    audit_filter = AuditFilter(node.core.components.router.find("sys/").engine, None, ())
    revocations = ("renew", "revoke", "revoke-prefix", "revoke-force")
    carriers = ("internal/ui/mounts", "import/secret", "leases/lookup", *revocations)
    for carrier in (*carriers, *(f"leases/{action}" for action in revocations)):
        for namespace in ("", "team/"):
            assert audit_filter._get_embedded_path(f"{namespace}sys/{carrier}/db/a") == f"{namespace}db/a"
