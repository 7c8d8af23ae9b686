"""The radius auth method."""

from functools import partial
from typing import Any, Final

from strongroom_node.auth.radius import config
from strongroom_node.auth.radius.engine import CONFIG, USERS, Config, build_user_key
from strongroom_node.differences import logins
from strongroom_node.sdk.token_fields import sanitize_policies
from strongroom_node.takeover.context import MountConverter, SourceLogin, SourceMount
from strongroom_node.takeover.converters.auth.records import (
    apply_record,
    convert_config,
    convert_records,
)
from strongroom_node.takeover.converters.auth.token_fields import read_token_params
from strongroom_node.takeover.converters.corrections import Corrections
from strongroom_node.takeover.fields import JSONFields
from strongroom_node.takeover.items import Item

_CONFIG_FIELDS: Final = ("host", "nas_identifier", "nas_port", "port", "secret", "unregistered_user_policies")


def convert(mount: SourceMount) -> None:
    """Convert the configuration and the policies of users."""
    convert_config(mount, "config", CONFIG, _read_config)
    for record in mount.scan("user/"):
        if record.name != record.name.lower():  # converting it would grant policies that the user did not have
            mount.discard(record)
            mount.report_change(
                f"users/{record.name}", "it is dropped: logins look up lowercase names, so it had no effect"
            )
    convert_records(
        mount, "user/", "users/", "mappings", USERS, _read_user, build_key=build_user_key, is_essential=True
    )


def _read_config(_item: Item, fields: JSONFields, corrections: Corrections) -> Config:
    corrections.report_difference(logins.RADIUS_AUTHENTICATOR)
    token = read_token_params(corrections, fields)
    timeouts: dict[str, Any] = {name: fields.integer(name) or None for name in ("dial_timeout", "read_timeout")}
    build = partial(config.update_config, Config(token=token))
    return apply_record(corrections, fields, config.PATHS, "config", build, *_CONFIG_FIELDS, **timeouts)


def _read_user(_item: Item, fields: JSONFields, _corrections: Corrections) -> tuple[str, ...]:
    return sanitize_policies(fields.texts("Policies"))


def convert_login(_mount: SourceMount, _item: Item, login: SourceLogin) -> dict[str, Any]:
    """Return the password, with which a renewal authenticates again."""
    return {"password": login.internal.text("password")}


CONVERTER: Final = MountConverter(convert, convert_login=convert_login)
