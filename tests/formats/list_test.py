#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Goal: every stored format is in FORMATS.toml, and its present version has a sample that a test opens."""
import fnmatch
import functools
import pathlib
import re
import sys
import tarfile
import tomllib

TOP = pathlib.Path(__file__).resolve().parents[2]
LIST = "tests/formats/FORMATS.toml"
# A source file with one of these probably defines a format.
SIGNS = re.compile(r'^#define (\w+_)?VERSION(_\w+)? "?\d+[u"]?\s|^#define \w*MAGIC "|magic\[8\] ='
                   r"|[ (!](smallfile_write|cluster_file_store|skein_file_store)\((?!const)"
                   r"|struct registry_update( \w+ = |\))\{", re.M)


@functools.cache
def members_of(archive):
    with tarfile.open(TOP / archive) as tar:
        return {member.name: tar.extractfile(member).read() for member in tar if member.isfile()}


def sample_faults(row, readers):
    path, _, member = row["sample"].partition(" ")
    if not (TOP / path).is_file():
        yield f"its sample {path} does not exist"
        return
    contents = [(TOP / path).read_bytes()]
    if member:
        contents = [data for name, data in members_of(path).items() if fnmatch.fnmatchcase(name, member)]
    version = row.get("version", 0)
    wanted = row.get("contains", "").format(byte=chr(version), text=version).encode()
    if not any(wanted in data for data in contents):
        yield f"{row['sample']} has no file that contains {wanted}"
    name = pathlib.Path(path).name.removesuffix(".tar.xz")
    tests = [test for pattern, test in readers.items() if fnmatch.fnmatchcase(path, pattern)]
    if not path.endswith("_test.c") and not any(name in (TOP / test).read_text() for test in tests):
        yield f"no test opens {path}; write one, and add it to [readers]"


def row_faults(row, readers, sources):
    yield from (f"{path} does not exist" for path in row["code"] if path not in sources)
    if "constant" in row:
        found = re.findall(rf'^#define {row["constant"]}[\s\\]+"?[A-Z\\]*(\d+)', sources.get(row["code"][0], ""), re.M)
        newest = max(map(int, found), default=None)
        if newest != row["version"]:
            yield f"the code has version {newest}, but the sample has version {row['version']}; store a new sample"
    if "sample" in row:
        yield from sample_faults(row, readers)
    else:
        yield "it has no sample"


def faults(listed, sources):
    found = [f"{row['name']}: {fault}" for row in listed["format"]
             for fault in row_faults(row, listed["readers"], sources)]
    known = {path for row in listed["format"] for path in row["code"]} | set(listed["exempt"])
    found += [f"{path} seems to define a format; add it with a sample, or to [exempt] with a reason"
              for path, text in sources.items() if path not in known and SIGNS.search(text)]
    return found + [f"{path} needs no exemption" for path in listed["exempt"]
                    if not SIGNS.search(sources.get(path, ""))]


def check_that_faults_are_found(readers):
    row = {"name": "x", "code": ["x.c"], "constant": r"VERSION\w*", "version": 1}
    sampled = row | {"sample": "tests/formats/yielded.tar.xz */yielded", "contains": "SKEINYLD{byte}"}
    first, second = "#define VERSION 1\n", "#define VERSION 1\n#define VERSION_WIDE 2\n"
    for rows, text, expected in (
            ([], first, "seems to define a format"),
            ([], "rc = smallfile_write(dir", "seems to define a format"),
            ([row], first, "has no sample"),
            ([row | {"sample": "absent.bin"}], first, "does not exist"),
            ([row | {"sample": "LICENSE"}], first, "no test opens"),
            ([sampled], second, "store a new sample"),
            ([sampled | {"version": 2}], second, "has no file that contains")):
        found = faults({"format": rows, "readers": readers, "exempt": {}}, {"x.c": text})
        assert len(found) == 1 and expected in found[0], (expected, found)


def main():
    listed = tomllib.loads((TOP / LIST).read_text())
    paths = [path.relative_to(TOP) for top in ("src", "kv", "app", "etcd") for path in (TOP / top).rglob("*.[ch]")]
    paths += [path.relative_to(TOP) for path in (TOP / "include").rglob("*.hpp")]
    sources = {str(path): (TOP / path).read_text() for path in paths
               if not path.stem.endswith("_test") and not {"sim", "tests"} & set(path.parts)}
    found = faults(listed, sources)
    print(*(f"{LIST}: {fault}" for fault in found), f"{len(listed['format'])} formats, {len(found)} faults", sep="\n")
    check_that_faults_are_found(listed["readers"])
    sys.exit(bool(found))


main()
