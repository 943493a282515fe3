#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Builds the manual and the reference of the commands and headers as a static site.

    tools/site/build.py FOLDER

The site mirrors the source tree, so a link works in both. Its navigation is that of docs/README.md.
It loads nothing from the network, and works from file:// too.
"""

import json
import os
import re
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

import headers
import roff

HERE = Path(__file__).resolve().parent
TOP = HERE.parents[1]
LINK = re.compile(r"\]\((?!\w+://)([^)\s#]+)(#[^)\s]*)?\)")
EXAMPLE = re.compile(r"(^```.*?^```$|(?<=\n\n)(?:    [^\n]*\n)+|^#[^\n]*)", re.M | re.S)
# A name in backquotes, unless it is the text of a link.
NAME = re.compile(r"(?<!\[)`([\w./-]+)`(?![^\[\n]*\]\()")
IMAGES = (".svg", ".png")
LIBRARY = Path("docs/library/README.md")
# The headers of the two upper libraries. All others belong to the runtime.
UPPER_LIBRARIES = {
    "Messaging": re.compile(r"msg"),
    "Replication": re.compile(r"admin|feed|machine|members|node|partition|proposal|raft|replica|table|token|typed|upgrade"),
}


def page_of(path: Path) -> Path:
    """The page that shows a file or folder of the source tree."""
    if (TOP / path).is_dir():
        return path / "README.md"
    return path if path.suffix in (".md", *IMAGES) else path.with_name(path.name + ".md")


def is_example(file: Path) -> bool:
    """A folder may also hold what a user has made there, such as programs and deploy/*.secret."""
    if not file.exists():
        return False
    if file.is_dir() or file.name == "Containerfile":
        return True
    return file.suffix in (".c", ".cc", ".h", ".proto", ".sql", ".yaml") and "_test" not in file.name


def table(heading: str, kind: str, rows: list[tuple[str, Path, str]]) -> str:
    lines = [f"| [{name}]({path}) | {summary} |" for name, path, summary in rows]
    return "\n".join([heading, "", f"| {kind} | about |", "|---|---|", *lines])


def taught_names() -> set[str]:
    """The names in the README and the tutorials, and in the programs in C that those quote."""
    text = "".join(page.read_text() for page in [TOP / "README.md", *TOP.glob("docs/tutorials/*.md")])
    text += "".join((TOP / name).read_text() for name in set(re.findall(r"<!-- from: (\S+\.c) -->", text)))
    return set(re.findall(r"\bskein_\w+", text))


def first_functions(functions: dict[Path, list[str]]) -> str:
    """Lists the functions that the tutorials use, by library and by header."""
    taught = taught_names()
    libraries: dict[str, list[str]] = {name: [] for name in ["Runtime", *UPPER_LIBRARIES]}
    for header, names in functions.items():
        library = next((name for name, pattern in UPPER_LIBRARIES.items() if pattern.match(str(header))), "Runtime")
        if used := [f"`{name}`" for name in names if name in taught]:
            libraries[library].append(f"| [{header}]({header}) | {', '.join(used)} |")
    return "\n\n".join("\n".join([f"## {name}", "", "| header | functions |", "|---|---|", *rows])
                       for name, rows in libraries.items())


class Site:
    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self.generated: dict[Path, str] = {}
        self.names: dict[str, tuple[Path, str]] = {}  # what a name in backquotes links to
        self.staged: set[Path] = set()

    def read_headers(self) -> None:
        folder, rows = Path("include/skein"), []
        functions: dict[Path, list[str]] = {}
        for file in sorted((TOP / folder).rglob("*.h")):
            name = file.relative_to(TOP / folder)
            path = folder / name
            text, summary, anchors = headers.to_markdown(f"skein/{name}", file.read_text())
            self.generated[path] = text
            self.names[f"skein/{name}"] = self.names[str(name)] = (path, "")
            self.names.update({function: (path, "#" + at) for function, at in anchors.items()})
            rows.append((str(name), name, summary))
            functions[name] = list(anchors)
        self.generated[folder] = "\n\n".join([
            "# C reference",
            "The tutorials use the functions below, and most programs need few others.",
            first_functions(functions),
            table("## Advanced\n\nThe headers have all other functions, for special needs.", "header", rows),
        ])  # fmt: skip

    def read_commands(self) -> None:
        folder, rows = Path("docs/man"), []
        for file in sorted((TOP / folder).glob("*.1"), key=lambda file: file.stem):
            text = self.generated[folder / file.name] = roff.to_markdown(file.read_text())
            if file.stem != "skein":
                self.names[file.stem] = (folder / file.name, "")
            summary = text.partition(" - ")[2].partition("\n")[0]
            rows.append((file.stem.replace("-", " ", 1), Path(file.name), summary))
        self.generated[folder] = table("# The command line", "command", rows)

    def markdown(self, path: Path) -> str:
        source = TOP / path
        if path in self.generated:
            return self.generated[path]
        if (TOP / page_of(path)).exists():
            return (TOP / page_of(path)).read_text()
        if source.is_dir():
            shown = sorted(file.name for file in source.iterdir() if is_example(file))
            return f"# {path}\n\n" + "".join(f"* [{name}]({name})\n" for name in shown)
        return f"# {path}\n\n```{path.suffix[1:]}\n{source.read_text().rstrip()}\n```\n"

    def stage(self, path: Path) -> None:
        """Writes the page of `path`, and of everything that it links to."""
        page = page_of(path)
        if page in self.staged:
            return
        self.staged.add(page)
        (self.folder / page).parent.mkdir(parents=True, exist_ok=True)
        if path.suffix in IMAGES:
            shutil.copy(TOP / path, self.folder / page)
            return
        targets: list[Path] = []

        def address(target: Path, anchor: str) -> str:
            targets.append(target)
            return f"]({os.path.relpath(page_of(target), page.parent)}{anchor})"

        def link(match: re.Match[str]) -> str:
            target = Path(os.path.normpath(page.parent / match[1]))
            return address(target, match[2] or "") if (TOP / target).exists() else match[0]

        def name(match: re.Match[str]) -> str:
            if match[1].startswith(("examples/", "deploy/")) and is_example(TOP / match[1]):
                return f"[{match[0]}" + address(Path(match[1]), "")
            # A part of the library, such as skein-cluster, has the name of a command's page.
            is_part = "-" in match[1] and not match.string.startswith("(1)", match.end())
            if match[1] not in self.names or is_part:
                return match[0]
            return f"[{match[0]}" + address(*self.names[match[1]])

        parts = EXAMPLE.split(self.markdown(path))
        for i in range(0, len(parts), 2):
            # Unlike GitHub, Python's Markdown keeps the backslash of a bar in a table's code.
            prose = re.sub(r"`[^`]*`", lambda match: match[0].replace(r"\|", "|"), parts[i])
            parts[i] = NAME.sub(name, LINK.sub(link, prose))
        (self.folder / page).write_text("".join(parts))
        for target in targets:
            self.stage(target)


def navigation(index: Path) -> list[dict[str, object]]:
    """The sections of an index. The library's own index takes the place of the link to it."""
    entries: list[dict[str, object]] = [{"All pages": str(index)}]
    for section in (TOP / index).read_text().split("\n## ")[1:]:
        pages: list[dict[str, object]] = []
        for text, to in re.findall(r"^\| \[(.*?)\]\((.*?)\)", section, re.M):
            page = page_of(Path(os.path.normpath(index.parent / to)))
            pages += navigation(page) if page == LIBRARY else [{text: str(page)}]
        entries.append({section.partition("\n")[0]: pages})
    return entries


def main(output: Path) -> None:
    with tempfile.TemporaryDirectory() as scratch:
        site = Site(Path(scratch, "pages"))
        site.read_headers()
        site.read_commands()
        site.stage(Path("README.md"))
        config = Path(scratch, "mkdocs.yml")
        config.write_text(json.dumps({
            "site_name": "Skein",
            "docs_dir": str(site.folder),
            "site_dir": str(output),
            "use_directory_urls": False,
            "theme": {"name": None, "custom_dir": str(HERE / "theme"), "search_index_only": True},
            "markdown_extensions": [
                "def_list", {"codehilite": {"guess_lang": False}}, {"toc": {"anchorlink": True}}],
            "nav": [{"Overview": "README.md"}, *navigation(Path("docs/README.md"))],
        }))  # fmt: skip
        run = subprocess.run(["mkdocs", "build", "--strict", "--config-file", config],
                             capture_output=True, text=True, check=False)  # fmt: skip
        if run.returncode != 0:
            sys.exit(run.stdout + run.stderr)

    # A page from file:// may load a script, but not JSON. A page's own entry repeats its sections.
    index = output / "search/search_index.json"
    entries = json.loads(index.read_text())["docs"]
    titles = {entry["location"]: entry["title"] for entry in entries}
    sections = [{**entry, "page": titles[entry["location"].partition("#")[0]]}
                for entry in entries if "#" in entry["location"]]  # fmt: skip
    index.with_name("sections.js").write_text(f"window.searchIndex = {json.dumps(sections)};\n")
    index.unlink()
    print(f"The manual is at {(output / 'index.html').as_uri()}")


if __name__ == "__main__":
    if len(sys.argv) != 2:
        sys.exit(__doc__)
    main(Path(sys.argv[1]).resolve())
