# SPDX-License-Identifier: Apache-2.0
"""Waiting for a condition."""
import http.client
import time

# Seconds. A deadline only ends a test that hangs, so it leaves room for a very busy machine.
PATIENCE = 120


def until(condition, what, seconds=PATIENCE, ignoring=()):
    """Waits for a true result of `condition`, and returns it. `what` completes "waiting until".

    A connection or a file that is not there yet counts as false, as do the exceptions `ignoring`.
    """
    deadline, pause = time.monotonic() + seconds, 0.01
    while True:
        try:
            if result := condition():
                return result
        except (OSError, http.client.HTTPException, *ignoring) as error:
            result = error
        if time.monotonic() >= deadline:
            raise AssertionError(f"gave up waiting until {what}; the last result was {result!r}")
        time.sleep(pause)
        pause = min(pause * 1.2, 0.05)
