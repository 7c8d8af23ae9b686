"""The help text of a path."""

import msgspec
from support.harness.node import running_node

from strongroom_node.sdk import fields
from strongroom_node.sdk.engine import Engine, EngineType
from strongroom_node.sdk.path import Path


class PluginList(fields.StringList):
    """A field type of a plugin."""


async def write(_engine, _request):
    return None


TYPE_NAMES = {
    fields.Text: "string",
    fields.CasePreservingName: "string",
    fields.MountPath: "string",
    fields.DurationText: "string",
    fields.Name: "lowercase string",
    fields.Int: "int",
    fields.ByteSize: "int",
    fields.UnixTime: "time",
    fields.Number: "float",
    fields.Bool: "bool",
    fields.Duration: "duration (sec)",
    fields.SignedDuration: "duration (sec)",
    fields.StringList: "slice",
    PluginList: "slice",
    fields.KeyValue: "keypair",
    fields.Map: "map",
    fields.AnyValue: "any",
    fields.Ignored: "ignored",
    fields.Unsupported: "unsupported",
}


async def test_help_shows_the_type_names_of_vault():
    declared = {field_type.__name__: field_type("A field.") for field_type in TYPE_NAMES}
    path = Path("config", update=write, fields=declared, help="Configure.")
    async with running_node() as node:
        node.core.components.plugins.register(EngineType(name="own", summary="Own.", create=Engine, paths=(path,)))
        await node.request("update", "sys/mounts/own", type="own")
        text = msgspec.json.decode((await node.request("help", "own/config")).raw.body)["help"]
    assert {f"    {field_type.__name__} ({name})" for field_type, name in TYPE_NAMES.items()} <= set(text.splitlines())
