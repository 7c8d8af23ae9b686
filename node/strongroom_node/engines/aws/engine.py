"""One aws mount: what it keeps, and its questions to AWS."""

import asyncio
import os
import re
from contextlib import suppress
from functools import partial
from itertools import zip_longest
from typing import Final
from xml.etree import ElementTree as ET

import msgspec

from strongroom_node.sdk.aws import AWS, AWSAway, AWSRefused, describe_refusal, keys_of_node, list_members, place_of
from strongroom_node.sdk.aws_rotation import RootKeyEngine
from strongroom_node.sdk.aws_signature import AWSKeys
from strongroom_node.sdk.engine import MountContext
from strongroom_node.sdk.errors import BadRequest, RequestError, SystemAway, SystemRefused, UpstreamFailed
from strongroom_node.sdk.records import ROLES_MAX, Records
from strongroom_node.sdk.request import Request
from strongroom_node.sdk.usernames import TemplateInvalid, UsernameTemplate

CALL_SECONDS_MAX: Final = 10.0
"""For a question with all its repetitions. Whoever removes what another node makes relies on it."""

IAM: Final = "IAM"
STS: Final = "STS"
NAME_CHARACTERS_MAX: Final = {IAM: 64, STS: 32}
"""AWS' limits for names of users and sessions, and for those of federated users."""

TEMPLATE_FIELDS: Final = ("DisplayName", "PolicyName", "Type")
USERNAME_TEMPLATE: Final = (
    '{{ if (eq .Type "STS") }}{{ printf "vault-%s-%s" (unix_time) (random 15) }}{{ else }}{{ printf "vault-%s-%s-%s" '
    '(printf "%s-%s" (.DisplayName) (.PolicyName) | truncate 26) (unix_time) (random 20) }}{{ end }}'
)
_NO_NAME: Final = re.compile(r"[^\w+=,.@-]", re.ASCII)

_OUR_FAULTS: Final = frozenset(
    {
        "AccessDenied",
        "ExpiredToken",
        "IncompleteSignature",
        "InvalidClientTokenId",
        "SignatureDoesNotMatch",
        "UnrecognizedClientException",
    }
)
"""What AWS says if the keys of `config/root` are wrong, or may do too little."""


