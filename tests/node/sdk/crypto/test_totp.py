"""One-time passwords, by the vectors of RFC 4226 (appendix D) and RFC 6238 (appendix B)."""

import pytest

from strongroom_node.sdk.crypto.totp import TOTP
from strongroom_node.sdk.errors import BadRequest

DIGITS = b"1234567890"
SEEDS = {"SHA1": DIGITS * 2, "SHA256": (DIGITS * 4)[:32], "SHA512": (DIGITS * 7)[:64]}


def test_codes_match_the_rfc_4226_vectors():
    codes = ["755224", "287082", "359152", "969429", "338314", "254676", "287922", "162583", "399871", "520489"]
    totp = TOTP(secret=SEEDS["SHA1"])
    assert [totp.code(counter) for counter in range(10)] == codes


@pytest.mark.parametrize(
    ("time", "codes"),
    [
        (59, "94287082 46119246 90693936"),
        (1111111109, "07081804 68084774 25091201"),
        (1111111111, "14050471 67062674 99943326"),
        (1234567890, "89005924 91819424 93441116"),
        (2000000000, "69279037 90698825 38618901"),
        (20000000000, "65353130 77737706 47863826"),
    ],
)
def test_codes_match_the_rfc_6238_vectors(time, codes):
    for (algorithm, seed), code in zip(SEEDS.items(), codes.split(), strict=True):
        totp = TOTP(secret=seed, algorithm=algorithm, digits=8)
        assert totp.code(totp.counter(time)) == code
        assert totp.find_periods(code, time) == {time // 30}


def test_skew_accepts_one_period_before_and_after():
    totp = TOTP(secret=SEEDS["SHA1"])
    code = totp.code(100)
    assert [totp.find_periods(code, 30 * period) for period in (98, 99, 100, 101, 102)] == [
        set(),
        {100},
        {100},
        {100},
        set(),
    ]
    exact = TOTP(secret=SEEDS["SHA1"], skew=0)
    assert [bool(exact.find_periods(code, 30 * period)) for period in (99, 100, 101)] == [False, True, False]
    assert totp.find_periods(totp.code(0), 0) == {0}


def test_malformed_code_matches_no_period():
    totp = TOTP(secret=SEEDS["SHA1"])
    assert not any(totp.find_periods(code, 0) for code in ("", "٧٥٥٢٢٤", "\ud800", "755224\0", "x" * 100_000))


def test_invalid_totp_settings_are_rejected():
    for wrong in ({"digits": 7}, {"algorithm": "MD5"}, {"period": 0}, {"skew": 2}, {"secret": b""}):
        with pytest.raises(BadRequest):
            TOTP(**{"secret": b"x", **wrong}).validate()


def test_url_escapes_the_issuer_and_account():
    url = TOTP(secret=b"\0" * 4, period=60).url("A&B:Co", "ann?x#y@z")
    assert url == (
        "otpauth://totp/A%26B%3ACo:ann%3Fx%23y@z?algorithm=SHA1&digits=6&issuer=A%26B%3ACo&period=60&secret=AAAAAAA"
    )


def test_repr_omits_the_secret():
    assert "12345" not in repr(TOTP(secret=SEEDS["SHA1"]))
