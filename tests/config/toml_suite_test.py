#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Goal: the TOML reader passes the TOML 1.0 files of toml-lang/toml-test.

  toml_suite_test.py SKEIN     the folder $SKEIN_TEST_DATA has toml/valid and toml/invalid
"""
import datetime
import json
import os
import pathlib
import subprocess
import sys

DATA = os.environ.get("SKEIN_TEST_DATA", "")
SUITE = pathlib.Path(DATA, "toml")
MOMENTS = {"datetime": datetime.datetime, "datetime-local": datetime.datetime,
           "date-local": datetime.date, "time-local": datetime.time}


def canonical(value):
    if isinstance(value, list):
        return [canonical(item) for item in value]
    if not isinstance(value.get("type"), str):
        return {key: canonical(item) for key, item in value.items()}
    kind, text = value["type"], value["value"]
    if kind in MOMENTS:
        return kind, MOMENTS[kind].fromisoformat(text).isoformat()
    return kind, repr(float(text)) if kind == "float" else text


def convert(path):
    return subprocess.run([sys.argv[1], "config", "convert", path, "--to", "json", "--tagged"],
                          capture_output=True, timeout=60)


if not DATA or not SUITE.is_dir():
    print("skipped: set SKEIN_TEST_DATA to a folder that holds toml/")
    sys.exit(77)
valid, invalid = sorted(SUITE.glob("valid/**/*.toml")), sorted(SUITE.glob("invalid/**/*.toml"))
failures = [path for path in invalid if convert(path).returncode != 65]
for path in valid:
    result, expected = convert(path), json.loads(path.with_suffix(".json").read_bytes())
    if result.returncode != 0 or canonical(json.loads(result.stdout)) != canonical(expected):
        failures.append(path)
print(*failures, f"{len(valid)} valid and {len(invalid)} invalid files, {len(failures)} failed", sep="\n")
sys.exit(bool(failures) or not valid)
