"""A write is rejected if it has a restriction that cannot apply. A stored record with one is listed, and still read."""

import pytest
import trustme
from msgspec.structs import replace
from support.harness.node import running_node

from strongroom_node.engines.azure import roles as azure_roles
from strongroom_node.engines.azure.engine import AzureGroup
from strongroom_node.engines.azure.engine import Role as AzureRole
from strongroom_node.engines.database import connections
from strongroom_node.engines.database.records import Config as ConnectionConfig
from strongroom_node.sdk.errors import BadRequest

CA = trustme.CA()
PEM = CA.cert_pem.bytes().decode()
KEY = CA.private_key_pem.bytes().decode()
ACCOUNT = {"username": "root", "password": "secret", "verify_connection": False}
REDIS = {"plugin_name": "redis-database-plugin", "host": "127.0.0.1", "port": 1, **ACCOUNT}
POSTGRESQL = {"plugin_name": "postgresql-database-plugin", "connection_url": "host=127.0.0.1 port=1", **ACCOUNT}
MYSQL = {"plugin_name": "mysql-database-plugin", "connection_url": "tcp(127.0.0.1:1)/app", **ACCOUNT}
MONGODB = {"plugin_name": "mongodb-database-plugin", "connection_url": "mongodb://127.0.0.1:1/admin", **ACCOUNT}
HTTP = {"address": "http://127.0.0.1:1", "token": "t"}
LDAP = {"url": "ldap://127.0.0.1:1", "binddn": "cn=vault", "bindpass": "secret"}
KUBERNETES = {"kubernetes_host": "http://127.0.0.1:1", "disable_local_ca_jwt": True}
PLAINTEXT = "the connection is not encrypted"
UNSUPPORTED = "this field is not supported"

STORED_CASES = [
    ("database/config/a", REDIS, {"ca_cert": PEM}, PLAINTEXT),
    ("database/config/a", REDIS, {"tls_ca": PEM}, PLAINTEXT),
    ("database/config/a", REDIS, {"tls_certificate": PEM}, PLAINTEXT),
    ("database/config/a", POSTGRESQL | {"connection_url": "port=1 sslmode=disable"}, {"tls_ca": PEM}, PLAINTEXT),
    *(
        ("database/config/a", base, {"connection_url": f"{base['connection_url']}?{option}"}, "write tls=true there")
        for base, options in ((MYSQL, ("TLS=true", "a=b&useSSL=true", "sslmode=verify-full")), (MONGODB, ("tsl=true",)))
        for option in options
    ),
    *(
        ("database/roles/a", {"db_name": "a"}, {"revocation_statements": [statement]}, "did you mean {{name}}")
        for statement in (
            'DROP ROLE IF EXISTS "{{user}}"',
            'DROP ROLE IF EXISTS "{{ name }}"',
            'DROP ROLE IF EXISTS "{{ .Username }}"',
            'ALTER ROLE "{{name}}" NOINHERIT; DROP ROLE "{{user_name}}"',
        )
    ),
    *(
        (f"{mount}/config/access", HTTP, {field: PEM}, PLAINTEXT)
        for mount in ("consul", "nomad")
        for field in ("ca_cert", "client_cert")
    ),
    *(
        (f"{mount}/config", LDAP, fields, PLAINTEXT)
        for mount in ("ldap", "auth/ldap")
        for fields in ({"certificate": PEM}, {"client_tls_cert": PEM, "client_tls_key": KEY})
    ),
    ("kubernetes/config", KUBERNETES, {"kubernetes_ca_cert": PEM}, PLAINTEXT),
    ("aws/roles/a", {"credential_type": "assumed_role"}, {"mfa_serial_number": "arn"}, "without a code"),
    ("pki/roles/a", {}, {"key_usage": ["DigitalSignatur"]}, "allow every usage"),
    ("pki/roles/a", {"server_flag": False, "client_flag": False}, {"ext_key_usage": ["client"]}, "allow every usage"),
]
REQUEST_CASES = [
    ("database/config/a", POSTGRESQL, {"tls": True}, "enable TLS in connection_url"),
    ("database/config/a", MYSQL, {"tls": True}, "enable TLS in connection_url"),
    ("database/config/a", POSTGRESQL, {"ca_cert": PEM}, "as tls_ca"),
    *(
        ("sys/external-keys/configs/a", {"plugin": "transit", "verify": False, **HTTP}, {field: PEM}, PLAINTEXT)
        for field in ("tls_ca_cert_bytes", "tls_client_cert_bytes")
    ),
    *(
        (path, {}, fields, UNSUPPORTED)
        for path in ("auth/ldap/config", "aws/config/root", "auth/aws/config/client")
        for fields in ({"rotation_period": "24h"}, {"rotation_schedule": "0 0 * * *"})
    ),
    ("aws/config/root", {}, {"role_arn": "arn:aws:iam::123456789012:role/narrow"}, UNSUPPORTED),
    ("gcp/config", {}, {"service_account_email": "narrow@example.test"}, UNSUPPORTED),
    ("transit/keys/a", {}, {"managed_key_name": "hsm"}, UNSUPPORTED),
    ("pki/keys/generate/internal", {"key_type": "ec"}, {"managed_key_id": "hsm"}, UNSUPPORTED),
    *(
        ("pki/root/generate/internal", {"common_name": "a", "key_type": "ec"}, fields, message)
        for fields, message in (
            ({"managed_key_name": "hsm"}, UNSUPPORTED),
            ({"ext_key_usage": "client"}, "allow every usage"),
            ({"excluded_uri_domains": "https://example.test"}, "excludes nothing"),
        )
    ),
]
ACCEPTED_CASES = [
    ("database/config/a", REDIS | {"ca_cert": "0"}),
    ("database/config/a", REDIS | {"ca_cert": PEM, "tls": True}),
    ("database/config/a", MYSQL | {"tls_ca": PEM, "tls": True, "ca_cert": PEM}),
    ("database/config/a", MYSQL | {"connection_url": "tcp(127.0.0.1:1)/app?tls=false"}),
    ("database/config/a", POSTGRESQL | {"connection_url": "postgres://127.0.0.1:1/?ssl=true&sslmode=disable"}),
    ("database/roles/a", {"db_name": "a", "revocation_statements": "SELECT '{{a}}', '{{username}}'"}),
    ("consul/config/access", {"address": "unix:///nonexistent", "token": "t", "ca_cert": PEM}),
    ("auth/ldap/config", LDAP | {"certificate": PEM, "url": "ldaps://127.0.0.1:1,ldap://127.0.0.1:2"}),
    ("auth/ldap/config", LDAP | {"certificate": PEM, "rotation_url": "ldaps://127.0.0.1:2"}),
    ("ldap/config", LDAP | {"ttl": "1h", "max_ttl": "2h"}),
    ("kubernetes/config", {"kubernetes_ca_cert": PEM}),
    ("aws/roles/a", {"credential_type": "session_token", "mfa_serial_number": "arn"}),
    ("pki/roles/a", {"key_usage": "DigitalSignature,Other", "ext_key_usage": "Other"}),
    ("pki/roles/a", {"key_usage": "[]", "server_flag": False, "client_flag": False, "ext_key_usage": ""}),
    ("pki/root/generate/internal", {"common_name": "a", "key_type": "ec", "key_usage": "Other"}),
]


