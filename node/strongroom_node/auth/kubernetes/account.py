"""Parse and validate a service account token locally, without a request to the cluster."""

import re
from dataclasses import dataclass
from typing import Final

import msgspec
from cryptography.hazmat.primitives.asymmetric.ec import EllipticCurvePublicKey
from cryptography.hazmat.primitives.asymmetric.rsa import RSAPublicKey
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat
from joserfc import jws
from joserfc.errors import JoseError
from joserfc.jwk import ECKey, RSAKey

from strongroom_node.auth.kubernetes.engine import Config, Role
from strongroom_node.sdk.crypto.certificates import read_public_key
from strongroom_node.sdk.diagnosis.notes import note_claims, note_failure
from strongroom_node.sdk.errors import PermissionDenied
from strongroom_node.sdk.memo import memoize
from strongroom_node.sdk.parsing.encoding import Base64Invalid, decode_base64url
from strongroom_node.sdk.parsing.globs import matches_any
from strongroom_node.sdk.parsing.json_errors import JSON_ERRORS

TOKEN_CHARACTERS_MAX: Final = 1 << 14
"""Maximum length of a token: several times that of a token with long names and many audiences."""
LEEWAY_SECONDS: Final = 60.0
"""Allowance for clock skew, as in Vault."""
ISSUER_DEFAULT: Final = "kubernetes/serviceaccount"
"""The issuer of legacy tokens stored in Secrets, and of all tokens before Kubernetes 1.21."""
ALGORITHMS: Final = ["RS256", "RS384", "RS512", "ES256", "ES384", "ES512", "PS256", "PS384", "PS512"]

_LEGACY_PREFIX: Final = "kubernetes.io/serviceaccount"
_NAME: Final = re.compile(r"[a-z0-9]([a-z0-9.-]{0,251}[a-z0-9])?")  # RFC 1123, as Kubernetes requires for names
_UID: Final = re.compile(r"[A-Za-z0-9-]{1,64}")


class _Header(msgspec.Struct, frozen=True):
    alg: str


class _ObjectReference(msgspec.Struct, frozen=True):
    name: str = ""
    uid: str = ""


class _ProjectedClaims(msgspec.Struct, frozen=True):
    namespace: str = ""
    serviceaccount: _ObjectReference = _ObjectReference()


class _Claims(msgspec.Struct, frozen=True):
    """Token claims. Projected tokens describe the account in one object, legacy tokens in prefixed claims."""

    iss: str = ""
    aud: str | tuple[str, ...] = ()
    exp: float | None = None
    nbf: float | None = None
    iat: float | None = None
    projected: _ProjectedClaims | None = msgspec.field(name="kubernetes.io", default=None)
    legacy_namespace: str = msgspec.field(name=f"{_LEGACY_PREFIX}/namespace", default="")
    legacy_name: str = msgspec.field(name=f"{_LEGACY_PREFIX}/service-account.name", default="")
    legacy_uid: str = msgspec.field(name=f"{_LEGACY_PREFIX}/service-account.uid", default="")
    legacy_secret_name: str = msgspec.field(name=f"{_LEGACY_PREFIX}/secret.name", default="")


@dataclass(frozen=True, slots=True)
class ServiceAccount:
    """A service account, with the audiences of its token."""

    namespace: str
    name: str
    uid: str
    secret_name: str = ""
    audiences: tuple[str, ...] = ()


