# SPDX-License-Identifier: Apache-2.0
"""The build backend (PEP 517) of the Python package.

It compiles the messaging layers of this tree into one shared library and puts that in the wheel.
With SKEIN_PYTHON_BUNDLE=no it compiles nothing, and the package uses an installed libskein.
"""

import base64
import hashlib
import io
import os
import re
import shlex
import shutil
import subprocess
import sysconfig
import tarfile
import tempfile
import zipfile
from pathlib import Path
from typing import Any

HERE = Path(__file__).resolve().parent
ROOT = HERE.parents[1]
LIBRARY = "libskein-msg.so"
SPEEDUPS = "_speedups.abi3.so"
USED_IF_FOUND = ["io_uring", "compression", "tls", "quic"]
UNUSED = ["http2", "json", "gzip", "yaml", "postgres", "mysql", "sqlite", "redis"]
SOURCES = [
    "LICENSE", "bindings/python", "examples", "include", "meson.build", "meson_options.txt",
    "packaging", "pyproject.toml", "src", "tests/support", "tools",
]  # fmt: skip


def _bundles() -> bool:
    return os.environ.get("SKEIN_PYTHON_BUNDLE") != "no"


def _version() -> str:
    if not (ROOT / "meson.build").exists():
        raise SystemExit(f"{HERE} must be part of Skein's source tree, whose library it builds")
    match = re.search(r"^\s*version: '([^']+)'", (ROOT / "meson.build").read_text(), re.MULTILINE)
    assert match
    return match[1]


def _metadata() -> bytes:
    return (
        f"Metadata-Version: 2.1\nName: skein-msg\nVersion: {_version()}\n"
        "Summary: Skein's messaging sockets, which also talk to ZeroMQ, nng and msg-rs\n"
        "License: Apache-2.0\nRequires-Python: >=3.10\n"
    ).encode()


def _compile() -> bytes:
    options = ["-Dlibraries_only=true", "-Dtests=false", "-Ddebug=false", "-Doptimization=2"]
    options += [f"-D{name}=auto" for name in USED_IF_FOUND]
    options += [f"-D{name}=disabled" for name in UNUSED]
    with tempfile.TemporaryDirectory() as build:
        target = f"packaging/portable/{LIBRARY}"
        if subprocess.call(["meson", "setup", build, str(ROOT), *options]):
            raise SystemExit(
                "Skein's library cannot be built here. On Debian, `tools/install-deps build` "
                "installs what it needs. SKEIN_PYTHON_BUNDLE=no uses an installed libskein instead."
            )
        subprocess.run(["ninja", "-C", build, target], check=True)
        return (Path(build) / target).read_bytes()


def _binaries() -> dict[str, bytes]:
    """The library, and the extension module if Python's headers are installed."""
    binaries = {LIBRARY: _compile()}
    include = Path(sysconfig.get_path("include"))
    if not (include / "Python.h").exists() or sysconfig.get_config_var("Py_GIL_DISABLED"):
        print("Skein is built without its extension module; python3-dev makes small messages faster")
        return binaries
    with tempfile.TemporaryDirectory() as build:
        compiler = shlex.split(os.environ.get("CC", "cc"))
        flags = ["-O2", "-shared", "-fPIC", f"-I{include}", f"-I{ROOT / 'include'}"]
        module = Path(build) / SPEEDUPS
        subprocess.run([*compiler, *flags, str(HERE / "speedups.c"), "-o", str(module)], check=True)
        return binaries | {SPEEDUPS: module.read_bytes()}


def _platform() -> str:
    return re.sub(r"[-.]", "_", sysconfig.get_platform()) if _bundles() else "any"


def _write_wheel(folder: str, files: dict[str, bytes], platform: str) -> str:
    stem, tag = f"skein_msg-{_version()}", f"py3-none-{platform}"
    info = f"{stem}.dist-info"
    files[f"{info}/METADATA"] = _metadata()
    files[f"{info}/LICENSE"] = (ROOT / "LICENSE").read_bytes()
    files[f"{info}/WHEEL"] = (
        f"Wheel-Version: 1.0\nGenerator: skein_build\n"
        f"Root-Is-Purelib: {str(platform == 'any').lower()}\nTag: {tag}\n"
    ).encode()
    record = ""
    for name, data in files.items():
        digest = base64.urlsafe_b64encode(hashlib.sha256(data).digest()).rstrip(b"=").decode()
        record += f"{name},sha256={digest},{len(data)}\n"
    files[f"{info}/RECORD"] = f"{record}{info}/RECORD,,\n".encode()
    with zipfile.ZipFile(Path(folder) / f"{stem}-{tag}.whl", "w") as wheel:
        for name, data in files.items():
            entry = zipfile.ZipInfo(name)
            entry.external_attr = 0o100644 << 16
            wheel.writestr(entry, data, zipfile.ZIP_DEFLATED)
    return f"{stem}-{tag}.whl"


def pack_wheel(folder: str, built: dict[str, bytes], platform: str) -> str:
    """Writes the package with these further files. packaging/make-bundles calls it too."""
    sources = [*sorted(HERE.glob("skein/*.py")), HERE / "skein/py.typed"]
    files = {path.name: path.read_bytes() for path in sources} | built
    return _write_wheel(folder, {f"skein/{name}": data for name, data in files.items()}, platform)


def _runs(tool: str) -> bool:
    # A meson that pip has installed elsewhere cannot import itself in an isolated build.
    path = shutil.which(tool)
    return bool(path) and subprocess.run([tool, "--version"], capture_output=True).returncode == 0


def get_requires_for_build_wheel(config_settings: Any = None) -> list[str]:
    return [tool for tool in ("meson", "ninja") if _bundles() and not _runs(tool)]


get_requires_for_build_editable = get_requires_for_build_wheel


def prepare_metadata_for_build_wheel(metadata_directory: str, config_settings: Any = None) -> str:
    info = Path(metadata_directory) / f"skein_msg-{_version()}.dist-info"
    info.mkdir(parents=True, exist_ok=True)
    (info / "METADATA").write_bytes(_metadata())
    return info.name


def build_wheel(
    wheel_directory: str, config_settings: Any = None, metadata_directory: str | None = None
) -> str:
    return pack_wheel(wheel_directory, _binaries() if _bundles() else {}, _platform())


def build_editable(
    wheel_directory: str, config_settings: Any = None, metadata_directory: str | None = None
) -> str:
    if _bundles():
        for name, data in _binaries().items():
            (HERE / "skein" / name).unlink(missing_ok=True)  # a running program keeps the old one
            (HERE / "skein" / name).write_bytes(data)
    return _write_wheel(wheel_directory, {"skein_msg.pth": f"{HERE}\n".encode()}, _platform())


def build_sdist(sdist_directory: str, config_settings: Any = None) -> str:
    def unless_built(entry: tarfile.TarInfo) -> tarfile.TarInfo | None:
        built = ("__pycache__", "dist", LIBRARY, SPEEDUPS)
        return None if Path(entry.name).name in built else entry

    stem = f"skein_msg-{_version()}"
    with tarfile.open(Path(sdist_directory) / f"{stem}.tar.gz", "w:gz") as archive:
        for name in SOURCES:
            archive.add(ROOT / name, f"{stem}/{name}", filter=unless_built)
        info = tarfile.TarInfo(f"{stem}/PKG-INFO")
        info.size = len(_metadata())
        archive.addfile(info, io.BytesIO(_metadata()))
    return f"{stem}.tar.gz"
