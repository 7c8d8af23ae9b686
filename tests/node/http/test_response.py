"""The headers of responses."""

from strongroom_node.http.response import DateHeader, build_headers
from strongroom_node.http.settings import ListenerSettings
from strongroom_node.http.static_headers import StaticHeaderCache
from strongroom_node.sdk.response import EncodedResponse


def test_date_header_is_updated_every_second():
    now = [784111777.0]
    date = DateHeader(lambda: now[0])
    assert date.format() == "Sun, 06 Nov 1994 08:49:37 GMT"  # the example of RFC 9110, section 5.6.7
    now[0] += 0.9
    assert date.format() is date.format()
    now[0] += 0.2
    assert date.format() == "Sun, 06 Nov 1994 08:49:38 GMT"
    now[0] -= 3600  # the clock was set back
    assert date.format() == "Sun, 06 Nov 1994 07:49:38 GMT"


def test_date_header_cannot_be_overridden():
    date = "Sun, 06 Nov 1994 08:49:37 GMT"
    response = EncodedResponse(200, b"{}", headers={"Date": "yesterday", "date": "tomorrow", "X-One": "1"})
    static_headers = StaticHeaderCache(ListenerSettings(custom_headers={"default": {"DATE": "never"}}))
    headers = build_headers(response, static_headers[200], date)
    assert (headers.getall("Date"), headers["X-One"]) == ([date], "1")
