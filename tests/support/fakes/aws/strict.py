"""A strict front end for moto, which adds AWS's validation and injects failures."""

import asyncio
import re
import urllib.error
import urllib.request
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field
from urllib.parse import parse_qsl
from xml.etree import ElementTree as ET

from support.fakes.vault import FakeRequest, FakeResponse, FakeVault, running_fake
from support.harness.node import Node
from support.servers.moto import CALL_SECONDS_MAX, Moto

_ERROR = '<ErrorResponse xmlns="https://iam.amazonaws.com/doc/2010-05-08/"><Error><Code>{}</Code><Message>{}</Message></Error></ErrorResponse>'
_PARTS = {
    "ListAccessKeys": "AccessKeyId",
    "ListGroupsForUser": "GroupName",
    "ListUserPolicies": "PolicyNames/{*}member",
    "ListAttachedUserPolicies": "PolicyArn",
}


@dataclass(slots=True)
class StrictAWS(FakeVault):
    """Records requests and forwards them to moto.

    `fail_at` makes the nth next request fail. "before" and "after" drop the response before or after the request takes
    effect. Any other value is an AWS error code, optionally with a message after a colon.
    """

    moto: Moto = field(default_factory=lambda: Moto(""))
    calls: list[dict[str, str]] = field(default_factory=list)
    fail_at: dict[int, str] = field(default_factory=dict)
    page_size: int = 100
    """IAM may truncate a list after any number of members."""
    denied: set[str] = field(default_factory=set)
    """Actions that the caller's policy does not allow."""
    is_root_user: bool = False
    """Whether the keys are those of the account's root user, whose sessions STS shortens to an hour."""

    @property
    def actions(self) -> list[str]:
        return [call["Action"] for call in self.calls]

    def reset(self, **fail_at: str) -> None:
        """Clear the recorded requests; `n2="before"` fails the second one from now."""
        self.calls.clear()
        self.fail_at = {int(name[1:]): how for name, how in fail_at.items()}

    def respond(self, received: FakeRequest) -> FakeResponse:
        call = dict(parse_qsl(received.body.decode()))
        self.calls.append(call)
        how = self.fail_at.pop(len(self.calls), "")
        if how not in {"", "before", "after"}:
            code, _, reason = how.partition(": ")
            return FakeResponse(
                400, _ERROR.format(code, reason or f"the test wants it for {call.get('UserName')}").encode()
            )
        if how == "before":
            return FakeResponse(500)
        if call["Action"] in self.denied:
            return FakeResponse(
                403, _ERROR.format("AccessDenied", f"not authorized to perform {call['Action']}").encode()
            )
        refusal = self._find_error(call)
        response = FakeResponse(409, _ERROR.format(*refusal).encode()) if refusal else self._forward(received)
        if call["Action"].startswith("List") and response.status == 200:
            response = self._paginate(response, int(call.get("Marker", 0)))
        return FakeResponse(500) if how == "after" else response

    def _paginate(self, answer: FakeResponse, start: int) -> FakeResponse:
        root, end = ET.fromstring(answer.body), start + self.page_size
        result = next(child for child in root if child.tag.endswith("Result"))
        members = result.find("*/{*}member/..")
        if members is None:
            return answer
        is_truncated = end < len(members)
        members[:] = members[start:end]
        result[:] = [members]
        ET.SubElement(result, "IsTruncated").text = str(is_truncated).lower()
        if is_truncated:
            ET.SubElement(result, "Marker").text = str(end)
        return FakeResponse(200, ET.tostring(root))

    def _find_error(self, call: dict[str, str]) -> tuple[str, str] | None:
        """Check for the errors that AWS returns and moto does not."""
        user = call.get("UserName", "")
        if call["Action"] == "CreateUser" and len(user) > 64:
            return "ValidationError", "1 validation error detected"
        if call["Action"] == "DeleteUser":
            for action, part in _PARTS.items():
                try:
                    listed = self.moto.call("iam", action, UserName=user)
                except urllib.error.HTTPError:
                    return None  # there is no such user
                if listed.find(f".//{{*}}{part}") is not None:
                    return "DeleteConflict", f"Cannot delete entity, {action} finds something."
            with suppress(urllib.error.HTTPError):
                self.moto.call("iam", "GetLoginProfile", UserName=user)
                return "DeleteConflict", "Cannot delete entity, must delete login profile first."
        if call["Action"] == "ListServiceSpecificCredentials":  # moto lacks it
            return "NoSuchEntity", "none"
        if len(call.get("Policy", "")) > 2048:
            return "ValidationError", "Value at 'policy' must have length less than or equal to 2048"
        return None

    def _forward(self, received: FakeRequest) -> FakeResponse:
        # moto would reject the markers of `_paginate`.
        body = re.sub(rb"&Marker=\d+", b"", received.body)
        if self.is_root_user and int(self.calls[-1].get("DurationSeconds", 0)) > 3600:
            body = re.sub(rb"DurationSeconds=\d+", b"DurationSeconds=3600", body)
        headers = {name: value for name, value in received.headers.items() if name.lower() != "content-length"}
        request = urllib.request.Request(self.moto.address, body, headers)
        try:
            with urllib.request.urlopen(request, timeout=CALL_SECONDS_MAX) as response:
                return FakeResponse(response.status, response.read())
        except urllib.error.HTTPError as refused:
            with refused:
                return FakeResponse(refused.code, refused.read())


@contextmanager
def running_strict_aws(moto: Moto) -> Iterator[StrictAWS]:
    with running_fake(vault=StrictAWS(moto=moto)) as strict:
        assert isinstance(strict, StrictAWS)
        yield strict


def list_access_keys(moto: Moto, user: str) -> list[str]:
    """Return the access keys of a user, oldest first."""
    listed = moto.call("iam", "ListAccessKeys", UserName=user)
    return [key.text or "" for key in listed.iterfind(".//{*}AccessKeyId")]


async def run_due_task(node: Node, kind: str, name: str, seconds: float = 31.0, mount: str = "aws/") -> None:
    """Advance the clock, and run the mount's task that becomes due."""
    engine = node.core.components.router.find(mount).engine
    node.time += seconds
    async with asyncio.timeout(60):
        while (task := engine.system.get_task(kind, name)) is not None and task.at <= node.time:
            node.core.components.expiration.start_tidy("leases")  # wakes the worker, whose clock is frozen here
            await asyncio.sleep(0.02)
