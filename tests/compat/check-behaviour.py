#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Goal: a release's own tests and examples pass with today's headers and libraries.

    PREFIX=where/make/install/put/it check-behaviour.py RELEASE [--suite long] [TEST...]

The release's tree comes from git history. A program of that tree takes part if it uses nothing of
Skein but public headers and the helpers of helpers.c, and a test takes part if all its programs do.
A test that also runs `skein` gets today's. Without --suite, those of `make test` run. The file
excused.txt lists the tests whose expectation has been changed on purpose.
Exit status: 0 when all pass; 77 if this tree lacks the history; else 1.
"""
import argparse
import functools
import json
import os
import pathlib
import re
import shlex
import subprocess
import sys
import tempfile

HERE = pathlib.Path(__file__).resolve().parent
PREFIX = pathlib.Path(os.environ["PREFIX"])
TIERS = {"skein:long", "skein:full", "skein:soak"}
# These have no state in the libraries. Their functions come from helpers.c and the release's prng.c.
HELPER_HEADERS = {"src/base/assert.h", "src/base/mem.h", "src/base/prng.h", "src/base/units.h"}
# Far fewer would mean that this script no longer understands the release's build.
TEST_COUNT_MIN = 80


def output_of(*command, **options):
    done = subprocess.run(command, capture_output=True, text=True, **options)
    if done.returncode != 0:
        sys.exit(f"FAULT: {shlex.join(map(str, command[:4]))} has failed:\n{(done.stdout + done.stderr)[-4000:]}")
    return done.stdout


class Release:
    """The release's tree, configured by its own build files, but with today's public headers."""

    def __init__(self, commit, top):
        self.top, self.build = top, top / "build"
        archive = subprocess.run(["git", "-C", HERE.parents[1], "archive", commit], capture_output=True)
        if archive.returncode != 0:
            print(f"commit {commit} is not in this tree's history")
            sys.exit(77)
        subprocess.run(["tar", "-xf", "-", "-C", top], input=archive.stdout, check=True)
        output_of("cp", "-r", PREFIX / "include/skein", top / "include")
        output_of("cp", HERE / "public_world.h", top / "tests/compat")
        fixture = top / "tests/http/fixture.c"
        fixture.write_text(re.sub("http/h2/h2.h|sim/world/world.h", "tests/compat/public_world.h", fixture.read_text()))
        output_of("meson", "setup", self.build, top, "--buildtype=plain", "-Dtests=true", "-Dwarning_level=0")
        self.tests = json.loads((self.build / "meson-info/intro-tests.json").read_text())
        self.files = {target["id"]: [os.path.relpath(path, self.build) for path in target["filename"]]
                      for target in json.loads((self.build / "meson-info/intro-targets.json").read_text())}
        self.steps = {step["output"]: step for step in json.loads(self.ninja("-t", "compdb"))}

    def ninja(self, *words):
        return output_of("ninja", "-C", self.build, "--quiet", *words)

    def is_public(self, path, seen):
        name = os.path.relpath(path, self.top)
        if name in seen or name in HELPER_HEADERS or name.startswith(("include/", "build/")):
            return True
        seen.add(name)
        if not name.startswith(("tests/", "examples/")) and "_test" not in path.name:
            return False
        for header in re.findall(r'^#include "([^"]+)"', path.read_text(), re.M):
            found = (folder / header for folder in (path.parent, self.top / "src", self.top))
            if not all(self.is_public(file.resolve(), seen) for file in found if file.is_file()):
                return False
        return True

    @functools.cache
    def link_of(self, program):
        """The objects of a program and its fixtures, and its other libraries; None if it is not public."""
        words = shlex.split(self.steps[program]["command"])
        if "-o" not in words or "-shared" in words or any("--wrap" in word for word in words):
            return None
        inputs = list(words)
        for fixture in (word for word in words if word.startswith("tests/") and word.endswith(".a")):
            inputs += shlex.split(self.steps[fixture]["command"])
        objects = sorted({word for word in inputs if word.endswith(".o")})
        if not objects or not all(self.is_public((self.build / self.steps[name]["file"]).resolve(), set())
                                  for name in objects):
            return None
        return words[0] if words[0] != "ccache" else words[1], objects, [
            word for word in words if word.startswith("-l") or word.startswith("/") and word.endswith(".so")]

    def programs_of(self, test):
        """The programs to build for a test, or nothing if it cannot take part."""
        programs = {name for target in test["depends"] for name in self.files[target]} - {"skein"}
        if str(self.build) in test["cmd"] or not all(self.link_of(name) for name in programs):
            return set()
        return programs

    def link(self, program, skein_flags):
        """Returns false if the program calls a private function, which is not exported."""
        compiler, objects, libraries = self.link_of(program)
        done = subprocess.run([compiler, "-o", program, *objects, "../helpers.o", "../prng.o", "-Wl,--as-needed",
                               *skein_flags, *libraries, "-pthread"], cwd=self.build, capture_output=True, text=True)
        missing = re.findall(r"undefined reference to .(\w+)", done.stderr)
        if done.returncode != 0 and (not missing or any(re.match("skein_[a-z]", name) for name in missing)):
            sys.exit(f"FAULT: {program} no longer links:\n{done.stderr[-2000:]}")
        return done.returncode == 0


def read_excuses(version, tests):
    rows = re.findall(r"^(\d\S*) +(\S+): \S", (HERE / "excused.txt").read_text(), re.M)
    for release, name in rows:
        if release != version or name not in {test["name"] for test in tests}:
            sys.exit(f"FAULT: excused.txt names {release} {name}, which is no test of {version}; remove the line")
    return {name for _, name in rows}


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("release")
    parser.add_argument("--suite")
    parser.add_argument("names", nargs="*", metavar="TEST")
    options = parser.parse_intermixed_args()
    tier = {f"skein:{options.suite}"} if options.suite else set()
    with tempfile.TemporaryDirectory() as top:
        release = Release((HERE / options.release / "commit").read_text().strip(), pathlib.Path(top).resolve())
        excused = read_excuses(options.release, release.tests)
        wanted = {test["name"]: release.programs_of(test) for test in release.tests
                  if (test["name"] in options.names if options.names
                      else TIERS & set(test["suite"]) == tier and test["name"] not in excused)}
        programs = sorted(set().union(*wanted.values()))
        release.ninja(*sorted({name for program in programs for name in release.link_of(program)[1]}))
        output_of("cc", "-c", "-Isrc", "-Iinclude", HERE / "helpers.c", "src/base/prng.c", cwd=top)
        flags = output_of("pkg-config", "--libs", "skein-test", "skein-sim", "skein").split()
        linked = {program for program in programs if release.link(program, flags)}
        (release.build / "skein").symlink_to(PREFIX / "bin/skein")
        names = [name for name, needed in wanted.items() if needed and needed <= linked]
        if len(names) < (len(options.names) or 1 if options.names or tier else TEST_COUNT_MIN):
            sys.exit(f"FAULT: only {len(names)} tests of {options.release} can take part: {names}")
        status = subprocess.run(["meson", "test", "-C", release.build, "--no-rebuild", "--print-errorlogs",
                                 *names]).returncode
    print(f"{'FAILED' if status else 'ok'}: {len(names)} tests of {options.release}, with {len(linked)} programs;",
          f"{len(excused)} excused")
    sys.exit(status != 0)


main()
