"""A fake of Okta's Authentication API and of a user's groups: https://developer.okta.com/docs/reference/api/authn/."""

from support.fakes.cloud import CloudResponse, FakeCloud

API_TOKEN, PASSWORD, CODE, NUMBER = "marked-api-token", "marked-password", "123456", 42
HOST = "shop.okta.test"
CONFIG = {"org_name": "shop", "base_url": "okta.test", "api_token": API_TOKEN}
USER = {"id": "00u1", "profile": {"login": "Ann@example.com"}}
FACTORS = [
    {"id": "sms", "factorType": "sms", "provider": "OKTA"},
    {"id": "totp", "factorType": "token:software:totp", "provider": "GOOGLE"},
    {"id": "push", "factorType": "push", "provider": "OKTA"},
]


class FakeOkta(FakeCloud):
    """One user. `status` follows a correct password, and `push_result` is the state of a push notification."""

    hosts = (HOST,)

    def __init__(self):
        super().__init__()
        self.status, self.push_result, self.has_challenge = "SUCCESS", "SUCCESS", False
        self.groups, self.link_host, self.page_size = ["Everyone", "Ops Team", "Shop"], HOST, 2

    def handle(self, request):
        if request.headers.get("authorization", f"SSWS {API_TOKEN}") != f"SSWS {API_TOKEN}":
            return CloudResponse(401, {"errorCode": "E0000011", "errorSummary": "Invalid token provided"})
        if str(request) == f"POST {HOST}/api/v1/authn":
            if (
                request.json["username"].lower() not in {"ann", "ann@example.com"}
                or request.json["password"] != PASSWORD
            ):
                return CloudResponse(401, {"errorCode": "E0000004", "errorSummary": "Authentication failed"})
            return self._build_transaction(self.status, factors=FACTORS)
        if request.path.endswith("/verify"):
            assert request.json["stateToken"] == "state"
            return self._verify_factor(request.path.split("/")[-2], request.json.get("passCode"))
        assert (str(request), "authorization" in request.headers) == (f"GET {HOST}/api/v1/users/00u1/groups", True)
        end = int(request.query.get("after", 0)) + self.page_size
        links = [f'<https://{self.link_host}{request.path}?after={end}>; rel="next"'] if end < len(self.groups) else []
        links.append(f'<https://{HOST}{request.target}>; rel="self"')  # each link has a header line of its own
        details = {"_links": {"logo": [{"href": f"https://{HOST}/" + "x" * 800}]}}  # a group has about 1 KB
        page = [{"profile": {"name": name}, **details} for name in self.groups[end - self.page_size : end]]
        return CloudResponse(200, page, {"Link": links})

    def _verify_factor(self, factor, code):
        if factor == "totp" and code != CODE:
            return CloudResponse(403, {"errorCode": "E0000068", "errorSummary": "Invalid Passcode/Answer"})
        if factor == "totp" or self.push_result == "SUCCESS":
            return self._build_transaction("SUCCESS")
        challenge = {"_embedded": {"challenge": {"correctAnswer": NUMBER}}} if self.has_challenge else {}
        response = self._build_transaction("MFA_CHALLENGE", factor=FACTORS[2] | challenge)
        response.body["factorResult"] = self.push_result
        return response

    def _build_transaction(self, status, **embedded):
        return CloudResponse(200, {"status": status, "stateToken": "state", "_embedded": {"user": USER, **embedded}})
