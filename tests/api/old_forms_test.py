#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Goal: SKEIN_NO_OLD_FORMS hides exactly what the headers call an old form, and leaves each
replacement. Without the macro, all of them are there. The reference lists them last.

    old_forms_test.py COMPILER...
"""
import os
import pathlib
import re
import runpy
import subprocess
import sys

TOP = pathlib.Path(__file__).resolve().parents[2]
HEADERS = sorted((TOP / "include/skein").rglob("*.h"))
MAN = runpy.run_path(str(TOP / "tools/man-from-headers"))


def compile_uses(names, *flags):
    """Compiles one use of each name, on a line of its own. Returns the error for each bad name."""
    source = "".join(f'#include "{header}"\n' for header in HEADERS)
    source += 'void use(void) {\n#line 1 "uses"\n' + "".join(f"(void){name};\n" for name in names) + "}\n"
    done = subprocess.run([*sys.argv[1:], "-fsyntax-only", "-Wall", "-Werror", f"-I{TOP}/include", *flags,
                           "-x", "c", "-"], input=source, capture_output=True, text=True,
                          env=os.environ | {"LC_ALL": "C"})
    errors = re.findall(r"^uses:(\d+):\d+: error: (.*)", done.stderr, re.M)
    assert len(errors) == done.stderr.count(" error: ") and bool(errors) == bool(done.returncode), done.stderr
    return {names[int(line) - 1]: text for line, text in errors}


functions, replacements = [], {}
for header in HEADERS:
    blocks = MAN["parse"](header.read_text())
    is_old = ["**Old form.**" in block.comment for block in blocks]
    assert is_old == sorted(is_old), f"{header}: an old form is listed before a current one"
    for block in blocks:
        functions += block.functions
        if current := re.search(r"\*\*Old form\.\*\* Use (\w+)", block.comment):
            macros = re.findall(r"#define (\w+)", "\n".join(block.code))
            replacements |= dict.fromkeys([*block.functions, *macros], current[1])
assert len(functions) > 1000 and {"skein_pool_open", "SKEIN_WHY_BYTES"} <= replacements.keys()

names = sorted({*functions, *replacements, *replacements.values()})
assert not (errors := compile_uses(names)), errors
is_clang = "clang" in subprocess.run([*sys.argv[1:], "--version"], capture_output=True, text=True).stdout
errors = compile_uses(names, "-DSKEIN_NO_OLD_FORMS", *["-ferror-limit=0"] * is_clang)
assert errors.keys() == replacements.keys(), errors.keys() ^ replacements.keys()
for old, current in replacements.items():
    assert current not in replacements, f"{old} names another old form"
    assert old.isupper() or errors[old].endswith(f"use {current}"), errors[old]
print(f"{len(replacements)} old forms are hidden, and {len(names) - len(replacements)} other names are not")
