"""External JSON with invalid UTF-8 or deep nesting is handled like any other malformed JSON."""

from types import SimpleNamespace

import pytest
from joserfc import jws
from joserfc.jwk import OctKey
from support.fakes.vault import running_fake

from strongroom_node.agent import certificate_record
from strongroom_node.ha.join import client as join_client
from strongroom_node.ha.join.targets import JoinTarget
from strongroom_node.identity.mfa.services import pingid
from strongroom_node.registration import lock
from strongroom_node.sdk.web import WebRequestFailed, WebResponse
from strongroom_node.sites import link_client
from strongroom_node.system.openapi import external

pytestmark = pytest.mark.parametrize("fault", ["syntax", "utf8", "nesting"])


def build_malformed_json(fault: str, text_field: str = "a", *, is_list: bool = False) -> bytes:
    """Build an object with a fault. A typed decoder checks UTF-8 only in known fields, and nests in unknown ones."""
    text = b'["\xff"]' if is_list else b'"\xff"'
    return {
        "syntax": b"{,}",
        "utf8": b'{"%s": %s}' % (text_field.encode(), text),
        "nesting": b'{"unknown": ' + b"[" * 15_000,
    }[fault]


@pytest.fixture
def join_target(fault):
    with running_fake() as member:
        member.add_response("GET", "sys/seal-status", build_malformed_json(fault))
        member.add_response("POST", "sys/storage/raft/bootstrap/challenge", build_malformed_json(fault))
        yield JoinTarget(member.address)


async def test_malformed_seal_status_makes_the_join_target_unavailable(join_target):
    with pytest.raises(join_client.JoinUnavailable, match="status 200, and the response is not a seal status"):
        await join_client.request_seal_status(join_target)


async def test_malformed_challenge_makes_the_join_target_unavailable(join_target):
    client = join_client.JoinClient(join_client.JoinCandidate("two", "127.0.0.1:8201"), [join_target])
    with pytest.raises(join_client.JoinUnavailable, match="status 200, and the response is not JSON"):
        await client.request_invitation()


def test_malformed_consul_session_fails_the_request(fault):
    with pytest.raises(lock.ConsulRequestFailed, match="not a valid Consul response"):
        lock._decode_response(build_malformed_json(fault, "ID"), lock._Session)


def test_malformed_error_response_from_a_replication_peer_is_reported_by_its_http_status(fault):
    response = WebResponse(502, {}, build_malformed_json(fault, "errors", is_list=True))
    assert link_client._read_reason(response) == "HTTP status 502"


def test_malformed_openapi_document_of_a_plugin_is_ignored(fault):
    assert external.parse_document(build_malformed_json(fault)) == ({}, {})


def test_malformed_pingid_payload_fails_the_request(fault):
    key = bytes(range(32))
    body = jws.serialize_compact({"alg": "HS256"}, build_malformed_json(fault), OctKey.import_key(key))
    with pytest.raises(WebRequestFailed):
        pingid.verify_response(SimpleNamespace(key=key), body.encode())


def test_malformed_certificate_record_of_the_agent_is_not_reused(fault, tmp_path):
    destination = str(tmp_path / "certificate.pem")
    certificate_record.build_record_path(destination).write_bytes(build_malformed_json(fault, "files", is_list=True))
    with pytest.raises(certificate_record.CertificateNotReusable, match="is corrupt"):
        certificate_record._read_record(destination)
