"""Files, plugins and certificates on this host."""

import os
import sys

import pytest
import trustme
from support.suites.template_values import build_secret

from strongroom_node.agent.template import FileContents, HostAddress, PluginOutput
from strongroom_node.agent.template.certificates import parse_bundle, parse_secret_bundle
from strongroom_node.agent.template.local import LocalError, load_local


def test_symlink_cannot_escape_the_sandbox(tmp_path):
    sandbox = tmp_path / "box"
    sandbox.mkdir()
    (sandbox / "inside").write_bytes(b"a\xff")
    (tmp_path / "box2").write_text("outside")
    (sandbox / "link").symlink_to(tmp_path / "box2")
    assert load_local(FileContents(str(sandbox / "inside"), str(sandbox))) == "a\udcff"
    for name in ("link", "../box2"):
        with pytest.raises(LocalError, match="outside of sandbox"):
            load_local(FileContents(str(sandbox / name), str(sandbox)))


def test_only_a_regular_file_within_the_size_limit_is_read(tmp_path):
    os.mkfifo(tmp_path / "pipe")
    (tmp_path / "large").touch()
    os.truncate(tmp_path / "large", (16 << 20) + 1)
    for name, reason in {"pipe": "not a regular file", "large": "larger than 16 MiB", "none": "No such file"}.items():
        with pytest.raises(LocalError, match=reason):
            load_local(FileContents(str(tmp_path / name)))


def test_unknown_sockaddr_function_is_reported_by_name():
    with pytest.raises(LocalError, match='function "GetMood" not defined'):
        load_local(HostAddress("GetMood"))


@pytest.mark.integration
@pytest.mark.parametrize(
    ("program", "timeout_seconds", "reason"),
    [
        ("import sys; print(sys.argv); sys.exit(str(sys.argv))", 120, "exit status 1"),
        ("import signal; signal.pause()", 0.05, "timed out after 0.05s"),
        ("while True: print('x' * 65536)", 120, "larger than 16 MiB"),
    ],
)
def test_a_failing_plugin_is_reported_without_its_arguments(program, timeout_seconds, reason):
    with pytest.raises(LocalError, match=reason) as raised:
        load_local(PluginOutput(sys.executable, ("-S", "-c", program, "hunter2")), timeout_seconds)
    assert "hunter2" not in str(raised.value)


def test_pem_bundle_is_parsed_back_from_its_rendered_file():
    root = trustme.CA()
    issuer = root.create_child_ca()
    leaf = issuer.issue_cert("a.example.com")
    pems = (leaf.cert_chain_pems[0], leaf.private_key_pem, issuer.cert_pem, root.cert_pem)
    certificate, key, issuer_pem, root_pem = (pem.bytes().decode() for pem in pems)
    response = build_secret(
        ca_chain=[issuer_pem, root_pem], certificate=certificate, issuing_ca=issuer_pem, private_key=key
    )
    bundle = parse_secret_bundle(response)
    assert (bundle.certificate, bundle.private_key, bundle.ca) == (certificate, key, issuer_pem)
    assert bundle.ca_chain == (issuer_pem, root_pem)
    assert bundle.not_before < bundle.not_after
    corrupt = "-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n"
    contents = f"# text\n{corrupt}{key}{certificate}{issuer_pem}{root_pem}".replace("\n", "\r\n")
    assert parse_bundle(contents.encode()) == bundle
    assert "PRIVATE" not in repr(bundle)
    assert parse_bundle(b"no certificate").not_after == 0
