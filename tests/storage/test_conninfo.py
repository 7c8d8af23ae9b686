"""Connection strings, by the rules of libpq and pgx. `tests/interop` compares the first table with the real libpq."""

from urllib.parse import quote

import pytest
from hypothesis import given
from hypothesis import strategies as st

from strongroom_storage.conninfo import ConninfoInvalid, parse_parameters, replace_passwords, resolve_parameters

LIBPQ = {
    "postgresql://": {},
    "postgres://u:p@h:1/d": {"user": "u", "password": "p", "host": "h", "port": "1", "dbname": "d"},
    "postgres://u@": {"user": "u"},
    "postgres://:p@:1/": {"password": "p", "port": "1"},
    "postgres://u:a:b#c+d@h": {"user": "u", "password": "a:b#c+d", "host": "h"},
    "postgres://%40%3A:%2F%3F%25%C3%A4@h/a%2Fb+c": {"user": "@:", "password": "/?%ä", "host": "h", "dbname": "a/b+c"},
    "postgres://h/a@b/c": {"host": "h", "dbname": "a@b/c"},
    "postgres://[::1]:1,b,c:3": {"host": "::1,b,c", "port": "1,,3"},
    "postgres://%2Frun%2Fpg/d": {"host": "/run/pg", "dbname": "d"},
    "postgres://u@h:1/d?host=i&port=2&user=v&dbname=e": {"user": "v", "host": "i", "port": "2", "dbname": "e"},
    "postgres://?password=a%26b%3D&options=-c%20x%3Dy&": {"password": "a&b=", "options": "-c x=y"},
    "postgres://h?sslmode=disable&sslmode=require": {"host": "h", "sslmode": "require"},
    "postgres://h?ssl=true": {"host": "h", "sslmode": "require"},
    "requiressl=1": {"sslmode": "require"},
    " host = h\n\tport\t=1 ": {"host": "h", "port": "1"},
    "password='a \\'b\\' \\\\'user=u": {"password": "a 'b' \\", "user": "u"},
    "password=a\\ b\\\\c'd\"e=#%41": {"password": "a b\\c'd\"e=#%41"},
    'password="a"': {"password": '"a"'},
    "password=a://b@c host=h": {"password": "a://b@c", "host": "h"},
    "password='' host=h": {"host": "h"},
    "password= host=h": {"password": "host=h"},
    "password=a\u00a0b": {"password": "a\u00a0b"},
    "user=a user=b password=": {"user": "b"},
}
PGX = {
    "postgres://keeper:a@b@db/app": {"user": "keeper", "password": "a@b", "host": "db", "dbname": "app"},
    "postgres://me@server:p@db": {"user": "me@server", "password": "p", "host": "db"},
    "postgres://db?user=me@server": {"user": "me@server", "host": "db"},
    "postgres://db?options=-c+x=y&sslmode": {"host": "db", "options": "-c x=y"},
    "database=app my.setting=1": {"dbname": "app", "my.setting": "1"},
}
values = st.text(st.characters(codec="utf-8", exclude_characters="\0"), min_size=1, max_size=12)


def resolve(text):
    return resolve_parameters(parse_parameters(text))


@pytest.mark.parametrize(("text", "parameters"), (LIBPQ | PGX).items())
def test_parameters_are_parsed_as_by_libpq_and_pgx(text, parameters):
    assert parse_parameters(text) == parameters


@pytest.mark.integration
@given(values, values, values)
def test_any_character_round_trips_in_user_password_and_dbname(user, password, dbname):
    expected = {"user": user, "password": password, "dbname": dbname}
    escaped = {name: quote(value, safe="") for name, value in expected.items()}
    quoted = {name: value.replace("\\", "\\\\").replace("'", "\\'") for name, value in expected.items()}
    for text in (
        "postgres://{user}:{password}@/{dbname}".format(**escaped),
        "postgres://?user={user}&password={password}&dbname={dbname}".format(**escaped),
        "user='{user}' password='{password}' dbname='{dbname}'".format(**quoted),
    ):
        assert parse_parameters(text) == expected
        assert parse_parameters(replace_passwords(text, "{{password}}")) == {**expected, "password": "{{password}}"}


def test_replace_passwords_masks_every_password_in_a_connection_string():
    assert replace_passwords("postgres://a:a@a/a?pass%77ord=b&x=a", "*") == "postgres://a:*@a/a?pass%77ord=*&x=a"
    assert replace_passwords("password='a b' user=a password=c", "*") == "password=* user=a password=*"


@pytest.mark.parametrize(
    ("text", "hosts"),
    [
        ("user=u", [("localhost", 5432)]),
        ("host=a,b port=1", [("a", 1), ("b", 1)]),
        ("postgres://a,b:1", [("a", 5432), ("b", 1)]),
        ("host=::1,/run/a:b,[::2]:3", [("::1", 5432), ("/run/a:b", 5432), ("::2", 3)]),
        ("host=a,b,c port=1,2", [("a", 1), ("b", 2), ("c", 1)]),
    ],
)
def test_hosts_are_paired_with_ports(text, hosts):
    assert list(resolve(text).hosts) == hosts


def test_only_server_settings_are_passed_to_the_server():
    info = resolve("postgres://u:p@h?default_query_exec_mode=exec&sslsni=0&channel_binding=prefer&sslcert=f&work_mem=1")
    assert (info.settings, info.options, info.unsupported) == ({"work_mem": "1"}, {"sslcert": "f"}, "")


def test_system_cas_imply_host_name_verification():
    assert resolve("sslrootcert=system sslmode=require").sslmode == "verify-full"


@pytest.mark.parametrize(
    "text",
    ["", "secret", "password='secret", "password=a secret", "mysql://u:secret@h", "postgres://u:secret/x@h",
     "postgres://u:secret%00@h", "postgres://u:secret%ff@h", "postgres://[secret", "sslmode=secret", "port=secret",
     pytest.param("password=" + "secret" * 3000, id="long")],
)  # fmt: skip
def test_malformed_connection_string_is_rejected_without_echoing_it(text):
    with pytest.raises(ConninfoInvalid) as raised:
        resolve(text)
    assert "secret" not in str(raised.value)
