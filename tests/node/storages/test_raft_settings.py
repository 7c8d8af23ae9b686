"""Join targets built from `retry_join`."""

import pytest
import trustme

from strongroom_node.config.report import ConfigInvalid
from strongroom_node.config.storage import RaftConfig, RetryJoin
from strongroom_node.storages.raft_settings import build_join_targets


def build_targets(**settings):
    return build_join_targets(RaftConfig(retry_join=(RetryJoin(leader_api_addr="https://one:8200", **settings),)))


def test_ca_file_with_a_byte_order_mark_and_crlf_is_loaded(tmp_path):
    file = tmp_path / "ca.pem"
    pem = trustme.CA().cert_pem.bytes()
    file.write_bytes("\ufeffAussteller: Grüße\r\n".encode() + pem.replace(b"\n", b"\r\n"))
    (target,) = build_targets(leader_ca_cert_file=str(file))
    assert target.create_tls_context().get_ca_certs()


@pytest.mark.parametrize(
    ("content", "reason"), [(None, "No such file or directory"), (b"", "no certificate in PEM: it is empty")]
)
def test_missing_or_empty_ca_file_is_reported(tmp_path, content, reason):
    file = tmp_path / "ca.pem"
    if content is not None:
        file.write_bytes(content)
    with pytest.raises(ConfigInvalid) as raised:
        build_targets(leader_ca_cert_file=str(file))
    assert str(raised.value) == f"retry_join: {file}: {reason}"
