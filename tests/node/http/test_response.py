"""Serialization of responses."""

from strongroom_node.http.response import DateLine, serialize_response
from strongroom_node.http.settings import ListenerSettings
from strongroom_node.http.static_headers import StaticHeaderCache
from strongroom_node.sdk.response import EncodedResponse


def test_date_header_is_updated_every_second():
    now = [784111777.0]
    line = DateLine(lambda: now[0])
    assert line() == b"Date: Sun, 06 Nov 1994 08:49:37 GMT\r\n"  # the example of RFC 9110, section 5.6.7
    now[0] += 0.9
    assert line() is line()
    now[0] += 0.2
    assert line() == b"Date: Sun, 06 Nov 1994 08:49:38 GMT\r\n"
    now[0] -= 3600  # the clock was set back
    assert line() == b"Date: Sun, 06 Nov 1994 07:49:38 GMT\r\n"


def test_date_header_cannot_be_overridden():
    date = b"Date: Sun, 06 Nov 1994 08:49:37 GMT\r\n"
    response = EncodedResponse(200, b"{}", headers={"Date": "yesterday", "date": "tomorrow", "X-One": "1"})
    static_headers = StaticHeaderCache(ListenerSettings(custom_headers={"default": {"DATE": "never"}}))
    for is_head in (False, True):
        serialized = serialize_response(response, static_headers[200], date, is_head=is_head)
        assert serialized.lower().count(b"date:") == 1
        assert date in serialized
        assert b"X-One: 1\r\n" in serialized
    assert date in serialize_response(EncodedResponse(204), static_headers[204], date)
