"""An ACME CA in the test's event loop that follows RFC 8555, and misbehaves on request.

It is for tests that may start no process, and for faults that Pebble does not have. Like Let's Encrypt, it returns an
account's unfinished order for the same names, and reuses valid authorizations.
"""

import base64
import inspect
import json
import secrets
from collections.abc import Callable
from datetime import UTC, datetime, timedelta
from email.utils import formatdate
from itertools import count

from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.serialization import Encoding
from joserfc import jwk, jws
from joserfc.errors import JoseError
from support.fakes.scripted_http import DISCONNECT, Received, read_request, respond
from support.samples.certificates import SampleCA
from support.servers.loopback import HOST, LoopbackServer

DAY = 86400
_KEY_ID = b"\xfb\xff" * 10


def decode(text):
    return base64.urlsafe_b64decode(text + "==")


def build_problem(status, code, detail="", **headers):
    return respond(status, {"type": f"urn:ietf:params:acme:error:{code}", "detail": detail}, **headers)


def _verify(document, key):
    """Return the header and the payload of a JWS, which `key` must have signed."""
    header = json.loads(decode(document["protected"]))
    signing_input = f"{document['protected']}.{document['payload']}".encode()
    algorithm = jws.JWSRegistry(algorithms=[header["alg"]]).get_alg(header["alg"])
    assert algorithm.verify(signing_input, decode(document["signature"]), key)
    return header, json.loads(decode(document["payload"]) or "null")


