# SPDX-License-Identifier: Apache-2.0
"""Whether plain writes have kept their speed since the last release."""

from functools import partial

from . import servers
from .servers import AS_RELEASED, KEYS, LAST_RELEASE, SET, shape
from .session import Run, Session, ratios, spread


def write_on_new_cluster(session: Session, programs: dict[str, str], words: tuple[str, ...], name: str) -> Run:
    with servers.skein(session, 3, (), programs[name]) as server:
        server.load(*words, seconds=3 * session.form.seconds)  # the first writes mostly wait for new memory
        # A turn must be long enough to include a checkpoint, or its rate depends on whether it meets one.
        return server.load(*words, seconds=4 * session.form.seconds)


def last_release(session: Session) -> None:
    """Three nodes with default settings overwrite 100,000 small or 10,000 large values. Each turn has a
    new cluster, because two clusters of the same program can differ by a tenth for as long as they run."""
    programs = {"ours": session.program("skein"), "release": session.release(LAST_RELEASE)}
    rows = session.table("SET 50x16", f"rate, to {LAST_RELEASE}", f"CPU per command, to {LAST_RELEASE}")
    for size, key_count, floor in (256, KEYS, 0.97), (4096, KEYS // 10, AS_RELEASED):
        words = (*SET[:3], "--size", str(size), "--keys", str(key_count), *shape(50, 16))
        runs = session.turns(list(programs), partial(write_on_new_cluster, session, programs, words))
        rates = ratios(runs["ours"], runs["release"])
        rows.append([f"{size:,} bytes", spread(rates), spread(ratios(runs["ours"], runs["release"], "cpu_us"))])
        session.target(f"SET 50x16 of {size:,} bytes, to {LAST_RELEASE}", rates, floor, 1.05)
