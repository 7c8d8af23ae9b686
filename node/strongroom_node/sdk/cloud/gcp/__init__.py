"""Calls to GCP, for the gcp engine and auth method, the seal and secret sync."""

from strongroom_node.sdk.deprecation import keep_released_module

keep_released_module(__name__, "strongroom_node.sdk.cloud.gcp.client")
