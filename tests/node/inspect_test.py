#!/usr/bin/python3
# SPDX-License-Identifier: Apache-2.0
"""Goal: an admin sees a typed service's rows, commands, changed rows, slow requests and contended
keys, across partitions and only as text, and no other role sees its data.

    inspect_test.py SKEIN PROGRAM nodes|story|browser
"""
import concurrent.futures
import json
import os
import pathlib
import random
import re
import shutil
import sys
import urllib.parse

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1]))
from harness import PATIENCE, Cluster, bearer, run, until, web
from harness.peer_tools import ADMIN_PACKAGES, require_module

SKEIN, PROGRAM = map(os.path.abspath, sys.argv[1:3])
HOSTILE = '<img src=x onerror="alert(1)">\x1b[2J\x7f\x9b\u202e\n\\é'
EIGHT_BYTES = "\x1b[31mred"  # as long as a number's routing key
FAR_MS = 2 ** 63 + 1


def is_text(output):
    return not re.search("[\x00-\x09\x0b-\x1f\x7f-\x9f\u202e]", output)


class Bank(Cluster):
    def __init__(self, count, *flags):
        super().__init__(SKEIN, count, "--shards", 2, "--slowlog-us", 0, *flags)

    def server(self):
        return [PROGRAM]

    def manage(self, *words, **options):
        done = self.run(words[0], "--connect", self.url(1), *words[1:], **options)
        assert is_text(done.output), ascii(done.output)
        return done

    def post(self, node=1, **deposit):
        return web.request(self.host, self.base + node, "POST", "/", deposit, {"Content-Type": "application/json"})

    def deposit(self, **deposit):
        assert (answer := self.post(**deposit)).status == 200, answer

    def rows(self, *words):
        lines = self.manage("rows", *words).stdout.splitlines()
        return [(key := json.JSONDecoder().raw_decode(line)) and (key[0], json.loads(line[key[1] + 3:]))
                for line in lines]

    def page(self, node=1, **query):
        return self.api(node, "GET", "browse/rows?" + urllib.parse.urlencode(query))

    def writes(self, *flags):
        listed = json.loads(self.manage("history", "list", "--json", "--limit", 1000, *flags).stdout)
        return [write["text"].split("\n    ") for write in listed["writes"]]


def bad_requests_are_explained(bank):
    for words, cause in ((["nothing"], "no such table"), (["accounts.value"], "no such table"),
                         (["accounts", "ann", "x"], "part 2 of the key of accounts must be an integer"),
                         (["accounts", "ann", 2 ** 64], "must be an integer"),
                         (["accounts", "ann", 1, 2], "part 3 of the key of accounts does not exist"),
                         (["accounts", "--cursor", "xyz"], "the cursor is malformed")):
        assert cause in bank.manage("rows", *words, status=1).stderr
    assert bank.http(1, "GET", "/api/v1/browse/rows?table=accounts&limit=201").status == 400
    assert "give --program" in bank.manage("history", "list", "--deletions", status=1).stderr
    assert "no rows match" in bank.manage("rows", "accounts").stderr


def pages_cover_each_row_once(bank, keys):
    assert bank.manage("rows").stdout == ("accounts [text, int64] = {cents, note, terms}\n"
                                          "deadlines [uint64, text] = {owner, number}\n")
    assert [key for key, _ in bank.rows("accounts", "--limit", 1000)] == keys
    for limit in 1, 7, len(keys):
        found, cursor = [], {}
        while cursor is not None:
            page = bank.page(1 + len(found) % 3, table="accounts", limit=limit, **cursor)
            assert 0 < len(page["rows"]) <= limit and not page["skips"]
            found += [json.loads(row["key"]) for row in page["rows"]]
            cursor = page["cursor"] and {"cursor": page["cursor"]}
        assert found == keys
    cursor = bank.manage("rows", "accounts", "--limit", 3).stderr.split()[-1]
    assert bank.rows("accounts", "--cursor", cursor)[0][0] == keys[3]
    assert bank.rows("accounts", "--", HOSTILE, -2 ** 63) == [
        ([HOSTILE, -2 ** 63], {"note": HOSTILE, "cents": 0, "terms": {"state": "open", "due_ms": 0}})]
    assert [key for key, _ in bank.rows("accounts", "u1")] == [key for key in keys if key[0] == "u1"]
    assert bank.rows("deadlines", FAR_MS, "ann") == [([FAR_MS, "ann"], {"owner": "ann", "number": 0})]
    assert len(bank.page(table="accounts", key="ann")["rows"]) == 1


