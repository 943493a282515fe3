# SPDX-License-Identifier: Apache-2.0
"""A test's processes, with their folder, ports and logs."""
import os
import pathlib
import re
import shutil
import signal
import subprocess
import sys
import tempfile
import threading

from .disk import use_roomy_disk
from .ports import reserve_ports
from .waiting import PATIENCE, until

# The variables that a test adds where it builds the environment of a node from nothing.
ROOMY_DISK = use_roomy_disk()
LOG_LINES_SHOWN = 30
CRASHES = {-signal.SIGABRT, -signal.SIGBUS, -signal.SIGFPE, -signal.SIGILL, -signal.SIGSEGV}


def environment_with(*additions):
    """A later preloaded library comes before the earlier ones. None removes a variable."""
    # These variables are flags. None of the caller's may reach a node, least of all an OTLP endpoint.
    variables = {name: value for name, value in os.environ.items() if not name.startswith(("SKEIN_", "OTEL_"))}
    variables |= ROOMY_DISK
    for more in filter(None, additions):
        earlier = variables["LD_PRELOAD"]
        variables |= more
        if earlier and more.get("LD_PRELOAD"):
            variables["LD_PRELOAD"] = f"{more['LD_PRELOAD']}:{earlier}"
    return {name: str(value) for name, value in variables.items() if value is not None}


ENVIRONMENT = environment_with()


def run(*command, status=0, stdin="", env=None, cwd=None, seconds=2 * PATIENCE):
    """Runs a program, which must end with `status` unless that is None. `.output` joins both outputs."""
    done = subprocess.run(list(map(str, command)), capture_output=True, input=stdin, encoding="utf-8",
                          errors="replace", timeout=seconds, env=environment_with(env), cwd=cwd, check=False)
    done.output = done.stdout + done.stderr
    assert status in (None, done.returncode), f"{' '.join(done.args)} ended with {done.returncode}:\n{done.output}"
    return done


def replace_file(path, text, mode=0o644):
    """Writes a file in one step, so that a running process never finds it empty or half written."""
    with tempfile.NamedTemporaryFile("wb", dir=pathlib.Path(path).parent, delete=False) as draft:
        draft.write(text.encode())
    os.chmod(draft.name, mode)
    os.replace(draft.name, path)


class Sandbox:
    """The folder `dir`, 250 ports from `base`, and `processes` by name, for the length of a `with`.

    A failure prints the end of each log. With KEEP_FAILED=1 it also keeps the folder.
    """

    def __init__(self, parent=None):
        self.base, self.lock = reserve_ports()
        self.dir = pathlib.Path(tempfile.mkdtemp(prefix="skein-test-", dir=parent))
        self.processes = {}

    def __enter__(self):
        # Meson ends a test that hangs with SIGTERM. The traceback shows where it hung.
        if threading.current_thread() is threading.main_thread():
            signal.signal(signal.SIGTERM, signal.default_int_handler)
        try:
            self.set_up()
        except BaseException:
            self.close(failed=True)
            raise
        return self

    def __exit__(self, failure=None, *_):
        failed = True
        try:
            if not failure:
                self.check_crashes(*self.processes)
                self.tear_down()
                failed = False
        finally:
            self.close(failed)

    def set_up(self):
        """For a subclass: starts what the test begins with."""

    def tear_down(self):
        """For a subclass: the last checks of a test that has passed so far."""

    def check_crashes(self, *names):
        """A test that expects a crash has seen it, with poll() or wait()."""
        for name in names:
            if (process := self.processes.get(name)) and process.returncode is None:
                assert process.poll() not in CRASHES, f"process {name} has crashed with {process.returncode}"

    def close(self, failed=False):
        for process in self.processes.values():
            process.kill()
        while self.processes:
            self.processes.popitem()[1].wait()
        if failed:
            for log in sorted(filter(pathlib.Path.is_file, self.dir.glob("*.log"))):
                print(f"---- {log.name}", self.log_end(log.stem), sep="\n", file=sys.stderr)
        os.close(self.lock)
        if failed and os.environ.get("KEEP_FAILED"):
            print(f"kept {self.dir}", file=sys.stderr)
        else:
            shutil.rmtree(self.dir, ignore_errors=failed)

    def secret_file(self):
        """The file for --secret-file. Nodes that are starting may be reading it, so it is written once."""
        path = self.dir / "secret"
        if not path.exists():
            replace_file(path, os.urandom(32).hex(), 0o600)
        return path

    def environment(self, more):
        return environment_with(more)

    def spawn(self, name, command, env=None, **options):
        """Starts a process whose outputs are appended to NAME.log. `options` are Popen's."""
        self.check_crashes(name)
        assert name not in self.processes or self.processes[name].poll() is not None, f"{name} is still running"
        with open(self.dir / f"{name}.log", "ab") as log:
            options = {"stdin": subprocess.DEVNULL, "stdout": log, "stderr": log} | options
            self.processes[name] = subprocess.Popen(list(map(str, command)), env=self.environment(env), **options)
        return self.processes[name]

    def kill(self, name, how=signal.SIGKILL):
        """Returns the exit status."""
        self.check_crashes(name)
        self.processes[name].send_signal(how)
        return self.await_exit(name, None)

    def stop(self, *names):
        """The processes must end well on SIGTERM. All get it at once, or a leader would wait for a successor."""
        for name in names:
            self.processes[name].terminate()
        for name in names:
            self.await_exit(name)

    def await_exit(self, name, status=0):
        """The process must end by itself, with `status` unless that is None."""
        actual = self.processes[name].wait(PATIENCE)
        del self.processes[name]
        assert status in (None, actual), f"process {name} ended with {actual} instead of {status}"
        return actual

    def last_words(self, name, status=1):
        """The last line that a process logs before it ends by itself."""
        self.await_exit(name, status)
        return self.log(name).splitlines()[-1]

    def while_running(self, name, condition, what, **options):
        """As until(), but fails at once if the process ends."""
        def look():
            status = self.processes[name].poll()
            assert status is None, f"process {name} ended with {status} before {what}:\n{self.log_end(name)}"
            return condition()
        return until(look, what, **options)

    def log(self, name):
        return (self.dir / f"{name}.log").read_text(errors="replace")

    def log_end(self, name):
        return "\n".join(line[:1000] for line in self.log(name).splitlines()[-LOG_LINES_SHOWN:])

    def logged(self, name, pattern):
        """Waits for the pattern in the log, and returns the match."""
        def look():
            has_ended = name not in self.processes or self.processes[name].poll() is not None
            match = re.search(pattern, self.log(name))
            assert match or not has_ended, f"process {name} ended without logging {pattern}"
            return match
        return until(look, f"process {name} logs {pattern}")

    def memory_mib(self, name, field="VmRSS"):
        status = pathlib.Path(f"/proc/{self.processes[name].pid}/status").read_text()
        return int(re.search(field + r":\s*(\d+)", status)[1]) / 1024
