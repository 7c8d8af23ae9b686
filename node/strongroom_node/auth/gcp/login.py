"""GCP login and token renewal."""

from typing import Any

import msgspec

from strongroom_node.auth.gcp import bindings, lookups
from strongroom_node.auth.gcp.engine import GCPAuthEngine
from strongroom_node.auth.gcp.records import CONFIG, GCE, ROLE_ID, ROLES, Config, Role
from strongroom_node.auth.gcp.tokens import InstanceClaims, TokenSubject, verify_token
from strongroom_node.sdk.cloud.gcp.iam import ServiceAccount
from strongroom_node.sdk.cloud.rest import CloudError
from strongroom_node.sdk.errors import BadRequest, PermissionDenied
from strongroom_node.sdk.fields import Text
from strongroom_node.sdk.jwt.jws import TOKEN_CHARACTERS_MAX
from strongroom_node.sdk.login import Login, Renewal, require_same_policies, require_unchanged
from strongroom_node.sdk.path import Path
from strongroom_node.sdk.request import Request
from strongroom_node.sdk.response import Response


async def _log_in(engine: GCPAuthEngine, request: Request) -> Response | None:
    name, jwt = resolve_login_role(engine, request), request.get("jwt", "").strip().removeprefix("\ufeff")
    if not name:
        raise BadRequest("role is required")
    if (role := engine.get_role(name)) is None:
        raise BadRequest(f'role "{name[:64]}" not found')
    if not jwt:
        raise BadRequest("jwt argument is required")
    if not role.token.allows_address(request.remote_address):
        raise PermissionDenied
    subject = await verify_token(engine, jwt, name, role)
    account, groups = await _authorize(engine, role, subject)
    require_unchanged(role, engine.get_role(name))
    subject = TokenSubject(account.unique_id, account.email, subject.instance)
    return Response(login=_build_login(engine.get_config(), name, role, subject, account, groups))


async def _authorize(
    engine: GCPAuthEngine, role: Role, subject: TokenSubject
) -> tuple[ServiceAccount, list[str] | None]:
    """Check the caller's current state in GCP against the role. Return its account and groups, or raise BadRequest."""
    try:
        if role.type == GCE and subject.instance is not None:
            project = subject.instance.project_id
            await _authorize_instance(engine, role, subject.instance)
            account = await lookups.fetch_instance_account(engine, subject, project)
        else:
            account = await lookups.fetch_account(engine, subject)
            project = account.project_id
            bindings.check_project(role, project)
        if subject.account not in {account.email, account.unique_id}:
            raise BadRequest(f"service account {account.email} has been deleted and recreated")
        bindings.check_account(role, account)
        return account, await lookups.fetch_group_aliases(engine, project) if role.add_group_aliases else None
    except CloudError as error:
        raise BadRequest(str(error)) from None


async def _authorize_instance(engine: GCPAuthEngine, role: Role, claims: InstanceClaims) -> None:
    bindings.check_project(role, claims.project_id)
    bindings.check_location(role, claims.zone)
    bindings.check_instance(role, claims, await lookups.fetch_instance(engine, claims))
    if role.bound_instance_groups and not await lookups.is_in_bound_group(engine, claims, role):
        raise BadRequest(f'instance "{claims.instance_name}" is not part of the bound instance groups')


def _build_login(
    config: Config, name: str, role: Role, subject: TokenSubject, account: ServiceAccount, groups: list[str] | None
) -> Login:
    attributes: dict[str, Any] = {
        "role": name,
        "project_id": account.project_id,
        "service_account_id": account.unique_id,
        "service_account_email": account.email,
    }
    if role.type == GCE and (instance := subject.instance) is not None:
        attributes |= msgspec.structs.asdict(instance)
        alias = role.role_id if config.gce_alias == ROLE_ID else f"gce-{instance.instance_id}"
        display_name, fields = instance.instance_name, config.gce_metadata
    else:
        alias = role.role_id if config.iam_alias == ROLE_ID else account.unique_id
        display_name, fields = account.email, config.iam_metadata
    metadata = {field: str(attributes[field]) for field in fields}
    return Login(
        alias=alias,
        alias_metadata=metadata,
        display_name=display_name,
        metadata=metadata,
        groups=groups,
        internal={"role": name, "subject": msgspec.to_builtins(subject)},
        token=role.token,
        records=(CONFIG.prefix, ROLES.prefix + name),  # storage keys that this login depends on
    )


def resolve_login_role(_engine: GCPAuthEngine, request: Request) -> str:
    """Return the name of the requested role."""
    return str(request.get("role", "")).lower()


async def renew(engine: GCPAuthEngine, request: Request) -> Response | None:
    """Renew a token if its account or instance could still log in with its role. Raises BadRequest."""
    login_data = request.secret_data
    if "subject" not in login_data:  # a token migrated from Vault whose metadata does not identify the caller
        raise BadRequest("the token's role and service account are unknown: log in again")
    role = engine.get_role(login_data["role"])
    subject = msgspec.convert(login_data["subject"], TokenSubject)
    if role is None or request.auth is None or (role.type == GCE and subject.instance is None):
        raise BadRequest(f'role "{login_data["role"]}" no longer exists')
    require_same_policies(request.auth, role.token)
    if role.type != GCE and subject.instance is not None and not role.allow_gce_inference:
        raise BadRequest("the role no longer allows GCE inference")
    _, groups = await _authorize(engine, role, subject)
    return Response(login=Renewal(token=role.token, groups=groups or []))


PATHS = (
    Path(
        "login",
        fields={
            "role": Text("Name of the role to log in with.", required=True),
            "jwt": Text(
                "A JWT that the service account signed, or an instance's identity token.",
                required=True,
                secret=True,
                max_length=TOKEN_CHARACTERS_MAX,
            ),
        },
        update=_log_in,
        unauthenticated=True,
        help="Log in as a service account or an instance.",
    ),
)
