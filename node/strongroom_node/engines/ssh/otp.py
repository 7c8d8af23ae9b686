"""One-time passwords (OTPs): generated for one user on one host, and verified by vault-ssh-helper on that host."""

import asyncio
import hashlib
import re
from collections.abc import Mapping
from ipaddress import ip_address
from typing import Final

import msgspec

from strongroom_node.engines.ssh.engine import ROLES, ZERO_ADDRESS_ROLES, OTPRole, SSHEngine, split_comma_list
from strongroom_node.sdk.concurrency.pacing import iter_time_sliced
from strongroom_node.sdk.engine import SecretType
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.fields import StringList, Text
from strongroom_node.sdk.internal.converted_fields import AddressText
from strongroom_node.sdk.parsing.cidr import is_address_allowed
from strongroom_node.sdk.path import Exposure, Path, Where
from strongroom_node.sdk.request import Request
from strongroom_node.sdk.response import Response, Secret
from strongroom_storage.crypto.entropy import generate_uuid7
from strongroom_storage.transaction import Transaction

OTP_PREFIX: Final = "otp/"
"""Storage prefix of OTP records. A record's key is the OTP's timestamp followed by the OTP's SHA-256 hash.

The OTP is hashed because storage paths are not encrypted. An OTP has 74 random bits, so the hash needs no salt. The
timestamp comes first so that OTPs that expire together are adjacent in storage. OTPs of earlier releases are fully
random and keyed by their hash alone; a node of such a release cannot find timestamped OTPs.
"""
_TIMESTAMPED_OTP: Final = re.compile("([0-9a-f]{8})-([0-9a-f]{4})-7")
_OTP_CHARACTERS_MAX: Final = 64
"""Maximum length of an OTP that an unauthenticated client may submit. Generated OTPs are UUIDs of 36 characters."""
_ECHO: Final = ("verify-echo-request", "verify-echo-response")
"""The request and response with which vault-ssh-helper tests its connection to the server."""


class OTPRecord(msgspec.Struct, frozen=True, kw_only=True):
    """The user, host and role for which an OTP is valid."""

    username: str
    ip: str
    role_name: str


_encode: Final = msgspec.msgpack.Encoder().encode
_decode: Final = msgspec.msgpack.Decoder(OTPRecord).decode


def _parse_address(request: Request) -> str:
    """Return the request's IP address in canonical form. Raises BadRequest."""
    text = str(request.get("ip", ""))
    if not text:
        raise BadRequest("Missing ip")
    try:
        return str(ip_address(text.strip()))
    except ValueError:
        raise BadRequest(f'Invalid IP "{text[:64]}"') from None


def _get_zero_address_roles(engine: SSHEngine) -> tuple[str, ...]:
    return ZERO_ADDRESS_ROLES.get(engine.view) or ()


def _is_host_allowed(role: OTPRole, address: str, is_zero_address: bool) -> bool:
    """Return whether the role may generate OTPs for this host. Exclusions always take precedence."""
    blocks, excluded_blocks = split_comma_list(role.cidr_list), split_comma_list(role.exclude_cidr_list)
    is_included = is_zero_address or (bool(blocks) and is_address_allowed(address, blocks))
    return is_included and not (excluded_blocks and is_address_allowed(address, excluded_blocks))


async def generate_otp(engine: SSHEngine, request: Request) -> Response | None:
    """Generate an OTP for a user on a host."""
    name = request.fields["role"]
    role = engine.get_role(name)
    if role is None:
        raise BadRequest(f'Role "{name}" not found')
    if not isinstance(role, OTPRole):
        raise BadRequest(f"role {name} is a CA role and cannot generate OTPs")
    address, username = _parse_address(request), request.get("username", "") or role.default_user
    allowed = split_comma_list(role.allowed_users)
    templates = allowed if role.allowed_users_template else []
    if templates:
        allowed = [user for text in templates if (user := engine.expand_template(request, text)) is not None]
    if username != role.default_user and username not in allowed and allowed != ["*"]:
        raise engine.build_name_error("Username is not present is allowed users list", request, templates)
    if not _is_host_allowed(role, address, name in _get_zero_address_roles(engine)):
        raise BadRequest("Error validating IP: IP does not belong to role")
    password = generate_uuid7(engine.system.now())
    otp_path = build_otp_path(password)
    pending_lease = engine.system.prepare_intent(
        request, Secret(kind=OTP_SECRET_TYPE.name, renewable=False, internal={"record": otp_path})
    )
    return await pending_lease.issue_lease(
        {"key": password, "key_type": "otp", "username": username, "ip": address, "port": role.port},
        lambda tx: put_otp(tx, otp_path, OTPRecord(username=username, ip=address, role_name=name)),
    )


