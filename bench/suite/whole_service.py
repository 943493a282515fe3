# SPDX-License-Identifier: Apache-2.0
"""What a service that uses all three libraries pays for their joints."""

import tempfile

from .session import Run, Session, free_port, median, output, pinned, ratios

CHECK_COUNT = 1_000_000


def token_checks(session: Session) -> None:
    program = session.program("bench/bench_tokens")

    def measure(_: str) -> Run:
        with tempfile.TemporaryDirectory(dir=session.folder) as folder:
            text = output(*pinned(0, program, int(CHECK_COUNT * session.form.scale), "--node=1",
                                  f"--peers=1=127.0.0.1:{free_port()}", f"--data={folder}/data"))
        return {name: float(ns) for name, ns in map(str.split, text.splitlines())}

    runs = session.turns(["tokens"], measure)["tokens"]
    rows = session.table("on one node", "CPU ns")
    rows.append(["a linearizable read", median(runs, "read")])
    rows.append(["a repeated check of an application's token", median(runs, "check")])
    rows.append(["a repeated check of an operator's token", median(runs, "role")])
    slower = [{"ns": max(run["check"], run["role"])} for run in runs]
    session.target("a repeated check of a token, to a linearizable read on one node",
                   ratios(slower, [{"ns": run["read"]} for run in runs], "ns"), 2, 0.5)


def whole_service(session: Session) -> None:
    """One fiber on a node with one shard repeats a linearizable read, `skein_token_check` and
    `skein_node_token_role`. The target counts the slower of the two checks."""
    token_checks(session)
