"""Password policies: a length, and character sets with a minimum count for each."""

from collections.abc import Callable, Iterator
from dataclasses import dataclass
from string import ascii_lowercase, ascii_uppercase, digits
from typing import Final

from msgspec.structs import replace

from strongroom_node import hcl
from strongroom_node.policy.parse import decode_policy_text
from strongroom_node.sdk.errors import format_multierror

LENGTH_MIN: Final = 4
LENGTH_MAX: Final = 100
"""The limits on the length of a password, as in Vault."""
CHARSET_LENGTH_MAX: Final = 65_536
_ATTEMPTS_MAX: Final = 64
"""The number of random candidates to try before a password is built rule by rule. Typical policies need only a few."""


class PasswordPolicyInvalid(ValueError):
    """The password policy is invalid. The message matches Vault's."""


@dataclass(frozen=True, slots=True)
class CharsetRule:
    """At least `count_min` characters must be from `charset`."""

    charset: str
    count_min: int = 0


@dataclass(frozen=True, slots=True)
class PasswordPolicy:
    """The length and character rules of generated passwords."""

    length: int
    rules: tuple[CharsetRule, ...]
    unknown_keys: tuple[str, ...] = ()

    def describe_unknown_keys(self) -> str:
        """Return the error for a policy that has unknown keys."""
        return (
            f"invalid password policy: unknown key {', '.join(self.unknown_keys)}; a policy has length and rule"
            " blocks, and a rule has charset and min-chars"
        )

    @property
    def charset(self) -> str:
        """Return the characters of all rules, without duplicates."""
        return "".join(dict.fromkeys("".join(rule.charset for rule in self.rules)))


DEFAULT_POLICY: Final = PasswordPolicy(
    length=20,
    rules=tuple(CharsetRule(charset, 1) for charset in (ascii_lowercase, ascii_uppercase, digits, "-")),
)
"""The policy used when none is named. It matches Vault's default for database passwords."""


def parse_password_policy(text: str) -> PasswordPolicy:
    """Parse a password policy in HCL or JSON, optionally base64-encoded. Raises PasswordPolicyInvalid."""
    try:
        tree = _lowercase_keys(hcl.parse(decode_policy_text(text)))
        policy = PasswordPolicy(
            _parse_integer(tree, "length"), tuple(_parse_rules(tree)), tuple(_iter_unknown_keys(tree))
        )
    except hcl.HCLError as error:
        raise PasswordPolicyInvalid(f"invalid password policy: {error}") from None
    reasons = list(_find_errors(policy))
    if reasons:
        raise PasswordPolicyInvalid("invalid password policy: " + format_multierror(*reasons))
    if not LENGTH_MIN <= policy.length <= LENGTH_MAX:
        raise PasswordPolicyInvalid(f"passwords must be between {LENGTH_MIN} and {LENGTH_MAX} characters")
    return policy


def _lowercase_keys(tree: hcl.ObjectValue) -> hcl.ObjectValue:
    """Ignore the case of keys, as Vault does. A key that is lowercase already overrides its other spellings."""
    items = sorted(tree.items, key=lambda item: item.name.islower())
    lowercased = (replace(item, keys=(replace(item.keys[0], text=item.name.lower()), *item.keys[1:])) for item in items)
    return replace(tree, items=tuple(lowercased))


def _find_errors(policy: PasswordPolicy) -> Iterator[str]:
    if policy.length <= 0:
        yield "length must be > 0"
    required_length = sum(rule.count_min for rule in policy.rules)
    if required_length > policy.length > 0:
        yield f"specified rules require at least {required_length} characters but {policy.length} is specified"
    if not policy.charset:
        yield "no charset specified"
    elif not policy.charset.isprintable():
        yield "non-printable character in charset"
    elif len(policy.charset) > CHARSET_LENGTH_MAX:
        yield f"charset has more than {CHARSET_LENGTH_MAX} characters"


def _parse_rules(tree: hcl.ObjectValue) -> Iterator[CharsetRule]:
    for item in tree.find_all("rule"):
        if isinstance(item.value, hcl.Literal):
            raise hcl.HCLError(item.value.position, 'rule must be a block, such as rule "charset" { ... }')
    for block in hcl.blocks(tree, "rule"):
        kind = block.labels[0] if block.labels else ""
        if kind != "charset":
            reason = f"unable to parse rules: unable to parse rule {kind}: unrecognized rule type {kind}"
            raise PasswordPolicyInvalid(f"invalid password policy: {reason}")
        body = _lowercase_keys(block.body)
        charset = body.find("charset")
        if charset is not None and not (isinstance(charset, hcl.Literal) and isinstance(charset.value, str)):
            raise hcl.HCLError(charset.position, "'charset' must be a string")
        yield CharsetRule("" if charset is None else charset.text, max(0, _parse_integer(body, "min-chars")))


def _iter_unknown_keys(tree: hcl.ObjectValue) -> Iterator[str]:
    yield from (item.name for item in tree.items if item.name not in {"length", "rule"})
    for block in hcl.blocks(tree, "rule"):
        yield from (
            item.name for item in _lowercase_keys(block.body).items if item.name not in {"charset", "min-chars"}
        )


def _parse_integer(tree: hcl.ObjectValue, name: str) -> int:
    value = tree.find(name)
    if value is None:
        return 0
    if isinstance(value, hcl.Literal) and value.kind is hcl.Kind.NUMBER and isinstance(value.value, int):
        return value.value
    raise hcl.HCLError(value.position, f"'{name}' must be an integer")


class PasswordGenerator:
    """A password generator over a source of random bytes."""

    def __init__(self, random_bytes: Callable[[int], bytes]) -> None:
        """Use `random_bytes(n)`, which must return n cryptographically secure bytes."""
        self._random_bytes = random_bytes

    def generate(self, policy: PasswordPolicy) -> str:
        """Generate a password that satisfies the policy.

        Rejection sampling makes all valid passwords equally likely. If every attempt fails, each rule's minimum is
        drawn first, then the remaining characters, and the result is shuffled.
        """
        charset = policy.charset
        for _ in range(_ATTEMPTS_MAX):
            characters = self._draw_characters(charset, policy.length)
            if _is_compliant(characters, policy):
                return "".join(characters)
        characters = [char for rule in policy.rules for char in self._draw_characters(rule.charset, rule.count_min)]
        characters += self._draw_characters(charset, policy.length - len(characters))
        for last in range(len(characters) - 1, 0, -1):
            (other,) = self._draw_integers(last + 1, 1)
            characters[last], characters[other] = characters[other], characters[last]
        return "".join(characters)

    def _draw_characters(self, charset: str, count: int) -> list[str]:
        return [charset[number] for number in self._draw_integers(len(charset), count)]

    def _draw_integers(self, bound: int, count: int) -> list[int]:
        """Return `count` uniformly distributed integers from 0 to `bound` - 1.

        Random values at or above the largest multiple of `bound` that fits are discarded, to avoid modulo bias toward
        the first characters of a set.
        """
        width = 1 if bound <= 1 << 8 else 3
        limit = (1 << 8 * width) // bound * bound
        integers: list[int] = []
        while len(integers) < count:
            raw = self._random_bytes(width * (count - len(integers)))  # one system call for all remaining values
            candidates = (int.from_bytes(raw[offset : offset + width], "big") for offset in range(0, len(raw), width))
            integers += [number % bound for number in candidates if number < limit]
        return integers


def _is_compliant(characters: list[str], policy: PasswordPolicy) -> bool:
    return all(
        sum(char in rule.charset for char in characters) >= rule.count_min for rule in policy.rules if rule.count_min
    )
