"""Request errors. Only `http/errors.py` maps them to status codes."""

from collections.abc import Iterable
from typing import Any


def format_multierror(*reasons: str) -> str:
    """Format errors like Go's multierror, whose text Vault's clients match."""
    head = "1 error occurred:" if len(reasons) == 1 else f"{len(reasons)} errors occurred:"
    return head + "".join(f"\n\t* {reason}" for reason in reasons) + "\n\n"


class RequestError(Exception):
    """A failed request, with the error messages for the caller.

    `data` is included in the few responses that carry both errors and data, such as a batch with failed items.
    """

    is_from_inline_login = False
    """Whether the error is from inline authentication (a login in the headers). The request itself was not handled."""

    def __init__(self, *messages: str, data: dict[str, Any] | None = None) -> None:
        super().__init__(*messages)
        self.messages = messages
        self.data = data


class BadRequest(RequestError):
    """The request is invalid."""


class RootNamespaceOnly(BadRequest):
    """The path concerns the node or the cluster, and was requested outside the root namespace."""

    def __init__(self) -> None:
        super().__init__("operation only available in root namespace")


class BadRequestAs500(BadRequest):
    """The request is invalid, but Vault responds with 500 and a known client, such as Terraform, depends on that.

    Only the status differs from `BadRequest`: it is logged like any rejected request, because any caller can cause it.
    """


class LoginSystemFailed(BadRequest):
    """An auth method's external system is unreachable or rejects its settings, for which Vault responds with 400."""


class DecisionPending(BadRequest):
    """A person has yet to confirm or approve. The caller polls until then, so this counts as no failure."""


class CredentialsInvalid(BadRequest):
    """The name or the credential is wrong; the response must not reveal which. Counts toward user lockout."""


class PermissionDenied(RequestError):
    """The token is missing, unknown or not allowed to do this."""

    def __init__(self, *messages: str) -> None:
        super().__init__(*(messages or ("permission denied",)))


class PolicyDenied(PermissionDenied):
    """A valid token lacks the capability. Clients match the exact message."""

    def __init__(self) -> None:
        super().__init__(format_multierror("permission denied"))


class InvalidToken(PermissionDenied):
    """The token is unknown, expired or revoked. Vault's agent logs in again when it sees this text."""

    def __init__(self) -> None:
        super().__init__(format_multierror("permission denied", "invalid token"))


class NotFound(RequestError):
    """The resource does not exist. Without a message, the error list is empty."""


class UnsupportedPath(NotFound):
    """No path of the mount matches."""

    def __init__(self, *messages: str) -> None:
        super().__init__(*(messages or (format_multierror("unsupported path"),)))


class UnsupportedOperation(RequestError):
    """The path exists but does not support the operation. `verbs` lists the supported methods."""

    def __init__(self, *messages: str, verbs: Iterable[str] = ()) -> None:
        super().__init__(*(messages or (format_multierror("unsupported operation"),)))
        self.verbs = tuple(verbs)


class PreconditionFailed(RequestError):
    """A record is not in the state that a write requires, or this node has not applied the index that a read does."""


class RequestTooLarge(RequestError):
    """The body is over the listener's limit."""


class UnsupportedMediaType(RequestError):
    """A PATCH request lacks the required content type."""


class TooManyRequests(RequestError):
    """A quota is exhausted. `headers` say when to retry; `is_recorded` says whether the rejection is audited."""

    def __init__(self, message: str, headers: dict[str, str] | None = None, *, is_recorded: bool = True) -> None:
        super().__init__(message)
        self.is_recorded = is_recorded
        self.headers = headers or {}


class NotInitialized(RequestError):
    """The cluster has no keys yet."""


class Sealed(RequestError):
    """The barrier is sealed."""

    def __init__(self, *messages: str) -> None:
        super().__init__(*(messages or ("Vault is sealed",)))


class Unavailable(RequestError):
    """This node cannot serve the request now; a retry, here or on another node, may succeed."""


class NamespaceLocked(Unavailable):
    """The API of the request's namespace, or of an ancestor, is locked."""


class ClusterOnHold(Unavailable):
    """The request would change an external system, but the cluster is on hold.

    The hold lasts from a takeover (the conversion of a Vault backup), a recovery, or the restore of another cluster's
    snapshot, until the cluster is activated.
    """

    def __init__(self, *messages: str, origin: str = "takeover, recovery or restore") -> None:
        default = (
            f"this cluster is on hold after a {origin}, and does not modify external systems until"
            " `strongroom operator activate` or `vault write -f sys/takeover/activate` ends the hold;"
            " its backups are paused too"
        )
        super().__init__(*(messages or (default,)))


class NoActiveNode(Unavailable):
    """This node can reach neither an active node nor a quorum, so it did not start to handle the request."""


class SystemUnreachable(Unavailable):
    """An external system in which an engine creates secrets is unreachable or does not respond.

    A revocation that raises this does not count as a failed attempt: it waits until the system is reachable.
    """


class SystemThrottled(SystemUnreachable):
    """An external system rejected a call because of its rate limit. The call had no effect, and others may succeed.

    `retry_after_seconds` is the delay that the system requested, if any.
    """

    def __init__(self, *messages: str, retry_after_seconds: float | None = None) -> None:
        super().__init__(*messages)
        self.retry_after_seconds = retry_after_seconds


class RedirectToActive(RequestError):
    """This node does not forward the request; the client may resend it to the active node at `address`.

    Never raised after a request has been forwarded, because the client would then execute it twice.
    """

    def __init__(self, address: str) -> None:
        super().__init__()
        self.address = address


class UpstreamFailed(RequestError):
    """A remote service that the engine depends on failed."""

    is_access_denied = False
    """Whether the service denied the engine's own identity. Its health is then reported as for SystemRejected."""


class ObjectUnusable(UpstreamFailed):
    """One object in an external system, such as a key, is disabled or missing. The system's other objects work."""


class CodedError(RequestError):
    """An error for which an external plugin has chosen the HTTP status, between 400 and 599."""

    def __init__(self, status: int, message: str) -> None:
        super().__init__(message)
        self.status = status


class Internal(RequestError):
    """An internal error whose message is safe to return to the caller."""


class SystemRejected(Internal):
    """An external system rejects the engine's configuration, such as its password."""
