"""Token reviews against the fake Kubernetes API."""

import json
from types import SimpleNamespace

import pytest
from support.fakes.kubernetes import AUDIENCE, REVIEWER

from strongroom_node.auth.kubernetes.account import ServiceAccount
from strongroom_node.auth.kubernetes.cluster import build_client, review_token
from strongroom_node.auth.kubernetes.engine import Config
from strongroom_node.sdk.errors import PermissionDenied, UpstreamFailed
from strongroom_node.sdk.namespace import ROOT_NAMESPACE
from strongroom_node.sdk.web import WebClient

UNPOOLED = WebClient(is_pooled=False)


@pytest.mark.integration
async def test_token_review_accepts_only_a_valid_token_of_the_claimed_service_account(cluster):
    address = cluster.address
    token = cluster.token()
    account = ServiceAccount("prod", "web", "u-1", audiences=(AUDIENCE,))
    with_reviewer = build_client(
        Config(host=address, token_reviewer_jwt=REVIEWER, allow_local_ca_jwt=False), "", ROOT_NAMESPACE, UNPOOLED
    )
    await review_token(with_reviewer, token, account, "")
    await review_token(with_reviewer, token, account, AUDIENCE)
    await review_token(
        build_client(Config(host=address, allow_local_ca_jwt=False), token, ROOT_NAMESPACE, UNPOOLED),
        token,
        account,
        "",
    )
    with pytest.raises(PermissionDenied):
        await review_token(with_reviewer, "unknown", account, "")
    with pytest.raises(PermissionDenied):
        await review_token(with_reviewer, token, ServiceAccount("prod", "job", account.uid), "")
    with pytest.raises(PermissionDenied):
        await review_token(
            build_client(Config(host=address, allow_local_ca_jwt=False), "unknown", ROOT_NAMESPACE, UNPOOLED),
            "unknown",
            account,
            "",
        )
    with pytest.raises(UpstreamFailed):
        await review_token(
            build_client(Config(host=address, token_reviewer_jwt="old"), "", ROOT_NAMESPACE, UNPOOLED),
            token,
            account,
            "",
        )


async def test_review_that_names_the_account_but_does_not_authenticate_it_is_denied():
    user = {"username": "system:serviceaccount:prod:web", "uid": "u-1"}
    status = {"authenticated": True, "user": user}

    async def send(*_):
        return SimpleNamespace(status=201, body=json.dumps({"status": status}).encode())

    client = SimpleNamespace(send=send, bearer_source="token_reviewer_jwt")
    account = ServiceAccount("prod", "web", "u-1")
    await review_token(client, "token", account, "")
    status["authenticated"] = False
    with pytest.raises(PermissionDenied):
        await review_token(client, "token", account, "")
