"""The requests of the login methods, and their credential files."""

import base64
import json
import os
import threading

import pytest
from support.fakes.scripted_http import respond

from strongroom_client import auth
from strongroom_client.auth.method import Credential
from strongroom_client.errors import CredentialsUnavailable, RequestRejected, SettingsInvalid

GRANTED = respond(body={"auth": {"client_token": "t"}})


@pytest.mark.parametrize(
    ("create", "path", "body"),
    [
        (lambda file: auth.approle("r", secret_id_file=file), "approle/login", {"role_id": "r", "secret_id": "s"}),
        (lambda file: auth.approle(role_id_file=file, mount="/a/b/"), "a/b/login", {"role_id": "s"}),
        (lambda file: auth.cert("web"), "cert/login", {"name": "web"}),
        (lambda file: auth.github(token_file=file), "github/login", {"token": "s"}),
        (lambda file: auth.jwt("web", jwt_file=file), "jwt/login", {"role": "web", "jwt": "s"}),
        (lambda file: auth.kubernetes("web", token_file=file), "kubernetes/login", {"role": "web", "jwt": "s"}),
        (lambda file: auth.ldap("ann", password_file=file), "ldap/login/ann", {"password": "s"}),
        (lambda file: auth.radius("ann", "s"), "radius/login/ann", {"password": "s"}),
    ],
)
async def test_each_auth_method_sends_its_login_request_without_a_token(
    scripted, session, tmp_path, create, path, body
):
    (tmp_path / "file").write_bytes(b"\xef\xbb\xbfs\r\n")
    scripted.script(f"auth/{path}", GRANTED)
    assert (await create(tmp_path / "file").log_in(session)).auth["client_token"] == "t"
    assert (scripted.requests[0].json, scripted.requests[0].get_header("X-Vault-Token")) == (body, None)


async def test_aws_login_signs_with_keys_from_the_environment_and_never_sends_the_secret_key(
    scripted, session, monkeypatch
):
    monkeypatch.setenv("AWS_ACCESS_KEY_ID", "AKID")
    monkeypatch.setenv("AWS_SECRET_ACCESS_KEY", "MARKED")
    scripted.script("auth/aws/login", GRANTED)
    await auth.aws("web", region="eu-west-1", header_value="vault.test").log_in(session)
    body = scripted.requests[0].json
    headers = json.loads(base64.b64decode(body["iam_request_headers"]))
    assert (body["role"], headers["X-Vault-AWS-IAM-Server-ID"]) == ("web", "vault.test")
    assert "Credential=AKID/20270115/eu-west-1/sts/" in headers["Authorization"]
    assert "MARKED" not in repr((body, headers))


async def test_secret_id_stays_cached_after_its_file_is_removed_until_a_new_file_appears(scripted, session, tmp_path):
    file = tmp_path / "secret-id"
    scripted.script("auth/approle/login", GRANTED)
    method = auth.approle("r", secret_id_file=file, remove_secret_id_file=True)
    with pytest.raises(CredentialsUnavailable, match="because remove_secret_id_file_after_reading is true"):
        await method.log_in(session)
    for value in ("one", "two"):
        file.write_text(value)
        await method.log_in(session)
        assert not file.exists()
        await method.log_in(session)
    assert [request.json["secret_id"] for request in scripted.requests] == ["one", "one", "two", "two"]


@pytest.mark.parametrize(
    ("create", "path"),
    [
        (lambda file: auth.approle("r", secret_id_file=file, remove_secret_id_file=True), "approle/login"),
        (lambda file: auth.jwt("web", jwt_file=file, remove_file=True), "jwt/login"),
        (lambda file: auth.userpass("ann", password_file=file, remove_file=True), "userpass/login/ann"),
    ],
)
async def test_credential_file_stays_until_a_login_succeeds(scripted, session, tmp_path, create, path):
    file = tmp_path / "credential"
    file.write_text("s")
    scripted.script(f"auth/{path}", respond(400), GRANTED)
    with pytest.raises(RequestRejected):
        await create(file).log_in(session)
    await create(file).log_in(session)
    assert not file.exists()


async def test_wrapped_secret_id_file_stays_until_its_token_is_unwrapped(scripted, session, tmp_path):
    file = tmp_path / "secret-id"
    file.write_text("wrapping-token")
    scripted.script("sys/wrapping/lookup", respond(400), respond(body={"data": {"creation_path": "p"}}))
    scripted.script("sys/wrapping/unwrap", respond(body={"data": {"secret_id": "s"}}))
    scripted.script("auth/approle/login", respond(400))
    for error, remains in ((CredentialsUnavailable, True), (RequestRejected, False)):
        with pytest.raises(error):
            await auth.approle("r", secret_id_file=file, remove_secret_id_file=True, wrapping_path="p").log_in(session)
        assert file.exists() == remains


def test_named_pipe_is_removed_without_a_second_read(tmp_path, monkeypatch):
    pipe = tmp_path / "secret-id"
    os.mkfifo(pipe)
    writer = threading.Thread(target=pipe.write_text, args=("s",))
    writer.start()
    credential = Credential("secret ID", path=pipe, remove_option="remove")
    assert credential.read() == "s"
    writer.join()
    monkeypatch.setattr(Credential, "_read_file", lambda _self: pytest.fail("this read would block forever"))
    credential.remove_file()
    assert not pipe.exists()


def test_credential_file_that_was_replaced_during_a_login_is_not_removed(tmp_path):
    file = tmp_path / "secret-id"
    file.write_text("old")
    credential = Credential("secret ID", path=file, remove_option="remove")
    credential.read()
    file.write_text("new")
    credential.remove_file()
    assert file.read_text() == "new"


@pytest.mark.parametrize(
    ("content", "reason"),
    [
        (b" \n", "is empty"),
        (b"MARKED\xe9", "line 1 has another encoding; save it as UTF-8$"),
        (b"a" * (2 << 20), "longer"),
    ],
    ids=range(3),
)
async def test_an_unusable_credential_file_is_reported_with_the_cause(session, tmp_path, content, reason):
    (tmp_path / "jwt").write_bytes(content)
    with pytest.raises(CredentialsUnavailable, match=f"cannot read the JWT from {tmp_path}/jwt: .*{reason}"):
        await auth.jwt(jwt_file=tmp_path / "jwt").log_in(session)


async def test_a_login_that_requires_mfa_raises_credentials_unavailable(scripted, session):
    scripted.script("auth/userpass/login/ann", respond(body={"auth": {"mfa_requirement": {"mfa_request_id": "1"}}}))
    with pytest.raises(CredentialsUnavailable, match="requires MFA"):
        await auth.userpass("ann", "pw").log_in(session)


@pytest.mark.parametrize(
    "create",
    [
        auth.approle,
        auth.jwt,
        lambda: auth.token(""),
        lambda: auth.jwt(jwt="a", jwt_file="b"),
        lambda: auth.aws(access_key="a"),
    ],
)
def test_incomplete_or_conflicting_arguments_are_rejected(create):
    with pytest.raises(SettingsInvalid):
        create()
