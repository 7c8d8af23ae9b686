"""Crash-safe rotation of account passwords and of a mount's root credential, and its schedules."""

from strongroom_node.sdk.deprecation import keep_released_module

keep_released_module(__name__, "strongroom_node.sdk.rotation.passwords")
