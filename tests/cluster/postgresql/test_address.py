from urllib.parse import parse_qsl

import pytest
from hypothesis import given
from hypothesis import strategies as st

from strongroom_cluster.postgresql.address import ConnectionURLInvalid, parse_connection_url


def parse(text, **environ):
    """Return the parameters and servers that the driver receives."""
    address = parse_connection_url(text, environ)
    return dict(parse_qsl(address.url.partition("?")[2])), address.servers


@pytest.mark.parametrize(
    ("text", "parameters", "servers"),
    [
        (
            "postgres://vault:vault_password@vault-postgres:5432/vault?sslmode=disable",
            {"user": "vault", "password": "vault_password", "dbname": "vault", "sslmode": "disable"},
            (("vault-postgres", 5432),),
        ),
        (
            "postgresql://u:p%40ss@one,two:6432,[::1]:7000/v?connect_timeout=5&target_session_attrs=read-write",
            {"user": "u", "password": "p@ss", "dbname": "v"},
            (("one", 5432), ("two", 6432), ("::1", 7000)),
        ),
        ("postgres:///vault?host=/run/postgresql", {"dbname": "vault"}, (("/run/postgresql", 5432),)),
        (
            "host=one,two port=1,2 user=vault password='a b&c' dbname=v sslmode=verify-full",
            {"user": "vault", "password": "a b&c", "dbname": "v", "sslmode": "verify-full"},
            (("one", 1), ("two", 2)),
        ),
        ('host=one:1 password="a b"', {"password": "a b"}, (("one", 1),)),
        ("postgres://db?channel_binding=prefer&sslsni=0&search_path=a", {"search_path": "a"}, (("db", 5432),)),
    ],
)
def test_connection_urls_written_for_vault_are_parsed(text, parameters, servers):
    assert parse(text) == (parameters, servers)


def test_missing_parameters_come_from_the_service_file_then_from_the_environment(tmp_path):
    environ = {"PGHOST": "one,two", "PGPORT": "6432", "PGUSER": "env", "PGSERVICEFILE": str(tmp_path / "services")}
    (tmp_path / "services").write_text("[vault]\nhost=three\npassword=100%\ndbname=file\n")
    assert parse("postgres:///app", **environ) == ({"user": "env", "dbname": "app"}, (("one", 6432), ("two", 6432)))
    assert parse("postgres://me@db:1", **environ) == ({"user": "me"}, (("db", 1),))
    expected = {"user": "env", "password": "100%", "dbname": "app"}
    assert parse("service=vault dbname=app", **environ) == (expected, (("three", 6432),))
    with pytest.raises(ConnectionURLInvalid, match="does not define the requested service"):
        parse("service=other", **environ)


@pytest.mark.parametrize(
    ("query", "message"),
    [
        ("channel_binding=require", "requires channel_binding, which is not supported"),
        ("gssencmode=require", "requires gssencmode, which is not supported"),
        ("sslmode=verify-full&sslrootcert=/no/such/file", "sslrootcert in connection_url refers to a file that does"),
        ("sslrootcert=system&ssl_min_protocol_version=1.3", "the TLS version must be one of"),
    ],
)
def test_unsupported_or_invalid_security_parameter_is_rejected(query, message):
    with pytest.raises(ConnectionURLInvalid, match=message):
        parse(f"postgres://db/app?{query}")


@pytest.mark.parametrize(
    "text",
    ["", "vault", "mysql://u:secret@host/db", "postgres://u:secret@host:port/db", "host=a,b port=1,2,3 password=secret",
     "postgres://u:secret@host:70000/db", "password='secret", "postgres://u:secret@host/db?sslmode",
     f"postgres://u:secret@host:{'9' * 5000}/db"],
)  # fmt: skip
def test_invalid_url_is_rejected_without_echoing_it_in_the_error(text):
    with pytest.raises(ConnectionURLInvalid) as raised:
        parse_connection_url(text)
    assert "secret" not in str(raised.value)


@pytest.mark.integration
@given(st.text(max_size=60))
def test_arbitrary_text_parses_or_raises_connection_url_invalid(text):
    try:
        assert parse_connection_url(text).servers
        assert parse_connection_url("postgres://" + text).servers
    except ConnectionURLInvalid:
        pass


def test_repr_hides_the_password():
    assert "pass" not in repr(parse_connection_url("postgres://u:pass@host/db"))


@pytest.mark.parametrize(
    ("text", "query"),
    [
        ("user=u password= dbname=app", "user=u&dbname=app"),
        (r"password='a\b' dbname=app", "password=a%5Cb&dbname=app"),
        (r'password="a\b\"\\" dbname=app', "password=a%5Cb%22%5C&dbname=app"),
        (r"password='a\'\\' dbname = app", "password=a%27%5C&dbname=app"),
    ],
)
def test_keyword_value_dsn_of_an_earlier_release_keeps_its_database_and_password(text, query):
    assert parse_connection_url(text, {}).url == f"postgresql://?{query}"
