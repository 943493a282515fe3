#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Goal: two Chromium pages chat through the example, and markup stays text.

    browser_test.py WEBSOCKET_CHAT [SCREENSHOT]
"""
import pathlib
import shutil
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1]))
from harness.peer_tools import require_module
from harness.serving import serving

if not shutil.which("chromium"):
    sys.exit(77)
require_module("playwright", "playwright==1.66.1")
from playwright.sync_api import sync_playwright

MARKUP = "<b>héllo</b> <script>alert(1)</script>"
with serving(sys.argv[1]) as address, sync_playwright() as playwright:
    browser = playwright.chromium.launch(executable_path=shutil.which("chromium"))
    first, second = browser.new_page(), browser.new_page()
    for number, page in enumerate((first, second), 1):
        page.goto(f"http://{address}/")
        page.get_by_text(f"guest {number} joined").wait_for()
    second.fill("#text", MARKUP)
    second.press("#text", "Enter")
    first.get_by_text(f"guest 2: {MARKUP}").wait_for()
    second.close()
    first.get_by_text("guest 2 left").wait_for()
    if sys.argv[2:]:
        first.screenshot(path=sys.argv[2])
    browser.close()
print("two pages chatted")
