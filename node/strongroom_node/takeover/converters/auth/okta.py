"""The okta auth method."""

from functools import partial
from typing import Any, Final

from strongroom_node.auth.okta import config
from strongroom_node.auth.okta.engine import CONFIG, GROUPS, USERS, Config, User, build_group_key
from strongroom_node.sdk.names.validation import encode_key_segment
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


def convert(mount: SourceMount) -> None:
    """Convert the configuration and the policy mappings."""
    convert_config(mount, "config", CONFIG, _read_config)
    convert_records(
        mount, "user/", "users/", "mappings", USERS, _read_user, build_key=encode_key_segment, is_essential=True
    )
    convert_records(
        mount, "group/", "groups/", "mappings", GROUPS, _read_group, build_key=build_group_key, is_essential=True
    )


def _read_config(_item: Item, fields: JSONFields, corrections: Corrections) -> Config:
    token_params = read_token_params(corrections, fields, "max_ttl", "ttl")
    production = fields.boolean("is_production") if fields.has("is_production") else None
    names = ("base_url", "bypass_okta_mfa")
    build = partial(config.update_config, Config(token=token_params))
    stored_as = {"org_name": "organization", "api_token": "token"}
    return apply_record(
        corrections, fields, config.PATHS, "config", build, *names, stored_as=stored_as, production=production
    )


def _read_user(_item: Item, fields: JSONFields, _corrections: Corrections) -> User:
    return User(groups=fields.texts("Groups"), policies=fields.texts("Policies"))


def _read_group(_item: Item, fields: JSONFields, _corrections: Corrections) -> tuple[str, ...]:
    return sanitize_policies(fields.texts("Policies"))


def convert_login(_mount: SourceMount, _item: Item, login: SourceLogin) -> dict[str, Any]:
    """Return the password, with which a renewal authenticates again."""
    login.internal.ignore("username")  # the metadata has it too
    return {"password": login.internal.text("password")}


CONVERTER: Final = MountConverter(convert, convert_login=convert_login)
