"""The radius auth method."""

from typing import Any, Final

from strongroom_node.auth.radius import config
from strongroom_node.auth.radius.engine import CONFIG, USERS, Config, build_user_key
from strongroom_node.sdk.token_fields import sanitize_policies
from strongroom_node.takeover.context import MountConverter, SourceLogin, SourceMount
from strongroom_node.takeover.converters.auth.records import build_request_from_record, convert_config, convert_records
from strongroom_node.takeover.converters.auth.token_fields import read_token_params
from strongroom_node.takeover.errors import omit_on_error
from strongroom_node.takeover.fields import JSONFields
from strongroom_node.takeover.items import Item

_CONFIG_FIELDS: Final = ("host", "nas_identifier", "nas_port", "port", "secret", "unregistered_user_policies")


def convert(mount: SourceMount) -> None:
    """Convert the configuration and the policies of users."""
    convert_config(mount, "config", CONFIG, _read_config)
    for record in mount.scan("user/"):
        if record.name != record.name.lower():  # converting it would grant policies that the user did not have
            mount.omit(
                f"users/{record.name}", "it never took effect, because logins look up lowercase usernames", record
            )
    convert_records(
        mount, "user/", "users/", "mappings", USERS, _read_user, build_key=build_user_key, is_essential=True
    )


def _read_config(item: Item, fields: JSONFields) -> Config:
    item.report_change("the RADIUS server must sign its responses with a Message-Authenticator")
    token = read_token_params(fields)
    timeouts: dict[str, Any] = {name: fields.integer(name) or None for name in ("dial_timeout", "read_timeout")}
    request = build_request_from_record(fields, config.PATHS, "config", *_CONFIG_FIELDS, **timeouts)
    with omit_on_error("its port, nas_port or nas_identifier is out of range"):
        return config.update_config(Config(token=token), request)


def _read_user(_item: Item, fields: JSONFields) -> tuple[str, ...]:
    return sanitize_policies(fields.texts("Policies"))


def convert_login(_mount: SourceMount, _item: Item, login: SourceLogin) -> dict[str, Any]:
    """Return the password, with which a renewal authenticates again."""
    return {"password": login.internal.text("password")}


CONVERTER: Final = MountConverter(convert, convert_login=convert_login)
