"""Paths of login MFA: methods, login enforcements, TOTP secrets and passkeys."""

from strongroom_node.engines.identity.mfa import enforcements, methods, passkeys, secrets

PATHS = (*secrets.PATHS, *passkeys.PATHS, *methods.PATHS, *enforcements.PATHS)
