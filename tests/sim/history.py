"""Record the clients' operations on registers, and check that the history is linearizable."""

from dataclasses import dataclass, field


class Violation(AssertionError):
    """An invariant was violated."""


@dataclass(slots=True)
class Operation:
    register: str
    started_at: float
    ended_at: float = float("inf")
    index: int = 0  # of the write, or of the write that a read saw (0: none yet)
    is_write: bool = True
    node_name: str = ""


@dataclass
class History:
    """Writes have unique values and their order is the log's, so a linear pass decides what is NP-hard in general."""

    operations: list[Operation] = field(default_factory=list)

    def check(self) -> None:
        """Raise Violation unless real time and the order of indexes agree for each register."""
        for register in {operation.register for operation in self.operations}:
            done = [o for o in self.operations if o.register == register and o.ended_at < float("inf")]
            by_end = sorted(done, key=lambda o: o.ended_at)
            newest, at = 0, 0
            latest_operation: Operation | None = None
            for operation in sorted(done, key=lambda o: o.started_at):
                while at < len(by_end) and by_end[at].ended_at < operation.started_at:
                    if by_end[at].index > newest:
                        newest, latest_operation = by_end[at].index, by_end[at]
                    at += 1
                if operation.index < newest or (operation.is_write and operation.index == newest and newest):
                    raise Violation(f"not linearizable: {operation} began after {latest_operation} had ended")
