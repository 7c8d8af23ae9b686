"""Malformed settings in the environment, for which obstore would panic or report a broken connection."""

import pytest
from support.fakes.scripted_http import respond

from strongroom_node.backup.object_stores.address import open_object_store
from strongroom_node.backup.object_stores.store import SourceReport, read_object
from strongroom_node.sdk.errors import RequestError


@pytest.mark.parametrize(
    ("scheme", "variable", "value", "message"),
    [
        ("s3", "AWS_ENDPOINT_URL", "{host}", "endpoint"),
        ("s3", "AWS_ENDPOINT_URL", "http://{host}/hidden path", "endpoint"),
        ("az", "AZURE_STORAGE_ENDPOINT", "{host}", "endpoint"),
        ("gs", "STORAGE_EMULATOR_HOST", "{host}/hidden path", "endpoint"),
        ("s3", "AWS_REGION", "hidden\nregion", "region"),
        ("s3", "AWS_ACCESS_KEY_ID", "hidden\nkey", "line break"),
        ("s3", "AWS_SESSION_TOKEN", "hidden\n", "line break"),
        ("az", "AZURE_STORAGE_TOKEN", "hidden\n", "line break"),
        ("az", "AZURE_STORAGE_ACCOUNT_KEY", "hidden!", "base64"),
        ("az", "AZURE_STORAGE_SAS_TOKEN", "hidden", "SAS token"),
    ],
)
async def test_malformed_setting_is_named_at_once(server, keys, clock, monkeypatch, scheme, variable, value, message):
    if message != "endpoint":
        monkeypatch.delenv("AZURE_STORAGE_KEY")
    monkeypatch.setenv(variable, value.format(host=server.address.removeprefix("http://")))
    with pytest.raises(RequestError, match=message) as failure:
        await read_object(open_object_store(f"{scheme}://backups", SourceReport()), "name", 1)
    assert "hidden" not in str(failure.value)
    assert (clock.now, server.requests) == (0, [])


async def test_sas_token_is_sent_unchanged(server, monkeypatch):
    monkeypatch.setenv("AZURE_STORAGE_ACCOUNT", "shop")
    monkeypatch.setenv("AZURE_STORAGE_SAS_TOKEN", "?sv=1&sig=a%2Bb%3D")
    server.script("backups/name", respond(200, b"x", ETag="1", Last_Modified="Sun, 01 Mar 2026 09:14:00 GMT"))
    assert await read_object(open_object_store("az://backups"), "name", 1) == b"x"
    assert server.requests[-1].target.endswith("?sv=1&sig=a%2Bb%3D")
