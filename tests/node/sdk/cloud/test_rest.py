"""The rules that the clients of all clouds share, against a small fake cloud."""

import asyncio
import math

import pytest
from support.fakes.cloud import CloudProxy, CloudResponse, FakeCloud

from strongroom_node.sdk.cloud.rest import CloudError, CloudThrottled, ErrorDetails, RESTClient
from strongroom_node.sdk.cloud.tokens import AccessToken, TokenCache
from strongroom_node.sdk.errors import SystemUnreachable, UpstreamFailed

API = "https://api.cloud.test"


class SmallCloud(FakeCloud):
    hosts = ("*.cloud.test",)

    def __init__(self):
        super().__init__()
        self.things = []
        self.tokens = []
        self.pages = {}

    def handle(self, request):
        if request.path == "/token":
            self.tokens.append(f"token-{len(self.requests)}")
            return CloudResponse(200, {"token": self.tokens[-1]})
        if request.bearer and request.bearer not in self.tokens:
            raise self.build_error(401, "invalid token")
        if request.target in self.pages:
            return CloudResponse(200, self.pages[request.target])
        if request.method == "POST":
            self.things.append(self.clock.time())
            return CloudResponse(204)
        if not any(self.is_visible(created_at) for created_at in self.things):
            raise self.build_error(404, "no such\r\nthing")
        return CloudResponse(200, {"count": len(self.things)})


def parse_error(response):
    error = response.json()["error"]
    return ErrorDetails(error["code"], error["message"])


@pytest.fixture
def cloud(monkeypatch):
    with CloudProxy(cloud := SmallCloud()) as proxy:
        proxy.install(monkeypatch)
        yield cloud


@pytest.fixture
async def client(cloud):
    client = RESTClient("Cloud", parse_error)
    yield client
    await client.close()


@pytest.fixture
def tokens(client):
    async def fetch():
        return AccessToken((await client.call("POST", f"{API}/token", operation="log in"))["token"], 3600)

    return TokenCache(fetch, client.clock)


async def create(client, **options):
    return await client.call("POST", f"{API}/things", operation="create a thing", json={}, **options)


async def read(client, **options):
    return await client.call("GET", f"{API}/things", operation="read a thing", **options)


async def test_a_throttled_call_is_retried_after_the_requested_delay(cloud, client):
    cloud.inject(status=429, headers={"Retry-After": "7"})
    assert await create(client) == {}
    assert (cloud.clock.sleeps, len(cloud.things)) == ([7], 1)


async def test_throttled_call_is_retried_with_backoff_and_then_reported(cloud, client):
    cloud.inject(status=429, times=math.inf)
    with pytest.raises(CloudThrottled, match=r"Cloud \(api.cloud.test\) throttled the call to create a thing"):
        await create(client)
    assert cloud.clock.sleeps == [1, 2, 4]


async def test_retry_after_beyond_the_request_deadline_fails_immediately(cloud, client):
    cloud.inject(status=429, headers={"Retry-After": "150"})
    with pytest.raises(CloudThrottled, match="retry in 150 s"):
        await create(client)
    assert cloud.clock.sleeps == []


@pytest.mark.parametrize("status", [None, 500, 503])
async def test_create_call_with_an_unknown_outcome_is_not_retried(cloud, client, status):
    cloud.inject(status=status, is_after=True)
    with pytest.raises(SystemUnreachable, match="create a thing") as raised:
        await create(client)
    assert not isinstance(raised.value, CloudThrottled)
    assert len(cloud.things) == 1


async def test_read_is_retried_after_a_server_error(cloud, client):
    await create(client)
    cloud.inject(status=503, times=2)
    assert await read(client) == {"count": 1}


async def test_an_error_has_the_clouds_code_and_message_on_one_line(client):
    with pytest.raises(CloudError, match=r"^Cloud rejected the call to read a thing: 404: no such thing$"):
        await read(client)


async def test_request_that_the_https_proxy_rejects_is_reported_as_unreachable(client):
    with pytest.raises(SystemUnreachable, match="proxy in HTTPS_PROXY rejected"):
        await client.call("GET", "https://other.test/", operation="read")


@pytest.mark.parametrize(("lag", "is_found"), [(60, True), (81, False)])
async def test_read_of_a_new_object_is_retried_for_up_to_80_seconds(cloud, client, lag, is_found):
    cloud.lag_seconds = lag
    await create(client)
    waiting = client.retry_until_consistent(lambda: read(client), is_pending=lambda error: error.status == 404)
    (result,) = await asyncio.gather(waiting, return_exceptions=True)
    assert result == {"count": 1} if is_found else isinstance(result, CloudError)
    assert min(lag, 80) <= sum(cloud.clock.sleeps) <= 80


async def test_pagination_follows_page_tokens_and_both_forms_of_next_link(cloud, client):
    cloud.pages = {
        "/list?$filter=a%20b": {"value": [{"n": 1}], "nextPageToken": "x y"},
        "/list?$filter=a%20b&pageToken=x%20y": {"nextLink": f"{API}:443/third"},
        "/third": {"value": [{"n": 2}], "@odata.nextLink": f"{API}/fourth"},
        "/fourth": {"value": [{"n": 3}], "nextLink": None},
    }
    items = await client.list_items(f"{API}/list", "value", operation="list", query={"$filter": "a b"})
    assert items == [{"n": 1}, {"n": 2}, {"n": 3}]


@pytest.mark.parametrize("link", ["https://evil.cloud.test/x", "http://api.cloud.test/x", f"{API}:8443/x", "https://["])
async def test_pagination_link_to_another_origin_is_not_followed(cloud, client, link):
    cloud.pages = {"/list": {"value": [], "nextLink": link}}
    with pytest.raises(UpstreamFailed, match="a different host"):
        await client.list_items(f"{API}/list", "value", operation="list")
    assert len(cloud.requests) == 1


async def test_access_token_is_shared_by_concurrent_calls_and_refreshed_before_it_expires(cloud, client, tokens):
    await asyncio.gather(*(create(client, tokens=tokens) for _ in range(3)))
    cloud.clock.advance(3299)
    await read(client, tokens=tokens)
    assert len(cloud.tokens) == 1
    cloud.clock.advance(1)
    await read(client, tokens=tokens)
    assert len(cloud.tokens) == 2


async def test_a_rejected_token_is_replaced(cloud, client, tokens):
    await create(client, tokens=tokens)
    cloud.tokens.clear()
    assert await read(client, tokens=tokens) == {"count": 1}


async def test_waiting_callers_share_a_failed_login_and_the_next_caller_retries(cloud, tokens):
    cloud.inject("/token", status=500)
    results = await asyncio.gather(tokens.get(), tokens.get(), tokens.get(), return_exceptions=True)
    assert all(isinstance(result, SystemUnreachable) for result in results)
    assert await tokens.get() == cloud.tokens[0]
    assert len(cloud.requests) == 2


async def test_idempotent_call_is_retried_once_after_a_lost_connection(cloud, client):
    cloud.inject()
    await client.call("POST", f"{API}/token", operation="log in", is_idempotent=True)
    fault = cloud.inject(times=math.inf)
    with pytest.raises(SystemUnreachable, match="closed the connection"):
        await client.call("POST", f"{API}/token", operation="log in", is_idempotent=True)
    assert fault.hits == 2
