"""Okta login and token renewal."""

import asyncio
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from typing import Final

from strongroom_node.auth.okta.api import AUTHENTICATION_FAILED_MESSAGE, AuthnTransaction, Factor, OktaAPI
from strongroom_node.auth.okta.engine import (
    CONFIG,
    GROUPS,
    USERS,
    Config,
    OktaEngine,
    User,
    build_group_key,
)
from strongroom_node.sdk.api import (
    BadRequest,
    CredentialsInvalid,
    Int,
    Login,
    NotFound,
    Path,
    PermissionDenied,
    Request,
    Response,
    Text,
    Unavailable,
    UpstreamFailed,
    Where,
)
from strongroom_node.sdk.login import LoginPreview, require_same_policies, require_unchanged
from strongroom_node.sdk.names.validation import encode_key_segment, is_normalized_username, lower_case
from strongroom_node.sdk.token_fields import sanitize_policies

LOGINS_IN_FLIGHT_MAX: Final = 128
PUSH_POLL_INTERVAL_SECONDS: Final = 1.0
PUSH_POLLS_MAX: Final = 45
"""Maximum number of polls for a push approval. A login must finish within the 60-second timeout of Vault's clients."""

_AUTHENTICATED_STATES: Final = frozenset({"SUCCESS", "PASSWORD_WARN"})
_MFA_PENDING_STATES: Final = frozenset({"MFA_REQUIRED", "MFA_ENROLL", "MFA_ENROLL_ACTIVATE"})
"""States that Okta reaches only after a correct password."""


async def _log_in(engine: OktaEngine, request: Request) -> Response | None:
    """Verify the password and, unless it is bypassed, the second factor."""
    username, password, config = request.get("username"), request.get("password", ""), engine.get_config()
    if not password:
        raise BadRequest("missing password")
    if not config.token.allows_address(request.remote_address):
        raise PermissionDenied
    if not is_normalized_username(username):
        raise CredentialsInvalid(AUTHENTICATION_FAILED_MESSAGE)
    api = OktaAPI(engine.client, config)
    with _limit_concurrent_logins(engine):
        transaction = await api.verify_password(username, password)
        status = transaction.status
        if status == "MFA_REQUIRED" and not config.bypass_okta_mfa:
            status = (await _verify_second_factor(engine, api, transaction, request)).status
        _require_authenticated(status, is_password_sufficient=config.bypass_okta_mfa)
        response = Response(login=await _build_login(engine, config, transaction, username, password))
    if status == "PASSWORD_WARN":
        response.warn("Your Okta password is in warning state and needs to be changed soon.")
    return response


async def renew(engine: OktaEngine, request: Request) -> Response | None:
    """Renew a token if the password is still valid and the policies are unchanged. No second factor is needed."""
    token, password, config = request.auth, request.secret_data.get("password", ""), engine.get_config()
    if token is None or not password:
        raise BadRequest("failed to renew entry: the token was not issued by a login to this mount")
    username = token.meta.get("username", "")
    with _limit_concurrent_logins(engine):
        transaction = await OktaAPI(engine.client, config).verify_password(username, password)
        _require_authenticated(transaction.status, is_password_sufficient=True)
        login = await _build_login(engine, config, transaction, username, password)
    require_same_policies(token, login.token)
    return Response(login=login)


@contextmanager
def _limit_concurrent_logins(engine: OktaEngine) -> Iterator[None]:
    if engine.logins_in_flight >= LOGINS_IN_FLIGHT_MAX:
        raise Unavailable("too many concurrent Okta logins; retry later")
    engine.logins_in_flight += 1
    try:
        yield
    finally:
        engine.logins_in_flight -= 1


def _require_authenticated(status: str, *, is_password_sufficient: bool) -> None:
    """Raise BadRequest unless Okta authenticated the user. A locked or expired account fails like a wrong password."""
    if status in _AUTHENTICATED_STATES or (is_password_sufficient and status in _MFA_PENDING_STATES):
        return
    if status.startswith("MFA_ENROLL"):
        raise BadRequest(f"{AUTHENTICATION_FAILED_MESSAGE}: you must complete MFA enrollment to continue")
    raise CredentialsInvalid(AUTHENTICATION_FAILED_MESSAGE)


async def _verify_second_factor(
    engine: OktaEngine, api: OktaAPI, transaction: AuthnTransaction, request: Request
) -> AuthnTransaction:
    """Verify the request's TOTP code, or else wait for the user to approve a push notification."""
    passcode, nonce = request.get("totp", ""), request.get("nonce", "")
    factor = _select_factor(transaction.details.factors, request.get("provider", ""), has_passcode=bool(passcode))
    try:
        for _ in range(PUSH_POLLS_MAX):
            transaction = await api.verify_factor(factor, transaction.state_token, passcode)
            if transaction.status != "MFA_CHALLENGE":
                return transaction
            if transaction.factor_result != "WAITING":
                raise BadRequest("multi-factor authentication denied")
            number = transaction.details.factor.details.challenge.correct_answer
            if number is not None:
                if not nonce:
                    raise BadRequest("nonce must be provided during login request when presented with number challenge")
                engine.challenges[nonce] = number
            await asyncio.sleep(PUSH_POLL_INTERVAL_SECONDS)
    finally:
        engine.challenges.pop(nonce, None)
    raise BadRequest("the push notification was not approved in time")


