"""What our fake cluster and the one behind the recorded answers have to agree on."""

import json

import pytest
from support.fakes.kubernetes import AUDIENCE, REVIEWER, running_cluster_api
from support.servers.upstream import RECORDINGS, running_upstream

from strongroom_node.auth.kubernetes.account import ServiceAccount
from strongroom_node.auth.kubernetes.cluster import connect, review_token
from strongroom_node.auth.kubernetes.engine import Config
from strongroom_node.sdk.errors import PermissionDenied, UpstreamFailed
from strongroom_node.sdk.namespace import ROOT_NAMESPACE

FIXTURES = RECORDINGS / "helpers" / "fixtures" / "k8s.json"


@pytest.fixture(params=["ours", "recorded"])
def known(request):
    """An address, and a token that is good there, with its account."""
    if request.param == "ours":
        with running_cluster_api() as fake:
            yield fake.address, fake.token(), ServiceAccount("prod", "web", "u-1", audiences=(AUDIENCE,))
        return
    if not FIXTURES.exists():
        pytest.skip(f"no recorded answers at {RECORDINGS}")
    with running_upstream() as address:
        token, account = next(iter(json.loads(FIXTURES.read_text())["good"].items()))
        yield f"{address}/k8s", token, ServiceAccount(*account, audiences=(AUDIENCE,))


@pytest.mark.integration
async def test_reviews(known):
    address, token, account = known
    with_reviewer = connect(Config(host=address, reviewer=REVIEWER, is_local_allowed=False), "", ROOT_NAMESPACE)
    await review_token(with_reviewer, token, account, "")
    await review_token(with_reviewer, token, account, AUDIENCE)
    await review_token(connect(Config(host=address, is_local_allowed=False), token, ROOT_NAMESPACE), token, account, "")
    with pytest.raises(PermissionDenied):
        await review_token(with_reviewer, "unknown", account, "")
    with pytest.raises(PermissionDenied):
        await review_token(with_reviewer, token, ServiceAccount("prod", "job", account.uid), "")
    with pytest.raises(PermissionDenied):
        await review_token(
            connect(Config(host=address, is_local_allowed=False), "unknown", ROOT_NAMESPACE), "unknown", account, ""
        )
    with pytest.raises(UpstreamFailed):
        await review_token(connect(Config(host=address, reviewer="old"), "", ROOT_NAMESPACE), token, account, "")
