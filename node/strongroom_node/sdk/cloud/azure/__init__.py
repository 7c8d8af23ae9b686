"""Calls to Azure, for the azure engine and auth method, the seal and secret sync."""

from strongroom_node.sdk.deprecation import keep_released_module

keep_released_module(__name__, "strongroom_node.sdk.cloud.azure.client")
