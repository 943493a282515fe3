#!/usr/bin/python3
# SPDX-License-Identifier: Apache-2.0
"""Goal: examples/drop works behind nginx, configured as in the tutorial, which sends different users'
requests over one connection. Its status says who failed, and clients' text stays text.

    drop_test.py DROP sqlite|postgres|browser [DIRECTORY FOR SCREENSHOTS]
"""
import asyncio
import contextlib
import http.server
import json
import os
import pathlib
import re
import shutil
import signal
import sqlite3
import sys
import threading
from urllib.parse import quote, unquote

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1]))
from harness import PATIENCE, Sandbox, basic, need, run, skip, until
from harness.peer_tools import ADMIN_PACKAGES, require_module
from harness.web import request

TOP = pathlib.Path(__file__).resolve().parents[2]
PROGRAM, KIND = os.path.abspath(sys.argv[1]), sys.argv[2]
ANN, BOB = basic("ann", "one"), basic("bob", "two")
ODD_NAME = '<img src=x onerror="alert(1)"> it\'s Grüße.html'
TRACE = "4bf92f3577b34da6a3ce929d0e0e4736"

os.environ["PATH"] += ":/usr/sbin"
need("nginx")
if KIND == "browser":
    need("chromium")
    require_module("playwright", *ADMIN_PACKAGES)
    from playwright.sync_api import expect, sync_playwright
else:
    try:
        import websockets
    except ImportError:
        skip("python3-websockets is not installed")
if KIND == "postgres" and run(TOP / "tests/db/server", "postgres", status=None).returncode:
    skip("PostgreSQL is not installed")


class Receiver(http.server.BaseHTTPRequestHandler):
    """The webhook and the collector."""

    def do_POST(self):
        body = self.rfile.read(int(self.headers["Content-Length"]))
        self.server.posts.append((self.path, self.headers, body))
        self.send_response(500 if b"unwelcome" in body else 200)
        self.send_header("Content-Length", "0")
        self.end_headers()

    def log_message(self, *_):
        pass


class Site(Sandbox):
    def set_up(self):
        self.receiver = http.server.ThreadingHTTPServer(("127.0.0.1", 0), Receiver)
        self.receiver.posts = []
        threading.Thread(target=self.receiver.serve_forever, daemon=True).start()
        self.database = f"sqlite:{self.dir}/drop.db"
        if KIND == "postgres":
            self.database = f"postgresql://app:p%40ss%2Fword@127.0.0.1:{self.base + 2}/app"
            self.dir.chmod(0o755)
            (self.dir / "pg").mkdir()
            self.start_postgres()
        block = re.search(r"```nginx\n(.*?)```", (TOP / "docs/tutorials/web.md").read_text(), re.S)[1]
        block = block.replace(":8080", f":{self.base + 1}").replace(":8000", f":{self.base}")
        folders = "".join(f"{use}_temp_path {self.dir}/nginx;"
                          for use in ("client_body", "proxy", "fastcgi", "uwsgi", "scgi"))
        (self.dir / "nginx.conf").write_text(
            f"daemon off; master_process off; pid {self.dir}/nginx.pid; error_log stderr; events {{}}\n"
            f"http {{ access_log off; {folders}\n{block}}}")
        self.spawn("nginx", ["nginx", "-e", "stderr", "-c", self.dir / "nginx.conf"])
        self.start_drop()

    def close(self, failed=False):
        if "postgres" in self.processes:
            self.kill("postgres", signal.SIGQUIT)
        super().close(failed)

    def start_postgres(self):
        self.spawn("postgres", [TOP / "tests/db/server", "postgres", self.dir / "pg", self.base + 2])
        self.while_running("postgres", lambda: not run("pg_isready", "-d", self.database, status=None).returncode,
                           "the database is up", pause_max=0.5)

    def start_drop(self):
        outside = f"http://127.0.0.1:{self.receiver.server_port}"
        (self.dir / "drop.toml").write_text(
            f'users = ["ann:one", "bob:two"]\nwebhook = "{outside}/hook"\nfolder = "{self.dir}/files"\n'
            '[log]\nformat = "json"\n')
        self.spawn("drop", [PROGRAM, "--config", self.dir / "drop.toml", "--shards=2",
                            f"--listen=127.0.0.1:{self.base + 1}"],
                   {"DROP_DATABASE": self.database, "OTEL_EXPORTER_OTLP_ENDPOINT": outside,
                    "OTEL_BSP_SCHEDULE_DELAY": 50}, cwd=TOP / "examples/drop")
        self.await_readiness(200)

    def await_readiness(self, status):
        self.while_running("drop", lambda: self.get("/readyz", {}).status == status, f"/readyz gives {status}")

    def get(self, path, headers=ANN):
        return request("127.0.0.1", self.base, "GET", path, None, headers)

    def put(self, name, data=b"data", headers=ANN):
        return request("127.0.0.1", self.base, "PUT", f"/files?name={quote(name)}", data, headers)

    def sql(self, statement):
        if KIND == "postgres":
            run("psql", "-X", "-c", statement, self.database)
        else:
            with contextlib.closing(sqlite3.connect(self.dir / "drop.db", PATIENCE)) as db:
                db.execute(statement)

    def events(self, name):
        lines = map(json.loads, self.log("drop").split("\n")[:-1])
        return [line["fields"] for line in lines if line["event"] == name]

    def posted(self, path):
        return [post[1:] for post in self.receiver.posts if post[0] == path]


