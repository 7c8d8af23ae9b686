"""The API for secrets engines and auth methods.

The names that `docs/writing-an-engine.md` and its examples show keep working in later releases.
"""

from strongroom_client.common.backoff import Backoff
from strongroom_node.sdk.engine import Engine, EngineType, MountContext, SecretType
from strongroom_node.sdk.errors import (
    BadRequest,
    CredentialsInvalid,
    Internal,
    NotFound,
    ObjectUnusable,
    PermissionDenied,
    RequestError,
    SystemRejected,
    SystemThrottled,
    SystemUnreachable,
    Unavailable,
    UpstreamFailed,
)
from strongroom_node.sdk.fields import (
    Bool,
    Duration,
    Field,
    Ignored,
    Int,
    KeyValue,
    Map,
    Name,
    StringList,
    Text,
    Unsupported,
)
from strongroom_node.sdk.intents import Creation, Intent
from strongroom_node.sdk.login import Login, Renewal
from strongroom_node.sdk.mount import Mount
from strongroom_node.sdk.names.usernames import UsernameTemplate
from strongroom_node.sdk.parsing.timestamps import format_rfc3339
from strongroom_node.sdk.path import Exposure, Path, Where
from strongroom_node.sdk.records import Records, apply_request_fields, with_whole_seconds
from strongroom_node.sdk.request import Operation, Request
from strongroom_node.sdk.response import Auth, Response, Secret, listing
from strongroom_node.sdk.restore.rules import RestoreRules
from strongroom_node.sdk.system import EventSender, SystemView
from strongroom_node.sdk.tasks import TaskType
from strongroom_node.sdk.token_fields import TOKEN_FIELDS, TokenParams, parse_token_params
from strongroom_node.sdk.web import WebClient, WebRequestFailed, WebResponse, create_tls_context, parse_base_url
from strongroom_storage.crypto.entropy import random_base62
from strongroom_storage.transaction import Transaction
from strongroom_storage.view import StorageView

__all__ = [
    "TOKEN_FIELDS",
    "Auth",
    "Backoff",
    "BadRequest",
    "Bool",
    "Creation",  # runs the external calls that create a secret, and cleans up after a rejected call
    "CredentialsInvalid",
    "Duration",
    "Engine",
    "EngineType",
    "EventSender",
    "Exposure",  # what a request leaves with its caller
    "Field",
    "Ignored",  # a Vault field that is accepted but has no effect
    "Int",
    "Intent",  # the write-ahead record of a secret that is about to be created
    "Internal",  # an internal server error
    "KeyValue",
    "Login",
    "Map",
    "Mount",
    "MountContext",
    "Name",
    "NotFound",
    "ObjectUnusable",
    "Operation",
    "Path",
    "PermissionDenied",
    "Records",
    "Renewal",
    "Request",
    "RequestError",
    "Response",
    "RestoreRules",  # which records a restore takes from the snapshot
    "Secret",
    "SecretType",
    "StorageView",
    "StringList",
    "SystemRejected",
    "SystemThrottled",
    "SystemUnreachable",
    "SystemView",
    "TaskType",
    "Text",
    "TokenParams",
    "Transaction",
    "Unavailable",
    "Unsupported",
    "UpstreamFailed",
    "UsernameTemplate",
    "WebClient",
    "WebRequestFailed",
    "WebResponse",
    "Where",  # selects which node of a cluster handles a path
    "apply_request_fields",
    "create_tls_context",
    "format_rfc3339",
    "listing",  # builds a LIST response
    "parse_base_url",
    "parse_token_params",
    "random_base62",
    "with_whole_seconds",  # converts the durations in response data to integers
]
