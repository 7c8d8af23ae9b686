"""Fields of cloud configurations for features that only Vault Enterprise has."""

from strongroom_node.takeover.errors import Omitted
from strongroom_node.takeover.fields import JSONFields
from strongroom_node.takeover.items import Item


def reject_workload_identity(fields: JSONFields) -> None:
    """Raise Omitted, which excludes the item from the migration, if the mount uses a plugin identity token.

    Strongroom does not issue these tokens, so the converted mount would authenticate as a different cloud principal.
    """
    if fields.text("identity_token_audience"):
        raise Omitted("plugin workload identity (identity_token_audience) is not supported")
    fields.ignore("identity_token_ttl", "role_arn", "service_account_email")  # no effect without an audience


def drop_root_rotation_schedule(item: Item, fields: JSONFields) -> None:
    """Report that the root rotation schedule is dropped, for a mount type that rotates only on request."""
    if fields.raw("rotation_period", "rotation_schedule") and not fields.boolean("disable_automated_rotation"):
        item.report_change("the root credential is no longer rotated on a schedule: call config/rotate-root")
    fields.ignore("disable_automated_rotation", "rotation_policy", "rotation_window")
