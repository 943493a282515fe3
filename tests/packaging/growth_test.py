#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Goal: a compiled program runs unchanged on a later library, in which a struct of options, of
callbacks and of statistics has each gained a field. A program that sets the new option is refused by
today's library.

    growth_test.py BUILD

The later library is libskein-core with the two files that use the new fields compiled again.
"""
import json
import os
import pathlib
import re
import shlex
import shutil
import subprocess
import sys
import tempfile

TOP = pathlib.Path(__file__).resolve().parents[2]
BUILD = pathlib.Path(sys.argv[1]).resolve()
FIELDS = [("group.h", "skein_group_options", "uint64_t bonus"),
          ("group.h", "skein_group_stats", "uint64_t answer"),
          ("service.h", "skein_service_ops", "void (*greet)(void)")]
USES = {"src/core/sched/group.c": [("options->shares ? options->shares", "options->shares ? options->shares + options->bonus"),
                                   ("*out_stats = group->stats;", "*out_stats = group->stats; out_stats->answer = 42;")],
        "src/core/smp/service.c": [("service->ops = ops;", "service->ops = ops; if (ops->greet) ops->greet();")]}


def run(*words, **more):
    return subprocess.run(list(map(str, words)), check=True, stdout=subprocess.PIPE, text=True, **more).stdout


def grow_headers(folder):
    shutil.copytree(TOP / "include", folder / "include")
    for header, struct, field in FIELDS:
        path = folder / "include/skein" / header
        text, count = re.subn(rf"(struct {struct} \{{.*?)uint64_t reserved\[(\d+)\]",
                              rf"\1{field}; uint64_t reserved[\2 - 1]", path.read_text(), count=1, flags=re.S)
        assert count == 1, struct
        path.write_text(text)


def link_later_library(folder, soname):
    commands = {(BUILD / entry["file"]).resolve(): shlex.split(entry["command"])
                for entry in json.loads((BUILD / "compile_commands.json").read_text())}
    archive = shutil.copy(BUILD / "libskein-core.a", folder)
    for name, edits in USES.items():
        text, command = (TOP / name).read_text(), commands[TOP / name]
        for old, new in edits:
            assert text.count(old) == 1, f"{name} has changed; adapt USES"
            text = text.replace(old, new)
        member = folder / f"core-{pathlib.Path(command[command.index('-o') + 1]).name}"
        run("cc", f"-I{folder}/include", *[word for word in command if word.startswith(("-I", "-D"))], "-fPIC",
            "-c", "-xc", "-", "-o", member, input=text, cwd=BUILD)
        # Like tools/pack-libraries, give the internal symbols their prefix.
        internal = re.findall(r"^skein__(\w+) ", run("nm", "--quiet", "-P", "-g", archive), re.M)
        (folder / "names").write_text("".join(f"{name} skein__{name}\n" for name in set(internal)))
        run("objcopy", f"--redefine-syms={folder}/names", member)
        run("ar", "r", archive, member)
    outside = re.findall(r"NEEDED +(\S+)", run("objdump", "-p", BUILD / soname))
    run("cc", "-shared", f"-Wl,-soname,{soname},-z,now,--version-script={BUILD}/libskein-core.map", "-Wl,--whole-archive",
        archive, "-Wl,--no-whole-archive", *[f"-l:{name}" for name in outside], "-o", folder / soname)


def output_of(program, libraries):
    return subprocess.run([program], env=os.environ | {"LD_LIBRARY_PATH": str(libraries)}, stdout=subprocess.PIPE,
                          text=True, check=False).stdout


with tempfile.TemporaryDirectory() as scratch:
    later = pathlib.Path(scratch)
    soname = os.readlink(BUILD / "libskein-core.so")
    grow_headers(later)
    link_later_library(later, soname)
    for program, headers, flags in (("today", TOP, []), ("grown", later, ["-DGROWN"])):
        run("cc", f"-I{headers}/include", *flags, TOP / "tests/packaging/growth.c", BUILD / soname, "-o", later / program)
    for program, libraries, expected in (
            ("today", BUILD, "started\nshares=100 after=7\n"),
            ("today", later, "started\nshares=100 after=7\n"),
            ("grown", later, "greeted\nstarted\nshares=111 after=7\nanswer=42\n"),
            ("grown", BUILD, "`reserved` is not zero in struct skein_group_options")):
        output = output_of(later / program, libraries)
        assert output.startswith(expected), f"{program} on {libraries}: {output!r}"
print("ok")
