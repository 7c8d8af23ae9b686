"""Print new key shares, and only then put them into effect, so that a lost response or output never loses the key.

The exit code says which keys are valid: 0 for the new ones, `OUTCOME_UNKNOWN` if the server did not respond, and any
other for the previous ones.
"""

import contextlib
import time
from collections.abc import Callable
from typing import Final

from strongroom_client.errors import APIError, ClientError
from strongroom_client.response import Body
from strongroom_client.retry import DELAY_SECONDS_MIN
from strongroom_client.sync_client import SyncClient
from strongroom_node.cli.context import Context
from strongroom_node.cli.errors import OK, OUTCOME_UNKNOWN, USAGE_ERROR, CommandFailed, UsageFailed
from strongroom_node.cli.formats.go_format import wrap_text
from strongroom_node.cli.output import print_secret, print_unrecoverable_output
from strongroom_node.cli.streams import OutputFailed

_REJECTION_STATUSES: Final = frozenset({400, 403, 404, 405})
_DISCARDED_ERROR: Final = "these keys are not in effect"
_DUPLICATE_ERROR: Final = "already been provided"
_NOT_SAVED_MESSAGE: Final = (
    "The new keys could not be written, and were not put into effect. Any previous keys remain valid. Start again."
)
_NOT_VERIFIED_MESSAGE: Final = (
    "The new keys are NOT in effect: discard them. Any previous keys remain valid. Fix the cause, and start again."
)
_UNKNOWN_MESSAGE: Final = (
    "It is unknown whether the new keys are in effect. KEEP BOTH the new and any previous keys. To find out, pass the "
    'new keys, separated by commas, to "{program} write {path} keys=-". It succeeds only if they are then in effect.'
)


def needs_verification(response: Body) -> bool:
    """Return whether a response has unencrypted keys that this command, rather than their holders, must verify."""
    return bool(
        response.get("keys_base64")
        and response.get("verification_required")
        and not response.get("pgp_fingerprints")
        and not response.get("manual_verification")
    )


def hide_verification(response: Body) -> Body:
    """Return a response as if it needed no verification, so that a script does not try to verify the keys again."""
    fields = {name: value for name, value in response.items() if name != "verification_nonce"}
    return fields | {"verification_required": False}


def print_and_verify_keys(context: Context, response: Body, print_keys: Callable[[], object], verify_path: str) -> None:
    """Print the keys of a response, and submit them for verification. Raises CommandFailed unless they take effect."""
    client = context.create_client().with_settings(retries_max=0, wrap_ttl="")
    try:
        print_keys()
        context.streams.sync()
    except OutputFailed as error:
        _cancel_rekey(client, verify_path, response)
        raise CommandFailed(f"{error}\n\n{wrap_text(_NOT_SAVED_MESSAGE, 0)}".lstrip(), USAGE_ERROR) from error
    verification = _Verification(client, verify_path, response)
    try:
        verification.run()
    except (ClientError, KeyboardInterrupt) as error:
        cause = f"Error verifying the new keys: {str(error) or 'interrupted'}\n\n"
        if verification.may_be_complete:
            message = _UNKNOWN_MESSAGE.format(program=context.program, path=verify_path)
            raise CommandFailed(cause + wrap_text(message, 0), OUTCOME_UNKNOWN) from None
        _cancel_rekey(client, verify_path, response)
        raise CommandFailed(cause + wrap_text(_NOT_VERIFIED_MESSAGE, 0)) from None


def write_recovery_keys(context: Context, path: str, fields: Body) -> int:
    """Run `write sys/rotate/recovery/init`, which returns the first recovery keys of a cluster that has none."""
    is_dry_run = context.create_client().is_dry_run  # curl would not verify the keys
    if fields.get("pgp_keys"):
        fields = {"backup": True} | fields
    elif not is_dry_run and not {"require_verification", "keys"} & fields.keys():
        fields = fields | {"auto_verify": True}
    secret = context.call(f"Error writing data to {path}", "PUT", path, fields).envelope()
    if secret is None or not secret.data or not needs_verification(secret.data):
        return print_unrecoverable_output(context, lambda output_context: print_secret(output_context, secret))
    if (field := context.flags.get_string("field")) not in {"", "keys", "keys_base64"}:
        raise UsageFailed(f"-field={field} would not print the new keys, so they are not in effect. Start again")
    printed_secret = secret._replace(data=hide_verification(secret.data))
    print_and_verify_keys(context, secret.data, lambda: print_secret(context, printed_secret), path)
    return OK


class _Verification:
    """Submits new keys, and tracks whether a request without a response may have put them into effect.

    Vault reads one `key` from each request. Strongroom reads all `keys` from the first, and responds to a repeated one
    from its stored keys, so the outcome is known even after a failover.
    """

    def __init__(self, client: SyncClient, path: str, response: Body) -> None:
        self.may_be_complete = False
        self._client = client
        self._path = path
        self._keys: list[str] = response["keys_base64"]
        self._nonce = response.get("verification_nonce")

    def run(self) -> None:
        """Return once the keys are in effect. Retries until the client's timeout, and raises ClientError."""
        deadline = time.monotonic() + self._client.settings.timeout_seconds
        for key in self._keys:
            if self._submit_key(key, deadline):
                return
            self.may_be_complete = False
        raise ClientError("the verification was restarted")

    def _submit_key(self, key: str, deadline: float) -> bool:
        body = {"key": key, "keys": self._keys, "nonce": self._nonce}
        while True:
            had_lost_response = self.may_be_complete
            self.may_be_complete = True
            try:
                return bool(self._client.call("PUT", self._path, body).data().get("complete"))
            except ClientError as error:
                if isinstance(error, APIError) and error.status in _REJECTION_STATUSES:
                    if _DUPLICATE_ERROR in str(error):
                        return False
                    self.may_be_complete = had_lost_response and _DISCARDED_ERROR not in str(error)
                    raise
                if time.monotonic() + DELAY_SECONDS_MIN > deadline:
                    raise
            time.sleep(DELAY_SECONDS_MIN)


def _cancel_rekey(client: SyncClient, verify_path: str, response: Body) -> None:
    """Cancel the rekey of a response, if it still blocks the next one. Its keys are void either way."""
    path = verify_path.rpartition("/")[0] + "/init"
    with contextlib.suppress(ClientError):
        if client.call("GET", path).data().get("nonce") == response.get("nonce"):
            client.call("DELETE", path, {"nonce": response.get("nonce")})
