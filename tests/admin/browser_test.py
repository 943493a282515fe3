#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Goal: in Chromium, the dashboard follows a failover without a reload, even of the node that served
it; it shows standbys, moves, slow commands and keys; markup stays text;
nothing comes from outside; and a foreign page changes nothing.

    browser_test.py SKEIN [DIRECTORY FOR SCREENSHOTS]
"""
import http.server
import os
import pathlib
import shutil
import subprocess
import sys
import threading
import urllib.parse

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1]))
from harness import PATIENCE, Cluster, Discovered, bearer
from harness.peer_tools import ADMIN_PACKAGES, require_module

if not shutil.which("chromium"):
    sys.exit(77)
require_module("playwright", *ADMIN_PACKAGES)
from playwright.sync_api import expect, sync_playwright

MARKUP = '<img src=x onerror="alert(1)"><b>héllo</b>'
expect.set_options(timeout=PATIENCE * 1000)


def shoot(page, name):
    for size, width in ("wide", 1280), ("narrow", 375):
        page.set_viewport_size({"width": width, "height": 800})
        assert page.evaluate("document.documentElement.scrollWidth") <= width, "it scrolls sideways"
        for scheme in ("dark", "light") if sys.argv[2:] else ():
            page.emulate_media(color_scheme=scheme)
            page.screenshot(path=f"{sys.argv[2]}/{name}-{size}-{scheme}.png", full_page=True)


class ForeignSite(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        self.send_response(200)
        self.send_header("Content-Type", "text/html")
        self.end_headers()


def a_foreign_page_changes_nothing(cluster, browser):
    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), ForeignSite) as site:
        threading.Thread(target=site.serve_forever, daemon=True).start()
        page = browser.new_page()
        page.goto(f"http://127.0.0.1:{site.server_port}/")
        page.evaluate("""url => fetch(url, {method: "POST", mode: "no-cors",
                                            body: '{"type": "foreign"}'})""",
                      f"{cluster.url(1)}/api/v1/events")
        page.close()
        site.shutdown()
    assert b"\nskein_admin_denied_total 1\n" in cluster.http(1, "GET", "/metrics").body
    assert not cluster.api(1, "GET", "events?types=app.foreign")["events"]


def browse_keys(cluster, page):
    with cluster.resp(1) as resp:
        resp("MSET", *(part for i in range(150) for part in (f"session:{i}", "v")))
        resp("SET", b"blob\0\xff", bytes(range(256)) * 2000, "EX", 9000)
        resp("HSET", "user:1", "name", "Zoë", MARKUP, MARKUP, "photo", b"\x89PNG\r\n" * 900)
        resp("RPUSH", "user:1:visits", *range(120))
        resp("SADD", "user:1:tags", "new\u202e", "")
        resp("ZADD", "user:ranks", 1.5, "zoë")
        resp("XADD", "user:log", "1-1", "action", "login", "from", MARKUP)
        resp("SELECT", 3)
        resp("SET", MARKUP, MARKUP)

    def open_key(pattern, name):
        page.get_by_label("Pattern").fill(pattern)
        page.get_by_role("button", name="Search").click()
        page.get_by_role("button", name=name, exact=True).click()

    page.get_by_role("link", name="Keys").click()
    page.locator("#key-list-pager").get_by_text("Next").click()
    expect(page.locator("#key-list-page")).to_have_text("page 2")
    for name, shown in {"user:1:tags": "new\\u{202e}", "user:ranks": "1.5", "user:log": f"from = {MARKUP}",
                        "user:1:visits": "49", "user:1": MARKUP}.items():
        open_key("user:*", name)
        expect(page.locator("#value")).to_contain_text(shown)
        expect(page.locator("#keys-view :is(img, b)")).to_have_count(0)
    shoot(page, "hash")
    open_key("blob*", "blob\\x00\\xff")
    page.locator("#value-pager").get_by_text("Next").click()
    expect(page.locator("#value")).to_contain_text("00001000  00 01 02")
    shoot(page, "binary")
    page.get_by_label("Database").select_option("3")
    open_key("", MARKUP)
    expect(page.locator("#value pre")).to_have_text(MARKUP)
    expect(page.locator("#keys-view :is(img, b)")).to_have_count(0)
    page.get_by_role("link", name="Overview").click()


def standbys_moves_and_slow_commands(browser):
    cluster = Discovered(sys.argv[1], 3)
    key, certificate = cluster.dir / "tls.key", cluster.dir / "tls.crt"
    subprocess.run(["openssl", "req", "-x509", "-newkey", "ed25519", "-nodes", "-subj", "/CN=a", "-days", "21",
                    "-keyout", key, "-out", certificate], check=True, capture_output=True)
    cluster.node_flags = {1: ["--tls-listen", f"127.0.0.1:{cluster.base + 50}", "--tls-cert", certificate,
                              "--tls-key", key]}
    with cluster, cluster.resp(1) as resp:
        page = browser.new_page()
        page.goto(cluster.url(2))
        cluster.start(4)
        expect(page.locator("#standbys")).to_contain_text(cluster.gossip(4))
        expect(page.locator("#nodes .badge.warning", has_text="20 d left")).to_have_count(1)
        expect(page.locator("#nodes [data-label=Version]")).to_have_text([cluster.run("version").stdout.split()[1]] * 3)

        for i in range(20):
            resp("MSET", *(part for n in range(100) for part in (f"k{i}:{n}", "v" * 1000)))
        resp("EVAL", "for i = 1, 3e6 do end", 0)
        page.get_by_role("link", name="Slow log").click()
        expect(page.locator("#slow tr", has_text="EVAL").locator(".badge")).to_have_count(1)
        shoot(page, "slow")

        page.get_by_role("link", name="Overview").click()
        cluster.api(1, "POST", "partitions/rebalance", {"partitions": 3, "replicas": 2})
        expect(page.locator("#ranges tbody tr").nth(2)).to_be_visible()
        expect(page.locator("#map-state")).to_contain_text("settled")
        for i in range(16):  # into slot 0, so that the move takes minutes
            resp("SET", f"{{06S}}{i}", "v" * 500_000)
        cluster.api(1, "POST", "partitions/rebalance", {"bytes_per_second": 65536})
        moved = cluster.api(1, "GET", "partitions")["partitions"][0]
        [target] = {1, 2, 3} - set(moved["voters"])
        cluster.api(1, "POST", "partitions/move", {"partition": moved["id"], "from": moved["voters"][0], "to": target})
        expect(page.locator("#moves")).to_contain_text(f"node {target} waits for its copy")
        shoot(page, "moving")
        page.close()


def a_data_node_has_the_dashboard(browser):
    with Cluster(sys.argv[1], 1, "--partitions", "2", "--replicas", "1", keyed=True) as cluster:
        page = browser.new_page()
        page.goto(cluster.url(1))
        expect(page.locator("#map-state")).to_contain_text("settled")
        cluster.api(1, "POST", "partitions/attach", {"node": 2, "key": cluster.key(2),
                                                     "address": cluster.peer(2).split("@")[1]})
        cluster.start(2, "--data-node")
        cluster.await_ready(2)
        page.goto(cluster.url(2))
        expect(page.locator("#hosts [data-label=Version]")).to_have_text([cluster.run("version").stdout.split()[1]])
        shoot(page, "data-node")
        page.close()


class Service(Cluster):
    def server(self):
        return [os.environ["SERVICE"]]


def a_service_has_only_the_overview(browser):
    with Service(sys.argv[1], 1, keyed=True) as cluster:
        page = browser.new_page()
        page.goto(cluster.url(1))
        expect(page.locator("#leader")).to_have_text("node 1")
        expect(page.locator("nav a:visible")).to_have_text(["Overview"])
        shoot(page, "service")
        page.close()


with sync_playwright() as playwright:
    if "SERVICE" in os.environ:
        a_service_has_only_the_overview(playwright.chromium.launch(executable_path=shutil.which("chromium")))
    a_data_node_has_the_dashboard(playwright.chromium.launch(executable_path=shutil.which("chromium")))
    standbys_moves_and_slow_commands(playwright.chromium.launch(executable_path=shutil.which("chromium")))

with Cluster(sys.argv[1], 3, "--cluster", "<i>shop</i>", keyed=True) as cluster, sync_playwright() as playwright:
    browser = playwright.chromium.launch(executable_path=shutil.which("chromium"))
    a_foreign_page_changes_nothing(cluster, browser)

    page, asked, errors = browser.new_page(), [], []
    page.on("request", lambda request: asked.append((request.resource_type, request.url)))
    page.on("pageerror", lambda error: errors.append(error))
    leader = cluster.leader()
    others = sorted({1, 2, 3} - {leader})
    page.goto(cluster.url(leader))
    expect(page.locator("#verdict")).to_have_text("Healthy")
    expect(page.locator("#leader")).to_have_text(f"node {leader}")

    cluster.api(1, "PUT", f"keys/{urllib.parse.quote(MARKUP)}", "v")
    cluster.api(2, "POST", "events", {"type": "note", "message": MARKUP})
    expect(page.locator("#events span", has_text=MARKUP)).to_have_count(2)
    expect(page.locator("#name")).to_have_text("<i>shop</i>")
    expect(page.locator("#events img, #events span *, #name *")).to_have_count(0)
    expect(page.locator("#nodes .meter")).to_have_count(6)
    shoot(page, "healthy")

    expect(page.locator("#map")).to_be_hidden()
    cluster.api(1, "POST", "partitions/rebalance", {"partitions": 4})
    expect(page.locator("#ranges .badge", has_text="stable")).to_have_count(4)
    expect(page.locator("#map-state")).to_contain_text("settled")
    shoot(page, "partitioned")
    browse_keys(cluster, page)

    # From here on the page needs a token, which it also has to take to the next node.
    admin, observer = (cluster.api(1, "POST", "access/tokens", {"name": role, "role": role})["token"]
                       for role in ("admin", "observer"))
    cluster.api(1, "PUT", "access/anonymous", {"role": "none"}, bearer(admin))
    expect(page.locator("#verdict")).to_have_text("Sign in")
    shoot(page, "sign-in")
    page.fill("#token", observer)
    page.press("#token", "Enter")
    expect(page.locator("#verdict")).to_have_text("Healthy")
    page.get_by_role("link", name="Keys").click()
    expect(page.locator("#key-list-note")).to_contain_text("You may not browse keys")
    expect(page.locator("#key-list")).to_be_hidden()
    expect(page.locator("#value")).to_be_hidden()
    page.get_by_role("link", name="Overview").click()

    cluster.kill(leader)
    expect(page.locator("#problems")).to_contain_text(f"node {leader} has not answered")
    successor = cluster.leader(others[0], bearer(observer))
    assert successor != leader
    expect(page.locator("#leader")).to_have_text(f"node {successor}")
    expect(page.locator("#verdict")).to_have_text("Degraded")
    shoot(page, "degraded")
    cluster.kill(others[0])
    expect(page.locator("#verdict")).to_have_text("Unavailable")
    expect(page.locator("#up")).to_have_text("1 of 3")
    shoot(page, "unavailable")
    cluster.kill(others[1])
    expect(page.locator("#verdict")).to_have_text("No node answers")

    assert [kind for kind, _ in asked].count("document") == 1 and not errors, errors
    assert all(url.startswith(tuple(cluster.url(n) + "/" for n in (1, 2, 3))) for _, url in asked)
    browser.close()
print(f"node {leader} was killed, and the page showed node {successor} as leader without a reload")
