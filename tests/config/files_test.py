#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Goal: skein config and skein serve --config treat the three formats alike, and refuse abuse.

  files_test.py SKEIN
"""
import json
import os
import pathlib
import signal
import subprocess
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1]))
from harness import ENVIRONMENT, Client, Sandbox, free_port, run_cases, until

SKEIN = os.path.abspath(sys.argv[1])
FILES = {
    "toml": 'node = 1\npeers = ["1=127.0.0.1:PORT"]\ndata = "DATA"\nlisten = "127.0.0.1:0"\n'
            'requirepass = "sesame"\nsegment-bytes = "1MB"\ntick-ms = 10\n[clients]\nmax = 77\n',
    "yaml": "\ufeff# saved on Windows\r\nnode: '1'\r\npeers:\r\n  1: 127.0.0.1:PORT\r\ndata: DATA\r\n"
            "listen: 127.0.0.1:0\r\nrequirepass: sesame\r\nsegment_bytes: 1MB\r\ntick-ms: 10\r\n"
            "clients-max: 77\r\n",
    "json": '{"node": 1, "peers": "1=127.0.0.1:PORT", "data": "DATA", "listen": "127.0.0.1:0",\n'
            '"requirepass": "sesame", "segment-bytes": "1MB", "tick-ms": "10", "clients-max": 77}',
}


def config(*arguments, status=0, text=None):
    result = subprocess.run([SKEIN, "config", *map(str, arguments)], capture_output=True, text=True,
                            input=text, env=ENVIRONMENT, timeout=60)
    assert result.returncode == status, (arguments, result.returncode, result.stderr)
    return result.stdout if status == 0 else result.stderr


def write(folder, extension, port):
    path = folder / f"node.{extension}"
    text = FILES[extension].replace("PORT", str(port)).replace("DATA", str(folder / "data"))
    path.write_bytes(text.encode())
    return path


def client_of(sandbox):
    return Client(int(sandbox.logged(1, r"listening.* addr=127\.0\.0\.1:(\d+)")[1]))


def test_each_format_starts_the_same_node(sandbox):
    port, shown = free_port(), []
    for count, extension in enumerate(FILES, 1):
        path = write(sandbox.dir, extension, port)
        assert "is valid" in config("check", path)
        assert "sesame" not in config("show", path)
        entries = json.loads(config("show", path, "--json"))
        shown.append({k: (v["value"], v["source"]) for k, v in entries.items() if k != "config"})
        (sandbox.dir / "1.log").unlink(missing_ok=True)
        sandbox.spawn(1, [SKEIN, "serve", "--config", path])
        client = client_of(sandbox)
        assert client("GET", "starts").startswith("NOAUTH")
        assert client("AUTH", "sesame") == "OK"
        assert client("INCR", "starts") == count
        assert "maxclients:77\r" in client("INFO", "clients")
        sandbox.stop(1)
    assert shown[0] == shown[1] == shown[2]
    assert shown[0]["requirepass"] == ("(hidden)", "file")


def test_sighup_reloads(sandbox):
    path = write(sandbox.dir, "toml", free_port())
    node = sandbox.spawn(1, [SKEIN, "serve"], {"SKEIN_CONFIG": path})
    client = client_of(sandbox)
    client("AUTH", "sesame")
    good = path.read_text().replace("77", "88").replace("sesame", "barley")
    path.write_text("tick = 1\n" + good)
    node.send_signal(signal.SIGHUP)
    sandbox.logged(1, r"not reloaded.*node\.toml:1: tick: unknown key; did you mean tick-ms")
    assert "maxclients:77\r" in client("INFO", "clients")
    path.write_text("checkpoint-entries = 2\n" + good)
    node.send_signal(signal.SIGHUP)
    sandbox.logged(1, "reloaded.* changed=2")
    sandbox.logged(1, "needs a restart.* option=requirepass")
    assert "maxclients:88\r" in client("INFO", "clients")
    until(lambda: client("INCR", "n") and any(sandbox.dir.glob("data/*.skc")), "a checkpoint")
    assert "barley" not in sandbox.log(1)
    sandbox.stop(1)


def test_check_reports_everything(sandbox):
    path = sandbox.dir / "bad.yaml"
    path.write_text("node: 4\npeers: 1=10.0.0.1:7101\ndata: d\nlisen: x\ntick-ms: 0\n"
                    "query-bytes-max: 1K\n")
    lines = config("check", path, status=65).splitlines()
    assert sorted(line.split("bad.yaml:")[1][0] for line in lines) == list("12456"), lines
    for preset in ("development", "testing", "production", "distant"):
        assert "preset" in config("show", "--preset", preset)
    assert "No such file" in config("convert", sandbox.dir / "absent.toml", status=66)


def test_a_password_that_cannot_apply_is_refused(sandbox):
    path = sandbox.dir / "null.yaml"
    path.write_text("requirepass-file:\n")
    serve = [SKEIN, "serve", "--node=1", f"--peers=1=127.0.0.1:{free_port()}", "--listen=127.0.0.1:0",
             f"--data={sandbox.dir}/data", "--segment-bytes=1M"]
    for variables, why in [({"SKEIN_REQUIREPASS": ""}, "SKEIN_REQUIREPASS is empty"),
                           ({"SKEIN_TLS_CLIENT_CA": ""}, "SKEIN_TLS_CLIENT_CA is empty"),
                           ({"SKEIN_REQUIRE_PASS": "sesame"}, "rename it to SKEIN_REQUIREPASS,"),
                           ({"SKEIN_USER_FILE": "users"}, "rename it to SKEIN_USERS_FILE,"),
                           ({"SKEIN_CONFIG": str(path)}, "requirepass-file: has no value")]:
        result = subprocess.run(serve, capture_output=True, text=True, env=ENVIRONMENT | variables, timeout=60)
        assert result.returncode == 64 and why in result.stderr, (variables, result)
    path.write_text("sesame")
    path.chmod(0o644)
    sandbox.spawn(1, [*serve, f"--requirepass-file={path}"])
    sandbox.logged(1, "everybody can read a password or a key.* option=requirepass-file")
    assert client_of(sandbox)("AUTH", "sesame") == "OK"
    sandbox.stop(1)


def test_the_password_of_the_tools_opens_and_stops_no_node(sandbox):
    serve = [SKEIN, "serve", "--node=1", f"--peers=1=127.0.0.1:{free_port()}", f"--data={sandbox.dir}/data",
             "--segment-bytes=1M"]
    variables = {"SKEIN_PASSWORD": "sesame", "SKEIN_PASSWORD_FILE": "password"}
    result = subprocess.run([*serve, "--listen=0.0.0.0:0", "--allow-plaintext"], capture_output=True, text=True,
                            env=ENVIRONMENT | variables, timeout=60)
    assert result.returncode == 64 and "give --requirepass-file" in result.stderr, result
    sandbox.spawn(1, ["env", *map("=".join, variables.items()), *serve, "--listen=127.0.0.1:0"])
    sandbox.logged(1, "SKEIN_PASSWORD_FILE is for the client tools.* SKEIN_REQUIREPASS_FILE")
    assert client_of(sandbox)("PING") == "PONG"
    sandbox.stop(1)


def test_conversion_round_trips(sandbox):
    data = {"a b": [1, -2.5e-7, True, "x\n\"\x7f\x85é😀", [], {}, [[1], {"no": "007"}]], "t": {"u": {"v": ""}}}
    for to in FILES:
        text = config("convert", "-", "--to", to, text=json.dumps(data))
        assert json.loads(config("convert", "-", "--from", to, text=text)) == data, text


def test_abuse_is_refused(sandbox):
    bomb = "a0: &a0 [x]\n" + "".join(f"a{i + 1}: &a{i + 1} [{f'*a{i},' * 9}]\n" for i in range(30))
    cases = [("yaml", bomb, "too many values"),
             ("yaml", f"a: &a {'x' * 100000}\nb: [{'*a,' * 1000}]", "aliases expand"),
             ("yaml", "- " * 100000, "nested"),
             ("yaml", "[" * 2000000, "nested"),
             ("yaml", "{a: " * 5000, "nested"),
             ("yaml", "".join(f"%TAG !a{i}! x\n" for i in range(100000)), "directives"),
             ("json", "[" * 2000000, "nested"),
             ("toml", "a = " + "[" * 2000000, "nested"),
             ("toml", "a = " + "{a=" * 500000, "nested"),
             ("toml", "a." * 1000000 + "a = 1", "nested"),
             *[(extension, " " * (4 << 20) + "{}", "too large") for extension in FILES]]
    for extension, text, cause in cases:
        path = sandbox.dir / f"abuse.{extension}"
        path.write_text(text)
        assert cause in config("convert", path, status=65), (extension, text[:20])


def test_bash_completes(sandbox):
    for line, expected in [("skein con", "config"), ("skein serve --tick", "--tick-ms"),
                           ("skein cluster ste", "stepdown"), ("skein config conv", "convert"),
                           ("skein key n", "new"),
                           ("skein serve --preset pro", "production")]:
        script = (f'eval "$("$0" completion bash)"; COMP_WORDS=({line}); '
                  f'COMP_CWORD={line.count(" ")}; _skein; echo "${{COMPREPLY[*]}}"')
        output = subprocess.check_output(["bash", "-c", script, SKEIN], text=True, env=ENVIRONMENT)
        assert expected in output.split(), (line, output)


run_cases([case for name, case in globals().items() if name.startswith("test_")], sys.argv[2:], Sandbox)
