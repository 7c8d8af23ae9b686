"""A repeated log line is logged once, and then periodically with the number of suppressed repetitions."""

from strongroom_node.ha.log_limiter import REPEAT_INTERVAL_SECONDS, TRACKED_LINES_MAX, LogLimiter


def test_repeated_line_is_logged_again_after_the_interval_with_its_count() -> None:
    now, logged = 0.0, []
    limiter = LogLimiter(lambda: now)

    def log(reason: str) -> None:
        limiter.log(lambda event, **fields: logged.append((event, fields)), "refused", reason=reason)

    while now < 1.5 * REPEAT_INTERVAL_SECONDS:
        log("one")
        now += 2
    log("two")
    assert logged == [
        ("refused", {"reason": "one"}),
        ("refused", {"reason": "one", "suppressed": REPEAT_INTERVAL_SECONDS // 2 - 1}),
        ("refused", {"reason": "two"}),
    ]
    for number in range(3 * TRACKED_LINES_MAX):
        log(str(number))
    assert len(limiter._lines) == TRACKED_LINES_MAX
