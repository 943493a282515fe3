#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Remembers which tests have passed on which sources, so that `.ci/run full` can resume.

A result is kept under a key, which is a hash of what the test depends on:

* its command, its environment, and the build's options;
* every file of the tree, except the documents, the files of other tests, and the comments of C;
* the documents, if its script or a module that this imports mentions them;
* the files of all tests, if it gets the whole build folder or names no program that it needs.

The programs themselves would make a poor key, because they contain the commit and line numbers.
Run as a program, this prints the key of a whole step, which leaves out only documents and comments.
"""
import hashlib
import json
import pathlib
import re
import subprocess
from collections.abc import Iterable
from typing import Any

ROOT = pathlib.Path(__file__).resolve().parent.parent
DOCUMENT = re.compile(r"docs/.*|[^/]*\.md")
TEST_FILE = re.compile(r".*_test\.(c|cpp|py|sh)|(kv/)?tests/scenario/.*\.txt")
LITERAL = r'''("(?:\\.|[^"\\\n])*"|'(?:\\.|[^'\\\n])*')'''


def without_comments(code: str) -> str:
    """Strings stay as they are, and so do the ends of lines, which matter to the preprocessor."""
    code = re.sub(LITERAL + r"|(?:[ \t]*(?:/\*.*?\*/|//[^\n]*))+[ \t]*", lambda found: found[1] or " ", code, flags=re.S)
    return re.sub(r"(?<![\\\s])\s*\n\s*", "\n", code).strip()


def digest(value: object) -> str:
    return hashlib.sha256(json.dumps(value, sort_keys=True).encode()).hexdigest()[:16]


class Sources:
    """The files of the tree as they are now, whether they are committed or not."""

    def __init__(self) -> None:
        names = subprocess.check_output(["git", "ls-files", "-zco", "--exclude-standard"], cwd=ROOT, text=True)
        self.hashes: dict[str, str] = {}
        self.scripts: dict[str, str] = {}
        for name in names.split("\0"):
            if not (ROOT / name).is_file():
                continue
            text = (ROOT / name).read_bytes().decode("latin-1")
            self.hashes[name] = digest(without_comments(text) if name.endswith((".c", ".h")) else text)
            if name.endswith((".py", ".sh", ".bash")) or text.startswith("#!"):
                self.scripts[name] = text
        self.documents = set(filter(DOCUMENT.fullmatch, self.hashes))
        self.code = self.hashes.keys() - self.documents
        self.by_file_name: dict[str, set[str]] = {}
        for name in self.code:
            self.by_file_name.setdefault(name.rpartition("/")[2], set()).add(name)

    def key(self, names: Iterable[str]) -> str:
        return digest({name: self.hashes[name] for name in names})

    def among(self, paths: Iterable[str], build: pathlib.Path) -> set[str]:
        return {str((build / path).resolve()).removeprefix(f"{ROOT}/") for path in paths} & self.hashes.keys()

    def reached_from(self, names: set[str]) -> set[str]:
        """Adds the files that scripts name or import. Of several with one name, it takes all."""
        reached, waiting = set(names), list(names)
        while waiting:
            script = waiting.pop()
            text = self.scripts.get(script, "")
            words = set(re.findall(r"[\w-]+\.\w+", text)) - {script.rpartition("/")[2]}
            for line in re.findall(r"^ *(?:from|import) .*", text, re.M):
                words.update(f"{module}.py" for module in re.findall(r"\w+", line))
            found = {name for word in words for name in self.by_file_name.get(word, ())} - reached
            reached |= found
            waiting += found
        return reached


def keys_of(tests: list[dict[str, Any]], targets: dict[str, Any], build: pathlib.Path) -> dict[str, str]:
    """The key of each test by its name. Tests and targets are as meson describes them."""
    sources = Sources()
    compiled = {name: sources.among((path for part in target["target_sources"] for path in part.get("sources", [])), build)
                for name, target in targets.items()}
    # Meson does not say which programs link a library, so its sources count for every test.
    in_libraries = {path for name, target in targets.items() if target["type"] != "executable" for path in compiled[name]}
    of_tests = set(filter(TEST_FILE.fullmatch, sources.code)) - in_libraries
    options = json.loads((build / "meson-info/intro-buildoptions.json").read_text())
    common = digest([sources.key(sources.code - of_tests), {option["name"]: option["value"] for option in options}])
    keys: dict[str, str] = {}
    for test in tests:
        if any(other["name"] == test["name"] and other != test for other in tests):
            raise SystemExit(f"two tests are named {test['name']}, so their results cannot be recorded; rename one")
        own = sources.reached_from(sources.among([*test["cmd"], *test["env"].values()], build))
        if any(re.search(r"\bdocs\b|\.md\b", sources.scripts.get(name, "")) for name in own):
            own |= sources.documents
        if str(build) in test["cmd"] or not test["depends"]:
            own |= of_tests
        own.update(*(compiled[name] for name in test["depends"]))
        # Meson lists the folders of LD_LIBRARY_PATH in another order each time.
        environment = {name: value for name, value in test["env"].items() if name != "LD_LIBRARY_PATH"}
        keys[test["name"]] = digest([common, test["cmd"], environment, sources.key(own)])
    return keys


class Results:
    """A file with a line "KEY RESULT NAME" for each attempt. It is written as each test ends."""

    def __init__(self, path: pathlib.Path, keys: dict[str, str]) -> None:
        self.path = path
        self.keys = keys
        self.awaited = set(keys)
        self.attempts: dict[str, list[str]] = {name: [] for name in keys}
        path.parent.mkdir(parents=True, exist_ok=True)
        path.touch()
        for key, result, name in re.findall(r"^(\w+) (\w+) (.+)$", path.read_text(), re.M):
            if keys.get(name) == key:
                self.attempts[name].append(result)

    def has_passed(self, name: str) -> bool:
        return self.attempts[name][-1:] == ["OK"]

    def note(self, line: str) -> None:
        """Takes a line of meson's output. A test that was skipped or interrupted has no result."""
        found = re.match(r" *\d+/\d+ (?:\S+ / )?(\S+) +(OK|FAIL|TIMEOUT|ERROR) ", line)
        if found and found[1] in self.awaited:
            self.awaited.remove(found[1])  # meson repeats the failures at the end
            self.attempts[found[1]].append(found[2])
            with self.path.open("a") as file:
                print(self.keys[found[1]], found[2], found[1], file=file)

    def print_flaky(self) -> None:
        for name, results in sorted(self.attempts.items()):
            if self.has_passed(name) and results[0] != "OK":
                print(f"{name} passed only at attempt {results.index('OK') + 1}")


if __name__ == "__main__":
    tree = Sources()
    print(tree.key(tree.code))
