"""Probes of names and of request parsing."""

import socket

from support.differences.probe import describe_status, observe_post, probe
from support.takeover.logins import log_in

from strongroom_node.differences import api

NAMES_IN_USE = {
    "auth/token/roles/a:b": {"orphan": True},
    "named-ssh/roles/a:b": {"key_type": "ca", "allow_user_certificates": True},
    "named-totp/keys/a:b": {"key": "JBSWY3DPEHPK3PXP"},
    "identity/oidc/role/a:b": {"key": "default"},
    "identity/oidc/provider/a:b": {},
}
NAMES_IN_ADMINISTRATION = {
    "sys/quotas/rate-limit/a:b": {"path": "sys/tools/hash", "rate": 1},
    "identity/oidc/key/a:b": {"algorithm": "ES256"},
    "identity/oidc/scope/a:b": {},
    "identity/oidc/client/a:b": {},
    "identity/oidc/assignment/a:b": {},
}
UNPRINTABLE_ITEMS = {
    "sys/policies/acl/": ("a%C2%A0b", {"policy": "# empty"}),
    "sys/policies/password/": ("a%C2%A0b", {"policy": 'length = 20\nrule "charset" { charset = "abcdef" }'}),
    "identity/entity/": ("name/a%C2%A0b", {}),
    "identity/group/": ("name/a%C2%A0b", {}),
}


def write_then_read(source, path, body):
    source.status("POST", path, **body)
    return lambda server: describe_status(server.status("GET", path))


@probe(api.NAME_IN_USE, "auth/named/users/ann@shop.test", is_ours_only=True)
def prepare_email_username(source):
    source.post("sys/auth/named", type="userpass")
    source.status("POST", "auth/named/users/ann@shop.test", password="pw")
    return observe_post("auth/named/login/ann@shop.test", password="pw")


@probe(api.NAME_IN_USE, "{}", cases=NAMES_IN_USE, is_ours_only=True)
def prepare_name_in_use(source, path):
    if (mount := path.partition("/")[0]).startswith("named-"):
        source.post(f"sys/mounts/{mount}", type=mount.removeprefix("named-"))
    return write_then_read(source, path, NAMES_IN_USE[path])


@probe(api.NAME_IN_ADMINISTRATION, "{}", cases=NAMES_IN_ADMINISTRATION, is_ours_only=True)
def prepare_name_in_administration(source, path):
    return write_then_read(source, path, NAMES_IN_ADMINISTRATION[path])


@probe(api.NAME_IN_ADMINISTRATION, "identity/mfa/login-enforcement/a:b", is_ours_only=True)
def prepare_enforcement_name(source):
    method_id = source.post("identity/mfa/method/totp", issuer="a")["data"]["method_id"]
    entity_id = source.post("identity/entity")["data"]["id"]
    body = {"mfa_method_ids": [method_id], "identity_entity_ids": [entity_id]}
    return write_then_read(source, "identity/mfa/login-enforcement/a:b", body)


@probe(api.UNPRINTABLE_NAME, "unprintable/a", is_ours_only=True)
def prepare_unprintable_name(source):
    source.post("sys/mounts/unprintable", type="kv")
    return write_then_read(source, "unprintable/a%C2%A0b", {"a": "b"})


@probe(api.UNPRINTABLE_ADMINISTRATION, "{}", cases=UNPRINTABLE_ITEMS, is_ours_only=True)
def prepare_unprintable_administration(source, prefix):
    suffix, body = UNPRINTABLE_ITEMS[prefix]
    return write_then_read(source, prefix + suffix, body)


@probe(api.VERSION)
def prepare_version(_source):
    return lambda server: "With a suffix" if "+" in server.call("GET", "sys/health")["version"] else "Plain"


def send_head(server, head):
    with socket.create_connection(("127.0.0.1", server.port)) as connection, connection.makefile("rb") as reader:
        connection.sendall(head)
        return reader.readline().split()[1].decode()


AMBIGUOUS_HEADS = {
    "bare LF": b"\nHost: localhost\n\n",
    "folded": b"\r\nHost: localhost\r\nA: b\r\n c\r\n\r\n",
    "two lengths": b"\r\nHost: localhost\r\nContent-Length: 0\r\nContent-Length: 0\r\n\r\n",
    "length and chunks": b"\r\nHost: localhost\r\nContent-Length: 5\r\nTransfer-Encoding: chunked\r\n\r\n0\r\n\r\n",
}


@probe(api.BARE_LINE_FEED, cases=AMBIGUOUS_HEADS)
def prepare_ambiguous_head(_source, name):
    return lambda server: send_head(server, b"GET /v1/sys/health HTTP/1.1" + AMBIGUOUS_HEADS[name])


@probe(api.PARENT_SEGMENT)
def prepare_parent_segment(_source):
    return lambda server: send_head(server, b"GET /v1/sys/a/../health HTTP/1.1\r\nHost: localhost\r\n\r\n")


@probe(api.MISSPELLED_RESTRICTION)
def prepare_misspelled_restriction(_source):
    return observe_post("auth/token/roles/misspelled", token_bound_cidr="10.0.0.0/8")


@probe(api.NEIGHBORING_RESTRICTION)
def prepare_neighboring_restriction(_source):
    def observe(server):
        status = server.status("POST", "auth/token/create", token_policies="app", ttl="1h")
        if status == 200:
            assert server.post("auth/token/create", token_policies="app", ttl="1h")["auth"]["policies"] == ["root"]
        return describe_status(status)

    return observe


@probe(api.WRONG_REVOCATION_IDENTIFIER, cases=("token", "secret-id", "lease"))
def prepare_wrong_revocation_identifier(source, kind):
    mount = f"auth/wrong-{kind}"
    source.post(f"sys/{mount}", type="approle")
    source.post(f"{mount}/role/a", role_id="a")

    def observe(server):
        secret = server.post(f"{mount}/role/a/secret-id")["data"]
        auth = log_in(server, f"{mount}/login", role_id="a", secret_id=secret["secret_id"])
        path, body = {
            "token": ("auth/token/revoke", {"token": auth["accessor"]}),
            "secret-id": (f"{mount}/role/a/secret-id/destroy", {"secret_id": secret["secret_id_accessor"]}),
            "lease": ("sys/leases/revoke", {"lease_id": f"{mount}/login"}),
        }[kind]
        status = server.status("POST", path, **body)
        server.with_token(auth["client_token"]).get("auth/token/lookup-self")
        log_in(server, f"{mount}/login", role_id="a", secret_id=secret["secret_id"])
        return describe_status(status)

    return observe