def _select_factor(factors: list[Factor], provider: str, *, has_passcode: bool) -> Factor:
    factor_type = "token:software:totp" if has_passcode else "push"
    for factor in factors:
        if factor.factor_type == factor_type and provider.upper() in {"", factor.provider}:
            return factor
    if has_passcode:
        raise BadRequest("the user has no TOTP factor of this provider in Okta")
    raise BadRequest("Okta requires a second factor: provide totp, or enroll in Okta Verify with push notifications")


async def _build_login(
    engine: OktaEngine, config: Config, transaction: AuthnTransaction, username: str, password: str
) -> Login:
    """Build the login of an authenticated user.

    Okta accepts both `ann` and `ann@example.com`. The alias is the full Okta username, so that both forms map to the
    same entity and the same MFA enforcement.
    """
    account = transaction.details.user
    if not account.id:
        raise UpstreamFailed("Okta's response has no user ID")
    okta_groups = await OktaAPI(engine.client, config).list_groups(account.id) if config.api_token else []
    require_unchanged(config, engine.get_config())
    full_name = account.profile.login or username
    groups, policies, records = _resolve_mappings(engine, (username, full_name), okta_groups)
    return Login(
        alias=lower_case(full_name),
        equivalent_aliases=(lower_case(username), lower_case(full_name)),
        groups=groups,
        display_name=username,
        metadata={"username": username, "policies": ",".join(policies)},
        internal={"password": password},  # a renewal authenticates with Okta again
        token=config.token.with_policies(policies),
        records=(CONFIG.prefix, *records),
    )


def _resolve_mappings(
    engine: OktaEngine, usernames: Sequence[str], okta_groups: Sequence[str]
) -> tuple[list[str], tuple[str, ...], list[str]]:
    """Return a user's groups, the policies of the user and of these groups, and the storage keys of their mappings."""
    user_keys = [encode_key_segment(name) for name in dict.fromkeys((*usernames, *map(lower_case, usernames)))]
    users = [USERS.get(engine.view, key) or User() for key in user_keys]
    groups = list(dict.fromkeys([*okta_groups, *(group for user in users for group in user.groups)]))
    mappings = {key: policies for key in map(build_group_key, groups) if (policies := GROUPS.get(engine.view, key))}
    policies = sanitize_policies(
        name for names in (*mappings.values(), *(user.policies for user in users)) for name in names
    )
    return groups, policies, [*(USERS.prefix + key for key in user_keys), *(GROUPS.prefix + key for key in mappings)]


def preview_logins(engine: OktaEngine, alias: str, _metadata: Mapping[str, str]) -> Iterator[LoginPreview]:
    """Yield the logins with a user's full and short name, without the groups that only Okta knows."""
    if (config := CONFIG.get(engine.view)) is not None:
        for username in dict.fromkeys((alias, alias.partition("@")[0])):
            _, policies, _ = _resolve_mappings(engine, (username, alias), ())
            has_record = USERS.get(engine.view, encode_key_segment(username)) is not None
            yield LoginPreview(f"users/{username}" if has_record else "", config.token.with_policies(policies))


async def _read_challenge(engine: OktaEngine, request: Request) -> Response | None:
    number = engine.challenges.get(request.get("nonce"))
    if number is None:
        raise NotFound
    return Response(data={"correct_answer": number})


PATHS = (
    Path(
        "login/{username+}",
        fields={
            "username": Text("Okta login of the user."),
            "password": Text("Password of the user.", secret=True),
            "totp": Text("TOTP code. Without one, Okta sends a push notification.", secret=True),
            "provider": Text("Provider of the second factor, such as OKTA or GOOGLE."),
            "nonce": Text("Random string that the client uses to fetch the number challenge from verify/:nonce."),
        },
        update=_log_in,
        unauthenticated=True,
        where=Where.ACTIVE,  # a TOTP code is single-use, and number challenges are held in this node's memory
        help="Log in with a username and password.",
    ),
    Path(
        "verify/{nonce}",
        fields={"nonce": Text("The nonce of a login in flight.")},
        read=_read_challenge,
        unauthenticated=True,
        where=Where.ACTIVE,
        usage_omits_path_params=True,
        response_fields={"correct_answer": Int("The number to select in Okta Verify.")},
        help="Read the number challenge of a login in flight.",
    ),
)