@pytest.fixture
async def node():
    async with running_node() as running:
        yield running


async def enable_mount_of(node, path):
    kind = path.removeprefix("auth/").partition("/")[0]
    if kind != "sys":
        await node.request("update", f"sys/{'auth' if path.startswith('auth/') else 'mounts'}/{kind}", type=kind)
    return node.core.components.router.find(path)


@pytest.mark.parametrize(("path", "base", "restriction", "message"), STORED_CASES + REQUEST_CASES)
async def test_restriction_that_cannot_apply_is_rejected(node, path, base, restriction, message):
    await enable_mount_of(node, path)
    assert message in str(await node.expect_error("update", path, "root", base | restriction))
    await node.request("update", path, "root", base)


@pytest.mark.parametrize(("path", "fields"), ACCEPTED_CASES)
async def test_placeholder_or_effective_restriction_is_accepted(node, path, fields):
    await enable_mount_of(node, path)
    response = await node.request("update", path, "root", fields)
    assert response is None or not any("encrypted" in warning for warning in response.warnings)


async def test_redis_connection_is_rejected_before_it_connects(node):
    await enable_mount_of(node, "database/")
    error = await node.expect_error("update", "database/config/a", **REDIS | {"ca_cert": PEM, "verify_connection": 1})
    assert str(error).startswith("ca_cert cannot apply")


@pytest.mark.parametrize(("path", "base", "restriction", "message"), STORED_CASES)
async def test_stored_record_with_such_a_restriction_is_listed_and_readable(node, path, base, restriction, message):
    route = await enable_mount_of(node, path)
    await node.request("update", path, "root", base)
    view = route.engine.view
    relative = path.removeprefix(route.mount.path)
    checks = route.type.record_checks

    async def list_rejections():
        return [rejection for check in checks async for rejection in check.iter_rejections(view)]

    assert await list_rejections() == []
    check = next(check for check in checks if relative.startswith(check.path))
    key = relative.removeprefix(check.path)
    record = check.records.get(view, key)
    changes = {name: tuple(value) if isinstance(value, list) else value for name, value in restriction.items()}
    if hasattr(record, "settings"):
        changes = {"settings": replace(record.settings, **changes)}
    with view.transaction() as tx:
        check.records.put(tx, key, record, replace(record, **changes))
    await tx.commit()
    ((listed_path, error),) = await list_rejections()
    assert (listed_path, message in error) == (relative, True)
    assert (await node.request("read", path)).data


def test_stored_azure_role_is_listed_for_grants_only_if_its_application_is_not_its_own():
    role = AzureRole(application_object_id="a", azure_groups=(AzureGroup(),))
    azure_roles.RECORD_CHECK.validate(replace(role, persist_app=True))
    with pytest.raises(BadRequest, match="cannot limit the credentials"):
        azure_roles.RECORD_CHECK.validate(role)


def test_stored_connection_of_an_external_plugin_is_not_listed():
    assert connections.RECORD_CHECK.validate(ConnectionConfig(plugin_name="oracle", details={})) is None
