# SPDX-License-Identifier: Apache-2.0
"""Goal: messages reach the subscribers of every node in order, and a slow subscriber is dropped alone."""
from shape import OK, case, until

NODES = (1, 2, 3)


@case(sampled=True)
def messages(shape):
    subscribers = [shape.client(node, resp3=node == 2) for node in NODES]
    watcher = shape.client(3)
    until(lambda: shape.client(1).call("PUBLISH", "news", "too early") == 0, "nobody listens")
    for subscriber in subscribers:
        subscriber.call("SUBSCRIBE", "news")
    assert watcher.call("CONFIG", "SET", "notify-keyspace-events", "Ex") == OK
    watcher.call("SUBSCRIBE", "__keyevent@0__:expired")
    publishers = [shape.client(node) for node in NODES]
    for i in range(60):
        assert publishers[i % 3].call("PUBLISH", "news", i) == 3
    publishers[0].send(("MULTI",), ("PUBLISH", "news", 60), ("SET", "brief", 1, "PX", 5), ("EXEC",))
    for subscriber in subscribers:
        for i in range(61):
            heard = subscriber.reply()
            assert (heard[1] if heard[0] == ">" else heard) == [b"message", b"news", b"%d" % i], heard
    assert watcher.reply()[2] == b"brief"


@case(sampled=True)
def slow_subscriber(shape):
    slow, quick, publisher = (shape.client(2) for _ in range(3))
    assert publisher.call("CONFIG", "SET", "client-output-buffer-limit", "pubsub 1mb 0 0") == OK
    slow.call("SUBSCRIBE", "flood")
    quick.call("SUBSCRIBE", "flood")
    for _ in range(1000):
        count = publisher.call("PUBLISH", "flood", b"x" * 200000)
        assert len(quick.reply()[2]) == 200000
        if count == 1:
            break
    assert publisher.info("client_output_buffer_limit_disconnections") == "1"
    assert publisher.call("CONFIG", "SET", "client-output-buffer-limit", "pubsub 32mb 0 0") == OK