def long_rows_are_bounded(bank):
    bank.deposit(owner="big", note="é" * 100_000)
    row, = bank.page(table="accounts", key="big")["rows"]
    assert row["cut"] and row["value"].endswith("é...") and len(row["value"].encode()) < 11_000
    assert bank.rows("accounts", "big", "--limit", 1)[0][1]["note"] == "é" * 100_000
    for owner, number in ("y", 0), ("z" * 3000, 0), ("z" * 3000, 1), ("z" * 3000, 2), ("{", 0):
        bank.deposit(owner=owner, number=number)
    pages = [{"cursor": b"Sy".hex()}]
    for _ in range(3):
        pages.append(bank.page(table="accounts", limit=2, cursor=pages[-1]["cursor"]))
    assert [(len(page["rows"]), page["skips"]) for page in pages[1:]] == [(1, False), (2, True), (1, False)]
    assert len(bank.rows("accounts", "z" * 3000)) == 3


def the_history_has_commands_and_rows(bank):
    bank.deposit(owner="eve", number=77, cents=5, due_ms=1)
    assert bank.post(owner="eve", number=78, cents=-1).status == 409
    until(lambda: not bank.rows("accounts", "eve"), "the timer has removed the row")
    commands = ['deposit "eve" {"cents":5,"due_ms":1,"number":77,"owner":"eve"}',
                'deposit "eve" {"cents":-1,"number":78,"owner":"eve"}']
    until(lambda: bank.writes("--key", "eve") == [[one] for one in commands], "the history has both")
    assert bank.writes("--key", 78) == [commands[1:]] and len(bank.writes("--match", "ev?")) == 2
    assert bank.writes("--key", "ev") == bank.writes("--key", "owner") == []
    assert len(bank.writes("--key", HOSTILE)) == 1
    assert r'deposit "\u001b[31mred" {' in bank.manage("history", "list", "--key", EIGHT_BYTES).stdout

    removal = ["timer", 'deadlines [1, "eve"] removed, was {"number":77,"owner":"eve"}',
               'accounts ["eve", 77] removed, was {"cents":5}']
    expected = [[commands[0], 'accounts ["eve", 77] = {"cents":5}',
                 'deadlines [1, "eve"] = {"number":77,"owner":"eve"}'],
                [commands[1], "(refused and undone)"], removal]
    until(lambda: sorted(bank.writes("--key", "eve", "--program", PROGRAM)) == sorted(expected),
          "the replay has all three")
    assert bank.writes("--deletions", "--program", PROGRAM) == [removal]
    assert "... earlier ones" in bank.manage("history", "list", "--program", PROGRAM, "--limit", 5).stdout


def rivals_and_slow_requests_are_listed(bank):
    bank.deposit(owner=EIGHT_BYTES, cents=10 ** 6)

    def compete():
        with concurrent.futures.ThreadPoolExecutor(6) as pool:
            list(pool.map(lambda i: bank.post(1 + i % 3, owner=f"payee{i}", payer=EIGHT_BYTES, cents=1), range(12)))
        return bank.api(2, "GET", "contended-keys")["keys"]
    assert until(compete, "a key is contended")[0]["key"] == r"\x1b[31mred"
    slow = until(lambda: [one for one in bank.api(3, "GET", "slow-commands")["commands"] if one["conflicts"]]
                 or not compete(), "a slow transaction has met a rival")
    assert (slow[0]["command"], slow[0]["more"]) == ("deposit", 2) and slow[0]["partitions"] >= 1
    assert 'accounts ["payee0", 0] = {"cents":1}' in bank.writes("--key", "payee0", "--program", PROGRAM)[0]


