"""The conversion of userpass and AppRole mounts, from records."""

import base64
import hashlib
import hmac

import bcrypt
import pytest
from support.takeover.storage import SourceStorage, list_reasons, taken_over
from support.takeover.tokens import SECOND, format_time, put_token

pytestmark = pytest.mark.integration

HASH = base64.b64encode(bcrypt.hashpw(b"secret", bcrypt.gensalt(4))).decode()


@pytest.mark.smoke
async def test_userpass_user_keeps_its_legacy_token_settings_and_unsupported_users_are_reported(tmp_path):
    storage = SourceStorage()
    mount = storage.mount("auth/people/", "userpass")
    legacy = {"Policies": ["old"], "TTL": 60 * SECOND, "MaxTTL": 90 * SECOND, "BoundCIDRs": ["10.0.0.0/8"]}
    mount.put("user/old", {"PasswordHash": HASH, **legacy, "token_max_ttl": 120 * SECOND})
    mount.put("user/oldest", {"Password": "secret"})
    mount.put("user/socket", {"PasswordHash": HASH, "token_bound_cidrs": ["/run/socket"]})
    mount.put("user/future", {"PasswordHash": HASH, "token_bound_asn": 1})
    mount.put("user/empty", {})
    async with taken_over(storage, tmp_path) as node:
        assert list_reasons(node.report).keys() == {
            f"auth/people/users/{name}" for name in ("socket", "future", "empty")
        }
        user = (await node.request("read", "auth/people/users/old")).data
        assert (user["policies"], user["token_ttl"], user["token_max_ttl"]) == (["old"], 60, 120)
        assert user["token_bound_cidrs"] == ["10.0.0.0/8"]
        assert (await node.request("update", "auth/people/login/oldest", "", password="secret")).auth


def put_secret_id(mount, role_name, secret_id, *, has_accessor=True, **fields):
    role, digest = (hmac.digest(b"key", text.encode(), "sha256").hex() for text in (role_name, secret_id))
    mount.put(f"secret_id/{role}/{digest}", {"secret_id_accessor": secret_id, **fields})
    if has_accessor:
        mount.put("accessor/" + hashlib.sha256(f"salt{secret_id}".encode()).hexdigest(), {"secret_id_hmac": digest})


async def test_secret_ids_of_a_legacy_approle_role_work_until_they_expire_or_are_used_up(tmp_path):
    storage = SourceStorage()
    mount = storage.mount("auth/apps/", "approle")
    mount.put("salt", b"salt")
    role = {"role_id": "web", "hmac_key": "key", "bind_secret_id": True}
    cidrs = {"bound_cidr_list": "127.0.0.1/32", "secret_id_bound_cidrs": ["127.0.0.0/8"]}
    mount.put("role/web", role | cidrs | {"policies": ["old"], "token_type": "service"})
    mount.put("role_id/digest", {"name": "Web"})
    put_secret_id(mount, "Web", "once", secret_id_num_uses=5, SecretIDNumUses=1)
    put_secret_id(mount, "Web", "expiring", expiration_time=format_time(60), metadata={"team": "a"})
    put_secret_id(mount, "Web", "expired", expiration_time=format_time(-1))
    put_secret_id(mount, "Web", "half-destroyed", has_accessor=False)
    put_secret_id(mount, "Web", "restricted", bound_asn=1)
    put_secret_id(mount, "deleted", "orphan")
    mount.put("role/future", role | {"role_id": "future", "bound_asn": 1})
    put_secret_id(mount, "future", "dependent")
    login = {"auth": {"internal_data": {"role_name": "Web"}}, "meta": {"role_name": "Web"}}
    token = put_token(storage, "auth/apps/login", **login)
    async with taken_over(storage, tmp_path) as node:
        omitted = {"auth/apps/role/future", "auth/apps/role/web/secret-id-accessor/restricted"}
        assert list_reasons(node.report).keys() == omitted
        assert "entity alias" in list_reasons(node.report, "changed")["auth/apps/role/web"]
        assert (await node.request("list", "auth/apps/role/web/secret-id")).data["keys"] == ["expiring", "once"]
        login = ("update", "auth/apps/login", "")
        assert "CIDR" in str(await node.expect_error(*login, role_id="web", secret_id="once", address="127.0.0.2"))
        assert (await node.request(*login, role_id="web", secret_id="once")).auth.policies == ["default", "old"]
        assert (await node.request(*login, role_id="web", secret_id="expiring")).auth
        assert (await node.request("update", "auth/token/renew-self", token)).auth
        node.time += 60
        for secret_id in ("once", "expiring"):
            assert "invalid role or secret ID" in str(
                await node.expect_error(*login, role_id="web", secret_id=secret_id)
            )
