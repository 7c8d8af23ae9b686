"""Arithmetic and the conversion of strings to numbers. Integers have 64 bits and wrap around, as in Go."""

import math
import operator
import re
from collections.abc import Callable
from contextlib import suppress
from fractions import Fraction
from functools import reduce
from typing import Any, Final

from strongroom_node.gotemplate import Function, FunctionError
from strongroom_node.gotemplate.errors import Excerpt
from strongroom_node.gotemplate.formatting import format_value, sprintf
from strongroom_node.gotemplate.limits import check_item_count
from strongroom_node.gotemplate.literals import parse_integer
from strongroom_node.gotemplate.values import (
    INT_MAX,
    INT_MIN,
    UINT_MAX,
    Channel,
    Int64,
    IntList,
    Number,
    Unsigned,
    convert_number,
    get_type_name,
    is_integer,
    wrap_int64,
)

_BOOLEANS: Final = {
    **dict.fromkeys(("1", "t", "T", "true", "True", "TRUE"), True),
    **dict.fromkeys(("", "0", "f", "F", "false", "False", "FALSE"), False),
}
_DECIMAL_BITS_MAX: Final = 4096
"""Maximum bit length of an intermediate result: four times that of the largest float.

Without a limit, multiplying many operands would take quadratic time.
"""
_DECIMAL_FLOAT: Final = re.compile(r"[+-]?(?:[0-9]++\.?[0-9]*+|\.[0-9]++)(?:[eE][+-]?[0-9]++)?")
_SPECIAL_FLOAT: Final = re.compile(r"[+-]?inf(?:inity)?|nan", re.IGNORECASE | re.ASCII)


def _parse_bool(text: str) -> bool:
    if text not in _BOOLEANS:
        raise FunctionError('parseBool: strconv.ParseBool: parsing "{}": invalid syntax', text)
    return _BOOLEANS[text]


def _parse_float(text: str) -> float:
    if not text or _SPECIAL_FLOAT.fullmatch(text):
        return float(text or 0)
    problem = "invalid syntax"
    if _DECIMAL_FLOAT.fullmatch(text):
        if math.isfinite(number := float(text)):
            return number
        problem = "value out of range"
    raise FunctionError(f'parseFloat: strconv.ParseFloat: parsing "{{}}": {problem}', text)


def _parse_decimal(text: str, kind: str, low: int, high: int) -> int:
    problem = "invalid syntax"
    if not text or re.fullmatch("[+-]?[0-9]+" if low else "[0-9]+", text):
        digits = text.lstrip("+-").lstrip("0")[:21] or "0"  # 21 digits are out of range, whatever follows
        if low <= (number := -int(digits) if text.startswith("-") else int(digits)) <= high:
            return number
        problem = "value out of range"
    raise FunctionError(f'parse{kind}: strconv.Parse{kind}: parsing "{{}}": {problem}', text)


def _parse_int(text: str) -> Int64:
    return Int64(_parse_decimal(text, "Int", INT_MIN, INT_MAX))


def _parse_uint(text: str) -> Unsigned:
    return Unsigned(_parse_decimal(text, "Uint", 0, UINT_MAX))


def _divide(dividend: Any, divisor: Any) -> Any:
    if isinstance(dividend, float):
        return dividend / divisor if divisor else dividend * math.copysign(math.inf, divisor)
    if not divisor:
        raise FunctionError("runtime error: integer divide by zero")
    quotient = abs(dividend) // abs(divisor)
    return quotient if (dividend < 0) == (divisor < 0) else -quotient


def _compute_remainder(dividend: int, divisor: int) -> int:
    return int(dividend - _divide(dividend, divisor) * divisor)


def _check_operand(name: str, value: Any) -> Any:
    """Validate an operand and return it as a number. Unlike in Go, a `json.Number` from a secret is accepted."""
    number = convert_number(value) if isinstance(value, Number) else value
    if is_integer(number) or (isinstance(number, float) and name != "modulo"):
        return number
    raise FunctionError(f"{name}: unknown type for {{}} ({get_type_name(value)})", Excerpt(value, sprintf("%q", value)))


