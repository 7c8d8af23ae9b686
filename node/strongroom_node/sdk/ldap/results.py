"""LDAP result codes (RFC 4511, appendix A), and their description in error messages."""

from enum import IntEnum
from typing import Final

from strongroom_node.sdk.ldap.connection import DirectoryErrorResult

DIAGNOSTIC_CHARACTERS_MAX: Final = 256
"""Active Directory's diagnostic messages have about 150 characters."""


class ResultCode(IntEnum):
    """The result codes that binds and changes commonly return."""

    OPERATIONS_ERROR = 1
    SIZE_LIMIT_EXCEEDED = 4
    STRONGER_AUTH_REQUIRED = 8
    REFERRAL = 10
    CONFIDENTIALITY_REQUIRED = 13
    NO_SUCH_ATTRIBUTE = 16
    UNDEFINED_ATTRIBUTE_TYPE = 17
    CONSTRAINT_VIOLATION = 19
    ATTRIBUTE_OR_VALUE_EXISTS = 20
    INVALID_ATTRIBUTE_SYNTAX = 21
    NO_SUCH_OBJECT = 32
    INVALID_DN_SYNTAX = 34
    INVALID_CREDENTIALS = 49
    INSUFFICIENT_ACCESS_RIGHTS = 50
    BUSY = 51
    UNAVAILABLE = 52
    UNWILLING_TO_PERFORM = 53
    NAMING_VIOLATION = 64
    OBJECT_CLASS_VIOLATION = 65
    NOT_ALLOWED_ON_NON_LEAF = 66
    ENTRY_ALREADY_EXISTS = 68


_NAMES: Final = {code.value: code.name.lower().replace("_", " ") for code in ResultCode}


def describe_result(result: DirectoryErrorResult, secret: str = "") -> str:
    """Describe a result with its name and the server's diagnostic message, from which `secret` is removed."""
    diagnostic = result.diagnostic.replace(secret, "[redacted]") if secret else result.diagnostic
    diagnostic = " ".join(diagnostic[:DIAGNOSTIC_CHARACTERS_MAX].replace("\0", " ").split())
    name = f" ({_NAMES[result.code]})" if result.code in _NAMES else ""
    return f"{result}{name}{': ' if diagnostic else ''}{diagnostic}"
