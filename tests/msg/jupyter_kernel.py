# SPDX-License-Identifier: Apache-2.0
"""A small Jupyter kernel on Skein's sockets: python jupyter_kernel.py CONNECTION_FILE."""

import contextlib
import hmac
import io
import json
import sys
import threading
import uuid
from datetime import datetime, timezone
from pathlib import Path

import skein

DELIMITER = b"<IDS|MSG>"


class Kernel:
    def __init__(self, config, stack):
        self.key, self.session, self.count = config["key"].encode(), uuid.uuid4().hex, 0
        self.names = {"input": self.ask}
        self.route = self.parent = None

        def listen(port, pattern, **options):
            socket = stack.enter_context(skein.Socket(pattern, **options))
            socket.listen(f"tcp://{config['ip']}:{config[port + '_port']}")
            return socket

        self.shell, self.control, self.stdin = (
            listen(port, "router", raw=True) for port in ("shell", "control", "stdin")
        )
        self.iopub, self.heartbeat = listen("iopub", "pub"), listen("hb", "rep")

    def sign(self, frames):
        return hmac.new(self.key, b"".join(frames), "sha256").hexdigest().encode()

    def recv(self, socket):
        frames = socket.recv_multipart()
        at = frames.index(DELIMITER)
        signed = frames[at + 2 : at + 6]
        assert hmac.compare_digest(frames[at + 1], self.sign(signed))
        return frames[:at], json.loads(signed[0]), json.loads(signed[3])

    def send(self, socket, route, kind, **content):
        header = {
            "msg_id": uuid.uuid4().hex,
            "session": self.session,
            "username": "kernel",
            "date": datetime.now(timezone.utc).isoformat(),
            "msg_type": kind,
            "version": "5.3",
        }
        signed = [json.dumps(part).encode() for part in (header, self.parent, {}, content)]
        socket.send_multipart([*route, DELIMITER, self.sign(signed), *signed])

    def publish(self, kind, **content):
        self.send(self.iopub, [kind], kind, **content)

    def ask(self, prompt):
        # The client's shell and stdin sockets have the same routing id.
        self.stdin.wait_routing_id(self.route[0])
        self.send(self.stdin, self.route, "input_request", prompt=prompt, password=False)
        return self.recv(self.stdin)[2]["value"]

    def execute(self, code):
        self.count += 1
        reply = {"status": "ok", "execution_count": self.count}
        try:
            with contextlib.redirect_stdout(io.StringIO()) as output:
                self.names["started"] = lambda: self.publish("stream", name="stdout", text="go")
                exec(compile(code, "cell", "exec"), self.names)
        except KeyboardInterrupt:
            return reply | {"status": "error", "ename": "KeyboardInterrupt"}
        for line in output.getvalue().splitlines(keepends=True):
            self.publish("stream", name="stdout", text=line)
        return reply

    def answer(self, socket):
        self.route, self.parent, content = self.recv(socket)
        kind = self.parent["msg_type"].removesuffix("_request")
        self.publish("status", execution_state="busy")
        reply = {"status": "ok"}
        if kind == "kernel_info":
            reply |= {"protocol_version": "5.3", "implementation": "skein"}
        elif kind == "execute":
            reply = self.execute(content["code"])
        self.send(socket, self.route, kind + "_reply", **reply)
        self.publish("status", execution_state="idle")
        return kind != "shutdown"

    def echo(self):
        with contextlib.suppress(skein.Closed):
            for ping in self.heartbeat:
                self.heartbeat.reply(ping, ping.body)

    def run(self):
        threading.Thread(target=self.echo, daemon=True).start()
        poller = skein.Poller()
        poller.register(self.control)
        poller.register(self.shell)
        while True:
            with contextlib.suppress(KeyboardInterrupt):  # an idle kernel ignores an interrupt
                if not all(self.answer(socket) for socket, _ in poller.poll()):
                    return


if __name__ == "__main__":
    with contextlib.ExitStack() as sockets:
        Kernel(json.loads(Path(sys.argv[1]).read_text()), sockets).run()
