"""Plugins that use the released names of renamed fields and parameters keep working."""

from dataclasses import replace

from strongroom_node.sdk.api import Engine, EngineType, Path, Text
from strongroom_node.sdk.renamed import renamed_parameters

FIELDS = {"name": Text("The name.")}


async def handle(_engine, _request):
    return None


def test_path_accepts_released_keywords_and_attributes():
    path = Path("roles", answer=FIELDS, again=handle)
    assert path == Path("roles", response_fields=FIELDS, rebuild_response=handle)
    assert (path.answer, path.again) == (FIELDS, handle)


def test_engine_type_accepts_factory_by_position_and_by_either_keyword():
    engine_type = EngineType("notes", "", Engine)
    assert engine_type == EngineType("notes", "", make=Engine) == EngineType("notes", "", create=Engine)
    assert engine_type.make is Engine


def test_replace_changes_a_renamed_field_under_either_name():
    assert replace(Path("roles"), answer=FIELDS).response_fields == FIELDS
    assert replace(Path("roles"), response_fields=FIELDS).answer == FIELDS


def test_function_accepts_former_parameter_name():
    @renamed_parameters(patience="timeout")
    def wait(name, timeout=1):
        return name, timeout

    assert wait("a", patience=2) == wait("a", timeout=2) == wait("a", 2) == ("a", 2)
