"""A webhook's receiver, which verifies requests as the Standard Webhooks specification prescribes."""

import hashlib
import hmac
from base64 import b64decode, b64encode

from support.fakes.scripted_http import ScriptedServer, respond

CREDENTIAL = "T000-url-credential"
"""The secret part of the URL, as a chat system has one."""


def is_signed_with(request, secret):
    content = f"{request.get_header('webhook-id')}.{request.get_header('webhook-timestamp')}.".encode() + request.body
    signature = hmac.new(b64decode(secret.removeprefix("whsec_")), content, hashlib.sha256).digest()
    return f"v1,{b64encode(signature).decode()}" in request.get_header("webhook-signature").split(" ")


class WebhookReceiver(ScriptedServer):
    """Accepts every request, unless `respond_with` scripts something else."""

    def __init__(self, **options):
        super().__init__(**options)
        self.respond_with(respond(204, b""))

    @property
    def url(self):
        return f"{self.address}/v1/{CREDENTIAL}"

    def respond_with(self, *items):
        self.script(CREDENTIAL, *items)

    def list_subjects(self):
        """Return for each request the last segment of its event's path, or the type of an event without one."""
        events = [(request.json["type"], request.json["data"]["data"]["event"]) for request in list(self.requests)]
        return [
            event["metadata"]["path"].split("/")[-1] if "path" in event["metadata"] else kind for kind, event in events
        ]
