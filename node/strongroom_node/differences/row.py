"""A row of the table: a request, each server's result, and the effects on a takeover and a handback."""

from dataclasses import dataclass
from enum import Enum
from typing import Final

SAME: Final = "As Strongroom"
"""The result of a server that does not differ."""

NOT_COMPARED: Final = "Not compared"
"""An unknown result. The plans assume that such a server differs."""


class Action(Enum):
    """What a conversion does with an item that a difference affects. The values are the manual's terms."""

    NONE = "None"
    CORRECT = "Corrected"
    """The converter rewrites the item so that it behaves as before. A reason is reported as a change."""
    REPORT = "Reported"
    CONSENT = "Needs consent"
    """The item is converted but restricts less, or is unreachable. Only a handback does this."""
    OMIT = "Omitted"


@dataclass(frozen=True, slots=True)
class Effect:
    """The effect of a difference on a conversion.

    `reason` is the plan's text: a `str.format` template with `{product}` and the converter's values. Consent is given
    under `<item>/<path>`. If no record shows whom a difference affects, `mount_types` (such as `pki` or `auth/cert`)
    reports it under `<mount>/<path>` for each mount in use, without any code in a converter.
    """

    action: Action
    reason: str = ""
    path: str = ""
    mount_types: tuple[str, ...] = ()


NO_EFFECT: Final = Effect(Action.NONE)
MOUNT_OMITTED: Final = Effect(Action.OMIT)
"""The effect for a mount type that has no converter."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Difference:
    """A request that the servers handle differently. The request and the results are Markdown.

    A result starts with the outcome that the row's test observes, such as "Accepted" or "400". A colon, comma or
    period separates any explanation.
    """

    request: str
    strongroom: str
    vault: str
    openbao: str
    takeover: Effect
    handback: Effect
    is_tested: bool = True
    """Whether `tests/support/differences` has a probe that sends the request to the real servers."""

    def get_result(self, product: str) -> str:
        """Return the result of Strongroom, Vault or OpenBao."""
        result = {"strongroom": SAME, "vault": self.vault, "openbao": self.openbao}[product.lower()]
        return self.strongroom if result == SAME else result

    def applies_to(self, product: str) -> bool:
        """Return whether Vault or OpenBao may differ from Strongroom."""
        return self.get_result(product) != self.strongroom
