"""Generated and imported TOTP keys."""

import base64
from urllib.parse import parse_qs, urlsplit

import pytest

from strongroom_node.sdk.errors import BadRequest

SECRET = "GEZDGNBVGY3TQOJQGEZDGNBVGY3TQOJQ"


async def test_generated_url_yields_codes_that_the_key_accepts(totp):
    """Importing the URL stands in for a user who scans the barcode."""
    data = await totp.body(
        "update",
        "keys/ann",
        {"generate": True, "issuer": "My Co", "account_name": "a b:c", "digits": 8, "period": "1m"},
    )
    assert base64.b64decode(data["barcode"]).startswith(b"\x89PNG")
    assert parse_qs(urlsplit(data["url"]).query)["issuer"] == ["My Co"]
    await totp.request("update", "keys/phone", {"url": data["url"]})
    assert await totp.body("read", "keys/phone") == await totp.body("read", "keys/ann")
    code = (await totp.body("read", "code/phone"))["code"]
    assert await totp.body("update", "code/ann", {"code": code}) == {"valid": True}


async def test_request_fields_supply_the_settings_that_the_otpauth_url_omits(totp):
    url = f"otpauth://totp/ann?secret={SECRET}&digits=8"
    await totp.request("update", "keys/k", {"url": url, "issuer": "My Co", "account_name": "bob", "period": "1m"})
    expected = {"issuer": "My Co", "account_name": "ann", "period": 60, "algorithm": "SHA1", "digits": 8}
    assert await totp.body("read", "keys/k") == expected
    await totp.request("update", "keys/k", {"url": url.replace("ann", "Other:ann"), "issuer": "My Co"})
    assert (await totp.body("read", "keys/k"))["issuer"] == "Other"


async def test_secret_is_returned_at_most_once(totp):
    fields = {"generate": True, "issuer": "I", "account_name": "a"}
    assert await totp.request("update", "keys/k", {**fields, "exported": False}) is None
    assert (await totp.body("update", "keys/k", {**fields, "qr_size": 0})).keys() == {"url"}
    assert (await totp.body("read", "keys/k")).keys() == {"issuer", "account_name", "period", "algorithm", "digits"}


@pytest.mark.parametrize(
    ("fields", "message"),
    [
        ({}, "the key value is required"),
        ({"key": "1"}, "invalid key value"),
        ({"key": "========"}, "invalid key value"),
        ({"key": "A" * 800}, "between 1 and 128 bytes"),
        ({"key": "ß" * 8}, "invalid key value"),
        ({"key": SECRET, "digits": 7}, "digits"),
        ({"key": SECRET, "algorithm": "MD5"}, "algorithm"),
        ({"key": SECRET, "period": "0.5s"}, "period"),
        ({"key": SECRET, "skew": 2}, "skew"),
        ({"key": SECRET, "issuer": "x" * 257}, "at most 256 characters"),
        ({"url": "otpauth://hotp/a?counter=1&secret=" + SECRET}, "must begin with otpauth://totp/"),
        ({"url": "otpauth://[totp/"}, "parsing url"),
        ({"url": f"otpauth://totp/a?period=-1&secret={SECRET}"}, "parsing period value"),
        ({"url": f"otpauth://totp/a?digits={'9' * 5000}&secret={SECRET}"}, "parsing digits value"),
        ({"generate": True, "issuer": "I", "account_name": "a", "key_size": 129}, "at most 128"),
        ({"generate": True, "issuer": "I", "account_name": "a", "qr_size": 9999}, "qr_size=0"),
        ({"generate": True, "issuer": "ß" * 200, "account_name": "a"}, "QR code"),
    ],
)
async def test_invalid_key_is_rejected(totp, fields, message):
    with pytest.raises(BadRequest, match=message):
        await totp.request("update", "keys/k", fields)
    assert await totp.request("read", "keys/k") is None


async def test_keys_can_be_listed_and_deleted(totp):
    for name in ("a", "b", "c"):
        await totp.request("update", f"keys/{name}", {"key": SECRET})
    assert await totp.body("list", "keys/", {"after": "a", "limit": 1}) == {"keys": ["b"]}
    await totp.request("delete", "keys/b")
    assert await totp.body("list", "keys/") == {"keys": ["a", "c"]}
