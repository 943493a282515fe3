# SPDX-License-Identifier: Apache-2.0
"""Goal: messages reach the subscribers of every node in order, and a slow subscriber is dropped alone."""
from shape import OK, case, until

NODES = (1, 2, 3)


@case(sampled=True)
def messages(shape):
    subscribers = [shape.client(node, resp3=node == 2) for node in NODES]
    watcher = shape.client(3)
    until(lambda: shape.client(1)("PUBLISH", "news", "too early") == 0, "nobody listens")
    for subscriber in subscribers:
        subscriber("SUBSCRIBE", "news")
    assert watcher("CONFIG", "SET", "notify-keyspace-events", "Ex") == OK
    watcher("SUBSCRIBE", "__keyevent@0__:expired")
    publishers = [shape.client(node) for node in NODES]
    for i in range(60):
        assert publishers[i % 3]("PUBLISH", "news", i) == 3
    publishers[0].send(("MULTI",), ("PUBLISH", "news", 60), ("SET", "brief", 1, "PX", 5), ("EXEC",))
    for subscriber in subscribers:
        for i in range(61):
            heard = subscriber.read()
            assert (heard[1] if heard[0] == ">" else heard) == [b"message", b"news", b"%d" % i], heard
    assert watcher.read()[2] == b"brief"


@case(sampled=True)
def slow_subscriber(shape):
    slow, quick, publisher = (shape.client(2) for _ in range(3))
    assert publisher("CONFIG", "SET", "client-output-buffer-limit", "pubsub 1mb 0 0") == OK
    slow("SUBSCRIBE", "flood")
    quick("SUBSCRIBE", "flood")
    for _ in range(1000):
        count = publisher("PUBLISH", "flood", b"x" * 200000)
        assert len(quick.read()[2]) == 200000
        if count == 1:
            break
    assert publisher.field("client_output_buffer_limit_disconnections") == "1"
    assert publisher("CONFIG", "SET", "client-output-buffer-limit", "pubsub 32mb 0 0") == OK
