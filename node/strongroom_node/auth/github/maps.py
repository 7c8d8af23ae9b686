"""Paths that map teams and users to policies."""

from dataclasses import replace
from typing import Final

from strongroom_node.auth.github.engine import DEFAULT_KEY, TEAMS, USERS, GitHubEngine
from strongroom_node.sdk.fields import Name
from strongroom_node.sdk.internal.list_fields import CommaSeparatedText
from strongroom_node.sdk.path import Path
from strongroom_node.sdk.records import Records
from strongroom_node.sdk.request import Request
from strongroom_node.sdk.response import Response


def _declare_map_paths(name: str, records: Records[str], key_help: str) -> tuple[Path, ...]:
    async def read(engine: GitHubEngine, request: Request) -> Response | None:
        value = records.find(engine, request)
        return None if value is None else Response(data={"key": request.fields["key"], "value": value})

    list_path, item_path = records.paths(
        f"map/{name}/{{key}}",
        fields={
            "key": Name(f'{key_help} "{DEFAULT_KEY}" applies to every member.'),
            "value": CommaSeparatedText(
                "Comma-separated list of policies.", values_from="/sys/policies/acl", label="Policies"
            ),
        },
        read=read,
        build_record=lambda _before, request: str(request.get("value", "")),
        has_create=True,
        help=f"Manage the policies of {name}.",
        list_help=f"List the {name} map.",
    )
    return replace(list_path, read=list_path.list), item_path


PATHS: Final = (
    *_declare_map_paths("teams", TEAMS, "Slug of the team, as in its URL."),
    *_declare_map_paths("users", USERS, "Name of the user."),
)
