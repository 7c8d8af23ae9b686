"""Who is asked to be let in."""

import pytest
import trustme

from strongroom_node.config.report import ConfigInvalid
from strongroom_node.config.storage import RaftConfig, RetryJoin
from strongroom_node.storages.membership import build_join_targets


def targets(**more):
    return build_join_targets(RaftConfig(retry_join=(RetryJoin(leader_api_addr="https://one:8200", **more),)))


def test_an_authority_from_a_file_as_people_save_it(tmp_path):
    file = tmp_path / "ca.pem"
    pem = trustme.CA().cert_pem.bytes()
    file.write_bytes("\ufeffAussteller: Grüße\r\n".encode() + pem.replace(b"\n", b"\r\n"))
    (target,) = targets(leader_ca_cert_file=str(file))
    assert target.create_tls_context().get_ca_certs()


@pytest.mark.parametrize(
    ("content", "reason"), [(None, "No such file or directory"), (b"", "no certificate in PEM: it is empty")]
)
def test_a_file_that_is_none_is_named(tmp_path, content, reason):
    file = tmp_path / "ca.pem"
    if content is not None:
        file.write_bytes(content)
    with pytest.raises(ConfigInvalid) as caught:
        targets(leader_ca_cert_file=str(file))
    assert str(caught.value) == f"retry_join: {file}: {reason}"
