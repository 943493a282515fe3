# SPDX-License-Identifier: Apache-2.0
"""Waiting for a condition."""
import http.client
import time

# Seconds. A deadline only ends a test that hangs, so it leaves room for a very busy machine.
PATIENCE = 120


def until(condition, what="a condition", seconds=PATIENCE, ignoring=(), pause_max=0.1):
    """Waits for a true result of `condition`, and returns it. `what` names it in a failure.

    A connection or a file that is not there yet counts as false, as do the exceptions `ignoring`.
    """
    deadline, pause = time.monotonic() + seconds, min(0.01, pause_max)
    while True:
        try:
            if result := condition():
                return result
        except (OSError, http.client.HTTPException, *ignoring) as error:
            result = error
        if time.monotonic() >= deadline:
            raise AssertionError(f"gave up waiting for: {what}; the last result was {result!r}")
        time.sleep(pause)
        pause = min(pause * 1.2, pause_max)
