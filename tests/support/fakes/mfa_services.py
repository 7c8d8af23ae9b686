"""Fakes of Duo, Okta and PingID for login MFA. They validate requests as the real services document it.

Each is a `SendRequest`. `people` holds the response of each user's device: "yes", "no", or any other value.
"""

import base64
import hashlib
import hmac
import json
from email.utils import parsedate_to_datetime
from urllib.parse import parse_qsl, quote, unquote, urlsplit

from strongroom_node.sdk.web import WebRequestFailed, WebResponse
from strongroom_node.sdk.web.response import WebDisconnected

DATE_SECONDS_MAX = 300


def build_response(status, body):
    return WebResponse(status, {}, body if isinstance(body, bytes) else json.dumps(body).encode())


class FakeService:
    """Records its requests, and can simulate an outage."""

    def __init__(self, clock, **people):
        self.clock, self.people = clock, people
        self.requests = []
        self.is_away = False
        self.disconnects = 0

    async def request(self, method, url, *, headers=None, body=None, timeout_seconds=10.0):
        if self.is_away:
            raise WebRequestFailed("cannot connect: connection refused")
        if self.disconnects:
            self.disconnects -= 1
            raise WebDisconnected("the server closed the connection")
        parts = urlsplit(url)
        assert parts.scheme == "https"
        self.requests.append(parts.path)
        return self.respond(method, parts, headers or {}, body or b"")


class FakeDuo(FakeService):
    """<https://duo.com/docs/authapi>: a MAC over date, method, host, path and sorted fields, as the basic password."""

    ikey, skey, host = "DIXXXX", "a secret of forty characters, more or less", "api-1.duosecurity.example"

    def respond(self, method, parts, headers, body):
        fields = dict(parse_qsl(body.decode(), keep_blank_values=True, strict_parsing=True))
        if not self.is_signed(method, parts, headers, fields):
            return build_response(
                401, {"stat": "FAIL", "code": 40103, "message": "Invalid signature in request credentials"}
            )
        return build_response(200, {"stat": "OK", "response": {"result": self.result(parts.path, fields)}})

    def is_signed(self, method, parts, headers, fields):
        sent = parsedate_to_datetime(headers["Date"]).timestamp()
        pairs = [f"{quote(name, safe='~')}={quote(fields[name], safe='~')}" for name in sorted(fields)]
        signed = "\n".join([headers["Date"], method, parts.netloc.lower(), parts.path, "&".join(pairs)])
        mac = hmac.new(self.skey.encode(), signed.encode(), hashlib.sha1).hexdigest()
        expected = "Basic " + base64.b64encode(f"{self.ikey}:{mac}".encode()).decode()
        return (
            parts.netloc == self.host
            and abs(sent - self.clock()) < DATE_SECONDS_MAX
            and headers["Authorization"] == expected
        )

    def result(self, path, fields):
        wish = self.people.get(fields["username"], "enroll")
        if path == "/auth/v2/preauth":
            return wish if wish in {"allow", "deny", "enroll"} else "auth"
        assert path == "/auth/v2/auth"
        if fields["factor"] == "passcode":
            return "allow" if fields["passcode"] == wish else "deny"
        assert (fields["factor"], fields["device"]) == ("push", "auto")
        return "allow" if wish == "yes" else "deny"


class FakeOkta(FakeService):
    """<https://developer.okta.com/docs/reference/api/factors/>: a push is a transaction that is polled."""

    token, host = "00token", "acme.okta.example"
    polls = 2
    """The number of polls for which the push is still pending."""

    def __init__(self, clock, **people):
        super().__init__(clock, **people)
        self.emails = {}
        """The primary addresses that differ from the user's login."""

    def respond(self, method, parts, headers, body):
        if parts.netloc != self.host or headers.get("Authorization") != f"SSWS {self.token}":
            return build_response(401, {"errorCode": "E0000011", "errorSummary": "Invalid token provided"})
        if parts.path == "/api/v1/users":
            email = json.loads(dict(parse_qsl(parts.query))["filter"].removeprefix("profile.email eq "))
            logins = [login for login in self.people if self.emails.get(login, login) == email]
            return build_response(200, [{"id": f"id-{login}", "profile": {"email": email}} for login in logins])
        path = parts.path.removeprefix("/api/v1/users/")
        who, _, rest = path.partition("/")
        wish = self.people.get(unquote(who).removeprefix("id-"))
        if wish is None:
            return build_response(404, {"errorCode": "E0000007"})
        user = "id-" + unquote(who).removeprefix("id-")
        if not rest:
            return build_response(200, {"id": user, "profile": {"email": user.removeprefix("id-")}})
        assert who.startswith("id-")
        if rest == "factors":
            kinds = ["sms"] if wish == "none" else ["sms", "push"]
            return build_response(
                200, [{"id": f"f-{kind}", "factorType": kind, "provider": "OKTA", "status": "ACTIVE"} for kind in kinds]
            )
        if (method, rest) == ("POST", "factors/f-push/verify"):
            self.left = self.polls
            poll = f"https://elsewhere.example/api/v1/users/{user}/factors/f-push/transactions/t-1"
            return build_response(201, {"factorResult": "WAITING", "_links": {"poll": {"href": poll}}})
        assert (method, rest) == ("GET", "factors/f-push/transactions/t-1")
        self.left -= 1
        ended = {"yes": "SUCCESS", "no": "REJECTED"}.get(wish, "WAITING")
        return build_response(200, {"factorResult": "WAITING" if self.left > 0 else ended})


class FakePingID(FakeService):
    """<https://developer.pingidentity.com/pingid-api/>: signed requests and responses."""

    key, token, org = b"k" * 32, "tok", "org-1"
    idp_url = "https://idp.pingidentity.example/pingid"
    response_key = key

    def respond(self, method, parts, headers, body):
        assert (method, parts.path) == ("POST", "/pingid/rest/4/authonline/do")
        head, payload, signature = body.split(b".")
        header, request = self.decode_part(head), self.decode_part(payload)
        if not hmac.compare_digest(signature, self.signature(self.key, head + b"." + payload)):
            return build_response(403, b"")
        assert header == {"alg": "HS256", "org_alias": self.org, "token": self.token}
        assert (request["reqHeader"]["orgAlias"], request["reqHeader"]["secretKey"]) == (self.org, self.token)
        request_body = request["reqBody"]
        assert (request_body["authType"], request_body["spAlias"]) == ("CONFIRM", "web")
        said = 200 if self.people.get(request_body["userName"]) == "yes" else 10564
        return build_response(200, self.sign({"responseBody": {"errorId": said, "errorMsg": "", "uniqueMsgId": "m"}}))

    def sign(self, payload):
        parts = [self.encode_part({"alg": "HS256"}), self.encode_part(payload)]
        return b".".join([*parts, self.signature(self.response_key, b".".join(parts))])

    def signature(self, key, signed):
        return base64.urlsafe_b64encode(hmac.digest(key, signed, "sha256")).rstrip(b"=")

    def encode_part(self, value):
        return base64.urlsafe_b64encode(json.dumps(value).encode()).rstrip(b"=")

    def decode_part(self, part):
        return json.loads(base64.urlsafe_b64decode(part + b"=" * (-len(part) % 4)))
