"""`sys/policies/*` and the legacy `sys/policy`."""

from collections.abc import Mapping
from itertools import islice
from typing import TYPE_CHECKING, Any, Final

from strongroom_node.identity.store import IdentityStore
from strongroom_node.policy.parse import parse_time
from strongroom_node.policy.rules import Policy, PolicySettings
from strongroom_node.policy.store import StoredPolicy
from strongroom_node.sdk.errors import BadRequest, NotFound, format_multierror
from strongroom_node.sdk.fields import BASE64_LENGTH_MAX, Bool, CasePreservingName, Duration, Ignored, Int, Text
from strongroom_node.sdk.parsing.timestamps import format_rfc3339
from strongroom_node.sdk.path import Exposure, Path, allow_in_namespaces
from strongroom_node.sdk.request import Request
from strongroom_node.sdk.response import Response, build_top_level_response, listing

if TYPE_CHECKING:
    from strongroom_node.system.engine import SystemEngine


_NAMES_CHECKED_MAX: Final = 100
"""When a policy is written, at most this many of its groups are looked up and unknown MFA methods are reported."""

_EXPIRY_MAX: Final = 253_402_300_799
"""The last second of the year 9999, which is the latest time that RFC 3339 can express."""

_ENTROPY_SOURCE_NOTE = "passwords are always generated from the kernel's CSPRNG."


async def list_policies(engine: SystemEngine, _request: Request) -> Response | None:
    """List the ACL policies, with `root` last."""
    return listing(await engine.components.policies.list_names())


async def list_policies_by_prefix(engine: SystemEngine, request: Request) -> Response | None:
    """List the ACL policies below a prefix. Policy names may contain slashes."""
    prefix = request.get("name").strip("/") + "/"
    names = await engine.components.policies.list_names()
    return listing([name[len(prefix) :] for name in names if name.startswith(prefix)])


async def list_policies_legacy(engine: SystemEngine, _request: Request) -> Response:
    """List the ACL policies under both keys that legacy clients read."""
    names = await engine.components.policies.list_names()
    return build_top_level_response({"keys": names, "policies": names})


def _describe_policy(policy: StoredPolicy, text_key: str) -> dict[str, Any]:
    data = {
        "name": policy.name,
        text_key: policy.text,
        "version": policy.version,
        "cas_required": policy.settings.is_cas_required,
    }
    if policy.settings.expires_at:
        data["expiration"] = format_rfc3339(policy.settings.expires_at)
    return data


async def read_policy(engine: SystemEngine, request: Request) -> Response | None:
    """Return an ACL policy."""
    with engine.components.metrics.measure_duration("policy.get_policy"):
        policy = engine.components.policies.read(request.get("name"))
    return None if policy is None else Response(data=_describe_policy(policy, "policy"))


async def read_policy_legacy(engine: SystemEngine, request: Request) -> Response | None:
    """Return an ACL policy in the legacy format, with its text under `rules`."""
    with engine.components.metrics.measure_duration("policy.get_policy"):
        policy = engine.components.policies.read(request.get("name"))
    return None if policy is None else build_top_level_response(_describe_policy(policy, "rules"))


def _list_unknown_name_warnings(identity: IdentityStore, policy: Policy) -> list[str]:
    """Warn of MFA methods and approver groups that do not exist, because no request can meet such a condition."""
    methods = dict.fromkeys(name for rule in policy.rules for name in rule.mfa_methods)
    factors = (factor for rule in policy.rules if rule.control_group for factor in rule.control_group.factors)
    groups = dict.fromkeys(name for factor in factors for name in factor.group_names)
    existing_methods = (
        {name for method in identity.mfa.list_methods() for name in (method.id, method.name)} if methods else ()
    )
    warnings = [f'mfa_methods: no MFA method is named "{name}" yet' for name in methods if name not in existing_methods]
    return warnings[:_NAMES_CHECKED_MAX] + [
        f'control_group: no identity group is named "{name}" yet'
        for name in islice(groups, _NAMES_CHECKED_MAX)
        if identity.get_group_by_name(name) is None
    ]


def _parse_expiry(request: Request, now: float) -> float:
    """Return the Unix time that `ttl` or `expiration` sets, or 0. Raises BadRequest."""
    ttl: float = request.get("ttl", 0.0)
    expiration: str = request.get("expiration", "")
    if ttl and expiration:
        raise BadRequest("cannot supply both 'expiration' and 'ttl' for policies")
    if not (ttl or expiration):
        return 0.0
    try:
        expires_at = now + ttl if ttl else parse_time(expiration)
    except ValueError, OverflowError:
        raise BadRequest('"expiration" must be an RFC 3339 time, such as 2030-01-02T15:04:05Z') from None
    if expires_at <= now:
        raise BadRequest("refusing to update policy as expiration time has already elapsed")
    if expires_at > _EXPIRY_MAX:
        raise BadRequest("a policy must expire before the year 10000")
    return expires_at


