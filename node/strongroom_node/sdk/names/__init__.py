"""Names of roles, keys and users: their validation, their spellings in paths, and username templates."""

from strongroom_node.sdk.deprecation import keep_released_module

keep_released_module(__name__, "strongroom_node.sdk.names.validation")
