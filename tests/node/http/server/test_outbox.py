from strongroom_node.http.server.outbox import Outbox


class Loop:
    """An event loop whose iterations the test runs."""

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
    """A connection that counts its flushes."""

    def __init__(self):
        self.sent = 0

    def flush(self):
        self.sent += 1


def test_responses_of_one_loop_iteration_are_flushed_together():
    loop, connections = Loop(), [Connection() for _ in range(3)]
    outbox = Outbox(loop)
    for _ in range(3):
        before = [connection.sent for connection in connections]
        for connection in connections:
            outbox.add(connection)
        assert [connection.sent for connection in connections] == before
        loop.turn()
        assert [connection.sent for connection in connections] == [sent + 1 for sent in before]


def test_response_is_flushed_immediately_if_it_is_the_only_one_in_its_event_loop_iteration():
    loop, one, other = Loop(), Connection(), Connection()
    outbox = Outbox(loop)
    outbox.add(one)
    loop.turn()
    for number in range(2, 5):
        outbox.add(one)
        assert one.sent == number
        loop.turn()
    outbox.add(one)
    outbox.add(other)  # added in the same iteration, so more may follow
    assert (one.sent, other.sent) == (5, 0)
    loop.turn()
    assert other.sent == 1
