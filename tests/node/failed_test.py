#!/usr/bin/python3
# SPDX-License-Identifier: Apache-2.0
"""Goal: an admin lists, retries and drops the failed messages of all partitions, and sees them only as
text. Their number is in the metrics, in health and on the dashboard. Messages that wait for a handler
can be listed and dropped too, and at their limit a client is told why it is refused.

    failed_test.py SKEIN PROGRAM commands|browser
"""
import os
import pathlib
import re
import shutil
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1]))
from harness import PATIENCE, Cluster, until, web
from harness.peer_tools import ADMIN_PACKAGES, require_module

SKEIN, PROGRAM = map(os.path.abspath, sys.argv[1:3])
WORK, EXPORT, UNHANDLED, ACCEPT = 0, 2, 3, 5  # the kinds of commands in handlers_test.c
KEY_COUNT = 10


class Service(Cluster):
    def __init__(self):
        super().__init__(SKEIN, 1, "--shards", 2, "--store", "lmdb", "--outbox-bytes", 200_000)

    def server(self):
        return [PROGRAM]

    def post(self, kind, count=0):
        assert web.request(self.host, self.base + 1, "POST", f"/{kind}/{count}", "").status == 200

    def outbox(self, *words, **options):
        done = self.run("outbox", "--connect", self.url(1), *words, **options)
        assert "\x1b" not in done.output
        return done

    def ids(self, *words):
        return re.findall(r"^[0-9a-f]{32}", self.outbox("--limit", 100_000, *words).stdout, re.MULTILINE)

    def await_counts(self, waiting, failed):
        until(lambda: [self.metric(1, f"skein_outbox_{state}_messages") for state in ("waiting", "failed")]
              == [waiting, failed], f"{waiting} messages wait and {failed} have failed")


def commands():
    with Service() as service:
        for words in ["undo"], ["retry"], ["drop", "--all", "0" * 32], ["list", "--all"], ["--handler", ""], \
                ["retry", "--waiting", "0" * 32], ["drop", "--waiting", "--all"]:
            assert "skein outbox: " in service.outbox(*words, status=64).stderr
        assert "no failed message has this id" in service.outbox("drop", "0" * 32, status=1).stderr
        assert "no message has failed" in service.outbox().stderr

        service.post(WORK, 450)
        service.post(EXPORT, 30)
        service.await_counts(30 - KEY_COUNT, 450 + KEY_COUNT)
        ids = service.ids()
        service.run("cluster", "--connect", service.url(1), "rebalance", "--partitions", 3, "--timeout-ms", PATIENCE * 1000)
        assert service.ids() == ids and len(set(ids)) == 450 + KEY_COUNT
        listed = service.outbox("--limit", 1)
        assert "to the handler work" in listed.stdout and r"reason: <img src=x>\u001b[2J" in listed.stdout
        assert "more messages have failed" in listed.stderr
        until(lambda: "messages_failed" in str(service.api(1, "GET", "cluster")["problems"]), "health lists them")
        token = service.api(1, "POST", "access/tokens", {"name": "m", "role": "member-manager"})["token"]
        for words in ["list"], ["drop", "--all"]:
            assert "needs the role admin" in service.outbox(*words, "--token", token, status=1).stderr

        assert service.outbox("drop", *ids[:2]).stdout == "dropped 2 messages\n"
        service.post(ACCEPT)
        assert service.outbox("retry", "--all", "--handler", "work").stdout == "retrying 448 messages\n"
        service.await_counts(30 - KEY_COUNT, KEY_COUNT)
        assert service.outbox().stdout.count("whose export it holds up") == KEY_COUNT
        service.outbox("retry", "--all")
        service.await_counts(0, 0)
        assert service.metric(1, 'skein_outbox_handled_total{handler="export"}') == 30

        assert "no message waits" in service.outbox("--waiting").stderr
        service.post(UNHANDLED, 450)
        ids = service.ids("--waiting")
        assert len(set(ids)) == 450 and not service.ids() and not service.ids("--waiting", "--handler", "work")
        assert service.outbox("drop", "--waiting", ids[-1], ids[0]).stdout == "dropped 2 messages\n"
        assert service.ids("--waiting") == ids[1:-1]
        for count in range(451, 1000):
            refused = web.request(service.host, service.base + 1, "POST", f"/{UNHANDLED}/{count}", "")
            if refused.status != 200:
                break
        assert refused.status == 503 and "too many messages are waiting" in refused.body.decode(), refused
        service.outbox("drop", "--waiting", "--all", "--handler", "unknown")
        service.await_counts(0, 0)


def browser():
    if not shutil.which("chromium"):
        sys.exit(77)
    require_module("playwright", *ADMIN_PACKAGES)
    from playwright.sync_api import expect, sync_playwright
    expect.set_options(timeout=PATIENCE * 1000)
    with Service() as service, sync_playwright() as playwright:
        service.post(WORK, 51)
        service.await_counts(0, 51)
        token = service.api(1, "POST", "access/tokens", {"name": "o", "role": "observer"})["token"]
        page = playwright.chromium.launch(executable_path=shutil.which("chromium")).new_page()
        errors = []
        page.on("pageerror", lambda error: errors.append(error))
        page.goto(service.url(1) + "/#messages")
        expect(page.locator("nav a:visible")).to_have_text(["Overview", "Messages"])
        expect(page.locator("#outboxes td[data-label=Failed]")).to_have_text("51")
        rows = page.locator("#failed-list tbody tr")
        expect(rows).to_have_count(50)
        expect(rows.first).to_contain_text("<img src=x>")
        page.locator("#failed-list-pager").get_by_text("Next").click()
        expect(rows).to_have_count(1)
        service.post(UNHANDLED, 3)
        page.select_option("#failed-search select", "true")
        expect(rows).to_have_count(3)
        page.click("#sign-in")
        page.fill("#token", token)
        page.keyboard.press("Enter")
        expect(page.locator("#failed-list-note")).to_contain_text("Sign in as an admin")
        assert "src=x" not in page.content() and not errors, errors


{"commands": commands, "browser": browser}[sys.argv[3]]()
