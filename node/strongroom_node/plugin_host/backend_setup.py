"""Set up a backend in a plugin process, and identify a process's plugin kind and version."""

from collections.abc import Awaitable, Callable, Mapping
from contextlib import suppress
from functools import partial
from typing import Any, Final

from strongroom_node.plugin_host.errors import CallbackUnsupported, PluginCallRejected, PluginUnavailable, sanitize_text
from strongroom_node.plugin_host.instance import PluginInstance
from strongroom_node.plugin_host.messages import (
    BACKEND_KINDS,
    Callbacks,
    ClusterInfoReply,
    NumberMessage,
    PluginEnvReply,
    SetupArgs,
    TextMessage,
)
from strongroom_node.sdk.parsing.protobuf_messages import Empty
from strongroom_node.version import VAULT_VERSION

_METHODS_WITH_EMPTY_REPLY: Final = (
    "/pb.SystemView/CachingDisabled",
    "/pb.SystemView/DeregisterRotationJob",  # called for every configuration that has no rotation schedule
    "/pb.SystemView/MlockEnabled",
    "/pb.SystemView/ReplicationState",
    "/pb.Events/SendEvent",
    "/pb.Observations/RecordObservation",
    "/pb.Storage/IsTransactional",  # only OpenBao's SDK calls it
)
"""The methods whose reply is false, zero or empty.

A plugin's observations are always discarded. Its events are discarded unless it is serving a mount.
"""

_NO_ROTATION_MANAGER: Final = "rotation manager capabilities not supported in Vault community edition"
_ENTERPRISE_METHOD_ERRORS: Final = {
    "/pb.SystemView/GenerateIdentityToken": (
        "failed to generate plugin identity token: plugin workload identity not supported in Vault community edition"
    ),
    "/pb.SystemView/GetRotationInformation": _NO_ROTATION_MANAGER,
    "/pb.SystemView/RegisterRotationJob": f"error registering rotation job: {_NO_ROTATION_MANAGER}",
    "/pb.SystemView/RegisterRotationJobWithResponse": f"error registering rotation job: {_NO_ROTATION_MANAGER}",
}
"""The errors of Vault's community edition. Plugins match their text to recognize that edition."""


def reply_with(build_reply: Callable[[], object]) -> tuple[type, Callable[[Any], Awaitable[object]]]:
    """Declare a callback that takes no arguments and replies with the result of `build_reply`."""

    async def handle(_: Empty) -> object:
        return build_reply()

    return Empty, handle


async def _reject_call(reason: str, _: Empty) -> object:
    raise CallbackUnsupported(reason)


def build_node_callbacks(describe_cluster: Callable[[], tuple[str, str]]) -> Callbacks:
    """Return the callbacks that need no mount."""
    return {
        **dict.fromkeys(_METHODS_WITH_EMPTY_REPLY, reply_with(Empty)),
        **{method: (Empty, partial(_reject_call, reason)) for method, reason in _ENTERPRISE_METHOD_ERRORS.items()},
        "/pb.SystemView/PluginEnv": reply_with(lambda: PluginEnvReply(TextMessage(VAULT_VERSION))),
        "/pb.SystemView/ClusterInfo": reply_with(lambda: ClusterInfoReply(*describe_cluster())),
    }


async def set_up_backend(instance: PluginInstance, callbacks: Callbacks, config: Mapping[str, str], uuid: str) -> str:
    """Create the instance's backend, and return its kind: `secret`, `auth`, or "" if it declares none."""
    arguments = SetupArgs(await instance.serve_callbacks(callbacks), dict(config), uuid)
    if error := (await instance.call("/pb.Backend/Setup", arguments, TextMessage)).value:
        raise PluginUnavailable(instance.binary.name, f"backend setup failed: {sanitize_text(error)}")
    return BACKEND_KINDS.get((await instance.call("/pb.Backend/Type", Empty(), NumberMessage)).value, "")


async def identify_plugin(instance: PluginInstance, callbacks: Callbacks) -> tuple[str, str]:
    """Return a plugin's kind and the version that it reports, if any. The plugin gets no storage."""
    kind = instance.binary.kind
    version = ""
    if kind == "database":
        await instance.call("/dbplugin.v5.Database/Type", Empty(), Empty)
    else:
        kind = await set_up_backend(instance, callbacks, {}, "") or kind
    with suppress(PluginCallRejected):
        version = (await instance.call("/logical.PluginVersion/Version", Empty(), TextMessage)).value
    return kind, sanitize_text(version)
