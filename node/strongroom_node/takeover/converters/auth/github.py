"""Convert the data of a `github` auth mount from Vault's storage format."""

from typing import Any, Final

from strongroom_node.auth.github.config import normalize_base_url
from strongroom_node.auth.github.engine import CONFIG, TEAMS, USERS, Config, validate_key
from strongroom_node.takeover.context import MountConverter, SourceLogin, SourceMount
from strongroom_node.takeover.converters.auth.records import convert_config, convert_records
from strongroom_node.takeover.converters.auth.token_fields import read_token_params
from strongroom_node.takeover.converters.corrections import Corrections
from strongroom_node.takeover.fields import JSONFields
from strongroom_node.takeover.items import Item


def convert(mount: SourceMount) -> None:
    """Convert the configuration and the policy maps."""
    convert_config(mount, "config", CONFIG, _read_config)
    for path, records in (("map/teams/", TEAMS), ("map/users/", USERS)):
        convert_records(
            mount,
            f"struct/{path}",
            path,
            "mappings",
            records,
            _read_policies,
            build_key=validate_key,
            is_essential=True,  # a mapped policy can deny, so omit the mount if a mapping cannot be converted
        )


def _read_config(_item: Item, fields: JSONFields, corrections: Corrections) -> Config:
    token = read_token_params(corrections, fields, "max_ttl", "ttl")
    with corrections.omit_on_error("organization"):
        organization = validate_key(fields.text("organization"))
    with corrections.omit_on_error("base_url"):
        base_url = normalize_base_url(fields.text("base_url"))
    if fields.text("base_url"):
        corrections.report_change("redirects from its base_url are no longer followed")
    return Config(
        organization=organization, organization_id=fields.integer("organization_id"), base_url=base_url, token=token
    )


def _read_policies(_item: Item, fields: JSONFields, _corrections: Corrections) -> str:
    fields.ignore("key")  # the team or user name, as the operator entered it
    return fields.text("value")


def convert_login(_mount: SourceMount, _item: Item, login: SourceLogin) -> dict[str, Any]:
    """Return the GitHub token, with which a renewal checks the membership again."""
    return {"token": login.internal.text("token")}


CONVERTER: Final = MountConverter(convert, convert_login=convert_login)
