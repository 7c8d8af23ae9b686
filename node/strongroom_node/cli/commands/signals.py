"""Let a command clean up after Ctrl-C, SIGTERM or the loss of its terminal."""

import signal
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager


@contextmanager
def handle_first_signal(interrupt: Callable[[], None]) -> Iterator[None]:
    """Call `interrupt` for the first signal. Ignore later ones, which would abort the cleanup."""
    is_main_thread = threading.current_thread() is threading.main_thread()
    names = ("SIGINT", "SIGTERM", "SIGHUP") if is_main_thread else ()
    signals = [getattr(signal, name) for name in names if hasattr(signal, name)]  # Windows has no SIGHUP
    previous_handlers = {
        signal_number: handler
        for signal_number in signals
        if (handler := signal.getsignal(signal_number)) != signal.SIG_IGN
    }

    def handle_signal(*_arguments: object) -> None:
        for signal_number in previous_handlers:
            signal.signal(signal_number, signal.SIG_IGN)
        interrupt()

    for signal_number in previous_handlers:
        signal.signal(signal_number, handle_signal)
    try:
        yield
    finally:
        for signal_number, handler in previous_handlers.items():
            signal.signal(signal_number, handler)


def interrupt_command() -> None:
    """End the command as Ctrl-C does."""
    raise KeyboardInterrupt