def _build_arithmetic(name: str, operate: Callable[[Any, Any], Any]) -> Function:
    """Build an operator whose left operand comes last, so that `10 | subtract 3` is 7."""

    def calculate(right: Any, left: Any) -> Any:
        left, right = _check_operand(name, left), _check_operand(name, right)
        if isinstance(left, float) or isinstance(right, float):
            return operate(float(left), float(right))
        if isinstance(left, Unsigned) and isinstance(right, Unsigned):
            return Unsigned(operate(left, right) & UINT_MAX)
        return wrap_int64(operate(wrap_int64(left), wrap_int64(right)))

    return calculate


def _build_min_or_max(name: str, prefer: Callable[[Any, Any], bool]) -> Function:
    def choose(right: Any, left: Any) -> Any:
        left, right = _check_operand(name, left), _check_operand(name, right)
        result = left if prefer(left, right) else right
        return result if isinstance(result, float) else (Unsigned if isinstance(result, Unsigned) else Int64)(result)

    return choose


def _loop(*bounds: Any) -> Channel:
    """Implement the template function `loop`: return an emulated Go channel of consecutive integers."""
    if len(bounds) not in {1, 2}:
        raise FunctionError(f"loop: wrong number of arguments, expected 1 or 2, but got {len(bounds)}")
    numbers = [0]
    for bound in bounds:
        if not isinstance(bound, str) and not is_integer(bound):
            raise FunctionError(f"loop: bad argument type: {get_type_name(bound)}")
        numbers.append(_parse_int(bound) if isinstance(bound, str) else wrap_int64(bound))
    return Channel(*numbers[-2:])


def _build_range_until(stop: int) -> IntList:
    return _build_range(0, stop, -1 if stop < 0 else 1)


