"""What strongroom_client must do against any server. Subclasses provide `server`, `root` and `name`."""

import asyncio
import contextlib
from pathlib import Path

import pytest
from support.harness.clocks import ManualClock
from support.harness.polling import wait_until

from strongroom_client import Client, NotFound, RequestRejected, approle, token
from strongroom_client.auth import token_file, userpass
from strongroom_client.errors import ContentInvalid, CredentialsUnavailable


async def create_approle(root: Client, name: str, rules: str = "", **options) -> tuple[str, str]:
    """Create the role `app` at `auth/<name>`, which may use `secret/<name>/`. Return its role ID and a secret ID."""
    rules += f'\npath "secret/+/{name}/*" {{ capabilities = ["create", "read", "update", "delete", "list"] }}'
    await root.request("PUT", f"sys/policies/acl/{name}", {"policy": rules})
    await root.request("PUT", f"sys/auth/{name}", {"type": "approle"})
    role = f"auth/{name}/role/app"
    await root.request("PUT", role, {"token_policies": name, "token_ttl": 3600, **options})
    role_id = (await root.request("GET", f"{role}/role-id")).data()["role_id"]
    return role_id, (await root.request("PUT", f"{role}/secret-id")).data()["secret_id"]


async def create_leasing_role(root: Client, name: str) -> str:
    """Return a path whose writes create leases without an external system: SSH one-time passwords."""
    await root.request("PUT", f"sys/mounts/{name}", {"type": "ssh", "config": {"default_lease_ttl": "1000s"}})
    await root.write(f"{name}/roles/app", {"key_type": "otp", "default_user": "app", "cidr_list": "127.0.0.0/8"})
    return f"{name}/creds/app"


async def is_lease_valid(root: Client, lease_id: str) -> bool:
    try:
        await root.request("PUT", "sys/leases/lookup", {"lease_id": lease_id})
    except RequestRejected as error:
        if error.status != 400:
            raise
        return False
    return True


