# SPDX-License-Identifier: Apache-2.0
"""Converts a public header to Markdown, with the parser of tools/man-from-headers."""

import re
import runpy
import textwrap
from pathlib import Path

import roff

MAN = runpy.run_path(str(Path(__file__).parents[1] / "man-from-headers"))


def comment(text: str) -> str:
    markdown = roff.to_markdown("\n".join(MAN["paragraphs"](text)))
    markdown = re.sub(r"`(Returns|Runs on|[A-Z][a-z]+(?: [^`]*)?)`", r"**\1**", markdown)
    markdown = markdown.replace("\n```\n\n```\n", "\n\n")
    return re.sub(r"```\n(.*?)```", lambda match: code(match[1]), markdown, flags=re.S)


def code(text: str) -> str:
    return f"```c\n{textwrap.dedent(text).rstrip()}\n```"


def to_markdown(name: str, source: str) -> tuple[str, str, dict[str, str]]:
    """Returns the page, its summary, and the anchor of each function."""
    blocks = MAN["parse"](source)
    parts = [f"# {name}"]
    anchors: dict[str, str] = {}
    for block in blocks:
        text = block.comment
        if heading := MAN["HEADING"].match(text):
            parts.append("## " + heading[1][:1].upper() + heading[1][1:])
            text = text[heading.end() :]
        declarations = "\n".join([*block.code, *block.functions.values()])
        if block.functions:
            anchors.update(dict.fromkeys(block.functions, "-".join(block.functions)))
            parts += ["### " + ", ".join(block.functions), code(declarations), comment(text)]
            continue
        if kind := re.match(r"((?:struct|enum) \w+) \{", declarations):
            parts.append("### " + kind[1])
        parts.append(comment(text))
        if declarations:
            parts.append(code(declarations))
    summary = MAN["first_sentence"](blocks[0].comment) if blocks else ""
    return "\n\n".join(parts), comment(summary).strip(), anchors