def _build_range(start: int, stop: int, step: int) -> IntList:
    if not step:
        return IntList()
    check_item_count((stop - start) // step)
    return IntList(range(start, stop, step))


def _format_sequence(*bounds: int) -> str:
    """Format a sequence as the program `seq` does. The bounds are `end`, `start end` or `start step end`."""
    if not 1 <= len(bounds) <= 3:
        return ""
    start, end = bounds[0] if len(bounds) > 1 else 1, bounds[-1]
    direction = -1 if end < start else 1
    return " ".join(map(str, _build_range(start, end + direction, bounds[1] if len(bounds) == 3 else direction)))


def parse_int_or_zero(text: str) -> int:
    """Parse a decimal integer as Go does if the error is ignored: invalid text is 0, and a large number is clamped."""
    with suppress(FunctionError):
        return int(_parse_int(text))
    return (INT_MIN if text[0] == "-" else INT_MAX) if re.fullmatch("[+-]?[0-9]+", text) else 0


def _parse_octal(value: Any) -> Int64:
    text = format_value(value)
    number = int(text, 8) if re.fullmatch("[+-]?[0-7]{1,64}", text) else 0
    return Int64(number if INT_MIN <= number <= INT_MAX else 0)


def _cast_int64(value: Any) -> Int64:
    """Convert any value as Sprig does: a float loses its fraction, and a non-integer string is 0."""
    with suppress(ValueError, OverflowError):
        if isinstance(value, str):
            number = parse_integer(re.sub(r"\A([+-]?[0-9]++)\.0+\Z", r"\1", value))
            return Int64(number if INT_MIN <= number <= INT_MAX else 0)
        if isinstance(value, (int, float)):
            return wrap_int64(int(value))
    return Int64(0)


def cast_int(value: Any) -> int:
    """Convert any value to an `int`, as Sprig does."""
    return int(_cast_int64(value))


def _cast_float(value: Any) -> float:
    with suppress(FunctionError):
        if isinstance(value, (str, int, float)):
            return _parse_float(value) if isinstance(value, str) else float(value)
    return 0.0


def _sum(*values: Any) -> Int64:
    return wrap_int64(sum(map(_cast_int64, values)))


def _increment(value: Any) -> Int64:
    return _sum(value, 1)


def _build_binary_operator(operate: Callable[[int, int], int]) -> Function:
    return lambda left, right: wrap_int64(operate(_cast_int64(left), _cast_int64(right)))


def _build_fold(operate: Callable[[int, int], int]) -> Function:
    return lambda first, *operands: reduce(_build_binary_operator(operate), operands, _cast_int64(first))


def _build_decimal_fold(operate: Callable[[Fraction, Fraction], Fraction]) -> Function:
    """Build an operator that uses exact decimal arithmetic, so that 0.1 + 0.2 is 0.3."""

    def operate_within_limit(left: Fraction, right: Fraction) -> Fraction:
        if max(left.numerator.bit_length(), left.denominator.bit_length()) > _DECIMAL_BITS_MAX:
            raise OverflowError
        return operate(left, right)

    def calculate(first: Any, *operands: Any) -> float:
        try:
            return float(
                reduce(operate_within_limit, (Fraction(repr(_cast_float(value))) for value in (first, *operands)))
            )
        except ZeroDivisionError:
            raise FunctionError("decimal division by 0") from None
        except ValueError, OverflowError:
            raise FunctionError("a number is not finite, or too large") from None

    return calculate


def _divide_decimals(dividend: Fraction, divisor: Fraction) -> Fraction:
    """Divide to 16 decimal places, and round a half away from zero."""
    scaled = dividend / divisor * 10**16
    return Fraction(math.floor(abs(scaled) + Fraction(1, 2)) * (-1 if scaled < 0 else 1), 10**16)


def _sum_floats(*values: Any) -> Any:
    return _build_decimal_fold(operator.add)(0, *values)


def _increment_float(value: Any) -> Any:
    return _sum_floats(value, 1)


def _build_float_min_or_max(choose: Callable[[list[float]], float]) -> Function:
    def calculate(first: Any, *operands: Any) -> float:
        numbers = [_cast_float(value) for value in (first, *operands)]
        return math.nan if any(map(math.isnan, numbers)) else choose(numbers)

    return calculate


def _round_down(value: Any) -> float:
    number = _cast_float(value)
    return math.copysign(math.floor(number), number) if math.isfinite(number) else number


def _round_up(value: Any) -> float:
    return -_round_down(-_cast_float(value))


def _round(value: Any, places: int, *thresholds: float) -> float:
    """Round as Sprig does: up if the fraction reaches the threshold, so a negative number is always rounded down."""
    scale = 10.0 ** min(max(places, -308), 308)
    scaled = scale * _cast_float(value)
    rounds_up = math.modf(scaled)[0] >= (thresholds[0] if thresholds else 0.5)
    return (_round_up(scaled) if rounds_up else _round_down(scaled)) / scale


NUMBER_FUNCTIONS: Final[dict[str, Function]] = {
    "add": _build_arithmetic("add", operator.add),
    "subtract": _build_arithmetic("subtract", operator.sub),
    "multiply": _build_arithmetic("multiply", operator.mul),
    "divide": _build_arithmetic("divide", _divide),
    "modulo": _build_arithmetic("modulo", _compute_remainder),
    "minimum": _build_min_or_max("minimum", operator.lt),
    "maximum": _build_min_or_max("maximum", operator.gt),
    "loop": _loop,
    "parseBool": _parse_bool,
    "parseFloat": _parse_float,
    "parseInt": _parse_int,
    "parseUint": _parse_uint,
    "sprig_add": _sum,
    "sprig_add1": _increment,
    "sprig_sub": _build_binary_operator(operator.sub),
    "sprig_div": _build_binary_operator(_divide),
    "sprig_mod": _build_binary_operator(_compute_remainder),
    "sprig_mul": _build_fold(operator.mul),
    **dict.fromkeys(("sprig_max", "sprig_biggest"), _build_fold(max)),
    "sprig_min": _build_fold(min),
    "sprig_float64": _cast_float,
    "sprig_int": cast_int,
    "sprig_int64": _cast_int64,
    "sprig_atoi": parse_int_or_zero,
    "sprig_toDecimal": _parse_octal,
    "sprig_until": _build_range_until,
    "sprig_untilStep": _build_range,
    "sprig_seq": _format_sequence,
    "sprig_addf": _sum_floats,
    "sprig_add1f": _increment_float,
    "sprig_subf": _build_decimal_fold(operator.sub),
    "sprig_mulf": _build_decimal_fold(operator.mul),
    "sprig_divf": _build_decimal_fold(_divide_decimals),
    "sprig_maxf": _build_float_min_or_max(max),
    "sprig_minf": _build_float_min_or_max(min),
    "sprig_ceil": _round_up,
    "sprig_floor": _round_down,
    "sprig_round": _round,
}
