"""The types and encodings of the listings that obstore cannot make: those with versions or foreign names. No I/O."""

from collections.abc import Mapping
from dataclasses import dataclass
from urllib.parse import quote, urlencode
from xml.etree import ElementTree as ET


@dataclass(frozen=True, slots=True)
class ListingQuery:
    """The objects to list, by their full keys. A service may ignore `start_after`."""

    prefix: str
    start_after: str
    delimiter: str
    has_versions: bool


@dataclass(frozen=True, slots=True)
class ObjectVersion:
    """One version of an object, and never a delete marker. `order` sorts an object's versions, oldest first."""

    key: str
    size: int
    version_id: str
    is_current: bool
    order: str
    digest: str


@dataclass(frozen=True, slots=True)
class ListingPage:
    """One response. `marker` has the query parameters that select the next page, and is empty after the last."""

    versions: list[ObjectVersion]
    marker: Mapping[str, str]


def omit_empty(parameters: Mapping[str, str | None]) -> dict[str, str]:
    """Return the parameters that have a value."""
    return {name: value for name, value in parameters.items() if value}


def encode_query(parameters: Mapping[str, str]) -> str:
    """Encode a query in the canonical form that signatures cover."""
    return urlencode(sorted(parameters.items()), quote_via=quote)


def parse_xml(body: bytes) -> ET.Element:
    """Parse a response. Raises ValueError, also for a DTD, whose entities could expand to gigabytes."""
    text = body.decode("utf-8-sig")
    if "<!DOCTYPE" in text:
        raise ValueError("the listing has a DTD")
    try:
        return ET.fromstring(text)  # noqa: S314 - see above
    except ET.ParseError:
        raise ValueError("the listing is not XML") from None
