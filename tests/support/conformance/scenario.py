"""The scenario files in `tests/compat/scenarios`. The README there describes each key."""

import hashlib
import re
from collections.abc import Mapping
from pathlib import Path
from typing import Any, Literal

import msgspec
import yaml

SCENARIOS = Path(__file__).resolve().parents[2] / "compat" / "scenarios"
METHODS = frozenset({"GET", "POST", "PUT", "PATCH", "DELETE", "LIST", "HEAD", "OPTIONS"})
VARIABLE = re.compile(r"\$\{([\w.]+)\}")

Response = dict[str, Any]
"""`status` and `type`, and where present `body` (JSON), `text` (any other body), `headers` and `x509`."""


class Exchange(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """The keys of a step that determine its recording."""

    do: str
    body: Any = None
    raw: str | None = None
    headers: dict[str, Any] = {}
    caller: str = msgspec.field(default="root", name="as")
    wrap: str | int | None = None
    wait: float = 0.0
    save: dict[str, str] = {}
    show: tuple[str, ...] = ()
    x509: tuple[str, ...] = ()
    sshcert: str = ""


class Step(Exchange, frozen=True):
    """A request, and the rules for comparing its response."""

    note: str | int = ""
    setup: bool = False
    status_only: bool = False
    also: tuple[int, ...] = ()
    only: tuple[str, ...] | None = None
    ignore: tuple[str, ...] = ()
    unordered: tuple[str, ...] = ()
    anytext: tuple[str, ...] = ()
    texts: Literal["exact"] | None = None
    type: Literal["exact"] | None = None
    has: dict[str, list[Any]] = {}
    lacks: dict[str, list[Any]] = {}
    same: dict[str, Any] = {}
    differs: dict[str, Any] = {}
    match: dict[str, str] = {}

    def bind(self, variables: Mapping[str, Any]) -> Step:
        """Return this step with each `${name}` replaced. A raw body stays unchanged."""
        return Step(**_substitute(msgspec.structs.asdict(self), variables) | {"raw": self.raw})


class Scenario(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    name: str
    steps: list[Step]
    note: str = ""


class Area(msgspec.Struct, frozen=True):
    """One file, whose scenarios run in order on one new server."""

    name: str
    scenarios: list[Scenario]
    needs: tuple[str, ...] = ()

    def hash_requests(self) -> str:
        """Return a digest that changes when the area needs a new recording."""
        exchanges = [
            [[getattr(step, key) for key in Exchange.__struct_fields__] for step in scenario.steps]
            for scenario in self.scenarios
        ]
        return hashlib.sha256(msgspec.json.encode([self.needs, exchanges])).hexdigest()[:16]


def list_areas() -> list[str]:
    """Return the names of all areas, the largest first, so that parallel workers finish at about the same time."""
    return [path.stem for path in sorted(SCENARIOS.glob("*.yaml"), key=lambda path: (-path.stat().st_size, path))]


def load_area(name: str, directory: Path = SCENARIOS) -> Area:
    """Parse a file. An unknown key in a step raises ValidationError, because a misspelled check would never run."""
    document = yaml.load((directory / f"{name}.yaml").read_text(), yaml.CSafeLoader)
    for scenario in document["scenarios"]:
        scenario["steps"] = [_expand_step(step, document.get("ignore", [])) for step in scenario["steps"]]
    return msgspec.convert({**document, "name": name}, Area)


def _expand_step(step: str | dict[str, Any], ignored_paths: list[str]) -> dict[str, Any]:
    fields = {"do": step} if isinstance(step, str) else dict(step)
    if "do" not in fields:
        [request] = [key for key in fields if key.partition(" ")[0] in METHODS]
        fields |= {"do": request, "body": fields.pop(request)}
    return fields | {"ignore": [*fields.get("ignore", []), *ignored_paths]}


def _substitute(value: Any, variables: Mapping[str, Any]) -> Any:
    if isinstance(value, dict):
        return {_substitute(key, variables): _substitute(item, variables) for key, item in value.items()}
    if isinstance(value, list | tuple):
        return type(value)(_substitute(item, variables) for item in value)
    if not isinstance(value, str):
        return value
    if reference := VARIABLE.fullmatch(value):
        return variables.get(reference[1], value)  # keeps its JSON type
    return VARIABLE.sub(lambda reference: str(variables.get(reference[1], reference[0])), value)
