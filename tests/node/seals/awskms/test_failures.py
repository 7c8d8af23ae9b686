"""Classification of KMS errors as unavailable, rejected or unwrap failure. AWS's messages are never repeated."""

import pytest
from botocore import exceptions
from support.fakes.vault import running_fake

from strongroom_node.seals.awskms import keys
from strongroom_node.seals.awskms.failures import classify_error
from strongroom_node.seals.awskms.keys import AWSKeyService
from strongroom_node.seals.awskms.settings import read_settings
from strongroom_node.seals.stanza import SealStanza
from strongroom_storage.seal.errors import SealConfigInvalid, SealRefused, SealUnavailable, UnwrapFailed
from strongroom_storage.seal.wrapped import WrappedKey

pytestmark = pytest.mark.integration

ARN = "arn:aws:kms:eu-west-1:123456789012:key/1"
SECRET = "User: arn:aws:iam::123456789012:user/ops is not authorized; token AQoDYXdzE"


@pytest.fixture
def server(monkeypatch):
    monkeypatch.setitem(keys._TIMEOUT_AND_RETRY_CONFIG, "retries", {"mode": "standard", "total_max_attempts": 1})
    with running_fake() as fake:
        yield fake


@pytest.fixture
def service(server):
    fields = {"region": "eu-west-1", "endpoint": server.address, "access_key": "AK", "secret_key": "SK"}
    return AWSKeyService(read_settings(SealStanza("awskms", {**fields, "kms_key_id": ARN})))


@pytest.mark.parametrize(
    ("code", "status", "kind"),
    [
        ("AccessDeniedException", 400, SealRefused),
        ("DisabledException", 400, SealRefused),
        ("KMSInvalidStateException", 400, SealRefused),
        ("UnrecognizedClientException", 400, SealRefused),
        ("ExpiredTokenException", 400, SealRefused),
        ("SomethingNew", 400, SealRefused),
        ("odd <code>", 400, SealRefused),
        ("ThrottlingException", 400, SealUnavailable),
        ("KeyUnavailableException", 500, SealUnavailable),
        ("KMSInternalException", 500, SealUnavailable),
        ("SomethingNew", 503, SealUnavailable),
        ("InvalidCiphertextException", 400, UnwrapFailed),
        ("IncorrectKeyException", 400, UnwrapFailed),
    ],
)
async def test_kms_error_code_maps_to_a_seal_error_without_its_message(server, service, code, status, kind):
    server.add_response("POST", "/", {"__type": code, "message": SECRET}, status)
    with pytest.raises(kind) as failed:
        await service.decrypt(WrappedKey(ARN, b"x"))
    assert type(failed.value) is kind
    assert "AQoD" not in str(failed.value)
    assert "user/ops" not in str(failed.value)
    assert "<" not in str(failed.value)


@pytest.mark.parametrize("body", [{}, {"KeyId": 5}, {"Plaintext": None}, b"<html>", b""])
async def test_malformed_kms_response_counts_as_unavailable(server, service, body):
    server.add_response("POST", "/", body)
    with pytest.raises(SealUnavailable):
        await service.decrypt(WrappedKey(ARN, b"x"))
    with pytest.raises(SealUnavailable):
        await service.encrypt(bytes(32))


@pytest.mark.parametrize(
    ("error", "kind"),
    [
        (exceptions.EndpointConnectionError(endpoint_url="https://secret.internal"), SealUnavailable),
        (exceptions.ConnectTimeoutError(endpoint_url="https://secret.internal"), SealUnavailable),
        (exceptions.ReadTimeoutError(endpoint_url="https://secret.internal"), SealUnavailable),
        (exceptions.SSLError(endpoint_url="https://secret.internal", error="x"), SealUnavailable),
        (exceptions.HTTPClientError(error="secret.internal"), SealUnavailable),
        (TimeoutError(), SealUnavailable),
        (exceptions.NoCredentialsError(), SealRefused),
        (exceptions.ProfileNotFound(profile="p"), SealRefused),
        (exceptions.ParamValidationError(report="secret.internal"), SealConfigInvalid),
        (exceptions.BotoCoreError(), SealUnavailable),
        (ValueError("Invalid endpoint: secret.internal"), SealUnavailable),
    ],
)
def test_botocore_exception_maps_to_a_seal_error_without_its_details(error, kind):
    classified = classify_error("Encrypt", error)
    assert type(classified) is kind
    assert "secret.internal" not in str(classified)
