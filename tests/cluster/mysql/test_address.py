"""Validation of the MySQL storage settings."""

import time

import pytest
from support.samples.certificates import SampleCA

from strongroom_cluster.errors import ClusterError
from strongroom_cluster.mysql.address import MySQLAddress, MySQLSettingInvalid, load_tls_context, split_server_address
from strongroom_cluster.mysql.schema import Tables


@pytest.mark.parametrize(
    ("text", "expected"),
    [("db", ("db", 3306)), ("db-1.a_b:33", ("db-1.a_b", 33)), ("[::1]", ("::1", 3306)), ("[::1]:1", ("::1", 1))],
)
def test_the_port_is_optional(text, expected):
    assert split_server_address(text) == expected


@pytest.mark.parametrize("text", [":3306", "db:", "db:0", "db:65536", "::1", "a:1,b:2", "u:hunter2@tcp(db:3306)/vault"])
def test_a_malformed_address_is_rejected_without_quoting_it(text):
    with pytest.raises(MySQLSettingInvalid, match="address must be one host") as raised:
        split_server_address(text)
    assert "hunter2" not in str(raised.value)


def test_repr_hides_the_password():
    assert "hunter2" not in repr(MySQLAddress("db", 3306, "vault", "hunter2"))


@pytest.mark.parametrize("name", ["", "x" * 65, "a\nb", "a\x00", "\N{KEY}"])
def test_a_name_that_mysql_cannot_store_is_rejected(name):
    with pytest.raises(ClusterError, match="database must be a valid"):
        Tables(name, "vault")
    with pytest.raises(ClusterError, match="table must be a valid"):
        Tables("vault", name[:58])


def test_ca_file_with_bom_and_crlf_loads_and_an_invalid_one_is_reported(tmp_path):
    file = tmp_path / "ca.pem"
    with pytest.raises(MySQLSettingInvalid, match=r"tls_ca_file .* cannot be read"):
        load_tls_context(str(file))
    for text in ("", "no certificate"):
        file.write_text(text)
        with pytest.raises(MySQLSettingInvalid, match=r"tls_ca_file .* has no certificate"):
            load_tls_context(str(file))
    file.write_text(SampleCA(now=time.time()).pem, encoding="utf-8-sig", newline="\r\n")
    assert len(load_tls_context(str(file)).get_ca_certs()) == 1
