"""Paths of login MFA: methods, login enforcements and TOTP secrets."""

from strongroom_node.engines.identity.mfa import enforcements, methods, secrets

PATHS = (*secrets.PATHS, *methods.PATHS, *enforcements.PATHS)