class Root(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """How AWS is asked. What is "" comes from the node's surroundings."""

    access_key: str = ""
    secret_key: str = ""
    region: str = ""
    iam_endpoint: str = ""
    sts_endpoint: str = ""
    sts_region: str = ""
    max_retries: int = -1
    username_template: str = ""
    sts_fallback_endpoints: tuple[str, ...] = ()
    sts_fallback_regions: tuple[str, ...] = ()

    def __repr__(self) -> str:
        """Without the secret key."""
        return f"<Root {self.access_key}>"


class LeaseTimes(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """How long users last, in seconds; 0 for what the mount says."""

    lease: float = 0.0
    lease_max: float = 0.0


class Role(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """What credentials are made with."""

    credential_type: str
    role_arns: tuple[str, ...] = ()
    policy_arns: tuple[str, ...] = ()
    policy_document: str = ""
    iam_groups: tuple[str, ...] = ()
    iam_tags: dict[str, str] = {}
    default_sts_ttl: float = 0.0
    max_sts_ttl: float = 0.0
    user_path: str = ""
    permissions_boundary_arn: str = ""
    mfa_serial_number: str = ""
    external_id: str = ""
    session_tags: dict[str, str] = {}


ROOT: Final = Records("config/root", Root)
LEASE: Final = Records("config/lease", LeaseTimes)
ROLES: Final = Records("role/", Role, count_max=ROLES_MAX)


class AWSEngine(RootKeyEngine):
    """An aws mount. It keeps no connection: AWS is asked seldom, and from one node only."""

    root_records = ROOT

    def __init__(self, context: MountContext) -> None:
        """Nobody is asked yet."""
        super().__init__(context)
        self.rotating = asyncio.Lock()
        """Held while the keys of a static role are replaced: two at once would delete each other's."""

    def root(self) -> Root:
        """How AWS is asked; the defaults if nobody said."""
        return ROOT.get(self.view) or Root()

    async def iam(self, operation: str, action: str, **parameters: str) -> ET.Element:
        """Ask IAM as `config/root` says; see `ask`."""
        return await self.ask(self.root(), "iam", operation, action, **parameters)

    async def sts(self, operation: str, action: str, **parameters: str) -> ET.Element:
        """Ask STS likewise."""
        return await self.ask(self.root(), "sts", operation, action, **parameters)

    async def ask(self, root: Root, service: str, operation: str, action: str, **parameters: str) -> ET.Element:
        """Make one call, with its retries and fallbacks. `operation` is "make", "remove" or "rotate".

        Raises AWSRefused for what the caller can mend, SystemRefused for what the operator has to, and SystemAway. Keys
        that are not those of `config/root` are on trial: for them each refusal is an AWSRefused.
        """
        endpoints = _list_endpoints(root, service)
        with self.system.connection().asking(operation):
            async with asyncio.timeout(CALL_SECONDS_MAX):
                aws = AWS(await self._keys(root), self.system.now, max_retries=root.max_retries)
                try:
                    for url, region in endpoints[:-1]:
                        with suppress(AWSAway, TimeoutError):
                            async with asyncio.timeout(CALL_SECONDS_MAX / len(endpoints)):
                                return await aws.ask(service, url, region, action, **parameters)
                    return await aws.ask(service, *endpoints[-1], action, **parameters)
                except AWSAway as error:
                    raise SystemAway(*error.messages) from None
                except AWSRefused as error:
                    if _is_our_fault(error) and root.access_key == self.root().access_key:
                        raise SystemRefused(describe_refusal(error)) from None
                    raise

    async def list_iam(self, operation: str, action: str, **parameters: str) -> list[ET.Element]:
        """Return the members on every page of an IAM list."""
        return await list_members(partial(self.iam, operation, action, **parameters))

    async def call_with_key(self, keys: AWSKeys, service: str, action: str, **parameters: str) -> ET.Element:
        """Call AWS for a rotation; see `ask`."""
        root = msgspec.structs.replace(self.root(), access_key=keys.access_key, secret_key=keys.secret_key)
        return await self.ask(root, service, "rotate", action, **parameters)

    async def _keys(self, root: Root) -> AWSKeys:
        """Those of `config/root`, else the node's. Raises SystemAway: without them AWS is out of reach, for a while."""
        if root.access_key:
            return AWSKeys(root.access_key, root.secret_key)
        try:
            return await keys_of_node(self.system)
        except UpstreamFailed as error:
            raise SystemAway(*error.messages) from None

    def generate_name(self, request: Request, role: str, kind: str) -> str:
        """Generate the name of a user or session for a caller. Raises BadRequest."""
        display_name = "" if request.auth is None else request.auth.display_name
        name = render_name(self.root().username_template, display_name, role, kind, self.system.now())
        if not 0 < len(name) <= NAME_CHARACTERS_MAX[kind]:
            raise BadRequest(
                f"username_template generates {name[:80]!r}; AWS accepts 1 to {NAME_CHARACTERS_MAX[kind]} characters"
            )
        return name


def _list_endpoints(root: Root, service: str) -> list[tuple[str, str]]:
    """Return the URLs to try in turn, each with the region to sign for. Only STS has fallbacks."""
    default_region = root.region or os.environ.get("AWS_REGION") or os.environ.get("AWS_DEFAULT_REGION") or "us-east-1"
    configured = [(root.iam_endpoint, "")]
    if service == "sts":
        default_region = root.sts_region or default_region
        fallbacks = zip_longest(root.sts_fallback_endpoints, root.sts_fallback_regions, fillvalue="")
        configured = [(root.sts_endpoint, ""), *fallbacks]
    endpoints = []
    for endpoint, region in configured:
        default_url, signing_region = place_of(service, region or default_region)
        endpoints.append((endpoint or default_url, signing_region))
    return endpoints


def normalize_name(name: str) -> str:
    """Replace the characters that AWS does not allow in a name with underscores."""
    return _NO_NAME.sub("_", name)


def render_name(template: str, display_name: str, role: str, kind: str, now: float) -> str:
    """Render a username template, or the default one if it is empty. Raises BadRequest."""
    values = {"DisplayName": normalize_name(display_name), "PolicyName": normalize_name(role), "Type": kind}
    try:
        return UsernameTemplate(template or USERNAME_TEMPLATE, TEMPLATE_FIELDS).fill(values, now)
    except TemplateInvalid as error:
        raise BadRequest(f"username_template: {error}") from None


def _is_our_fault(error: AWSRefused) -> bool:
    """Whether AWS refuses the keys of `config/root`, rather than the caller's wish or second factor."""
    return error.code in _OUR_FAULTS and not error.reason.startswith("MultiFactorAuthentication")


def as_answer(error: AWSRefused | RequestError) -> RequestError:
    """The error for a caller who wants what AWS refuses: with AWS' reason, in its own words."""
    return BadRequest(describe_refusal(error)) if isinstance(error, AWSRefused) else error