def users_share_a_connection(site):
    for user, headers in ("ann", ANN), ("bob", BOB):
        assert site.put("a.txt", headers=headers).json["owner"] == user
        assert site.get("/files", {}).status == 401
        assert site.get("/dashboard?part=metrics", basic(user, "wrong")).status == 401
    until(lambda: len(site.events("request")) == 6, "the access log is complete")
    assert len({line["peer"] for line in site.events("request")}) == 1, "nginx did not keep its connection"


def text_stays_text(site):
    for name in "", "n" * 256, b"\xff", b"\xef\xbf\xbd\xef\xbf":
        assert site.put(name).status == 400
    for name in "a\ufffd.txt", "\x01" * 255:
        assert site.put(name).json["name"] == name
    for path in "/files/0", "/files/%ff", "/files/'--", '/files/","level":"error':
        assert site.get(path).status == 404, path
        until(lambda path=path: path in [line["path"] for line in site.events("request")], "it is logged")
    for name in "../../out\r\nX-Added: 1", ODD_NAME:
        data = os.urandom(1500000)
        file = site.put(name, data).json
        assert site.get("/files").json[0] == file == {**file, "name": name, "bytes": len(data)}
        answer = site.get(f"/files/{file['id']}", BOB)
        assert answer.body == data and "X-Added" not in answer.headers
        assert answer.headers["Content-Disposition"].startswith("attachment")
    assert "Grüße.html" in unquote(answer.headers["Content-Disposition"])


def the_webhook_joins_the_trace(site):
    file = site.put("traced", headers=ANN | {"traceparent": f"00-{TRACE}-00f067aa0ba902b7-01"}).json
    headers, body = site.posted("/hook")[-1]
    assert json.loads(body) == file and TRACE in headers["traceparent"]
    until(lambda: sum(body.count(bytes.fromhex(TRACE)) for _, body in site.posted("/v1/traces")) >= 3,
          "the spans of the request, the statement and the webhook")
    assert site.put("unwelcome").status == 201 and site.events("webhook failed")
    metrics = site.get("/metrics").body
    assert all(name in metrics for name in (b"skein_db_statements_total", b"process_open_fds", b'route="/files"'))


def the_database_is_to_blame(site):
    site.sql("ALTER TABLE files RENAME TO hidden")
    assert [site.get("/files").status, site.put("lost").status] == [500, 500]
    site.logged("drop", "no such table|does not exist")
    site.sql("ALTER TABLE hidden RENAME TO files")
    if KIND == "postgres":
        site.kill("postgres", signal.SIGINT)
        site.await_readiness(503)
        assert [site.put("lost").status, site.get("/healthz", {}).status] == [503, 200]
        site.start_postgres()
        site.await_readiness(200)
    assert {file["id"] for file in site.get("/files").json} == set(os.listdir(site.dir / "files"))


