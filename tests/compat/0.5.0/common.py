# SPDX-License-Identifier: Apache-2.0
"""What the scripts of this folder share."""
import datetime
import os
import subprocess
import time
from nodes import ENV, PORT, SKEIN

DATA = os.path.join(os.path.dirname(os.path.abspath(__file__)), "data")
BIN = os.path.dirname(os.path.abspath(SKEIN))
NODES = ",".join(f"127.0.0.1:{PORT + n}" for n in (1, 2, 3))
WINDOW = ["--history-ms", str(366 * 86_400_000)]


def run(*args, env=ENV, stdout=subprocess.PIPE):
    done = subprocess.run(args, env=env, stdout=stdout, stderr=subprocess.PIPE, text=True, timeout=120)
    assert done.returncode == 0, f"{' '.join(args[1:3])}: {(done.stderr or done.stdout or '').strip()[-300:]}"
    return (done.stdout or "").strip()


def unpack(name, root):
    """The files get the present time, because history expires by their age."""
    run("tar", "--touch", "-xJf", f"{DATA}/{name}.tar.xz", "-C", root)


def moment():
    """A time well between the writes before and after the call."""
    time.sleep(1)
    now = datetime.datetime.now(datetime.timezone.utc)
    time.sleep(1)
    return f"{now:%Y-%m-%d %H:%M:%S.%f}"[:-3] + " UTC"


def backup_script(root, *words, to=os.devnull, connect=NODES):
    """Runs `skein backup`. The remote is ROOT/bucket, without encryption."""
    env = {k: v for k, v in ENV.items() if not k.startswith(("RCLONE_", "BACKUP_", "KEEP_"))}
    env |= {"PATH": f"{BIN}:{ENV['PATH']}", "SKEIN_CONNECT": connect, "BACKUP_TO": f"kept:{root}/bucket", "KEEP_DAYS": "9999",
            "RCLONE_CONFIG": os.devnull, "RCLONE_CONFIG_KEPT_TYPE": "local", "TMPDIR": root}
    os.makedirs(f"{root}/bucket", exist_ok=True)
    with open(to, "wb") as out:
        run(SKEIN, "backup", *words, env=env, stdout=out)