class ClientSuite:
    async def test_kv2_paths_need_no_data_segment(self, root, name):
        path = f"secret/{name}/db"
        assert (await root.write(path, {"password": "one"})).version == 1
        await root.write(path, {"password": "two <&> é", "port": 5432})
        secret = await root.read(path)
        assert (dict(secret), secret.version) == ({"password": "two <&> é", "port": 5432}, 2)
        assert repr(secret) == f"<Secret {path} version 2>"
        assert await root.read(f"secret/data/{name}/db", version=1) == {"password": "one"}
        assert await root.list(f"secret/{name}") == ["db"]
        assert await root.list(f"secret/{name}/none") == []
        await root.delete(path)
        with pytest.raises(NotFound):
            await root.read(path)

    async def test_kv1_is_detected_on_a_nested_mount(self, root, name):
        await root.request("PUT", f"sys/mounts/{name}/kv", {"type": "kv"})
        path = f"{name}/kv/data/a b"
        assert (await root.write(path, {"x": "1"})).version is None
        assert await root.read(path) == {"x": "1"}
        assert await root.list(f"{name}/kv") == ["data/"]
        with pytest.raises(ContentInvalid, match="cas requires"):
            await root.write(path, {"x": "2"}, cas=1)
        with pytest.raises(ContentInvalid, match="reading a version requires"):
            await root.read(path, version=1)

    async def test_write_with_a_stale_check_and_set_version_is_rejected(self, root, name):
        await root.write(f"secret/{name}", {"x": "1"}, cas=0)
        with pytest.raises(RequestRejected, match="check-and-set"):
            await root.write(f"secret/{name}", {"x": "1"}, cas=0)

    async def test_token_is_replaced_after_its_revocation_but_not_after_a_denied_request(self, server, root, name):
        login, clock = approle(*await create_approle(root, name), mount=name), ManualClock()
        async with Client(server.address, login=login, clock=clock) as client:
            first = await client.tokens.get_token()
            clock.advance(10)
            with pytest.raises(RequestRejected, match="status 403"):
                await client.read("secret/other")
            assert await client.tokens.get_token() == first
            await client.write(f"secret/{name}/a", {"x": "1"})
            await root.request("PUT", "auth/token/revoke", {"token": first})
            assert (await client.write(f"secret/{name}/a", {"x": "2"})).version == 2
            assert await client.tokens.get_token() != first

    async def test_token_without_access_to_lookup_self_is_still_used(self, server, root, name):
        await create_approle(root, name)
        created = await root.write("auth/token/create", {"policies": [name], "no_default_policy": True})
        async with Client(server.address, login=token(created["client_token"])) as client:
            assert await client.tokens.check_token(created["client_token"])
            assert (await client.write(f"secret/{name}/a", {"x": "1"})).version == 1

    async def test_the_token_is_renewed_and_replaced_near_its_max_ttl(self, server, root, name):
        login, clock = approle(*await create_approle(root, name), mount=name), ManualClock()
        async with Client(server.address, login=login, clock=clock) as client:
            first = await client.tokens.get_token()
            await clock.skip(2400)
            await wait_until(lambda: clock.delays)
            assert (await root.write("auth/token/lookup", {"token": first}))["last_renewal_time"]
            await root.request("PUT", f"auth/{name}/role/app", {"token_ttl": 600, "token_max_ttl": 600})
            await clock.skip(2400)
            await clock.skip(400)
            assert await client.tokens.get_token() != first

    async def test_wrapped_secret_id_needs_the_expected_creation_path_and_is_unwrapped_once(
        self, server, root, name, tmp_path: Path
    ):
        role_id, _ = await create_approle(root, name)
        path, file = f"auth/{name}/role/app/secret-id", tmp_path / "secret-id"

        async def wrap(at: str) -> None:
            file.write_text((await root.request("PUT", at, {"x": "1"}, wrap_ttl="5m")).envelope().wrap_info["token"])

        login = approle(role_id, secret_id_file=file, mount=name, wrapping_path=path)
        await wrap("sys/wrapping/wrap")
        with pytest.raises(CredentialsUnavailable, match="created at 'sys/wrapping/wrap'"):
            await login.log_in(root)
        await wrap(path)
        await root.request("PUT", "sys/wrapping/unwrap", token=file.read_text())
        with pytest.raises(CredentialsUnavailable, match="someone else may have read it"):
            await login.log_in(root)
        with pytest.raises(CredentialsUnavailable, match="waiting for a new wrapped secret ID"):
            await login.log_in(root)
        await wrap(path)
        assert len({(await login.log_in(root)).auth["client_token"] for _ in range(2)}) == 2

    async def test_password_and_token_files_may_have_a_bom_and_crlf(self, server, root, name, tmp_path: Path):
        await root.request("PUT", f"sys/auth/{name}", {"type": "userpass"})
        await root.request("PUT", f"auth/{name}/users/ann", {"password": " pass word "})
        (tmp_path / "password").write_bytes(b"\xef\xbb\xbf pass word \r\n")
        envelope = await userpass("ann", password_file=tmp_path / "password", mount=name).log_in(root)
        (tmp_path / "token").write_text(envelope.auth["client_token"] + "\r\n", encoding="utf-8-sig")
        async with Client(server.address, login=token_file(tmp_path / "token")) as client:
            assert (await client.read("auth/token/lookup-self"))["meta"] == {"username": "ann"}

    async def test_a_failed_login_raises_without_the_credentials(self, server, root, name):
        role_id, _ = await create_approle(root, name)
        with pytest.raises(RequestRejected, match="status 400") as failure:
            async with Client(server.address, login=approle(role_id, "MARKED", mount=name)):
                pytest.fail("the login must fail")
        assert "MARKED" not in repr(failure.value)

    async def test_a_watch_yields_each_change_and_survives_a_deletion(self, server, name):
        path = f"secret/{name}"
        async with Client(server.address, login=token(server.token), poll_seconds=0.05) as client:
            await client.write(path, {"n": 1})
            async with contextlib.aclosing(client.watch(path)) as changes:
                assert await anext(changes) == {"n": 1}
                await client.write(path, {"n": 2})
                assert await anext(changes) == {"n": 2}
                await client.delete(path)
                change = asyncio.ensure_future(anext(changes))
                await client.write(path, {"n": 3})
                assert await change == {"n": 3}

    async def test_lease_is_replaced_before_it_expires_and_revoked_on_exit(self, server, root, name):
        path, clock = await create_leasing_role(root, name), ManualClock()
        async with Client(server.address, login=token(server.token), clock=clock) as client:
            async with client.lease(path, {"ip": "127.0.0.1"}) as lease:
                first = lease.secret
                await clock.skip(850)
                second = await lease.wait_for_replacement(first)
                assert lease["key"] == second["key"] != first["key"]
                assert await is_lease_valid(root, first.lease_id)
            assert not await is_lease_valid(root, first.lease_id)
            assert not await is_lease_valid(root, second.lease_id)
