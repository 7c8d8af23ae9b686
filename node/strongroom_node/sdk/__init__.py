"""The SDK for writing secrets engines, auth methods, seals and audit devices. `api.py` is its stable part."""

from strongroom_node.sdk.deprecation import install_finder

install_finder()
