# SPDX-License-Identifier: Apache-2.0
"""Goal: ten times the peers, topics or requests cost about ten times the instructions, in each step
of the program that is the argument (scale.c)."""
import re
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

FEW = 100
FACTOR_MAX = 14  # timers and sorting add a logarithm


def measure(count):
    with tempfile.TemporaryDirectory() as folder:
        steps = subprocess.run(
            ["valgrind", "-q", "--tool=callgrind",
             f"--callgrind-out-file={folder}/out", sys.argv[1], str(count)],
            check=True, stdout=subprocess.PIPE, text=True).stdout.splitlines()
        return {step: int(re.search(r"^totals: (\d+)", Path(folder, f"out.{number}").read_text(), re.M)[1])
                for number, step in enumerate(steps, 1)}


if not shutil.which("valgrind"):
    print("SKIP: valgrind is not installed")
    sys.exit(77)
few, many = measure(FEW), measure(10 * FEW)
assert few and few.keys() == many.keys()
for name in few:
    print(f"{name:50} {few[name]:12,} {many[name]:14,} {many[name] / few[name]:6.1f}")
steep = [name for name in few if many[name] > FACTOR_MAX * few[name]]
assert not steep, f"these steps grow too fast: {steep}"
