"""The MFA step of a login: passcodes, pushes and passkeys, and the enrollment of an authenticator app."""

from collections.abc import Container
from contextlib import suppress
from typing import Final
from urllib.parse import parse_qs, urlsplit

from strongroom_client.response import Body, ResponseEnvelope
from strongroom_client.sync_client import SyncClient
from strongroom_node.cli.commands.credentials import HiddenPrompt
from strongroom_node.cli.context import Context
from strongroom_node.cli.formats.go_format import wrap_text
from strongroom_node.cli.formats.table import escape_controls
from strongroom_node.cli.streams import StdinNotTerminal

MFA_REQUIRED_NOTICE: Final = (
    "This login requires MFA before a token is issued. Send mfa_request_id with a passcode for one method of "
    "each constraint to sys/mfa/validate. A passkey needs a login without -non-interactive."
)
_PUSH_SENT_NOTICE: Final = "A push notification was sent: approve it on your device."


def complete_mfa(
    context: Context, client: SyncClient, secret: ResponseEnvelope, prompt_hidden: HiddenPrompt | None
) -> ResponseEnvelope | None:
    """Complete a login's MFA requirement interactively, and return the response with the token.

    Return `secret` unchanged if it needs no MFA, if no passcode can be obtained, or if a constraint offers several
    methods and the user has a passkey for none. Raises ClientError.
    """
    requirement = (secret.auth or {}).get("mfa_requirement")
    if not isinstance(requirement, dict):
        return secret
    payload = _collect_factors(context, client, requirement, prompt_hidden)
    if not payload:
        context.streams.print_stderr(wrap_text(MFA_REQUIRED_NOTICE, 0) + "\n")
        return secret
    body = {"mfa_request_id": requirement.get("mfa_request_id"), "mfa_payload": payload}
    return client.call("PUT", "sys/mfa/validate", body).envelope()


def _collect_factors(
    context: Context, client: SyncClient, requirement: Body, prompt_hidden: HiddenPrompt | None
) -> dict[str, list[str]]:
    """Return the MFA payload, or an empty dict if a factor is missing."""
    from strongroom_node.cli.commands import passkey  # its HTTP server would slow every login

    request_id = requirement.get("mfa_request_id")
    anonymous = client.with_token("")  # the stored token may be someone else's
    choices = _list_choices(requirement)
    challenges = {} if prompt_hidden is None else _request_challenges(anonymous, request_id, choices)
    payload: dict[str, list[str]] = {}
    # Passkeys come first, because a passcode could expire while the user is in the browser.
    for method in sorted(_select_methods(choices, challenges), key=lambda method: not _is_passkey(method)):
        method_id = str(method.get("id"))
        if _is_passkey(method):
            payload[method_id] = [passkey.sign_challenge(context, client, challenges[method_id], "login")]
        elif not method.get("uses_passcode"):
            context.streams.print_stderr(_PUSH_SENT_NOTICE)
            payload[method_id] = []
        elif prompt_hidden is None:
            return {}
        else:
            if method.get("self_enrollment_enabled") and context.streams.stdin.isatty():
                _start_enrollment(context, anonymous, request_id, method_id)
            if not (passcode := _prompt_for_passcode(method, prompt_hidden)):
                return {}
            payload[method_id] = [passcode]
    return payload


def _request_challenges(client: SyncClient, request_id: object, choices: list[list[Body]]) -> dict[str, Body]:
    """Return a challenge for each method that has a passkey of the user. Raises PasskeyMissing if one is essential."""
    from strongroom_node.cli.commands import passkey

    challenges = {}
    for method_id in {str(method.get("id")) for methods in choices for method in methods if _is_passkey(method)}:
        with suppress(passkey.PasskeyMissing):
            challenges[method_id] = passkey.request_challenge(client, method_id=method_id, mfa_request_id=request_id)
    for methods in choices:
        if methods and all(_is_passkey(method) and method.get("id") not in challenges for method in methods):
            raise passkey.PasskeyMissing
    return challenges


def _start_enrollment(context: Context, client: SyncClient, request_id: object, method_id: str) -> None:
    """Show a new TOTP secret. The server stores it once the login is validated with its passcode."""
    body = {"mfa_request_id": request_id, "mfa_method_id": method_id}
    url = str(client.call("PUT", "identity/mfa/method/totp/self-enroll", body).data().get("url"))
    setup_key = parse_qs(urlsplit(url).query).get("secret", [""])[0]
    context.streams.print_stderr(
        "This login needs an authenticator app. Add this account to yours, then enter its passcode.\n"
    )
    with suppress(ImportError):  # segno is installed only on Linux
        import segno

        segno.make_qr(url).terminal(context.streams.stderr, compact=True)
    context.streams.print_stderr(f"Setup key: {escape_controls(setup_key)}\nURL: {escape_controls(url)}\n")


def _prompt_for_passcode(method: Body, prompt_hidden: HiddenPrompt) -> str:
    prompt = f'Passcode of "{method.get("name") or method.get("id")}" ({method.get("type")}, will be hidden): '
    try:
        return prompt_hidden(prompt).strip()
    except StdinNotTerminal:
        return ""


def requires_mfa(secret: ResponseEnvelope) -> bool:
    """Return whether the login still requires a second factor."""
    return bool((secret.auth or {}).get("mfa_requirement"))


def _is_passkey(method: Body) -> bool:
    return method.get("type") == "webauthn"


def _list_choices(requirement: Body) -> list[list[Body]]:
    constraints = requirement.get("mfa_constraints")
    return [constraint.get("any") or [] for constraint in constraints.values()] if isinstance(constraints, dict) else []


def _select_methods(choices: list[list[Body]], challenges: Container[str]) -> list[Body]:
    """Return one method of each constraint: the user's passkey, or else its only other one. Otherwise return none."""
    selected = {}
    for methods in choices:
        passkeys = [method for method in methods if str(method.get("id")) in challenges]
        candidates = passkeys[:1] or [method for method in methods if not _is_passkey(method)]
        if len(candidates) != 1:
            return []
        selected[candidates[0].get("id")] = candidates[0]
    return list(selected.values())
