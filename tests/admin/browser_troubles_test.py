#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Goal: in a real browser, the dashboard stays true while nodes die, hang, leave or are cut off, and
while its user signs in and out.

    browser_troubles_test.py SKEIN chromium|firefox [CASE...]

With SCREENSHOTS=DIRECTORY, it saves a picture of each situation.
"""
import binascii
import contextlib
import os
import pathlib
import re
import shutil
import signal
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1]))
from harness import PATIENCE, Cluster, Sandbox, bearer, enter_namespaces, lan, need, run, run_cases, until
from harness.nats import inside
from harness.peer_tools import PLAYWRIGHT, require_module
from harness.store import Store

SKEIN, BROWSER = os.path.abspath(sys.argv[1]), sys.argv[2]
PROGRAM = {"chromium": "chromium", "firefox": "firefox-esr"}[BROWSER]
need(PROGRAM)
# Later versions of Playwright send commands that Debian's Firefox does not know.
require_module("playwright", PLAYWRIGHT if BROWSER == "chromium" else "playwright==1.60.0")
enter_namespaces()
need("nft", "nsenter")
from playwright.sync_api import expect, sync_playwright

expect.set_options(timeout=PATIENCE * 1000)
# Records every text that an element has had, so that a test sees what was wrong only for a moment.
RECORD = """selector => {
    const seen = (window.seen ??= {})[selector] = new Set();
    const look = () => document.querySelectorAll(selector).forEach((one) => seen.add(one.textContent));
    new MutationObserver(look).observe(document.body, { subtree: true, childList: true, characterData: true });
}"""

# The lowest contrast of these elements' text against what lies behind it, by the formula of WCAG 2.
CONTRAST = """elements => {
    const canvas = new OffscreenCanvas(1, 1).getContext("2d");
    const luminance = (colors) => {
        for (const color of colors) { canvas.fillStyle = color; canvas.fillRect(0, 0, 1, 1); }
        const [r, g, b] = [...canvas.getImageData(0, 0, 1, 1).data].map((part) => part / 255)
            .map((part) => (part <= 0.04045 ? part / 12.92 : ((part + 0.055) / 1.055) ** 2.4));
        return 0.2126 * r + 0.7152 * g + 0.0722 * b + 0.05;
    };
    const layers = (one) => (one ? [...layers(one.parentElement), getComputedStyle(one).backgroundColor] : []);
    return Math.min(...elements.map((one) => {
        const ratio = luminance(layers(one)) / luminance([getComputedStyle(one).color]);
        return Math.max(ratio, 1 / ratio);
    }));
}"""


class Page:
    def __init__(self, page):
        self.page = page

    def __call__(self, selector):
        return self.page.locator(selector)

    def shows(self, selector, text):
        expect(self(selector)).to_contain_text(text)

    def verdict(self, text):
        expect(self("#verdict")).to_have_text(text)

    def click(self, name, role="button"):
        self.page.get_by_role(role, name=name, exact=True).click()

    def record(self, selector):
        self.page.evaluate(RECORD, selector)
        return lambda: self.page.evaluate("selector => [...window.seen[selector]]", selector)

    def sign_in(self, secret, user=""):
        self("#user").fill(user)
        self("#token").fill(secret)
        self("#token").press("Enter")

    def shoot(self, name):
        assert self.page.evaluate("document.documentElement.scrollWidth <= innerWidth"), "it scrolls sideways"
        if folder := os.environ.get("SCREENSHOTS"):
            self.page.screenshot(path=f"{folder}/{BROWSER}-{name}.png", full_page=True)


@contextlib.contextmanager
def opened(url, width=1280):
    # The browser does not know the authority of skein setup.
    context = browser.new_context(viewport={"width": width, "height": 800}, ignore_https_errors=True)
    page, errors = context.new_page(), []
    page.on("pageerror", lambda error: errors.append(error))
    page.goto(url)
    try:
        yield Page(page)
    except AssertionError:
        print(page.locator("body").inner_text(), errors, file=sys.stderr)
        raise
    finally:
        context.close()
    # Firefox also reports a refused origin, and the style that Playwright adds for a screenshot.
    assert all(re.search("Same Origin Policy|blocked an inline style", str(error)) for error in errors), errors


def three(*flags):
    return Cluster(SKEIN, 3, "--command-timeout-ms", 3000, *flags, keyed=True, graceful=False)


def row_of(node, table="nodes"):
    return f"#{table} tbody tr:has(td:first-child:text-is('node {node}'))"


# ---- keys ----

def a_value_never_stands_under_another_name():
    with three() as cluster, opened(f"{cluster.url(1)}/#keys") as page:
        cluster.set_keys(1, {"first": "apple", "second": "pear"})
        page.click("Search")
        page.click("first")
        page.shows("#value", "apple")
        cluster.kill(2)
        cluster.kill(3)
        notes = page.record("#value-note")
        page.click("second")
        assert page("#value-name").text_content() == "second" and page("#value").text_content() == ""
        page.shows("#value-note.critical", re.compile("leader|majority"))
        assert "Loading…" in notes()
        page.shoot("no-majority")
        cluster.start(2)
        page.shows("#value", "pear")


def keys_say_where_to_go_and_come_back():
    with three() as cluster, opened(cluster.url(1)) as page:
        cluster.set_keys(1, {"first": "apple"})
        page.verdict("Healthy")
        expect(page("#nodes .meter")).to_have_count(6)
        cluster.kill(1)
        page.click("Keys", "link")
        page.shows("#key-list-note", f"{cluster.url(1).removeprefix('http://')} cannot be reached")
        expect(page("#key-list-note a")).to_have_text([f"{cluster.url(node)}/" for node in (2, 3)])
        page.shoot("own-node-down")
        cluster.start(1)
        page.shows("#key-list", "first")
        expect(page("#key-list-note")).to_have_text("")


def paging_keeps_the_focus():
    with Cluster(SKEIN, keyed=True) as cluster:
        cluster.ask(1, "MSET", *(part for i in range(300) for part in (f"key:{i}", "v")))
        with opened(f"{cluster.url(1)}/#keys") as page:
            following = page("#key-list-pager").get_by_text("Next")
            expect(following).to_be_enabled()
            page.page.get_by_role("button", name="Search").focus()
            for _ in range(2):
                page.page.keyboard.press("Tab")
            names, number = set(), 1
            while True:
                expect(following).to_be_focused()
                names |= set(page("#key-list button").all_text_contents())
                if not following.is_enabled():
                    break
                page.page.keyboard.press("Enter")
                number += 1
                expect(page("#key-list-page")).to_have_text(f"page {number}")
            assert number > 2 and len(names) == 300, (number, len(names))
            page.shoot("keys")


# ---- signing in ----

def a_mistyped_token_locks_nothing():
    with Cluster(SKEIN, keyed=True) as cluster, opened(cluster.url(1)) as page:
        admin, other = (cluster.api(1, "POST", "access/tokens", {"name": name, "role": "admin"}) for name in ("ann", "bob"))
        cluster.set_keys(1, {"secret": "value"})
        cluster.api(1, "PUT", "access/anonymous", {"role": "observer"}, bearer(admin["token"]))
        page("#sign-in").click()
        page.sign_in(admin["token"][:-3])
        page.shows("#login-note", "the token is malformed")
        page.shoot("typo")
        page.click("Cancel")
        expect(page("#login")).to_be_hidden()
        page.page.reload()
        page.verdict("Healthy")

        page.click("Keys", "link")
        page.sign_in(f" {admin['token']} ")
        page.shows("#who", "Signed in as the token ann (admin)")
        page.click("secret")
        page.shows("#value", "value")
        page.click("Sign out")
        page.shows("#key-list-note", "You may not browse keys")
        assert "secret" not in page("#keys-view").text_content() and not page("#who").text_content()

        page.sign_in(other["token"])
        page.shows("#key-list", "secret")
        cluster.api(1, "DELETE", f"access/tokens/{other['id']}", headers=bearer(admin["token"]))
        page.shows("#login-note", re.compile("signed out.*revoked"))
        page.verdict("Healthy")
        expect(page("#key-list")).to_be_hidden()


def a_change_of_user_leaves_nothing():
    with Cluster(SKEIN, keyed=True) as cluster:
        admin, observer = (cluster.api(1, "POST", "access/tokens", {"name": role, "role": role})["token"]
                           for role in ("admin", "observer"))
        cluster.api(1, "PUT", "keys/payroll", "salaries")
        cluster.api(1, "PUT", "access/anonymous", {"role": "none"}, bearer(admin))
        with opened(cluster.url(1)) as page:
            page.sign_in(admin, "ann")
            page.shows("#login-note", "A token needs no user name")
            expect(page("#user")).to_be_focused()
            page.sign_in(admin)
            page.shows("#events", "payroll")
            page.click("Keys", "link")
            page("#search input").fill("payroll")
            page.click("payroll")
            page.shows("#value", "salaries")
            page.click("Overview", "link")

            # The answer to the admin's last request for events arrives after the change of user.
            page.page.evaluate("""() => new Promise((asked) => {
                const quickly = fetch;
                window.fetch = (url, options) => {
                    if (!url.includes("events?")) return quickly(url, options);
                    window.fetch = quickly;
                    return quickly("api/v1/events", options).then((answer) => new Promise((go) => {
                        window.deliver = () => go(answer);
                        asked();
                    }));
                };
            })""")
            page("#sign-out").press("Enter")
            assert not re.search("payroll|salaries|audit", page.page.content())
            expect(page("#user")).to_be_focused()
            events = page.record("#events")
            page.sign_in(observer)
            page.shows("#who", "observer")
            page.page.evaluate("deliver()")
            page.shows("#events", "leader.elected")
            assert not re.search("payroll|salaries|audit", page.page.content() + "".join(events()))
            page.click("Keys", "link")
            page.shows("#key-list-note", "You may not browse keys")
            expect(page("#search input")).to_have_value("")


def the_page_can_be_read():
    with Cluster(SKEIN, keyed=True) as cluster, opened(cluster.url(1), width=320) as page:
        expect(page("#events time").first).to_have_text(re.compile(r"^\d{4}-\d\d-\d\d \d\d:\d\d:\d\d$"))
        for scheme in "dark", "light":
            page.page.emulate_media(color_scheme=scheme)
            assert page("nav a[aria-current], .badge, #verdict").evaluate_all(CONTRAST) >= 4.5

        page("#nodes [data-label='Peer address']").select_text()
        address, uptime = page.page.evaluate("String(getSelection())"), page("#nodes [data-label='Up for']")
        expect(uptime).not_to_have_text(uptime.text_content())
        assert address and page.page.evaluate("String(getSelection())") == address

        page.page.route("**/api/v1/cluster", lambda route: route.fulfill(
            json=cluster.api(1, "GET", "cluster") | {"commit_index": 9876543210}))
        page.shows("#commit", "9,876,543,210")
        assert page("#commit").evaluate("figure => figure.scrollWidth <= figure.clientWidth")
        page.shoot("phone")
        page.page.unroute_all(behavior="wait")


def signing_in_outlives_the_shown_node():
    with three() as cluster, opened(cluster.url(1)) as page:
        token = cluster.api(1, "POST", "access/tokens", {"name": "ann", "role": "admin"})["token"]
        expect(page("#nodes .meter")).to_have_count(6)
        cluster.kill(1)
        page.shows("#source", re.compile("as node [23]"))
        cluster.start(1)
        page.verdict("Healthy")
        cluster.api(1, "PUT", "access/anonymous", {"role": "none"}, bearer(token))
        page.verdict("Sign in")
        cluster.kill(int(page("#source").text_content().split()[2]))
        page.sign_in(token)
        page.verdict("Degraded")


def start_from_setup(sandbox, node):
    """Starts a node with the files of skein setup, as its unit would."""
    folder = sandbox.dir / "skein-admin"
    text = (folder / f"{node}.env").read_text()
    text = text.replace(f"/run/credentials/skein@{node}.service/secret_", f"{folder}/{node}.secrets/")
    settings = dict(line.split("=", 1) for line in text.splitlines() if line.startswith("SKEIN_"))
    sandbox.spawn(node, [*inside(f"lan{node}"), SKEIN, "serve", "--node", node, "--data", sandbox.dir / str(node),
                         "--shards", 1, "--segment-bytes", "1M"], settings)


def a_secure_cluster_takes_passwords_and_fails_over_by_name():
    with Sandbox() as sandbox:
        run(SKEIN, "setup", "new", "db1", "db2", "db3", cwd=sandbox.dir)
        run(SKEIN, "cluster", "init", "--data", sandbox.dir / "1")
        for node in 1, 2, 3:
            start_from_setup(sandbox, node)
        folder = sandbox.dir / "skein-admin"
        until(lambda: run(SKEIN, "set", "greeting", "hello", "--context", folder, status=None).returncode == 0, "it serves")
        with opened("https://db1:7201/") as page:
            page.verdict("Sign in")
            expect(page("#cancel")).to_be_hidden()
            page.sign_in("wröng")
            page.shows("#login-note", "the user or the password is wrong")
            page.shoot("wrong-password")
            page.sign_in((folder / "admin.password").read_text().strip(), "default")
            page.shows("#who", "Signed in as default (admin)")
            page.verdict("Healthy")
            expect(page("#nodes .meter")).to_have_count(6)
            page.click("Keys", "link")
            page.click("greeting")
            page.shows("#value", "hello")
            page.click("Overview", "link")

            sandbox.kill(1)
            page.shows("#problems", "node 1 has not answered")
            page.verdict("Degraded")
            assert page.page.url.startswith("https://db1:7201/")
            page.click("Sign out")
            page.verdict("Sign in")
            expect(page("#content")).to_be_hidden()


# ---- partitions and data nodes ----

def partitions_in_trouble_come_first():
    with Store(SKEIN, 5, "--shards", 1, "--partitions", 8, "--replicas", 3, keyed=True, graceful=False) as store:
        ranges = store.settled(condition=lambda now: len(now["partitions"]) == 8)["partitions"]
        victims = ranges[-1]["voters"][:2]
        own = min({1, 2, 3, 4, 5} - set(victims))
        lost = [one["id"] for one in ranges if set(victims) <= set(one["voters"])]
        with opened(store.url(own), width=1100) as page:
            expect(page("#ranges .badge:text-is('stable')")).to_have_count(8)
            page.shows("#tiles", "Leader of the root")
            for node in victims:
                store.kill(node)
            page.shows("#map-state", f"{len(lost)} of 8 unavailable")
            for place, partition in enumerate(lost):
                row = page("#ranges tbody tr").nth(place)
                expect(row.locator("td").first).to_have_text(f"partition\u00a0{partition}")
                expect(row.locator("[data-label=State] .critical")).to_have_text("no leader")
                for node in victims:
                    expect(row.locator(".badge.critical", has_text=f"{node}: unknown")).to_be_visible()
            page.shoot("partitions-lost")


def too_many_replicas_are_shown_as_missing():
    with Store(SKEIN, 3, "--shards", 1, "--partitions", 8, "--replicas", 3, keyed=True) as store:
        store.settled(condition=lambda now: len(now["partitions"]) == 8)
        store.api(1, "POST", "partitions/rebalance", {"replicas": 5})
        with opened(store.url(1)) as page:
            expect(page("#ranges [data-label=State] .warning")).to_have_text(["3 of 5 copies"] * 8)
            expect(page("#map-state")).to_have_text(re.compile(r"^epoch \d+, 8 of 8 short of copies$"))
            assert page("#map div").evaluate("list => list.scrollHeight <= list.clientHeight"), "rows are out of view"
            page.shoot("short")


def data_nodes_and_drains_are_counted():
    with Store(SKEIN, 3, "--shards", 1, "--partitions", 2, "--replicas", 3, keyed=True, graceful=False) as store:
        store.settled()
        store.api(1, "POST", "partitions/attach", {"node": 4, "key": store.key(4), "address": store.peer(4).split("@")[1]})
        store.start(4, "--data-node")
        with opened(store.url(1)) as page:
            page.shows(row_of(4, "hosts"), "active")
            expect(page("#up")).to_have_text("4 of 4")
            store.api(1, "POST", "partitions/drain", {"node": 3})
            page.shows(f"{row_of(3)} .badge.warning", "drain")
            page.shows("#drains", "1 drain")
            store.kill(4)
            page.shows(f"{row_of(4, 'hosts')} .badge.critical", "unreachable")
            expect(page("#up")).to_have_text("3 of 4")
            page.shoot("data-node-down")


def a_search_names_the_missing_partitions():
    with Store(SKEIN, 3, "--shards", 1, "--partitions", 3, "--replicas", 1, keyed=True, graceful=False) as store:
        ranges = store.settled(condition=lambda now: len({one["leader"] for one in now["partitions"]}) == 3)["partitions"]
        slot = binascii.crc_hqx(b"apple", 0) % 16384
        [own] = next(one["voters"] for one in ranges if one["first_slot"] <= slot <= one["last_slot"])
        store.set_keys(own, {"apple": "red"})
        victim = own % 3 + 1
        store.kill(victim)
        with opened(f"{store.url(own)}/#keys") as page:
            page.shows("#key-list", "apple")
            named = re.findall(r"\d+", page("#key-list-note").text_content())
            assert list(map(int, named)) == sorted(one["id"] for one in ranges if one["voters"] == [victim]), named
            page.shoot("missing-partitions")


def the_lag_is_that_of_all_replicas():
    with Store(SKEIN, 3, "--shards", 1, "--partitions", 2, "--replicas", 3, keyed=True) as store:
        report = store.settled(condition=lambda now: len(now["partitions"]) > 1)
        for replica in report["replicas"]:
            is_behind = replica["node"] == 3 and not replica["root"]
            replica.update(state="behind" if is_behind else "current", lag_entries=913 * is_behind)
        with opened(store.url(1)) as page:
            page.page.route("**/api/v1/partitions", lambda route: route.fulfill(json=report))
            page.shows("#ranges", "3: behind by 913")
            expect(page("#nodes [data-label='Log lag']")).to_have_text(["0", "0", f"{913 * len(report['partitions']):,}"])


# ---- the page's own node ----

def the_page_leaves_a_removed_node():
    with three() as cluster, opened(cluster.url(1)) as page:
        expect(page("#nodes .meter")).to_have_count(6)
        cluster.ctl("remove", 1, "--wait")
        cluster.await_exit(1)
        expect(page("#up")).to_have_text("2 of 2")
        page.verdict("Degraded")
        answer = cluster.http(2, "GET", "/api/v1/cluster", headers={"Origin": cluster.url(1)})
        assert answer.status == 403, "a removed node's port may belong to a stranger by now"


def the_page_finds_members_that_have_forgotten_its_node():
    with three() as cluster, opened(cluster.url(1)) as page:
        expect(page("#nodes .meter")).to_have_count(6)
        for node in 1, 2, 3:
            cluster.kill(node)
        page.verdict("No node answers")
        cluster.start(2)
        cluster.start(3)
        page.verdict("Degraded")
        expect(page("#up")).to_have_text("2 of 3")


def the_page_goes_to_no_other_cluster():
    with three() as cluster, opened(cluster.url(1)) as page:
        expect(page("#nodes .meter")).to_have_count(6)
        for node in 1, 2, 3:
            cluster.kill(node)
        cluster.start(2, "--data", cluster.dir / "other", "--peers", cluster.peers(2))
        cluster.await_ready(2)
        for _ in range(2):  # so the page has dealt with the first answer
            with page.page.expect_request(f"{cluster.url(2)}/icon.svg?cluster=*"):
                pass
        page.verdict("No node answers")
        assert page.page.url.startswith(cluster.url(1))


def a_slow_node_is_not_dead():
    with Cluster(SKEIN, keyed=True) as cluster, opened(cluster.url(1)) as page:
        cluster.set_keys(1, {"first": "apple"})
        page.verdict("Healthy")
        verdicts, notes = page.record("#verdict"), page.record("#key-list-note")
        page.page.evaluate("""() => {
            const quickly = fetch;
            window.fetch = (...words) => new Promise((go) => setTimeout(go, 3500)).then(() => quickly(...words));
        }""")
        page.verdict("No recent answer")
        page.click("Keys", "link")
        page.shows("#key-list", "first")
        page.verdict("Healthy")
        assert "No node answers" not in verdicts() and not [text for text in notes() if "answer" in text]


def frozen_nodes_make_the_figures_old():
    with three() as cluster, opened(cluster.url(1)) as page:
        page.verdict("Healthy")
        verdicts = page.record("#verdict")
        for node in 1, 2, 3:
            cluster.processes[node].send_signal(signal.SIGSTOP)
        page.verdict("No node answers")
        page.shows("#problems", "what is shown is from")
        expect(page("#overview-view")).not_to_have_css("opacity", "1")
        # The mark must not wait until every node's request has timed out.
        assert "No recent answer" in verdicts(), verdicts()
        page.shoot("frozen")
        page.click("Keys", "link")
        page.shows("#key-list-note", "does not answer")
        for node in 1, 2, 3:
            cluster.processes[node].send_signal(signal.SIGCONT)
        page.shows("#key-list-note", "No keys match")
        page.shows("#source", "as node")
        expect(page("#content")).not_to_have_class("stale")


def a_paused_node_blames_itself():
    with three() as cluster:
        leader = cluster.leader()
        other = leader % 3 + 1
        cluster.processes[leader].send_signal(signal.SIGSTOP)
        until(lambda: cluster.api(other, "GET", f"events?types=member.unhealthy&node={leader}")["events"], "it is missed")
        cluster.processes[leader].send_signal(signal.SIGCONT)
        with opened(cluster.url(leader)) as page:
            page.shows("#events", f"node {leader} stalled for")
            expect(page("#throughput-chart path")).to_have_attribute("d", re.compile("^M.*M"))
            page.verdict("Healthy")
            assert "does not answer" not in page("#events").text_content()
            page.shoot("paused")


def a_dead_leader_is_no_follower():
    with three() as cluster:
        leader = cluster.leader()
        with opened(cluster.url(leader % 3 + 1)) as page:
            page.verdict("Healthy")
            states, problems = page.record("#nodes tbody tr"), page.record("#problems")
            cluster.kill(leader)
            page.shows(row_of(leader), "unreachable")
            assert not [row for row in states() if row.startswith(f"node {leader}follower")], states()
            assert not [text for text in problems() if "disk" in text], problems()


ON_LAN = ["--allow-plaintext", "--allow-unauthenticated", "--http", "0.0.0.0:7201", "--shards", 1]


class Machines(lan.on_lan(Cluster)):
    def is_ready(self, node):
        return self.serves(node)


def a_cut_off_node_advises_no_recovery():
    with Machines(SKEIN, 3, *ON_LAN, keyed=True, graceful=False) as cluster:
        own = cluster.leading()
        others = sorted({1, 2, 3} - {own})
        with opened(f"http://{cluster.host_of(own)}:7201/") as page:
            page.verdict("Healthy")
            expect(page("#nodes .meter")).to_have_count(6)
            problems = page.record("#problems")
            lan.cut(*(pair for other in others for pair in ((own, other), (other, own))))
            page.shows("#problems", f"node {own} has not answered")
            page.verdict("Degraded")

            # Now no node reaches any other.
            lan.cut(others, others[::-1])
            page.shows("#problems", "may only be cut off")
            page.shoot("cut-off")
            assert not [text for text in problems() if "recover" in text], problems()
            lan.heal()
            page.verdict("Healthy")


def the_page_follows_when_the_browser_is_cut_off():
    with Machines(SKEIN, 3, *ON_LAN, keyed=True, graceful=False) as cluster:
        with opened(f"http://{cluster.host_of(1)}:7201/") as page:
            expect(page("#nodes .meter")).to_have_count(6)
            run("nft", "add table ip desk; add chain ip desk out { type filter hook output priority 0; };"
                       "add rule ip desk out oifname to1 drop")
            page.shows("#source", re.compile("as node [23]"))
            page.verdict("Healthy")
            run("nft", "add rule ip desk out oifname { to2, to3 } drop")
            page.verdict("No node answers")
            page.shows("#problems", "what is shown is from")
            run("nft", "delete table ip desk")
            page.verdict("Healthy")


# ---- behind a proxy ----

NGINX = """
daemon off; master_process off; user root; pid nginx.pid; error_log stderr; events {{}}
http {{
    access_log off;
    {folders}
    upstream nodes {{ {servers} }}
    server {{
        listen 127.0.0.1:{port} ssl; ssl_certificate proxy.crt; ssl_certificate_key proxy.key;
        location /skein/ {{ proxy_pass http://nodes/; proxy_set_header Host $http_host; }}
    }}
}}
"""


def https_through_a_reverse_proxy():
    need("nginx", "openssl")
    with three() as cluster:
        token = cluster.api(1, "POST", "access/tokens", {"name": "ann", "role": "admin"})["token"]
        cluster.set_keys(1, {"first": "apple"})
        port = cluster.base + 50
        run("openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes",
            "-subj", "/CN=proxy", "-keyout", "proxy.key", "-out", "proxy.crt", cwd=cluster.dir)
        (cluster.dir / "nginx.conf").write_text(NGINX.format(
            port=port, folders=" ".join(f"{kind}_temp_path .;" for kind in ("client_body", "proxy", "fastcgi", "uwsgi", "scgi")),
            servers=" ".join(f"server {cluster.url(n).removeprefix('http://')}{' backup' * (n > 1)};" for n in (1, 2))))
        cluster.spawn("nginx", ["nginx", "-p", cluster.dir, "-e", "stderr", "-c", "nginx.conf"])
        url = f"https://proxy:{port}/skein/"
        until(lambda: run("curl", "-sk", "--noproxy", "*", url, status=None).returncode == 0, "the proxy listens")
        with opened(url) as page:
            # The nodes see a client on loopback, which must not get the anonymous role for that.
            page.verdict("Sign in")
            page.sign_in(token)
            page.verdict("Healthy")
            page.click("Keys", "link")
            page.click("first")
            page.shows("#value", "apple")
            page.click("Overview", "link")
            cluster.kill(1)
            page.shows("#problems", "node 1 has not answered")
            page.shoot("proxy")
            assert page.page.url.startswith(url)


def name_the_machines(folder):
    (folder / "hosts").write_text("127.0.0.1 localhost proxy\n" + "".join(f"10.1.{n}.1 db{n}\n" for n in (1, 2, 3)))
    run("mount", "--bind", folder / "hosts", "/etc/hosts")


lan.open_lan(3)
name_the_machines(pathlib.Path("/run"))
with sync_playwright() as playwright:
    # Debian's Firefox lacks Playwright's patches, so it is driven through WebDriver BiDi.
    browser = getattr(playwright, BROWSER).launch(executable_path=shutil.which(PROGRAM),
                                                  channel="moz-firefox" if BROWSER == "firefox" else None)
    run_cases([a_value_never_stands_under_another_name, keys_say_where_to_go_and_come_back, paging_keeps_the_focus,
               a_mistyped_token_locks_nothing, a_secure_cluster_takes_passwords_and_fails_over_by_name,
               partitions_in_trouble_come_first, too_many_replicas_are_shown_as_missing,
               data_nodes_and_drains_are_counted, the_page_leaves_a_removed_node,
               the_page_finds_members_that_have_forgotten_its_node, frozen_nodes_make_the_figures_old,
               signing_in_outlives_the_shown_node, the_page_goes_to_no_other_cluster, a_slow_node_is_not_dead,
               a_dead_leader_is_no_follower, a_cut_off_node_advises_no_recovery,
               a_change_of_user_leaves_nothing, the_page_can_be_read, a_search_names_the_missing_partitions,
               the_lag_is_that_of_all_replicas, a_paused_node_blames_itself,
               the_page_follows_when_the_browser_is_cut_off, https_through_a_reverse_proxy], sys.argv[3:])
    browser.close()