def only_admins_see_data(bank):
    for role in "observer", "monitor", "member-manager":
        token = bank.api(1, "POST", "access/tokens", {"name": role, "role": role})["token"]
        for path in "browse/tables", "browse/rows?table=accounts", "contended-keys", "history/files":
            assert bank.http(1, "GET", f"/api/v1/{path}", headers=bearer(token)).status == 403, (role, path)
        assert "needs the role admin" in bank.manage("rows", "accounts", "--token", token, status=1).stderr
        for path in "cluster", "slow-commands", "events":
            assert not re.search("31mred|payee|onerror", str(bank.api(1, "GET", path, headers=bearer(token))))


def nodes():
    with Bank(3) as bank:
        bad_requests_are_explained(bank)
        choice = random.Random(1)
        keys = [[f"u{i % 20}", choice.randrange(-2 ** 40, 2 ** 40)] for i in range(60)]
        keys += [["", 0], [EIGHT_BYTES, 0], ["ann", 0], [HOSTILE, -2 ** 63]]
        for owner, number in keys:
            bank.deposit(owner=owner, number=number, note=owner, due_ms=FAR_MS * (owner == "ann"))
        keys.sort(key=lambda key: (key[0].encode(), key[1]))
        pages_cover_each_row_once(bank, keys)
        bank.manage("cluster", "rebalance", "--partitions", 4, "--timeout-ms", PATIENCE * 1000)
        pages_cover_each_row_once(bank, keys)
        long_rows_are_bounded(bank)
        the_history_has_commands_and_rows(bank)
        rivals_and_slow_requests_are_listed(bank)
        only_admins_see_data(bank)


def story():
    output = run(PROGRAM, "simulate", "--seed", 1, "--key", "ann").stdout
    lines = [re.sub(r"^ *[\d.]+ node1 +(\w+) +#\d+ +(\[@\d+\] )?", r"\1: ", line) for line in output.splitlines()]
    for line in (r'apply: deposit "ann" {"due_ms":1,"note":"\u001b[31m","number":7,"owner":"ann"}',
                 r'row: accounts ["ann", 7] = {"note":"\u001b[31m"}', "apply: timer",
                 r'row: accounts ["ann", 7] removed, was {"note":"\u001b[31m"}'):
        assert lines.count(line) == 1, (line, output)
    assert is_text(output) and "(undone)" in output and not re.search(r'bob|"ann", (8|404)', output), output


def browser():
    if not shutil.which("chromium"):
        sys.exit(77)
    require_module("playwright", *ADMIN_PACKAGES)
    from playwright.sync_api import expect, sync_playwright
    expect.set_options(timeout=PATIENCE * 1000)
    with Bank(1) as bank, sync_playwright() as playwright:
        for number in range(51):
            bank.deposit(owner=HOSTILE, number=number, note=HOSTILE, due_ms=FAR_MS)
        token = bank.api(1, "POST", "access/tokens", {"name": "o", "role": "observer"})["token"]
        page = playwright.chromium.launch(executable_path=shutil.which("chromium")).new_page()
        errors = []
        page.on("pageerror", lambda error: errors.append(error))
        page.goto(bank.url(1) + "/#rows")
        expect(page.locator("nav a:visible")).to_have_text(["Overview", "Slow log", "Tables"])
        rows = page.locator("#row-list tbody tr")
        expect(rows).to_have_count(50)
        expect(rows.first).to_contain_text(r'["<img src=x onerror=\"alert(1)\">\u001b[2J')
        expect(page.locator("#row-list img")).to_have_count(0)
        page.locator("#row-list-pager").get_by_text("Next").click()
        expect(rows).to_have_count(1)
        page.fill("#row-search input", rows.locator("td").first.inner_text().replace(", 50]", ", 7]"))
        page.keyboard.press("Enter")
        expect(rows).to_contain_text([", 7]"])
        page.fill("#row-search input", "")
        page.select_option("#row-search select", "deadlines")
        expect(rows).to_contain_text([f"[{FAR_MS}, "])
        page.get_by_role("link", name="Slow log").click()
        expect(page.locator("#slow tbody tr").first).to_contain_text("deposit")
        page.get_by_role("link", name="Tables").click()
        page.click("#sign-in")
        page.fill("#token", token)
        page.keyboard.press("Enter")
        expect(page.locator("#row-list-note")).to_contain_text("Sign in as an admin")
        assert "onerror" not in page.content() and not errors, errors


{"nodes": nodes, "story": story, "browser": browser}[sys.argv[3]]()
