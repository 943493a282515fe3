# SPDX-License-Identifier: Apache-2.0
"""Converts the manual pages of docs/man to Markdown. It knows only the requests that they use."""

import re
import shlex

FONT_RUN = re.compile(r"\\f([BI])(.*?)(?:\\f[RP]|(?=\\f[BI])|$)", re.S)
ESCAPES = {r"\-": "-", r"\(aq": "'", r"\&": "", r"\e": "\\"}


def plain(text: str) -> str:
    return re.sub(r"\\f[BIRP]|\\\(aq|\\[-&e]", lambda match: ESCAPES.get(match[0], ""), text)


def escape(text: str) -> str:
    return re.sub(r"([\\*_\[\]`#])", r"\\\1", text).replace("&", "&amp;").replace("<", "&lt;")


def inline(text: str) -> str:
    result, at = "", 0
    for run in FONT_RUN.finditer(text):
        result += escape(plain(text[at : run.start()]))
        result += f"`{plain(run[2])}`" if run[1] == "B" else f"*{escape(plain(run[2]))}*"
        at = run.end()
    return result + escape(plain(text[at:]))


def to_markdown(source: str) -> str:
    blocks: list[str] = []
    words: list[str] = []
    prefix = ""
    lines = iter(source.splitlines())

    def text_of(line: str) -> str:
        if line.startswith(".BR "):
            parts = enumerate(shlex.split(plain(line[4:])))
            return "".join(part if i % 2 else rf"\fB{part}\fR" for i, part in parts)
        return rf"\fB{line[3:]}\fR" if line.startswith(".B ") else line

    def end_paragraph() -> None:
        if words:
            blocks.append(prefix + inline(" ".join(words)))
        words.clear()

    for line in lines:
        request, _, rest = line.partition(" ")
        if not line.startswith(".") or request in (".B", ".BR"):
            words.append(text_of(line))
            continue
        end_paragraph()
        prefix = ""
        if request == ".TH":
            blocks.append("# " + plain(rest).split()[0].lower().replace("-", " ", 1))
        elif request in (".SH", ".SS"):
            marks = "##" if request == ".SH" else "###"
            blocks.append(marks + " " + plain(rest).strip('"').capitalize())
        elif request == ".TP":
            prefix = inline(text_of(next(lines))) + "\n:   "
        elif request == ".IP" and rest:
            prefix = "1. " if rest[0].isdigit() else "* "
        elif request in (".nf", ".EX"):
            example = iter(lines.__next__, ".fi" if request == ".nf" else ".EE")
            blocks.append("```\n" + plain("\n".join(example)) + "\n```")
        elif request not in (".PP", ".IP", ".br", ".RS", ".RE", r".\""):
            raise ValueError(f"tools/site/roff.py does not know the request {request}")
    end_paragraph()
    return "\n\n".join(blocks) + "\n"
