#!/usr/bin/python3
# SPDX-License-Identifier: Apache-2.0
"""Goal: the Autobahn test suite finds no failed case in the echo server.

    autobahn_test.py HTTP_SERVER [CASE...]
"""
import collections
import json
import pathlib
import subprocess
import sys
import tempfile

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1]))
from harness.peer_tools import program
from harness.serving import serving

WSTEST = program("wstest", "python=2.7", "pip", "--", "autobahntestsuite==25.10.1")

with serving(sys.argv[1]) as address, tempfile.TemporaryDirectory() as folder:
    spec = pathlib.Path(folder, "spec.json")
    spec.write_text(json.dumps({"outdir": folder, "cases": sys.argv[2:] or ["*"],
                                "servers": [{"agent": "skein", "url": f"ws://{address}/ws"}]}))
    subprocess.run([WSTEST, "-m", "fuzzingclient", "-s", spec], check=True, stdout=subprocess.DEVNULL)
    cases = json.loads(pathlib.Path(folder, "index.json").read_text())["skein"]
print(dict(collections.Counter(case["behavior"] for case in cases.values())))
failed = [name for name, case in cases.items()
          if not {case["behavior"], case["behaviorClose"]} <= {"OK", "NON-STRICT", "INFORMATIONAL"}]
print(f"{len(cases)} cases, failed: {failed}")
sys.exit(bool(failed) or not cases)
