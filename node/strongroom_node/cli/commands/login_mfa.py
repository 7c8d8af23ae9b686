"""The MFA step of a login: passcode prompts and push confirmations."""

from typing import Any, Final

from strongroom_client.response import ResponseEnvelope
from strongroom_client.sync_client import SyncClient
from strongroom_node.cli.commands.credentials import HiddenPrompt
from strongroom_node.cli.context import Context
from strongroom_node.cli.formats.go_format import wrap_text
from strongroom_node.cli.streams import StdinNotTerminal

MFA_REQUIRED_NOTICE: Final = (
    "This login requires MFA before a token is issued. Send mfa_request_id with a passcode for one method of "
    "each constraint to sys/mfa/validate."
)
_PUSH_SENT_NOTICE: Final = "A push notification was sent: approve it on your device."


def complete_mfa(
    context: Context, client: SyncClient, secret: ResponseEnvelope, prompt_hidden: HiddenPrompt | None
) -> ResponseEnvelope | None:
    """Complete a login's MFA requirement interactively, and return the response with the token.

    Return `secret` unchanged if it needs no MFA, if no passcode can be obtained, or if a constraint offers several
    methods. Raises ClientError.
    """
    requirement = (secret.auth or {}).get("mfa_requirement")
    if not isinstance(requirement, dict):
        return secret
    payload = _prompt_for_passcodes(context, _select_unambiguous_methods(requirement), prompt_hidden)
    if not payload:
        context.streams.print_stderr(wrap_text(MFA_REQUIRED_NOTICE, 0) + "\n")
        return secret
    body = {"mfa_request_id": requirement.get("mfa_request_id"), "mfa_payload": payload}
    return client.call("PUT", "sys/mfa/validate", body).envelope()


def _prompt_for_passcodes(
    context: Context, methods: list[dict[str, Any]], prompt_hidden: HiddenPrompt | None
) -> dict[str, list[str]]:
    """Prompt for each method's passcode and return the MFA payload, or an empty dict if a passcode is missing."""
    payload: dict[str, list[str]] = {}
    for method in methods:
        payload[str(method.get("id"))] = []
        if not method.get("uses_passcode"):
            context.streams.print_stderr(_PUSH_SENT_NOTICE)
            continue
        prompt = f'Passcode of "{method.get("name") or method.get("id")}" ({method.get("type")}, will be hidden): '
        try:
            passcode = "" if prompt_hidden is None else prompt_hidden(prompt).strip()
        except StdinNotTerminal:
            passcode = ""
        if not passcode:
            return {}
        payload[str(method.get("id"))] = [passcode]
    return payload


def requires_mfa(secret: ResponseEnvelope) -> bool:
    """Return whether the login still requires a second factor."""
    return bool((secret.auth or {}).get("mfa_requirement"))


def _select_unambiguous_methods(requirement: dict[str, Any]) -> list[dict[str, Any]]:
    """Return the only method of each constraint, or an empty list if any constraint offers a choice."""
    constraints = requirement.get("mfa_constraints")
    choices = (
        [constraint.get("any") or [] for constraint in constraints.values()] if isinstance(constraints, dict) else []
    )
    if not all(len(methods) == 1 for methods in choices):
        return []
    return list({methods[0].get("id"): methods[0] for methods in choices}.values())