async def watchers_hear_of_uploads_and_of_the_end(site):
    address = f"127.0.0.1:{site.base}"
    watchers = [await websockets.connect(f"ws://bob:two@{address}/events", origin=f"http://{address}",
                                         open_timeout=PATIENCE) for _ in range(8)]
    for watcher in watchers:
        await (await watcher.ping())
    file = site.put("news").json
    for watcher in watchers:
        assert json.loads(await watcher.recv()) == file
    site.processes["drop"].terminate()
    for watcher in watchers:
        await watcher.wait_closed()
        assert watcher.close_code == 1001
    site.await_exit("drop")
    assert site.events("stopping")
    site.start_drop()
    assert site.get("/files").json[0] == file
    site.stop("drop")


def shoot(page, name):
    for size, width in ("narrow", 375), ("wide", 1280):
        page.set_viewport_size({"width": width, "height": 800})
        assert page.evaluate("document.documentElement.scrollWidth") <= width, "it scrolls sideways"
        if sys.argv[3:]:
            page.screenshot(path=f"{sys.argv[3]}/{name}-{size}.png", full_page=True)


def the_pages_work(site, browser):
    expect.set_options(timeout=PATIENCE * 1000)
    page, errors = browser.new_page(), []
    page.on("pageerror", lambda error: errors.append(error))
    page.on("console", lambda message: errors.append(message.text))
    site.put("minutes.pdf", bytes(48213), BOB)
    page.goto(f"http://ann:one@127.0.0.1:{site.base}/")
    expect(page.get_by_role("status")).to_contain_text("New files appear")
    page.locator("input").set_input_files({"name": "a & b.txt", "mimeType": "text/plain", "buffer": b"hello"})
    expect(page.get_by_role("status")).to_contain_text("Uploaded")
    file = site.put(ODD_NAME, headers=BOB).json
    expect(page.locator("tbody a")).to_have_text([ODD_NAME, "a & b.txt", "minutes.pdf"])
    with page.expect_download() as download:
        page.get_by_role("link", name="a & b.txt").click()
    assert download.value.suggested_filename == "a & b.txt"
    shoot(page, "drop")

    page.get_by_role("link", name="Dashboard").click()
    expect(page.locator("#verdict")).to_have_text("Ready")
    expect(page.locator("#checks")).to_have_text("database")
    expect(page.locator("#routes tbody td:first-child")).to_have_text(["/files", "/files/:id"])
    logged = sum(line["path"] == "/files" for line in site.events("request"))
    expect(page.locator("#routes tbody td").nth(1)).to_have_text(str(logged))
    line = page.locator("#latency-chart path").first
    until(lambda: site.get(f"/files/{file['id']}") and line.get_attribute("d").count("L") >= 3, "a chart")
    page.get_by_label("Filter").fill("db_statements")
    expect(page.locator("#metrics tbody code")).to_have_text(["skein_db_statements_total"])
    page.get_by_label("Filter").fill("db")
    shoot(page, "dashboard")
    assert not errors, errors
    site.processes["drop"].send_signal(signal.SIGSTOP)
    expect(page.locator("#verdict")).to_have_text("No recent answer")
    expect(page.locator("#problems")).to_contain_text("what is shown is from")
    site.processes["drop"].send_signal(signal.SIGCONT)
    expect(page.locator("#verdict")).to_have_text("Ready")
    site.stop("drop")
    expect(page.locator("#verdict")).to_have_text("The service does not answer")
    site.start_drop()
    expect(page.locator("#verdict")).to_have_text("Ready")


with Site() as running:
    if KIND == "browser":
        with sync_playwright() as playwright:
            the_pages_work(running, playwright.chromium.launch(
                executable_path=shutil.which("chromium"),
                args=["--disable-gpu", "--disable-quic", "--disable-background-networking",
                      "--disable-component-update", "--disable-sync"]))
    else:
        users_share_a_connection(running)
        text_stays_text(running)
        the_webhook_joins_the_trace(running)
        the_database_is_to_blame(running)
        asyncio.run(watchers_hear_of_uploads_and_of_the_end(running))
