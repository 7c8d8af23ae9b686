from strongroom_node.http.server.outbox import Outbox


class Loop:
    """An event loop whose turns a test begins."""

    def __init__(self):
        self.now, self.soon = 0.0, []

    def time(self):
        return self.now

    def call_soon(self, call):
        self.soon.append(call)

    def turn(self):
        self.now += 0.001
        soon, self.soon = self.soon, []
        for call in soon:
            call()


class Connection:
    """Counts what it sends."""

    def __init__(self):
        self.sent = 0

    def flush(self):
        self.sent += 1


def test_answers_of_one_turn_leave_together():
    loop, some = Loop(), [Connection() for _ in range(3)]
    outbox = Outbox(loop)
    for _ in range(3):
        before = [connection.sent for connection in some]
        for connection in some:
            outbox.add(connection)
        assert [connection.sent for connection in some] == before
        loop.turn()
        assert [connection.sent for connection in some] == [sent + 1 for sent in before]


def test_answers_that_come_one_by_one_are_sent_at_once():
    loop, one, other = Loop(), Connection(), Connection()
    outbox = Outbox(loop)
    outbox.add(one)
    loop.turn()
    for number in range(2, 5):
        outbox.add(one)
        assert one.sent == number
        loop.turn()
    outbox.add(one)
    outbox.add(other)  # in the same turn, so it may not be the last one
    assert (one.sent, other.sent) == (5, 0)
    loop.turn()
    assert other.sent == 1
