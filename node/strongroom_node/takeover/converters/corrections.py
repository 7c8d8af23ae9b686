"""Report the one field that keeps a record from being carried unchanged, and the command that corrects it in Vault."""

import re
import shlex
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from contextlib import contextmanager, suppress
from typing import Any, Final, Literal, cast

import msgspec

from strongroom_node.differences.row import Difference
from strongroom_node.sdk.errors import RequestError
from strongroom_node.sdk.path import Path
from strongroom_node.sdk.request import Request
from strongroom_node.takeover.context import SourceMount, SourceNamespace
from strongroom_node.takeover.converters.requests import build_request
from strongroom_node.takeover.errors import Omitted, omit_on_error
from strongroom_node.takeover.items import Item

UpdateMode = Literal["merge", "patch", "replace"]
"""How Vault changes one field of a record: with a write, with a patch, or only with a write of all its fields."""

_INVALID: Final = "is not valid here"


class Corrections:
    """The adjustments and omissions of one item. No message contains a stored value."""

    def __init__(self, section: SourceMount | SourceNamespace, item: Item, mode: UpdateMode = "merge") -> None:
        self._section = section
        self.item = item
        self._mode = mode

    def format_command(self, verb: str, *arguments: str, path: str = "") -> str:
        """Format a command for the source cluster. `path` is relative to the section, and defaults to the item's."""
        program = "bao" if self._section.conversion.source.product == "OpenBao" else "vault"
        return shlex.join((program, verb, self._section.path + (path or self.item.path), *arguments))

    def describe(self, field: str, problem: str = _INVALID, value: str = "VALUE", *, path: str = "") -> str:
        """Describe the problem of a field, and the command that sets the field to `value`."""
        command = self.format_command("patch" if self._mode == "patch" else "write", f"{field}={value}", path=path)
        others = ", repeating its other fields," if self._mode == "replace" else ""
        return f"its {field} {problem}; correct it{others} with: {command}"

    def build_omission(self, field: str, problem: str = _INVALID, value: str = "VALUE", *, path: str = "") -> Omitted:
        """Build the exception that omits the item because of one field."""
        return Omitted(self.describe(field, problem, value, path=path))

    @contextmanager
    def omit_on_error(self, field: str, problem: str = _INVALID) -> Iterator[None]:
        """Omit the item because of `field` if the block raises."""
        with omit_on_error(self.describe(field, problem)):
            yield

    def report_change(self, reason: str) -> None:
        """Report an adjustment of the item."""
        self.item.report_change(reason)

    def report_difference(self, difference: Difference, **values: object) -> None:
        """Apply a difference's effect to the item."""
        self._section.conversion.report_difference(difference, self.item, **values)

    def report_if_invalid(self, field: str, consequence: str, validate: Callable[[], object]) -> None:
        """Report a field that `validate` rejects, and that is carried anyway because it fails only when it is used."""
        try:
            validate()
        except RequestError:
            self.item.report_change(self.describe(field, f"{_INVALID}, so {consequence}"))

    def cap(self, field: str, value: float, limit_field: str, limit: float) -> float:
        """Return a TTL as Vault applies it: no longer than its limit, unless that is 0."""
        if 0 < limit < value:
            self.item.report_change(f"its {field} is lowered to its {limit_field}, which already capped it")
            return limit
        return value

    def validate[T](
        self, values: Mapping[str, Any], build: Callable[[Mapping[str, Any]], T], *, tolerated: Collection[str] = ()
    ) -> T:
        """Return `build(values)`. If that raises RequestError, omit the item because of the responsible field.

        A `tolerated` field of a struct is reported and carried unchanged instead. Name only a field that is validated
        again when it is used, and whose failure then cannot leave a credential unrevoked.
        """
        with suppress(RequestError):
            return build(values)
        accepted = {name: value for name, value in values.items() if name not in tolerated}
        try:
            record = build(accepted)
        except RequestError as error:
            raise self.build_omission(find_rejected_field(accepted, build, str(error))) from error
        rejected = {}
        for name in tolerated:
            try:
                record = build(accepted | {name: values[name]})
            except RequestError:
                rejected[name] = values[name]
                self.item.report_change(self.describe(name, f"{_INVALID}, so what uses it may fail"))
            else:
                accepted[name] = values[name]
        return cast("T", msgspec.structs.replace(cast("msgspec.Struct", record), **rejected))

    def validate_struct[Struct: msgspec.Struct](
        self, record: Struct, check: Callable[[Struct], Struct], *, tolerated: Collection[str] = ()
    ) -> Struct:
        """Return `check(record)`, like `validate`. Its fields must have the names of the API."""
        values = msgspec.structs.asdict(record)
        return self.validate(values, lambda subset: check(type(record)(**subset)), tolerated=tolerated)

    def apply_request[T](
        self,
        paths: Iterable[Path],
        pattern: str,
        values: Mapping[str, Any],
        build: Callable[[Request], T],
        *,
        tolerated: Collection[str] = (),
    ) -> T:
        """Build a record from a write request with these values, like `validate`."""
        for name, value in values.items():
            try:
                build_request(paths, pattern, {name: value})
            except Omitted as error:
                raise self.build_omission(name, "is not supported") from error
        return self.validate(values, lambda subset: build(build_request(paths, pattern, subset)), tolerated=tolerated)


def find_rejected_field(values: Mapping[str, Any], build: Callable[[Mapping[str, Any]], object], message: str) -> str:
    """Return the field that causes an error, whose message may quote a value and so cannot be reported.

    The best evidence is that `build` succeeds without the field, then that the message names it, and then that the
    error changes without it.
    """

    def rank(name: str) -> tuple[bool, int, bool]:
        match = re.search(rf"\b{re.escape(name)}\b", message)
        position = match.start() if match else len(message)
        try:
            build({other: value for other, value in values.items() if other != name})
        except RequestError as error:
            return True, position, str(error) == message
        except TypeError:  # a struct requires the field
            return True, position, True
        return False, position, False

    return min((name for name in values if name != "name"), key=rank)
