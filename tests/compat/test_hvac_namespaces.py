"""hvac's namespace calls, and its clients with a namespace."""

import hvac
import pytest
from hvac.exceptions import Forbidden, InvalidRequest

pytestmark = pytest.mark.integration


def test_namespaces_are_created_used_and_deleted(root, open_client, unique):
    name = unique("team")
    assert root.sys.create_namespace(name)["data"]["path"] == f"{name}/"
    assert f"{name}/" in root.sys.list_namespaces()["data"]["keys"]
    admin: hvac.Client = open_client()
    admin.adapter.namespace = name
    admin.sys.create_namespace("child")
    admin.sys.enable_secrets_engine("kv", path="secret", options={"version": "2"})
    admin.secrets.kv.v2.create_or_update_secret("db", {"password": "s3cret"})
    admin.sys.create_or_update_policy("reader", 'path "secret/*" { capabilities = ["read"] }')
    admin.sys.enable_auth_method("userpass")
    admin.auth.userpass.create_or_update_user("ann", "ann-pw", policies="reader")

    user = open_client(None)
    user.adapter.namespace = name
    user.auth.userpass.login("ann", "ann-pw")
    assert user.read("secret/data/db")["data"]["data"] == {"password": "s3cret"}
    user.adapter.namespace = None
    with pytest.raises(Forbidden):
        user.read("secret/data/db")

    with pytest.raises(InvalidRequest, match="child namespaces"):
        root.sys.delete_namespace(name)
    admin.sys.delete_namespace("child")
