"""An engine that the web UI has never heard of, with one path of each page type. Servers load it as a plugin."""

from pathlib import Path as FilePath

import msgspec

from strongroom_node.sdk.engine import Engine, EngineType
from strongroom_node.sdk.fields import Duration, Int, Text
from strongroom_node.sdk.path import Path
from strongroom_node.sdk.records import Records, apply_request_fields
from strongroom_node.sdk.response import Response


class Note(msgspec.Struct, frozen=True):
    text: str = ""
    ttl: float = 0.0


NOTES, CONFIG = Records("note/", Note), Records("config", Note)
RECORD = {
    "fields": {"text": Text("The text."), "ttl": Duration("Lifetime.")},
    "build_record": lambda before, request: apply_request_fields(before or Note(), request),
    "describe": msgspec.structs.asdict,
}


async def repeat(engine, request):
    text = NOTES.find(engine, request).text * request.get("times")
    return Response(data={"repeated": text, "undeclared": "perhaps-secret"})


async def count(engine, _request):
    return Response(data={"notes": len(NOTES.names(engine.view))})


ENGINE = EngineType(
    name="notes",
    summary="Store notes.",
    create=Engine,
    paths=(
        *CONFIG.paths("config", help="Configure the mount.", **RECORD),
        *NOTES.paths("notes/{name}", help="Manage notes.", list_help="List notes.", **RECORD),
        Path(
            "repeat/{name}",
            fields={"name": Text("Name of the note.", values_from="notes"), "times": Int("How often.", required=True)},
            update=repeat,
            response_fields={"repeated": Text("The repeated text.")},
            help="Repeat a note.",
        ),
        Path("statistics", read=count, response_fields={"notes": Int("Number of notes.")}, help="Count the notes."),
    ),
)


def install(folder: FilePath) -> dict[str, str]:
    """Register the engine as an installed package in `folder`, and return the environment of a server that sees it."""
    package = folder / "notes-1.dist-info"
    package.mkdir()
    (package / "METADATA").write_text("Metadata-Version: 2.1\nName: notes\nVersion: 1\n")
    (package / "entry_points.txt").write_text(f"[strongroom.engines]\nnotes = {__name__}:ENGINE\n")
    return {"PYTHONPATH": f"{folder}:{FilePath(__file__).parents[2]}"}
