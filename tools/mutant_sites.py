# SPDX-License-Identifier: Apache-2.0
"""Finds the places in a C file where tools/mutants can plant a bug. It relies on clang-format's layout.

Assertions, log lines and the known bugs of src/base/mutation.h are left alone.
"""
import dataclasses
import re
from collections.abc import Iterator

TOKEN = re.compile(
    r"""/\*.*?\*/|^[ ]*\#(?:\\\n|[^\n])*|("(?:\\.|[^"\\])*"|'(?:\\.|[^'\\])*'|\w+"""
    r"""|->|\+\+|--|<<=?|>>=?|&&|\|\||[-+*/%&|^<>=!]=|\S)""", re.S | re.M)
TYPE = re.compile(r"void|bool|char|int|unsigned|double|\w+_t")
UNTOUCHED = {"skein_assert", "_Static_assert", "obs_log", "static", "enum", "case"}
KEYWORDS = {"if", "else", "for", "while", "do", "switch", "return", "break", "continue", "goto", "default",
            "struct", "union", "const", "skein_unreachable"}
BOUNDS = {"<": "<=", "<=": "<", ">": ">=", ">=": ">"}
# These bind less tightly than a comparison.
LOOSER = {"&&", "||", "?", ":", ",", ";", "=", "+=", "-=", "*=", "|=", "&=", "^=", "==", "!=", "|", "^",
          "return", *BOUNDS}


@dataclasses.dataclass
class Site:
    path: str
    line: int
    kind: str
    text: str
    edits: list[tuple[int, int, str]]  # begin, end, and the new text, in which @ is the mutant's number


class File:
    def __init__(self, path: str, source: str, macros: set[str]) -> None:
        self.path, self.source, self.macros = path, source, macros
        found = [match for match in TOKEN.finditer(source) if match[1]]
        self.words = [match[1] for match in found]
        self.begins = [match.start() for match in found]
        self.ends = [match.end() for match in found]
        self.partner: dict[int, int] = {}
        stack = []
        for i, word in enumerate(self.words):
            if word in ("(", "[", "{"):
                stack.append(i)
            elif word in (")", "]", "}") and stack:
                self.partner[i] = stack.pop()
                self.partner[self.partner[i]] = i

    def site(self, kind: str, first: int, last: int, edits: list[tuple[int, int, str]]) -> Site:
        text = " ".join(self.source[self.begins[first]:self.ends[last]].split())
        return Site(self.path, self.source.count("\n", 0, self.begins[first]) + 1, kind, text, edits)

    def around(self, first: int, last: int, before: str, after: str) -> list[tuple[int, int, str]]:
        return [(self.begins[first], self.begins[first], before), (self.ends[last], self.ends[last], after)]

    def sites(self) -> Iterator[Site]:
        for i, word in enumerate(self.words):
            if word == "{" and self.source[self.begins[i] - 1] == "\n" and i in self.partner:
                yield from self.body(i + 1, self.partner[i])

    def body(self, at: int, end: int) -> Iterator[Site]:
        while at < end:
            word = self.words[at]
            is_header = word in ("if", "while", "for", "switch") or "for_each" in word or "foreach" in word
            if word in ("{", "}", "else", "do", ";", ":") or self.words[at + 1] == ":":
                at += 1
                continue
            last = self.partner[at + 1] if is_header else self.find(at, ":" if word == "case" else ";", end)
            if word not in UNTOUCHED and "mutation_on" not in self.words[at:last]:
                if word in ("if", "while"):
                    yield self.site("negated", at, last,
                                    self.around(at + 2, last - 1, "mutant_on(@) != !!(", ")"))
                elif not is_header and self.is_expression(at):
                    yield self.site("dropped", at, last,
                                    self.around(at, last - 1, "mutant_on(@) ? (void)0 : (void)(", ")"))
                yield from self.off_by_one(at, last)
            elif is_header and self.is_known_bug(at, last):
                last = self.partner[last + 1] if self.words[last + 1] == "{" else self.find(last + 1, ";", end)
            at = last + 1

    def is_known_bug(self, first: int, last: int) -> bool:
        """Whether the statement under this condition runs only with a known bug switched on."""
        words = self.words[first:last]
        return "||" not in words and any(a != "!" and b == "mutation_on" for a, b in zip(words, words[1:]))

    def find(self, at: int, word: str, end: int) -> int:
        while at < end and self.words[at] != word:
            at = max(at, self.partner.get(at, at)) + 1
        return at

    def is_declaration(self, at: int) -> bool:
        first, second = self.words[at:at + 2]
        if TYPE.fullmatch(first):  # also of a pointer to a function or to an array
            return True
        return first != "return" and first.isidentifier() and (second.isidentifier() or second == "*")

    def is_expression(self, at: int) -> bool:
        word = self.words[at]
        is_unused_mark = self.words[at:at + 3] == ["(", "void", ")"] and self.words[at + 4] == ";"
        return not (word in KEYWORDS or word in self.macros or self.is_declaration(at) or is_unused_mark)

    def operand_end(self, at: int, step: int) -> int:
        while True:
            word, following = self.words[at + step], self.partner.get(at + step, at + step)
            is_and = word == "&" and self.source[self.ends[at + step]].isspace()
            if word in LOOSER or is_and or (following - (at + step)) * step < 0:
                return at
            at = following

    def off_by_one(self, first: int, last: int) -> Iterator[Site]:
        if self.is_declaration(first):  # the size of an array must stay constant
            first = self.find(first, "=", last)
        for at in range(first, last):
            word = self.words[at]
            if word in BOUNDS:
                left, right = self.operand_end(at, -1), self.operand_end(at, 1)
                yield self.site(f"{word} to {BOUNDS[word]}", left, right,
                                [*self.around(left, right, "MUTANT_BOUND(@, (", "))"),
                                 (self.begins[at], self.ends[at], f"), {word}, (")])
            elif (word in ("+", "-") and self.words[at + 1] == "1" and self.words[at + 2] != "."
                  and self.source[self.ends[at]].isspace()):
                yield self.site(f"without {word} 1", self.operand_end(at, -1), at + 1,
                                [(self.begins[at + 1], self.ends[at + 1], "!mutant_on(@)")])


def plant(source: str, sites: dict[int, Site]) -> str:
    """The source with the mutants of these numbers. Its line numbers stay as they are."""
    edits = []
    for number, site in sites.items():
        first, last = min(edit[0] for edit in site.edits), max(edit[1] for edit in site.edits)
        for begin, end, text in site.edits:
            # Where two mutants meet, the outer one opens first and closes last.
            size = (last - first, site.kind in ("negated", "dropped"))
            order = (1, -size[0], -size[1]) if begin == first else (0, *size)
            edits.append((begin, order, end, text.replace("@", str(number))))
    for begin, _, end, text in sorted(edits, reverse=True):
        source = source[:begin] + text + source[end:]
    return '#include "tools/mutant.h"\n#line 1\n' + source
