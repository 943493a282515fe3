# SPDX-License-Identifier: Apache-2.0
"""skein backup with a key and a place of its own, which is a folder or a bucket on loopback."""
import contextlib
import datetime
import os
import pathlib
import socket
import subprocess
import sys

from harness import ENVIRONMENT, PATIENCE, until

TOP = pathlib.Path(__file__).resolve().parents[3]


@contextlib.contextmanager
def serve_s3(folder, port, *flags):
    """Debian's rclone is the client, but is too old to serve S3."""
    found = subprocess.run([TOP / "tools/conda-env", "rclone=1.73.3"], stdout=subprocess.PIPE, text=True, check=False)
    if found.returncode:
        sys.exit(found.returncode)
    with subprocess.Popen([f"{found.stdout.strip()}/rclone", "serve", "s3", folder, "--addr", f"127.0.0.1:{port}",
                           "--auth-key", "user,secret", *flags], env={"HOME": folder.parent},
                          stderr=subprocess.DEVNULL) as server:
        try:
            until(lambda: socket.create_connection(("127.0.0.1", port)).close() is None, "S3 is served")
            yield server
        finally:
            server.kill()


@contextlib.contextmanager
def object_store(store):
    """Serves the folder of a Place as a bucket. Yields the variables that lead there, and the server."""
    port = store.base + 50
    (store.dir / "s3/place").mkdir(parents=True)
    (store.dir / "place").symlink_to("s3/place")
    remote = {"TYPE": "s3", "PROVIDER": "Other", "ENDPOINT": f"http://127.0.0.1:{port}", "REGION": "test",
              "ACCESS_KEY_ID": "user", "SECRET_ACCESS_KEY": "secret"}
    with serve_s3(store.dir / "s3", port) as server:
        yield {"BACKUP_TO": "far:place", **{f"RCLONE_CONFIG_FAR_{name}": text for name, text in remote.items()}}, server


class Place:
    def __init__(self, store, **variables):
        self.store, self.folder, self.temporary = store, store.dir / "place", store.dir / "tmp"
        self.command = [os.path.abspath(store.skein), "backup"]
        self.folder.mkdir(exist_ok=True)
        self.temporary.mkdir(exist_ok=True)
        key = store.dir / "backup.key"
        subprocess.run(["age-keygen", "-o", key], check=True, capture_output=True)
        self.variables = {
            "PATH": f"{os.path.dirname(os.path.abspath(store.skein))}:{ENVIRONMENT['PATH']}", "HOME": store.dir,
            "TMPDIR": self.temporary, "SKEIN_CONNECT": store.address(), "BACKUP_TO": self.folder,
            "BACKUP_IDENTITY": key, "BACKUP_RECIPIENTS": subprocess.check_output(["age-keygen", "-y", key]), **variables}

    def run(self, *words, status=0, says="", **variables):
        done = subprocess.run([*self.command, *words], env=self.variables | variables, capture_output=True, check=False,
                              timeout=200)
        assert done.returncode == status and says in done.stderr.decode(), (words, done.returncode, done.stderr.decode())
        return done.stdout

    def refuses(self, moment, status, says, *options):
        assert not self.run("fetch", "--at", moment, *options, status=status, says=says)

    def pieces(self):
        return sorted(self.folder.glob("history/*/0*"))

    def await_time(self, moment):
        """Until the shipper has stored that time, given as @SECONDS."""
        stamp = f"{datetime.datetime.fromtimestamp(float(moment[1:]), datetime.timezone.utc):%Y-%m-%dT%H%M%S.%f}"
        until(lambda: any(cursor.read_text(errors="replace").partition("Z_")[2][:21] > stamp
                          for cursor in self.folder.glob("history/*/cursor")), f"{moment} is shipped")

    @contextlib.contextmanager
    def shipping(self):
        with open(self.store.dir / "ship.log", "ab") as log, subprocess.Popen(
                [*self.command, "ship"], env=self.variables, stderr=log) as shipper:
            try:
                until(lambda: "timeline" in self.store.log("ship"), "shipping has begun")
                yield
            except BaseException:
                print(self.store.log("ship"), file=sys.stderr)
                raise
            finally:
                shipper.terminate()
            assert shipper.wait(PATIENCE) == 143 and not list(self.temporary.iterdir())
