#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Goal: every row of the table of operations is reachable on every path, and answers alike. The
SKEIN commands keep their released replies.

    paths_test.py SKEIN CASE...        `service` needs $SERVICE
"""
import json
import os
import pathlib
import re
import subprocess
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1]))
from harness import ENVIRONMENT, Cluster, until

SKEIN = sys.argv[1]
PATIENT = ["--timeout-ms", 60000]


def paths(cluster, node=1):
    return {"http": cluster.url(node), "quic": cluster.quic(node),
            "resp": f"redis://127.0.0.1:{cluster.base + node}"}


def example(name, schema):
    """A valid argument that names nothing, so that the cluster stays as it is."""
    if schema["type"] == "object":
        return f"{name}.no-such-option=1"
    if schema["type"] == "boolean":
        return f"{name}=false"
    if "enum" in schema:
        return f"{name}={schema['enum'][-1]}"
    if schema["type"] == "integer":
        return f"{name}={max(schema['minimum'], min(9, schema['maximum']))}"
    return f"{name}={'a' * max(1, schema.get('minLength', 0))}"


def required_words(operation):
    body = operation.get("requestBody", {}).get("content", {}).get("application/json")
    schemas = {one["name"]: one["schema"] for one in operation["parameters"] if one["required"]}
    if body:
        schemas |= {name: body["schema"]["properties"][name] for name in body["schema"]["required"]}
    if operation["operationId"] == "create-token":  # it needs either a role or scopes
        schemas["role"] = body["schema"]["properties"]["role"]
    return [example(name, schema) for name, schema in schemas.items()]


def result_fields(document, operation):
    """None if the result is not an object with a schema."""
    success = next(iter(operation["responses"].values()))
    name = success.get("content", {}).get("application/json", {}).get("schema", {}).get("$ref")
    return name and set(document["components"]["schemas"][name.split("/")[-1]]["required"])


def outcome(cluster, connect, name, operation, fields):
    """The error, or "" after checking the result."""
    done = cluster.run("api", *connect, *PATIENT, name, *required_words(operation), check=False,
                       stdin="value")
    assert done.returncode in (0, 1), done
    assert not re.search("no such (operation|path)|older version,|(?<!an address )must be|is missing", done.stderr), done
    assert done.returncode or not fields or json.loads(done.stdout).keys() == fields, done
    return done.stderr


def rows():
    """The rows come from the node, so a new one is tried without a change here."""
    with Cluster(SKEIN, 1, keyed=True) as cluster:
        document = cluster.http(1, "GET", "/openapi.json").json
        table = {one["operationId"]: one
                 for methods in document["paths"].values() for one in methods.values()}
        assert set(re.findall(r"^\S+", cluster.run("api").stdout, re.M)) == table.keys()
        token = cluster.api(1, "POST", "access/tokens", {"name": "t", "role": "admin"})["token"]
        # A reply of SKEIN API needs its length first, so RESP streams a backup with SKEIN SNAPSHOT.
        stream = table.pop("stream-backup")
        for path, address in paths(cluster).items():
            error = outcome(cluster, ["--connect", address, "--token", token], "stream-backup", stream, None)
            assert "use HTTP or QUIC" in error if path == "resp" else not error, error
        for name, operation in table.items():
            # One path may change what the next finds, or meet a partition that is still starting.
            until(lambda name=name, operation=operation: len({
                outcome(cluster, ["--connect", address, "--token", token], name, operation,
                        result_fields(document, operation))
                for address in paths(cluster).values()}) == 1, f"all paths agree on {name}")

        syntaxes = [one["x-skein-command"] for one in table.values() if "x-skein-command" in one]
        with cluster.resp(1) as resp:
            lines = resp("SKEIN", "HELP")
            for syntax in syntaxes:
                assert f"+{syntax[len('SKEIN '):]} " in lines, syntax
                for verb in syntax.split()[1].split("|"):
                    assert "unknown subcommand" not in resp("SKEIN", verb.title()), verb
                    done = cluster.run("cluster", verb.lower(), *["0"] * 4, check=False)
                    assert done.returncode != 0 and "no such action" not in done.stderr, done
        for address in paths(cluster).values():
            connect = ["--connect", address, "--token", token, *PATIENT]
            until(lambda connect=connect: cluster.run(
                "api", *connect, "put-key", "key=a=b", stdin="one\0\r\ntwo", check=False)
                .returncode == 0, "the key is written")
            assert cluster.run("api", *connect, "get-key", "key=a=b").stdout == "one\0\ntwo"
            cluster.run("api", *connect, "delete-key", "key=a=b")
            assert "app.a" in cluster.run("events", *connect, "--no-follow", "--types=app").stdout
        print(f"{len(table)} operations on 3 paths, {len(syntaxes)} with a syntax of their own")


PEER = 'a node must be a number from 1 to 65535 or look like 4=127.0.0.1:7104: "%s"'
NO_MAP = "-REFUSED the cluster is not partitioned; skein cluster rebalance partitions it"
REPLIES = {
    "MEMBERS 1": "-ERR wrong number of arguments for 'skein|members' command",
    "ADD 4=127.0.0.1": '-ERR "127.0.0.1" is not a valid address with a port',
    "ADD 0": "-ERR " + PEER % "0",
    "ADD 4x": "-ERR " + PEER % "4x",
    "remove 2,3": "-ERR " + PEER % "2,3",
    "ADD 70000": "-ERR " + PEER % "70000",
    "SET " + "1 " * 40: "-ERR at most 15 nodes",
    "ADD 4=192.0.2.1:7104": "-ERR 192.0.2.1:7104 is not loopback, and nothing is encrypted or "
        "authenticated; on a network that you trust start the nodes with --allow-plaintext",
    "TRANSFER 1 2": "-ERR TRANSFER takes the number of one node, or nothing",
    "TRANSFER x": "-ERR TRANSFER takes the number of one node, or nothing",
    "INVITE": "-ERR INVITE takes <seconds> [LEARNER] [<node>]",
    "INVITE 60 LEARNER 4 5": "-ERR INVITE takes <seconds> [LEARNER] [<node>]",
    "INVITE 60 x": "-ERR " + PEER % "x",
    "DRAIN": "-ERR wrong number of arguments for 'skein|drain' command",
    "DRAIN x": '-ERR a node must be a number from 1 to 65535, not "x"',
    "DRAIN 2": NO_MAP,
    "undrain 2": NO_MAP,
    "SPLIT -1": '-ERR a partition must be a number from 0 to 2147483647, not "-1"',
    "SPLIT 0 16384": '-ERR a slot must be a number from 1 to 16383, not "16384"',
    "MOVE 0 1 0": '-ERR a node must be a number from 1 to 65535, not "0"',
    "ATTACH 16": "-ERR the node needs its peer address, as in 16=127.0.0.1:7116",
    "ATTACH 16=127.0.0.1:9": NO_MAP,
    "REBALANCE read-replicas 5": '-ERR READ-REPLICAS must be a number from 0 to 4, not "5"',
    "REBALANCE MOVES": "-ERR REBALANCE takes PARTITIONS, REPLICAS, READ-REPLICAS, BYTES-PER-SECOND "
        "and MOVES, each with a number, and FORCE true",
}
MEMBERS = (r"node:%d\r\nleader:[12]\r\ngroups:1\r\ncommit:\d+\r\nchange:\w+\r\n"
           r"change_id:[0-9a-f]{16}\r\nchange_failure:\r\nchange_note:.*\r\n"
           r"(member:\d voter 127.0.0.1:\d+ [0-9a-f]{16} leads=[01] answers=[01] match=\d+ "
           r"state=\w+\r\n){2}")
MAP = (r"node:\d\r\nepoch:\d+\r\ncurrent:1\r\nsettled:1\r\npolicy_partitions:2\r\n"
       r"policy_replicas:0\r\npolicy_read_replicas:0\r\npolicy_bytes_per_second:0\r\n"
       r"policy_moves:3\r\n"
       r"(partition:\d+ slots=\d+-\d+ leader=\d state=stable voters=\d,\d readers=- leaving=-\r\n)+"
       r"(host:\d address=\S+ client=\S+ member=1 up=1 state=active slots=\d+ replicas=\d "
       r"leads=\d zone=\r\n){2}"
       r"(replica:\d+ node=\d root=[01] state=\w+ lag=-?\d+ keys=-?\d+ term=\d+ index=\d+\r\n)+")


PASSING = ("-NOTLEADER", "-BUSY", "-UNKNOWN")


def ask(cluster, node, command):
    with cluster.resp(node) as resp:
        return resp("SKEIN", *command.split())


def ask_leader(cluster, command):
    def attempt():
        replies = (ask(cluster, node, command) for node in cluster.processes)
        return next((one for one in replies if not one.startswith(PASSING)), None)
    return until(attempt, f"a leader answers {command}")


def replies():
    with Cluster(SKEIN, 2) as cluster:
        for command, reply in REPLIES.items():
            assert ask_leader(cluster, command) == reply, (command, ask_leader(cluster, command))
        until(lambda: re.fullmatch(MEMBERS % 1, ask(cluster, 1, "MEMBERS")), "MEMBERS is as released")
        assert ask_leader(cluster, "REMOVE 9").startswith("-NOMEMBER ")
        assert ask_leader(cluster, "CAN-STOP 9") == "-NOMEMBER the cluster has no node 9"
        assert ask_leader(cluster, "CAN-STOP 1").startswith("-REFUSED ")
        assert re.fullmatch(r"\+STARTED [0-9a-f]{16}", ask_leader(cluster, "promote force 1 2"))
        for command in ("REMOVE 9", "TRANSFER 9"):  # only SKEIN API asks the leader
            until(lambda command=command: ask(cluster, 3 - cluster.leader(), command)
                  .startswith("-NOTLEADER "), "a follower refuses")
        until(lambda: ask(cluster, 3 - cluster.leader(), "API remove-member node=9")
              .startswith("-NOMEMBER 404 not_found: "), "a follower asks the leader")
        until(lambda: ask(cluster, cluster.leader(), "TRANSFER") == "+STARTED", "it steps down")
        until(lambda: ask(cluster, 1, "REBALANCE MOVES 3 PARTITIONS 2") == "+STARTED", "it splits")
        until(lambda: re.fullmatch(MAP, ask(cluster, 1, "PARTITIONS")), "PARTITIONS is as released")
        for command, start in {
                "API": "-ERR wrong number", "API nonsense": "-NOMEMBER 404 not_found: ",
                "API get-log 1": '-ERR 400 invalid: "1" is not NAME=VALUE',
                "API get-log group=x": '-ERR 400 invalid: "group" must be',
                "API get-key key=a\0b": '-ERR 400 invalid: "key" must be',
                "API put-key": '-ERR 400 invalid: "key" is missing',
                "API get-log " + "a=1 " * 40: "-ERR wrong number"}.items():
            assert ask_leader(cluster, command).startswith(start), command
        with cluster.resp(1) as resp:
            assert resp("SKEIN", "API", "get-log", "a\r\n+b").startswith("-ERR 400")
            assert resp("PING") == "+PONG"
        audited = until(lambda: [one["data"] for one in cluster.api(1, "GET", "audit")["events"]
                                 if "REBALANCE" in one["message"]], "the change is audited")
        assert audited[0]["path"] == "resp", audited


def steady(text):
    """Without the figures that change by themselves."""
    return re.sub(r'("(commit|match)": )\d+|(?<=yes) +\d+ +(?=\w+$)', r"\1", text, flags=re.M)


def runner(program, *connect):
    def run(*words, check=True):
        done = subprocess.run([program, *map(str, [*words, *connect, *PATIENT])], text=True,
                              capture_output=True, timeout=120, env=ENVIRONMENT, check=False)
        assert not check or done.returncode == 0, done
        return done
    return run


def succeed(run, *words):
    """A node refuses a change while the last one, or an election, has not ended everywhere."""
    return until(lambda: (done := run(*words, check=False)).returncode == 0 and done,
                 f"{words} succeeds").stdout


def manage(run):
    """Changes the members and the leader of three nodes, and ends as it began."""
    def role(node):
        members = json.loads(succeed(run, "cluster", "members", "--json"))["members"]
        return next(one["role"] for one in members if one["node"] == node)

    def refusal():
        return json.loads(run("cluster", "demote", 9, "--json", "--wait", check=False).stdout)

    succeed(run, "status")
    assert succeed(run, "cluster", "transfer", 2, "--wait").startswith("done: node 2 leads")
    succeed(run, "cluster", "demote", 3, "--wait")
    until(lambda: role(3) == "learner", "node 3 is a learner")
    succeed(run, "cluster", "promote", 3, "--wait")
    until(lambda: role(3) == "voter", "node 3 votes")
    succeed(run, "cluster", "stepdown", 2, "--wait")
    until(lambda: refusal()["result"] == "refused", "a stranger is not demoted")


def partitions(runs):
    def shown(run):
        """Up to the outlook and the list of replicas, which change with time."""
        return re.split(r'\n](, "outlook"|}$)',
                        succeed(run, "cluster", "partitions", "--json"))[0]

    succeed(runs[1], "cluster", "rebalance", "--partitions", 2, "--replicas", 2)
    for run in runs:
        assert "node 3 has no replicas" in succeed(run, "cluster", "drain", 3)
        succeed(run, "cluster", "undrain", 3)
    until(lambda: shown(runs[0]) == shown(runs[1]), "both programs print the same map")


def actions():
    """The same actions give the same output on every path."""
    with Cluster(SKEIN, 3, "--groups", "2", keyed=True) as cluster:
        token = cluster.api(1, "POST", "access/tokens", {"name": "t", "role": "admin"})["token"]
        runs = []
        for path in paths(cluster):
            connect = ",".join(paths(cluster, node)[path] for node in (1, 2, 3))
            runs.append(runner(SKEIN, "--connect", connect, "--token", token))
            manage(runs[-1])
            assert succeed(runs[-1], "cluster", "invite", "--learner", 7).strip()
            succeed(runs[-1], "cluster", "can-stop", 1, "--wait")
        until(lambda: len({steady(succeed(run, "cluster", "members")) for run in runs}) == 1,
              "every path prints the same members")
        partitions(runs[1:])


class Service(Cluster):
    def server(self):
        return [os.environ["SERVICE"]]


def service():
    """A service of skein/node.h has no RESP port, and the command line needs none."""
    with Service(SKEIN, 3, keyed=True) as cluster:
        token = cluster.api(1, "POST", "access/tokens", {"name": "t", "role": "admin"})["token"]
        runs = [runner(SKEIN, "--connect", ",".join(paths(cluster, node)[path] for node in (1, 2, 3)),
                       "--token", token) for path in ("http", "quic")]
        for run in runs:
            manage(run)
            succeed(run, "cluster", "can-stop", 1, "--wait")
        partitions(runs)
        for run in runs:
            succeed(run, "snapshot", "save", cluster.dir / "backup")
            cluster.run("snapshot", "verify", cluster.dir / "backup")
            for command in (["top"], ["events", "--no-follow"], ["metrics"], ["api", "get-config"]):
                assert succeed(run, *command)
        first = json.loads(succeed(runs[0], "cluster", "partitions", "--json"))["partitions"][0]
        assert "settled with" in succeed(runs[1], "cluster", "split", first["id"])


for case in sys.argv[2:]:
    {"rows": rows, "replies": replies, "actions": actions, "service": service}[case]()
