#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Goal: in Chromium, the dashboard follows a failover without a reload, even of the node that served
it; markup stays text; nothing comes from outside; and a foreign page changes nothing.

    browser_test.py SKEIN [DIRECTORY FOR SCREENSHOTS]
"""
import http.server
import pathlib
import shutil
import sys
import threading
import urllib.parse

sys.dont_write_bytecode = True
sys.path.insert(0, str(pathlib.Path(__file__).resolve().parent.parent / "support"))
from harness import PATIENCE, PIP_PACKAGES, Cluster, bearer  # noqa: E402
from peer_tools import require_module  # noqa: E402

if not shutil.which("chromium"):
    sys.exit(77)
require_module("playwright", *PIP_PACKAGES)
from playwright.sync_api import expect, sync_playwright  # noqa: E402

MARKUP = '<img src=x onerror="alert(1)"><b>héllo</b>'
expect.set_options(timeout=PATIENCE * 1000)


def shoot(page, name):
    for size, width in ("wide", 1280), ("narrow", 375):
        page.set_viewport_size({"width": width, "height": 800})
        assert page.evaluate("document.documentElement.scrollWidth") <= width, "it scrolls sideways"
        if sys.argv[2:]:
            page.screenshot(path=f"{sys.argv[2]}/{name}-{size}.png", full_page=True)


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


with Cluster(sys.argv[1], 3, "--cluster", "<i>shop</i>") as cluster, sync_playwright() as playwright:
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

    # From here on the page needs a token, which it also has to take to the next node.
    admin, observer = (cluster.api(1, "POST", "access/tokens", {"name": role, "role": role})["token"]
                       for role in ("admin", "observer"))
    cluster.api(1, "PUT", "access/anonymous", {"role": "none"}, bearer(admin))
    expect(page.locator("#verdict")).to_have_text("Sign in")
    shoot(page, "sign-in")
    page.fill("#token", observer)
    page.press("#token", "Enter")
    expect(page.locator("#verdict")).to_have_text("Healthy")

    cluster.stop(leader)
    expect(page.locator("#problems")).to_contain_text(f"node {leader} has not answered")
    successor = cluster.leader(others[0], bearer(observer))
    assert successor != leader
    expect(page.locator("#leader")).to_have_text(f"node {successor}")
    expect(page.locator("#verdict")).to_have_text("Degraded")
    shoot(page, "degraded")
    cluster.stop(others[0])
    expect(page.locator("#verdict")).to_have_text("Unavailable")
    expect(page.locator("#up")).to_have_text("1 of 3")
    shoot(page, "unavailable")
    cluster.stop(others[1])
    expect(page.locator("#verdict")).to_have_text("No node answers")

    assert [kind for kind, _ in asked].count("document") == 1 and not errors, errors
    assert all(url.startswith(tuple(cluster.url(n) + "/" for n in (1, 2, 3))) for _, url in asked)
    browser.close()
print(f"node {leader} was killed, and the page showed node {successor} as leader without a reload")
