"""Computes the names and values of the remote secrets that an association needs. No I/O."""

import re
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Final

import msgspec

from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.names.usernames import TemplateInvalid, UsernameTemplate
from strongroom_node.sdk.namespace import ROOT_NAMESPACE, Namespace
from strongroom_node.sync.destination_types import DESTINATION_TYPES, DestinationType
from strongroom_node.sync.records import SECRET_KEY, SECRET_PATH, Association, Destination

KEYS_MAX: Final = 200
"""Maximum keys in a secret with `secret-key` granularity.

A single transaction reserves the remote secret names of all keys, which takes about 10 ms at this limit.
"""
KEY_CHARACTERS_MAX: Final = 512
"""Length limit of a secret's key, equal to the longest remote name that any destination allows."""

_DEFAULT_TEMPLATES: Final = {
    SECRET_PATH: "vault/{{ .MountAccessor }}/{{ .SecretPath }}",
    SECRET_KEY: "vault/{{ .MountAccessor }}/{{ .SecretPath }}/{{ .SecretKey }}",
}


@dataclass(frozen=True, slots=True)
class SecretCopy:
    """The content of one remote secret. `key` is "" if it holds the whole secret."""

    key: str
    value: str = field(repr=False)


def select_template(destination: Destination) -> str:
    """Return the destination's name template, or the default of its granularity."""
    return destination.template or _DEFAULT_TEMPLATES[destination.granularity]


def plan_remote_secrets(
    destination: Destination, association: Association, namespace: Namespace, body: bytes
) -> dict[str, SecretCopy]:
    """Return the remote secrets for a KV version's JSON, by name.

    Raises BadRequest if the destination cannot store them.
    """
    destination_type = DESTINATION_TYPES[destination.type]
    copies: dict[str, SecretCopy] = {}
    fields = _build_fields(destination, association, namespace)
    try:
        template = UsernameTemplate(association.template, {*fields, "SecretKey"})
        for copy in _split_secret(body, association.granularity):
            name = normalize_name(destination_type, template.fill({**fields, "SecretKey": copy.key}, now=0.0))
            if name in copies:
                raise BadRequest(f'the keys "{copies[name].key}" and "{copy.key}" would both be synced as "{name}"')
            _check_size(destination_type, copy)
            copies[name] = copy
    except TemplateInvalid as error:
        raise _translate_error(error) from error
    return copies


def normalize_name(destination_type: DestinationType, name: str) -> str:
    """Replace the characters that a destination does not allow. Raises BadRequest for an empty or too long name."""
    if not 0 < len(name) <= destination_type.name_characters_max:
        raise BadRequest(
            f"the remote name has {len(name)} characters, "
            f"and {destination_type.title} allows 1 to {destination_type.name_characters_max}; "
            "change secret_name_template, for example with truncate_sha256"
        )
    name = re.sub(destination_type.invalid_characters, destination_type.separator, name)
    return name if destination_type.is_case_sensitive else name.lower()


def check_template(destination: Destination) -> None:
    """Raise BadRequest unless the destination's template gives each remote secret a stable name."""
    if destination.granularity not in _DEFAULT_TEMPLATES:
        raise BadRequest(f'granularity must be "{SECRET_PATH}" or "{SECRET_KEY}"')
    text = select_template(destination)
    sample = Association(accessor="kv_1a2b3c4d", path="app/db", mount_path="secret/", template=text, granularity="")
    fields = _build_fields(destination, sample, ROOT_NAMESPACE)
    if destination.granularity == SECRET_KEY:
        fields["SecretKey"] = "password"
    try:
        template = UsernameTemplate(text, fields)
        name = template.fill(fields, 0.0, lambda length: "a" * length)
        if name != template.fill(fields, 1234567890.0, lambda length: "b" * length):
            raise BadRequest("secret_name_template must not depend on the time or on random values")
    except TemplateInvalid as error:
        raise _translate_error(error) from error
    if destination.granularity == SECRET_KEY and ".SecretKey" not in text:
        raise BadRequest(f'with the granularity "{SECRET_KEY}", secret_name_template must use .SecretKey')


def _translate_error(error: TemplateInvalid) -> BadRequest:
    return BadRequest(str(error).replace("the username template", "secret_name_template"))


def _build_fields(destination: Destination, association: Association, namespace: Namespace) -> dict[str, str]:
    paths: Mapping[str, str] = {
        "Namespace": namespace.path.removesuffix("/"),
        "Mount": association.mount_path.removesuffix("/"),
        "Secret": association.path,
    }
    return {
        "DestinationType": destination.type,
        "DestinationName": destination.name,
        "NamespaceID": namespace.id,
        "MountAccessor": association.accessor,
        **{f"{name}Path": path for name, path in paths.items()},
        **{f"{name}BaseName": path.rpartition("/")[2] for name, path in paths.items()},
    }


def _split_secret(body: bytes, granularity: str) -> list[SecretCopy]:
    body = msgspec.json.format(body, indent=-1)  # minify: stored whitespace would count against the size limit
    if granularity == SECRET_PATH:
        return [SecretCopy("", body.decode())]
    values = msgspec.json.decode(body, type=dict[str, msgspec.Raw])  # numbers keep their digits
    if len(values) > KEYS_MAX or any(len(key) > KEY_CHARACTERS_MAX for key in values):
        raise BadRequest(
            f"a secret that is synced by key can have at most {KEYS_MAX} keys of up to {KEY_CHARACTERS_MAX} characters"
        )
    texts = {key: bytes(raw).decode() for key, raw in values.items()}
    return [SecretCopy(key, msgspec.json.decode(text) if text[0] == '"' else text) for key, text in texts.items()]


def _check_size(destination_type: DestinationType, copy: SecretCopy) -> None:
    size = len(copy.value.encode())
    subject = f'the value of "{copy.key}"' if copy.key else "the secret"
    if size > destination_type.value_bytes_max:
        raise BadRequest(
            f"{subject} is too large: it has {size} bytes, "
            f"and {destination_type.title} allows {destination_type.value_bytes_max}"
        )
    if not size and not destination_type.allows_empty_values:
        raise BadRequest(f"{subject} is empty, which {destination_type.title} does not allow")
