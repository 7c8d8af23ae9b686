"""Conversions of the settings that an import copies."""

import pytest

from strongroom_node.cli.importer.settings import replace_url_password


@pytest.mark.parametrize(
    "template",
    [
        "postgresql://vault:%s@db:5432/app?application_name=a@b",
        "postgres://{{username}}:%s@db/app",
        "postgresql://db:5432/app?user=a@b&password=%s&sslmode=require",
        "host=db user=a@b password=%s dbname=app",
        "vault:%s@tcp(db:3306)/app",
    ],
)
@pytest.mark.parametrize("password", ["xxxxx", "{{password}}"])
def test_password_in_a_url_is_replaced_by_the_placeholder(template, password):
    assert replace_url_password(template % password) == template % "{{password}}"


@pytest.mark.parametrize(
    "url",
    ["postgresql://db:5432/app?user=a@b", "postgresql://vault@db:5432/", "vault@tcp(db:3306)/", "host=::1 user=a@b"],
)
def test_url_without_a_password_is_unchanged(url):
    assert replace_url_password(url) == url


def test_a_mysql_password_may_contain_separators():
    assert replace_url_password("vault:a@b/c:d e@tcp(db:3306)/app") == "vault:{{password}}@tcp(db:3306)/app"