def validate_token(token: str, role: Role, config: Config, now: float) -> ServiceAccount:
    """Return the token's service account. Raise PermissionDenied if the token fails a local check.

    Without `pem_keys` the signature is not verified, so the account is authenticated only after the TokenReview.
    """
    claims = _read_claims(token)
    if config.pem_keys and not _has_valid_signature(token, config.pem_keys):
        note_failure("None of pem_keys verifies the token.", "Add the cluster's current signing key to pem_keys.")
        raise PermissionDenied
    audiences = (claims.aud,) if isinstance(claims.aud, str) else claims.aud
    note_claims({"iss": claims.iss, "aud": list(audiences)})
    if claims.exp is not None and now > claims.exp + LEEWAY_SECONDS:
        note_failure("The token has expired.", "Create a new one. A pod must read its token file for each login.")
        raise PermissionDenied("invalid expiration time (exp) claim: token is expired")
    if max(claims.nbf or 0.0, claims.iat or 0.0) > now + LEEWAY_SECONDS:
        raise PermissionDenied("invalid not before (nbf) or issued at (iat) claim: token is not valid yet")
    if config.validate_issuer and not config.accepts_any_issuer and claims.iss != (config.issuer or ISSUER_DEFAULT):
        raise PermissionDenied("invalid issuer (iss) claim")
    if role.audience and role.audience not in audiences:
        note_failure(
            "The token's audience (aud) is not the role's.",
            "Use a projected token with the role's audience. A pod's default token is for the Kubernetes API.",
        )
        raise PermissionDenied("invalid audience (aud) claim: audience claim does not match any expected audience")
    account = _extract_account(claims, audiences)
    note_claims({"namespace": account.namespace, "service_account": account.name})
    if not matches_any(account.name, role.account_names):
        note_failure(
            f'The role does not allow the service account "{account.name}".',
            "Set the pod's serviceAccountName, or create a role for this account (bound_service_account_names).",
        )
        raise PermissionDenied("service account name not authorized")
    if not role.namespace_selector and not matches_any(account.namespace, role.namespaces):
        note_failure(
            f'The role does not allow the namespace "{account.namespace}".',
            "Run the pod in the role's namespace, or create a role for this one (bound_service_account_namespaces).",
        )
        raise PermissionDenied("namespace not authorized")
    return account


def revalidate_token(token: str, now: float) -> ServiceAccount | None:
    """Return the account of a token that was valid at login, or None if the token has expired or is about to."""
    claims = _read_claims(token)
    if claims.exp is not None and now + LEEWAY_SECONDS >= claims.exp:
        return None
    return _extract_account(claims, (claims.aud,) if isinstance(claims.aud, str) else claims.aud)


def _read_claims(token: str) -> _Claims:
    if len(token) > TOKEN_CHARACTERS_MAX or not token.isprintable() or len(parts := token.split(".")) != 3:
        raise _reject_malformed_token()
    try:
        header = msgspec.json.decode(decode_base64url(parts[0]), type=_Header)
        claims = msgspec.json.decode(decode_base64url(parts[1]), type=_Claims)
    except (Base64Invalid, *JSON_ERRORS):
        raise _reject_malformed_token() from None
    if header.alg not in ALGORITHMS:
        raise _reject_malformed_token()
    return claims


def _reject_malformed_token() -> PermissionDenied:
    note_failure(
        "This is not the token of a service account.",
        "Use the whole output of kubectl create token. A token from a Secret must be decoded from base64.",
    )
    return PermissionDenied()


def _extract_account(claims: _Claims, audiences: tuple[str, ...]) -> ServiceAccount:
    """Return the token's service account. Raise PermissionDenied if its namespace, name or UID is invalid.

    These values are validated because they become part of entity aliases and URLs.
    """
    account = ServiceAccount(
        claims.legacy_namespace, claims.legacy_name, claims.legacy_uid, claims.legacy_secret_name, audiences
    )
    if claims.projected is not None:
        account_ref = claims.projected.serviceaccount
        account = ServiceAccount(claims.projected.namespace, account_ref.name, account_ref.uid, audiences=audiences)
    if not (_NAME.fullmatch(account.namespace) and _NAME.fullmatch(account.name) and _UID.fullmatch(account.uid)):
        raise _reject_malformed_token()
    return account


def _has_valid_signature(token: str, pem_keys: tuple[str, ...]) -> bool:
    """Return whether one of the keys verifies the signature. A key of the wrong type counts as a mismatch."""
    for pem in pem_keys:
        try:
            jws.deserialize_compact(token, load_public_key(pem), algorithms=ALGORITHMS)
        except JoseError, ValueError, TypeError:  # TypeError: a malformed `crit` header
            continue
        return True
    return False


@memoize
def load_public_key(pem: str) -> RSAKey | ECKey:
    """Load the RSA or ECDSA key from a PEM public key or certificate. Raise ValueError for anything else."""
    key = read_public_key(pem)
    text = key.public_bytes(Encoding.PEM, PublicFormat.SubjectPublicKeyInfo)
    if isinstance(key, RSAPublicKey):
        return RSAKey.import_key(text)
    if isinstance(key, EllipticCurvePublicKey):
        return ECKey.import_key(text)
    raise ValueError("neither an RSA nor an ECDSA key")
