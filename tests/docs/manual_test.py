#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Goal: the manual's programs compile, and its transcripts are what a reader sees.

    manual_test.py BUILD [PAGE...]

Each page runs in one shell, with a folder, a network and process ids of its own, against an
installation of BUILD. A listing whose first line is a comment with a file name is saved. In a
"console" block, "$ " begins a command, and "..." stands for any output. A line
<!-- test: WORD, ... --> before the block changes that:

    cluster      "make run" is started first, and has a leader
    background   the command keeps running, as in another terminal
    repeat       a command is repeated until its output is right
    varies       numbers, ids and who leads may differ
    fails        the last command exits with an error
"""
import os
import pathlib
import re
import shutil
import subprocess
import sys
import tempfile
import time

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1]))
from harness import ROOMY_DISK

TOP = pathlib.Path(__file__).resolve().parents[2]
UNSHARE = ["unshare", "--user", "--map-root-user", "--net", "--pid", "--fork", "--kill-child"]
BLOCK = re.compile(r"(?:^<!-- test: ([^\n]*) -->\n+)?^```(\w*)\n(.*?)^```$", re.M | re.S)
STEP = re.compile(r"^\$ ((?:.*\\\n)*.*)\n((?:(?!\$ ).*\n)*)", re.M)
# make skips the build, and redis-cli prints as it does on a terminal.
PRELUDE = """
make() { command make --silent -f "$TOP/Makefile" --old-file build --old-file program "$@"; }
redis-cli() { command redis-cli --no-raw "$@"; }
cc() { command cc -Wall -Werror "$@"; }
ip link set lo up
"""


def matches(expected, output, varies):
    def normal(text):
        if varies:
            text = re.sub(r"\b[0-9a-f]{8,}\b|\d+(\.\d+)?", "0", text)
            text = re.sub(r"\b(leader|follower|yes|no)\b", "ROLE", text)
        return " ".join(text.split())

    parts = [re.escape(normal(part)) for part in expected.split("...")]
    return re.fullmatch(".*".join(parts), normal(output))


class Shell:
    def __init__(self, folder, environment):
        self.output = folder / ".output"
        self.process = subprocess.Popen([*UNSHARE, "bash"], cwd=folder, env=environment, text=True,
                                        stdin=subprocess.PIPE, stdout=subprocess.PIPE)
        self.expect(PRELUDE, "")

    def run(self, command):
        # A new file, because a background job may still write to the last one. The shell does not
        # announce the end of a job that it has disowned.
        self.output.unlink(missing_ok=True)
        print(f"{{ {command}\n}} </dev/null >'{self.output}' 2>&1; echo $?; disown -a",
              file=self.process.stdin, flush=True)
        return int(self.process.stdout.readline()), self.output.read_text()

    def expect(self, command, expected, words=()):
        deadline = time.monotonic() + 60
        while True:
            status, output = self.run(command)
            if bool(status) == ("fails" in words) and matches(expected, output, "varies" in words):
                return
            assert "repeat" in words and time.monotonic() < deadline, (
                f"$ {command}\nexited with {status} and printed:\n{output}\nThe page has:\n{expected}")
            time.sleep(0.3)


def follow(text, folder, shell):
    for comment, language, body in BLOCK.findall(text):
        words = set(comment.split(", "))
        if name := re.match(r"(?:/\*|#) (\w+\.\w+)(?: \*/)?\n", body):
            (folder / name[1]).write_text(body)
        if "cluster" in words:
            shell.run("make run &")
            shell.expect("skein status", "... health: ok ...", ["repeat"])
        steps = STEP.findall(body) if language == "console" else []
        for number, (command, expected) in enumerate(steps, 1):
            # The one path that a reader's installation and the test's do not share.
            command = command.replace("/usr/local/", "$PREFIX/")
            if "background" in words:
                shell.run(command + " &")
            else:
                shell.expect(command, expected, words if number == len(steps) else words - {"fails"})


def install(build, root):
    subprocess.run(["meson", "install", "-C", build, "--no-rebuild", "--quiet", "--destdir", root],
                   check=True)
    prefix = next(root.rglob("bin/skein")).parents[1]
    for file in root.rglob("*.pc"):
        file.write_text(re.sub(r"^prefix=.*", f"prefix={prefix}", file.read_text(), flags=re.M))
    packages = next(root.rglob("skein.pc")).parent
    return {"PATH": f"{prefix}/bin:{os.environ['PATH']}", "PREFIX": prefix, "TOP": TOP,
            "PKG_CONFIG_PATH": packages, "LD_LIBRARY_PATH": packages.parent,
            "PYTHONPATH": TOP / "bindings/python", "PYTHONDONTWRITEBYTECODE": "1",
            "SKEIN_SEGMENT_BYTES": "1M", **ROOMY_DISK}


def main(build, *names):
    if not shutil.which("ip") or subprocess.run([*UNSHARE, "true"], check=False).returncode:
        return 77
    failed = False
    with tempfile.TemporaryDirectory() as scratch:
        environment = install(build, pathlib.Path(scratch, "root"))
        for page in [TOP / name for name in names] or [TOP / "README.md", *TOP.glob("docs/**/*.md")]:
            if "```console" not in page.read_text():
                continue
            folder = pathlib.Path(tempfile.mkdtemp(dir=scratch))
            (folder / "build").symlink_to(environment["PREFIX"] / "bin")
            shell = Shell(folder, environment)
            try:
                follow(page.read_text(), folder, shell)
                print(f"ok {page.relative_to(TOP)}", flush=True)
            except AssertionError as error:
                print(f"FAILED {page.relative_to(TOP)}: {error}", flush=True)
                failed = True
            finally:
                shell.process.communicate()  # the shell's end takes all its processes along
            shutil.rmtree(folder)
    return int(failed)


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
