#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Goal: the generator of docs/performance.md and the README's summary shows margins, calls a tie a tie,
and never mixes runs. The results here are made up, and the pages go to a temporary folder."""
import itertools
import pathlib
import sys
import tempfile
import unittest

TOP = pathlib.Path(__file__).resolve().parents[2]
sys.dont_write_bytecode = True
sys.path.insert(0, str(TOP / "bench"))
from suite import page  # noqa: E402
from suite.session import FORMS, MARGIN_MAX, PRECISE_TURNS_MAX, Failed, Result, Session, estimate, margin, ratios  # noqa: E402

AHEAD, BEHIND, EVEN, SCATTERED = [2, 2.1, 1.9, 2, 2], [0.5, 0.51, 0.49, 0.5, 0.5], [1, 1.1, 0.95, 1.05, 1], [2, 4, 3, 6, 2]


def made_up_run():
    results = {name: Result(f"About {name} {{version}}.\n\n    Details of {name}.", "a made-up machine.", {"version": 7},
                            [[["case"], [f"first of {name}"]], [["case"], [f"second of {name}"]]])
               for name in [*page.SECTIONS, "splice"]}
    results["valkey"].headlines = [{"what": "GET", "peer": "one Valkey", "ratios": AHEAD},
                                   {"what": "SET", "peer": "one Valkey", "ratios": BEHIND}]
    results["http"].headlines = [{"what": "HTTP/2", "peer": "h2o", "ratios": EVEN}]
    results["failover"].summary = [["pause", "election timeout"], ["etcd 7", "1,234"]]
    return results


def written(results):
    with tempfile.TemporaryDirectory() as folder:
        page.write(results, TOP, pathlib.Path(folder))
        return [pathlib.Path(folder, name).read_text() for name in (page.PAGE, "README.md", page.PLOT)]


class Pages(unittest.TestCase):
    def test_a_missing_section_or_another_machine_leaves_the_pages_alone(self):
        partial, mixed = made_up_run(), made_up_run()
        del partial["feed"]
        mixed["rust"].machine = "another machine."
        for results, name in (partial, "feed"), (mixed, "rust"):
            with self.assertRaisesRegex(Failed, name):
                written(results)

    def test_the_page_has_the_first_table_of_its_sections_and_the_report_has_all(self):
        results = made_up_run()
        results["splice"].machine = "another machine."
        text, report = written(results)[0], page.report(results)
        for name in results:
            self.assertEqual(f"About {name} 7.\n\n| case |\n|---|\n| first of {name} |" in text, name in page.SECTIONS)
            for part in f"Details of {name}.", f"second of {name}":
                self.assertNotIn(part, text)
                self.assertIn(part, report)
        self.assertEqual(text.count("a made-up machine."), 1)

    def test_the_readme_has_margins_ties_and_pauses(self):
        _, readme, plot = written(made_up_run())
        self.assertIn("| one Valkey | SET: 0.50 ±2 % | GET: 2.00 ±4 % |\n"
                      "| h2o | HTTP/2: 1.02 ±7 % (tie) | |", readme)
        self.assertIn("| etcd 7 | 1,234 |", readme)
        self.assertEqual(plot.count("(tie)"), 1)

    def test_a_single_turn_has_no_margin_and_is_no_tie(self):
        self.assertEqual(estimate([1]), "1.00")

    def test_a_wide_margin_is_reported(self):
        results = made_up_run()
        self.assertEqual(page.imprecise(results), [])
        results["etcd"].headlines = [{"what": "PUT", "peer": "etcd", "ratios": SCATTERED}]
        (warning,) = page.imprecise(results)
        self.assertRegex(warning, "PUT beside etcd .* `bench/run etcd`")


class Turns(unittest.TestCase):
    def turns(self, third_rates, **options):
        rates = {"ours": itertools.repeat(1), "peer": itertools.repeat(2), "third": itertools.cycle(third_rates)}
        session = Session(TOP, FORMS["short"], TOP, None)
        return session.precise_turns(list(rates), lambda name: {"per_sec": next(rates[name])}, **options)

    def test_turns_go_on_until_every_headline_ratio_is_precise(self):
        self.assertEqual(len(self.turns([1, 1.5])["ours"]), FORMS["short"].repeats)
        runs = self.turns([1, 1.5], also="third")
        self.assertLess(len(runs["ours"]), PRECISE_TURNS_MAX)
        self.assertLessEqual(margin(ratios(runs["ours"], runs["third"])), MARGIN_MAX)

    def test_turns_end_even_if_the_margin_stays_wide(self):
        self.assertEqual(len(self.turns([1, 10], also="third")["ours"]), PRECISE_TURNS_MAX)


unittest.main()
