# SPDX-License-Identifier: Apache-2.0
"""Goal: the real jupyter_client starts, uses, interrupts, restarts and stops a kernel whose five
sockets are Skein's. SKEIN_LIBRARY names the library."""

import json
import os
import signal
import sys
import tempfile
from pathlib import Path

HERE = Path(__file__).resolve().parent
sys.path.insert(0, str(Path(__file__).resolve().parents[1]))

from harness.peer_tools import require_module

require_module("jupyter_client", "jupyter-client==8.10.0")

import zmq
from jupyter_client import KernelManager
from jupyter_client.kernelspec import KernelSpecManager

WAIT = 60


def execute(client, code, on_output=lambda: None, **options):
    output = []

    def collect(message):
        if message["msg_type"] == "stream":
            output.append(message["content"]["text"])
            on_output()

    reply = client.execute_interactive(code, timeout=WAIT, output_hook=collect, **options)
    return reply["content"], "".join(output)


def use(manager, client):
    client.wait_for_ready(WAIT)
    assert client.kernel_info(reply=True, timeout=WAIT)["content"]["implementation"] == "skein"
    reply, output = execute(client, "for i in range(500): print(i)")
    assert (reply["execution_count"], output.split()) == (1, [str(i) for i in range(500)]), reply
    assert len(execute(client, "print('x' * 5_000_000)")[1]) == 5_000_001
    answer = {"allow_stdin": True, "stdin_hook": lambda request: client.input("Ada")}
    assert execute(client, "print(input('who?'))", **answer)[1] == "Ada\n"
    reply, _ = execute(client, "import time; started(); time.sleep(600)", manager.interrupt_kernel)
    assert reply["ename"] == "KeyboardInterrupt", reply
    with manager.connect_hb() as heartbeat:
        heartbeat.setsockopt(zmq.RCVTIMEO, WAIT * 1000)
        heartbeat.send(b"ping")
        assert heartbeat.recv() == b"ping"


def main(folder):
    # In a shell's background job the signal is ignored, and the kernel would inherit that.
    signal.signal(signal.SIGINT, signal.default_int_handler)
    (folder / "skein").mkdir()
    spec = {
        "argv": [sys.executable, "-B", str(HERE / "jupyter_kernel.py"), "{connection_file}"],
        "env": {"PYTHONPATH": str(HERE.parents[1] / "bindings/python")},
        "display_name": "Skein",
        "language": "python",
    }
    (folder / "skein/kernel.json").write_text(json.dumps(spec))
    os.environ["JUPYTER_RUNTIME_DIR"] = os.environ["JUPYTER_DATA_DIR"] = str(folder)
    manager = KernelManager(
        kernel_name="skein",
        kernel_spec_manager=KernelSpecManager(kernel_dirs=[str(folder)]),
        shutdown_wait_time=WAIT,
    )
    manager.start_kernel()
    client = manager.client()
    try:
        client.start_channels()
        use(manager, client)
        manager.restart_kernel()  # the client's sockets reconnect by themselves
        use(manager, client)
        assert client.shutdown(reply=True, timeout=WAIT)["content"]["status"] == "ok"
        assert (status := manager.provisioner.process.wait(WAIT)) == 0, status
    finally:
        client.stop_channels()
        manager.shutdown_kernel(now=True)
    print("the kernel answered on all five sockets, before and after a restart")


with tempfile.TemporaryDirectory() as name:
    main(Path(name))
