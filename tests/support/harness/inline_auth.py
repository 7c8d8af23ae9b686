"""Inline authentication headers, and a jwt mount to use them with."""

import base64
import json
import time

from joserfc import jwt
from joserfc.jwk import ECKey

_KEY = ECKey.generate_key("P-256")
JWT_CONFIG = {"jwt_validation_pubkeys": _KEY.as_pem(private=False).decode(), "default_role": "ci"}
JWT_ROLE = {"role_type": "jwt", "user_claim": "sub", "bound_audiences": "vault", "token_policies": "ci"}


def sign_jwt(subject="job", now=None, **claims):
    issued_at = int(now or time.time())
    return jwt.encode(
        {"alg": "ES256"}, {"sub": subject, "aud": "vault", "iat": issued_at, "exp": issued_at + 3600, **claims}, _KEY
    )


def encode_parameter(parameter):
    return base64.urlsafe_b64encode(json.dumps(parameter).encode()).rstrip(b"=").decode()


def build_inline_headers(path, **fields):
    parameters = {key: encode_parameter({"key": key, "value": value}) for key, value in fields.items()}
    return {"X-Vault-Inline-Auth-Path": path} | {
        f"X-Vault-Inline-Auth-Parameter-{key}": value for key, value in parameters.items()
    }


def set_up_jwt(write, rules):
    """Mount `jwt` with the role `ci`, whose policy has these rules. `write` takes a path and a body."""
    write("sys/auth/jwt", {"type": "jwt"})
    write("auth/jwt/config", JWT_CONFIG)
    write("auth/jwt/role/ci", JWT_ROLE)
    write("sys/policies/acl/ci", {"policy": rules})
