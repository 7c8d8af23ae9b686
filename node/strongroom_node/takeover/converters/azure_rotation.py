"""The rotated client secret in the configuration of an Azure engine or auth method."""

from msgspec.structs import replace

from strongroom_node.sdk.cloud.azure.mount import AzureConfig, RotatedSecret
from strongroom_node.sdk.cloud.azure.rotation import AzureRootRotation
from strongroom_node.takeover.fields import JSONFields
from strongroom_node.takeover.items import Item


def apply_root_rotation[Config: AzureConfig](item: Item, fields: JSONFields, config: Config, now: float) -> Config:
    """Add the root rotation state to a configuration. Vault switches to a new secret a minute after creating it."""
    key_id = fields.text("client_secret_key_id")
    expires_at = fields.time("root_password_expiration_date")
    pending = RotatedSecret(
        key_id=fields.text("new_client_secret_key_id"),
        expires_at=fields.time("new_client_secret_expiration_date"),
        previous_secret=config.client_secret,
        fallback_until=now + AzureRootRotation.overlap_seconds,
    )
    fields.ignore("new_client_secret_created")
    if new_secret := fields.text("new_client_secret"):  # the old cluster may have deleted the previous one by now
        item.report_change("its pending root rotation is complete: remove the previous client secret in Azure")
        return replace(config, client_secret=new_secret, rotated=pending)
    if not key_id:
        return config
    rotated = RotatedSecret(key_id=key_id, expires_at=expires_at, previous_secret="", fallback_until=0.0)
    return replace(config, rotated=rotated)