async def write_policy(engine: SystemEngine, request: Request) -> Response | None:
    """Create or replace a policy."""
    response = Response()
    text = request.get("policy", "")
    if not text and request.has("rules"):
        text = request.get("rules")
        response.warn("'rules' is deprecated, please use 'policy' instead")
    name: str = request.get("name")
    settings = PolicySettings(_parse_expiry(request, engine.components.now()), request.get("cas_required", False))
    cas = None if request.data.get("cas") in ("", None) else request.get("cas")  # both would be converted to 0
    with engine.components.metrics.measure_duration("policy.set_policy"):
        kv_mounts = engine.components.mounts.list_kv_v2_paths()
        policy = await engine.components.policies.write(name, text, settings, cas, kv_mounts=kv_mounts)
    response.warnings += _list_unknown_name_warnings(engine.components.identity, policy)
    if name != name.lower():
        response.warn(f"policy name was converted to {name.lower()}")
    return response if response.warnings else None


async def delete_policy(engine: SystemEngine, request: Request) -> None:
    """Delete an ACL policy. Tokens keep its name, which then grants nothing."""
    with engine.components.metrics.measure_duration("policy.delete_policy"):
        await engine.components.policies.delete(request.get("name"))


async def list_password_policies(engine: SystemEngine, _request: Request) -> Response | None:
    """List the password policies."""
    return listing(engine.components.policies.list_password_policies())


async def read_password_policy(engine: SystemEngine, request: Request) -> Response:
    """Return a password policy."""
    text: Any = engine.components.policies.read_password_policy(request.get("name"))
    if text is None:
        raise NotFound(format_multierror("policy does not exist"))
    source = engine.components.policies.read_entropy_source(request.get("name"))
    return Response(data={"policy": text} | ({"entropy_source": source} if source else {}))


async def write_password_policy(engine: SystemEngine, request: Request) -> Response | None:
    """Validate a password policy, then create or replace it."""
    source = request.get("entropy_source", "")
    await engine.components.policies.write_password_policy(request.get("name"), request.get("policy", ""), source)
    return (
        None
        if source in {"", "platform"}
        else Response(warnings=[f"entropy_source has no effect: {_ENTROPY_SOURCE_NOTE}"])
    )


async def delete_password_policy(engine: SystemEngine, request: Request) -> None:
    """Delete a password policy."""
    await engine.components.policies.delete_password_policy(request.get("name"))


async def generate_password(engine: SystemEngine, request: Request) -> Response:
    """Generate a password from a password policy."""
    return Response(data={"password": engine.components.policies.generate_password(request.get("name"))})


def _get_policy_index(engine: SystemEngine, captures: Mapping[str, str]) -> int:
    """Return the Raft index of the last change to the policy named in the URL, which `sys/watch` compares."""
    return engine.components.policies.get_index(captures["name"])


_NAME = {"name": Text("Name of the policy.")}
_CASE_INSENSITIVE_NAME = {"name": CasePreservingName("Name of the policy.")}
_POLICY_FIELDS = {
    "allow_slashes_in_identity_templates": Ignored("it does not change which values a template accepts"),
    "allow_wildcards_in_identity_templates": Ignored("a template's value is never a wildcard"),
    "policy": Text("The policy in HCL or JSON, optionally base64-encoded.", max_length=BASE64_LENGTH_MAX),
    "ttl": Duration("Time until the policy expires. Default: never."),
    "expiration": Text("Time at which the policy expires, in RFC 3339 or Unix seconds.", max_length=64),
    "cas": Int("Write only if this is the current version. With -1, only create the policy."),
    "cas_required": Bool("Whether this write and the next one need `cas`."),
}

PATHS = allow_in_namespaces(
    Path("policies/acl", list=list_policies, help="List the policies."),
    Path(
        "policies/acl/{name+}",
        fields={**_CASE_INSENSITIVE_NAME, **_POLICY_FIELDS},
        read=read_policy,
        update=write_policy,
        delete=delete_policy,
        list=list_policies_by_prefix,
        locate_record=_get_policy_index,
        setting=True,
        help="Read, write or delete a policy.",
    ),
    Path("policy", read=list_policies_legacy, list=list_policies_legacy, help="List the policies (legacy path)."),
    Path(
        "policy/{name+}",
        fields={
            **_CASE_INSENSITIVE_NAME,
            **_POLICY_FIELDS,
            "rules": Text("Deprecated alias of policy.", deprecated=True, max_length=BASE64_LENGTH_MAX),
        },
        read=read_policy_legacy,
        update=write_policy,
        delete=delete_policy,
        list=list_policies_by_prefix,
        locate_record=_get_policy_index,
        help="Read, write or delete a policy (legacy path).",
    ),
    Path("policies/password", list=list_password_policies, help="List the password policies."),
    Path(
        "policies/password/{name}",
        fields={
            **_NAME,
            "policy": Text("The password policy, in HCL.", syntax="hcl"),
            "entropy_source": Text(f"Stored, but without effect: {_ENTROPY_SOURCE_NOTE}", max_length=64),
        },
        read=read_password_policy,
        update=write_password_policy,
        delete=delete_password_policy,
        setting=True,
        help="Read, write or delete a password policy.",
        title="Password policy",
    ),
    Path(
        "policies/password/{name}/generate",
        fields=_NAME,
        read=generate_password,
        read_exposure=Exposure.UNKNOWN,
        help="Generate a password.",
        title="Generate a password",
    ),
)