class FakeCA(LoopbackServer):
    """`validate(type, name, token, key_authorization)` decides about a challenge, and may be a coroutine function.

    `faults` maps the first segment of a path, such as `new-order`, to a list whose items each replace one response.
    An item is a response, or a function of the regular response, which is computed first and so takes effect.
    """

    def __init__(self, now: Callable[[], float], validate=lambda *_: True):
        super().__init__(self._serve_connection)
        self.now, self.validate = now, validate
        self.lifetime_seconds = 90 * DAY
        self.eab_keys: dict[str, bytes] = {}
        self.rejected_curves = set()
        """Let's Encrypt rejects P-521, even in a lookup."""
        self.validation_seconds = 0
        """How long a validation takes. Meanwhile the challenge stays pending, and a second request for it gets 409."""
        self.pending_retry_after = ""
        """Sent with a pending order or authorization. ZeroSSL sends 86400."""
        self.lagging_steps: set[str] = set()
        """The next request of each of these steps gets 404, as from a replica of Let's Encrypt's database."""
        self.has_renewal_info = False
        self.suggest_window = self._suggest_window
        """Returns the start and the end of a certificate's renewal window (RFC 9773)."""
        self.replaced: list[x509.Certificate] = []
        """The certificates that accepted orders have named in `replaces`."""
        self.faults: dict[str, list] = {}
        self.requests: list[str] = []
        """The first segment of each request's path."""
        self.accounts, self.orders, self.authorizations = {}, {}, {}
        self.certificates: list[x509.Certificate] = []
        self.revoked: dict[int, int] = {}
        """The reason by serial number."""
        self.issuer = SampleCA("Fake intermediate", SampleCA(now=now(), days=3650), now=now(), days=3650)
        self._nonces, self._ids = set(), count(1)

    @property
    def directory_url(self):
        return self._build_url("directory")

    def _build_url(self, *segments):
        return f"http://{HOST}:{self.port}/" + "/".join(map(str, segments))

    async def _serve_connection(self, reader, writer):
        while True:
            request, _ = await read_request(reader)
            step, _, argument = request.target[1:].partition("/")
            self.requests.append(step)
            fault = self.faults[step].pop(0) if self.faults.get(step) else None
            response = fault if isinstance(fault, bytes) else await self._respond(request, step, argument)
            if callable(fault):
                response = fault(response)
                response = await response if inspect.isawaitable(response) else response
            if response == DISCONNECT:
                return
            if request.method == "POST" or (step == "new-nonce" and fault is None):
                self._nonces.add(nonce := secrets.token_urlsafe())
                response = response.replace(b"\r\n", f"\r\nReplay-Nonce: {nonce}\r\n".encode(), 1)
            writer.write(response.partition(b"\r\n\r\n")[0] + b"\r\n\r\n" if request.method == "HEAD" else response)

    async def _respond(self, request: Received, step, argument):
        assert request.get_header("User-Agent")
        if step == "directory":
            steps = {"newNonce": "new-nonce", "newAccount": "new-account", "newOrder": "new-order"}
            steps |= {"revokeCert": "revoke", "keyChange": "key-change"}
            steps |= {"renewalInfo": "renewal-info"} if self.has_renewal_info else {}
            urls = {name: self._build_url(path) for name, path in steps.items()}
            return respond(200, urls, Date=formatdate(self.now(), usegmt=True))
        if step == "renewal-info":
            assert request.method == "GET"
            return self._describe_renewal(argument)
        if step == "new-nonce":
            return respond(200, b"")
        assert request.get_header("Content-Type") == "application/jose+json"
        header = json.loads(decode(request.json["protected"]))
        assert header["url"] == self._build_url(request.target[1:])
        if header["nonce"] not in self._nonces:
            return build_problem(400, "badNonce")
        self._nonces.remove(header["nonce"])
        if step == "new-account":
            key = jwk.import_key(header["jwk"])
            return self._new_account(key, _verify(request.json, key)[1])
        account = self.accounts.get(header["kid"])
        if account is None or account["status"] != "valid":
            return build_problem(403, "unauthorized" if account else "accountDoesNotExist")
        try:
            payload = _verify(request.json, account["key"])[1]
        except AssertionError, ValueError, TypeError, AttributeError, JoseError:
            return build_problem(400, "malformed", "JWS verification error")
        if step in self.lagging_steps:
            self.lagging_steps.remove(step)
            return build_problem(404, "malformed", "not found")
        await self._finish_validations()
        response = getattr(self, "_" + step.replace("-", "_"))(account, argument, payload)
        return await response if inspect.isawaitable(response) else response

    def _find_certificate(self, certificate_id):
        key_id, serial = map(decode, certificate_id.split("."))
        assert "=" not in certificate_id
        assert key_id == _KEY_ID
        return next(each for each in self.certificates if each.serial_number == int.from_bytes(serial, signed=True))

    def _suggest_window(self, certificate):
        """Follow Let's Encrypt: around two thirds of the lifetime, or in the past for a revoked certificate."""
        if certificate.serial_number in self.revoked:
            return self.now() - 3600, self.now() - 1800
        start = certificate.not_valid_before_utc.timestamp()
        return start + 0.66 * self.lifetime_seconds, start + 0.68 * self.lifetime_seconds

    def _describe_renewal(self, certificate_id):
        times = self.suggest_window(self._find_certificate(certificate_id))
        start, end = (f"{datetime.fromtimestamp(time, UTC):%Y-%m-%dT%H:%M:%SZ}" for time in times)
        return respond(200, {"suggestedWindow": {"start": start, "end": end}}, Retry_After="21600")

    def _new_account(self, key, payload):
        if key.as_dict().get("crv") in self.rejected_curves:
            return build_problem(400, "badPublicKey")
        for url, account in self.accounts.items():
            if account["key"].thumbprint() == key.thumbprint():
                return respond(200, {"status": account["status"], "contact": account["contact"]}, Location=url)
        if payload.get("onlyReturnExisting"):
            return build_problem(400, "accountDoesNotExist")
        if self.eab_keys:
            if (binding := payload.get("externalAccountBinding")) is None:
                return build_problem(400, "externalAccountRequired")
            secret = self.eab_keys[json.loads(decode(binding["protected"]))["kid"]]
            assert jwk.import_key(_verify(binding, jwk.OctKey.import_key(secret))[1]).thumbprint() == key.thumbprint()
        url = self._build_url("account", next(self._ids))
        self.accounts[url] = {"url": url, "key": key, "status": "valid", "contact": payload.get("contact", [])}
        return respond(201, {"status": "valid", "contact": self.accounts[url]["contact"]}, Location=url)

    def _account(self, account, _argument, payload):
        account.update(payload)
        return respond(200, {"status": account["status"]})

    def _key_change(self, account, _argument, payload):
        key = jwk.import_key(json.loads(decode(payload["protected"]))["jwk"])
        if key.as_dict().get("crv") in self.rejected_curves:
            return build_problem(400, "badPublicKey")
        assert _verify(payload, key)[1] == {"account": account["url"], "oldKey": account["key"].as_dict()}
        account["key"] = key
        return respond(200)

    def _new_order(self, account, _argument, payload):
        names = sorted(identifier["value"] for identifier in payload["identifiers"])
        if "replaces" in payload:
            assert self.has_renewal_info
            if (predecessor := self._find_certificate(payload["replaces"])) in self.replaced:
                return build_problem(409, "alreadyReplaced")
            self.replaced.append(predecessor)
        for order_id, order in self.orders.items():
            is_unfinished = self._describe_order(order_id)["status"] in {"pending", "ready"}
            if is_unfinished and order["names"] == names and order["account"] is account:
                break
        else:
            order_id = str(next(self._ids))
            authorizations = [self._find_authorization(account, name) for name in names]
            self.orders[order_id] = {"account": account, "names": names, "authorizations": authorizations}
        return respond(201, self._describe_order(order_id), Location=self._build_url("order", order_id))

    def _find_authorization(self, account, name):
        for authorization_id, each in self.authorizations.items():
            is_reusable = each["status"] == "valid" and self.now() < each["created"] + 30 * DAY
            if is_reusable and each["name"] == name and each["account"] is account:
                return authorization_id
        authorization = {"account": account, "name": name, "status": "pending", "created": self.now()}
        self.authorizations[authorization_id := str(next(self._ids))] = authorization | {"token": secrets.token_hex()}
        return authorization_id

    def _describe_order(self, order_id):
        order = self.orders[order_id]
        statuses = {self.authorizations[each]["status"] for each in order["authorizations"]}
        status = "invalid" if "invalid" in statuses else "pending" if "pending" in statuses else "ready"
        document = {
            "status": status,
            "authorizations": [self._build_url("authorization", each) for each in order["authorizations"]],
            "finalize": self._build_url("finalize", order_id),
        }
        if "certificate" in order:
            document |= {"status": "valid", "certificate": self._build_url("certificate", order_id)}
        return document

    def _order(self, _account, order_id, _payload):
        return self._respond_to_poll(self._describe_order(order_id)) if order_id in self.orders else respond(404)

    def _respond_to_poll(self, document):
        has_hint = self.pending_retry_after and document["status"] == "pending"
        return respond(200, document, **({"Retry_After": self.pending_retry_after} if has_hint else {}))

    def _authorization(self, _account, authorization_id, _payload):
        authorization = self.authorizations[authorization_id]
        name, status = authorization["name"], authorization["status"]
        challenges = [
            {
                "type": kind,
                "url": self._build_url("challenge", authorization_id, kind),
                "token": authorization["token"],
                "status": status if kind == authorization.get("type") else "pending",
            }
            | ({"error": {"detail": "wrong response"}} if status == "invalid" else {})
            for kind in (["dns-01"] if name.startswith("*.") else ["http-01", "dns-01", "tls-alpn-01"])
        ]
        identifier = {"type": "dns", "value": name.removeprefix("*.")}
        document = {"status": status, "identifier": identifier, "wildcard": name.startswith("*.")}
        return self._respond_to_poll(document | {"challenges": challenges, "expires": "2040-01-01T00:00:00Z"})

    async def _challenge(self, _account, argument, _payload):
        authorization_id, kind = argument.split("/")
        authorization = self.authorizations[authorization_id]
        if authorization["status"] == "pending":
            if "type" in authorization:
                return build_problem(409, "conflict", "Authorization is already being validated")
            authorization |= {"type": kind, "due": self.now() + self.validation_seconds}
            await self._finish_validations()
        return respond(200, {"type": kind, "status": "processing"})

    async def _finish_validations(self):
        for authorization in list(self.authorizations.values()):
            if "due" in authorization and authorization["due"] <= self.now():
                del authorization["due"]
                name, token = authorization["name"].removeprefix("*."), authorization["token"]
                key_authorization = f"{token}.{authorization['account']['key'].thumbprint()}"
                result = self.validate(authorization["type"], name, token, key_authorization)
                is_valid = await result if inspect.isawaitable(result) else result
                authorization["status"] = "valid" if is_valid else "invalid"

    def _finalize(self, _account, order_id, payload):
        if self._describe_order(order_id)["status"] != "ready":
            return build_problem(403, "orderNotReady")
        csr = x509.load_der_x509_csr(decode(payload["csr"]))
        names = csr.extensions.get_extension_for_class(x509.SubjectAlternativeName).value
        if sorted(name.value.lower() for name in names) != self.orders[order_id]["names"]:
            return build_problem(400, "badCSR")
        self.orders[order_id]["certificate"] = self.issue(csr.public_key(), self.orders[order_id]["names"], csr.subject)
        return respond(200, {"status": "processing"})

    def issue(self, public_key, names, subject=None):
        """Issue a certificate, and return it with its chain as the CA serves it."""
        now = datetime.fromtimestamp(int(self.now()), UTC)
        builder = x509.CertificateBuilder(
            self.issuer.certificate.subject,
            subject or x509.Name([]),
            public_key,
            x509.random_serial_number(),
            now.replace(tzinfo=None),
            now.replace(tzinfo=None) + timedelta(seconds=self.lifetime_seconds),
        ).add_extension(x509.SubjectAlternativeName(list(map(x509.DNSName, names))), critical=True)
        builder = builder.add_extension(x509.AuthorityKeyIdentifier(_KEY_ID, None, None), critical=False)
        self.certificates.append(builder.sign(self.issuer.key, hashes.SHA256()))
        return self.certificates[-1].public_bytes(Encoding.PEM) + self.issuer.pem.encode()

    def _certificate(self, _account, order_id, _payload):
        return respond(200, self.orders[order_id]["certificate"])

    def _revoke(self, _account, _argument, payload):
        serial = x509.load_der_x509_certificate(decode(payload["certificate"])).serial_number
        if serial in self.revoked:
            return build_problem(400, "alreadyRevoked")
        self.revoked[serial] = payload["reason"]
        return respond(200)