def build_otp_path(password: str) -> str:
    """Return the storage path of an OTP."""
    timestamp_match, digest = (
        _TIMESTAMPED_OTP.match(password),
        hashlib.sha256(password.encode(errors="replace")).hexdigest(),
    )
    return OTP_PREFIX + "".join(timestamp_match.groups() if timestamp_match else ()) + digest


def put_otp(tx: Transaction, path: str, record: OTPRecord) -> None:
    """Store an OTP's record. The OTP's lease must store the same path, so that revocation deletes the record."""
    tx.put(path, _encode(record))


def _delete_otp(tx: Transaction, lease: Mapping[str, str]) -> None:
    tx.delete(lease["record"])


OTP_SECRET_TYPE: Final = SecretType("otp", drop=_delete_otp)


async def verify_and_consume_otp(engine: SSHEngine, request: Request) -> Response | None:
    """Verify and consume an OTP, and return the user, host and role for which it was valid."""
    password = str(request.get("otp", ""))
    if password == _ECHO[0]:
        return Response(data={"message": _ECHO[1]})
    if len(password) > _OTP_CHARACTERS_MAX:
        raise BadRequest("OTP not found")
    otp_path = build_otp_path(password)
    with engine.view.transaction() as tx:
        packed = tx.get(otp_path)
        if packed is None:
            raise BadRequest("OTP not found")
        tx.delete(otp_path)
    await tx.commit()
    return Response(data=msgspec.structs.asdict(_decode(packed)))


async def lookup_roles(engine: SSHEngine, request: Request) -> Response | None:
    """List the roles that may generate OTPs for a host."""
    address, zero_address_roles = _parse_address(request), _get_zero_address_roles(engine)
    matching_roles = []
    async for name in iter_time_sliced(ROLES.names(engine.view)):
        role = engine.get_role(name)
        if isinstance(role, OTPRole):
            if _is_host_allowed(role, address, name in zero_address_roles):
                matching_roles.append(name)
            await asyncio.sleep(0)  # parsing one role's CIDR blocks takes up to 3 ms
    return Response(data={"roles": matching_roles or None})


def _parse_role_names(_before: tuple[str, ...] | None, request: Request) -> tuple[str, ...]:
    """Parse the names of the zero-address roles. Raise BadRequest if there are none."""
    names = tuple(request.get("roles", []))
    if not names:
        raise BadRequest("Missing roles")
    return names


PATHS = (
    Path(
        "creds/{role}",
        fields={
            "role": Text("Name of the role.", values_from="roles"),
            "ip": AddressText("IP address of the host.", required=True),
            "username": Text("Username on the host. Default: the role's default_user."),
        },
        update=generate_otp,
        response_fields={"key": Text("The one-time password.", secret=True), "key_type": Text("Always `otp`.")},
        write_exposure=Exposure.LEASE,
        help="Generate a one-time password.",
        ui_shown_if=({"key_type": ("otp",)},),
        title="Generate a one-time password",
    ),
    Path(
        "verify",
        fields={"otp": Text("The password.", required=True, secret=True)},
        update=verify_and_consume_otp,
        unauthenticated=True,
        help="Verify and consume a one-time password.",
    ),
    Path(
        "lookup",
        fields={"ip": AddressText("IP address of the host.", required=True)},
        update=lookup_roles,
        where=Where.ANY_NODE,
        response_fields={"roles": StringList("Roles whose CIDR blocks include the IP address.")},
        help="List the roles that can generate OTPs for a host.",
        title="Find the roles for a host",
    ),
    *ZERO_ADDRESS_ROLES.paths(
        "config/zeroaddress",
        fields={"roles": StringList("Names of roles.", values_from="roles")},
        describe=lambda names: {"roles": names},
        build_record=_parse_role_names,
        delete=ZERO_ADDRESS_ROLES.delete,
        help="Configure the roles that can generate OTPs for any host.",
        title="Roles for any host",
    ),
)
