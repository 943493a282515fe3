#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Goal: the store and the operator's commands behave alike in every shape of cluster (shape.py).

    kv/tests/shapes/run.py SKEIN SHAPE [--sample] [PREFIX...]

It runs the cases of the files *_cases.py, or those whose name FILE.FUNCTION begins with a PREFIX.
"""
import argparse
import importlib
import pathlib
import sys
import time
import traceback

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1]))
sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[3] / "tests"))
from shape import CASES, SHAPES, Shape


def passes(case, shape):
    begun = time.monotonic()
    shape.reset()
    try:
        case.run(shape)
    except Exception:
        for node in shape.nodes:
            print(f"---- {node}.log", shape.log_end(node), sep="\n")
        traceback.print_exc(file=sys.stdout)
        print(f"FAILED; repeat it with: {sys.argv[0]} {shape.skein} {shape.name} {case.name}", flush=True)
        return False
    print(f"ok {case.name} ({time.monotonic() - begun:.1f} s)", flush=True)
    return True


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("skein")
    parser.add_argument("shape", choices=SHAPES)
    parser.add_argument("--sample", action="store_true")
    parser.add_argument("prefixes", nargs="*", default=[""])
    options = parser.parse_intermixed_args()
    for path in sorted(pathlib.Path(__file__).parent.glob("*_cases.py")):
        importlib.import_module(path.stem)
    left = [case for case in CASES if case.name.startswith(tuple(options.prefixes)) and
            case.nodes_min <= max(SHAPES[options.shape]) and (case.sampled or not options.sample)]
    assert left, "no case matches"
    left.sort(key=lambda case: (case.flags, case.destructive))
    results = []
    while left:
        flags = left[0].flags
        with Shape(options.skein, options.shape, *flags) as shape:
            while left and left[0].flags == flags:
                case = left.pop(0)
                results.append(passes(case, shape))
                if case.destructive:
                    break
    print(f"{sum(results)} of {len(results)} cases pass in the shape {options.shape}")
    return 0 if all(results) else 1


if __name__ == "__main__":
    sys.exit(main())
