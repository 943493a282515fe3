#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Goal: every block of commands in the manual is either run by a test or marked as a sketch, and no
command of skein, even within a sentence, has a flag that its manual page lacks.

    ```console                            manual_test.py runs it, and compares its output
    ```sh after <!-- run by: FILE -->     that test takes the block from the page, and runs it
    ```sh that begins with "# Sketch"     no test runs it

Any other block must name its language, so that commands cannot go unmarked.
"""
import functools
import pathlib
import re
import sys

TOP = pathlib.Path(__file__).resolve().parents[2]
BLOCK = re.compile(r"(?:^<!-- run by: (\S+) -->\n+)?^ *```(\w*)\n(.*?)^ *```$|(?<=\n\n)(    [^\n]*)", re.M | re.S)
LISTINGS = "c cmake cpp diff ini js json nginx protobuf python rust text toml yaml".split()
# The benchmarks write these blocks, each with the command that has just produced its figures.
MEASURED = re.compile(r"<!-- bench: .*?<!-- end -->", re.S)


def reads_page(test, name):
    """Whether the test, or a module that it imports from its folder, names the page."""
    if not test.exists():
        return False
    imports = re.findall(r"^from (\w+) import", test.read_text(), re.M)
    files = [test, *(test.with_name(f"{module}.py") for module in imports)]
    return any(file.exists() and name in file.read_text() for file in files)


def unmarked_blocks(name, text):
    for test, language, body, indented in BLOCK.findall(MEASURED.sub("", text)):
        start = (body or indented).strip().partition("\n")[0]
        if language == "console":
            if not start.startswith("$ "):
                yield f'"{start}": a console block must begin with "$ "'
        elif language == "sh" and test:
            if not reads_page(TOP / test, name):
                yield f'"{start}": {test} does not read this page'
        elif language == "sh":
            if not start.startswith("# Sketch"):
                yield f'"{start}": make this a console block, or begin it with "# Sketch"'
        elif language not in LISTINGS:
            yield f'"{start}": put this between fences that name its language, such as console, sh or c'
        elif language == "text" and re.search(r"^(\$|skein|redis-cli|make|curl) [\w./-]+( |$)", body, re.M):
            yield f'"{start}": commands belong in a console or sh block'


@functools.cache
def flags_of(command):
    page = TOP / f"docs/man/skein-{command}.1"
    if not page.exists():
        return None
    text = (page.read_text() + (TOP / "docs/man/skein.1").read_text()).replace("\\-", "-")
    return set(re.findall(r"--[a-z][a-z0-9-]*", text))


def unknown_flags(text):
    lines = [" ".join(span.split()) for span in re.findall(r"`([^`]+)`", BLOCK.sub("", text))]
    for _, language, body, _ in BLOCK.findall(text):
        if language == "sh":
            lines += body.replace("\\\n", " ").splitlines()
    for line in lines:
        for part in re.split(r"&&|[|;()]| -- |ssh \S+", line.partition("#")[0]):
            if not (call := re.match(r"\s*skein ([a-z][a-z-]*)(.*)", part)):
                continue
            # skein config also takes the flags of a node.
            known = flags_of(call[1]) | flags_of("serve") if call[1] == "config" else flags_of(call[1])
            if known is None:
                yield f'"{line}": skein has no command {call[1]}'
                continue
            for flag in set(re.findall(r" (--[a-z][a-z0-9-]*)", call[2])) - known:
                yield f'"{line}": skein {call[1]} has no flag {flag}'


def check(name, text):
    return [*unmarked_blocks(name, text), *unknown_flags(text)]


for bad in ("    skein status", "```\nskein status\n```", "```sh\nskein status\n```", "```bash\nls\n```",
            "```text\nskein status\n```", "```console\nskein status\n```", "`skein stats`",
            "<!-- run by: tests/docs/store_test.py -->\n```sh\nls\n```",
            "```sh\n# Sketch\nskein status \\\n    --conect db1:7001\n```"):
    assert len(check("page.md", f"Text.\n\n{bad}\n")) == 1, bad

pages = [TOP / "README.md", *(page for page in TOP.glob("docs/**/*.md") if page.parent.name != "design")]
faults = [f"{page.relative_to(TOP)}: {fault}" for page in pages for fault in check(page.name, page.read_text())]
print(*faults, f"{len(faults)} faults", sep="\n")
sys.exit(bool(faults))
