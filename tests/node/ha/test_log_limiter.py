"""A line that comes again and again is logged once, and then from time to time with how often it was not."""

from strongroom_node.ha.log_limiter import REPEAT_INTERVAL_SECONDS, TRACKED_LINES_MAX, LogLimiter


def test_the_same_line_is_said_again_after_a_minute_with_how_often_it_was_not() -> None:
    moment, said = 0.0, []
    repeats = LogLimiter(lambda: moment)

    def tell(reason: str) -> None:
        repeats.log(lambda event, **fields: said.append((event, fields)), "refused", reason=reason)

    while moment < 1.5 * REPEAT_INTERVAL_SECONDS:
        tell("one")
        moment += 2
    tell("two")
    assert said == [
        ("refused", {"reason": "one"}),
        ("refused", {"reason": "one", "suppressed": REPEAT_INTERVAL_SECONDS // 2 - 1}),
        ("refused", {"reason": "two"}),
    ]
    for number in range(3 * TRACKED_LINES_MAX):
        tell(str(number))
    assert len(repeats._lines) == TRACKED_LINES_MAX
