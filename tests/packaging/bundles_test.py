#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Goal: in a root that has nothing but glibc 2.34, the unpacked archive runs a cluster with TLS,
skein-etcd, and programs in C and Rust that were built against it elsewhere. The wheel loads no
library of the system but glibc.

    bundles_test.py BUILD
"""
import os
import pathlib
import platform
import re
import runpy
import shlex
import shutil
import socket
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1]))
from harness import PATIENCE, ROOMY_DISK, Cluster, Sandbox, need, run, skip, until
from programs import Secure, check_etcd, check_store

TOP = pathlib.Path(__file__).resolve().parents[2]
BUILD = pathlib.Path(sys.argv[1]).resolve()
UNSHARE = ["unshare", "--mount", "--map-root-user"]
LONG_SECONDS = 1800


class Root:
    """Has glibc, and the archive in a folder with a space. It shares only `data` with this machine."""

    def __init__(self, folder, unpacked):
        self.path, self.data, self.prefix = folder / "root", folder / "data", "/any where"
        tools = pathlib.Path(run(TOP / "tools/conda-env", "sysroot_linux-64=2.34", seconds=LONG_SECONDS).stdout.strip())
        for name in ("lib64", "proc", "tmp", self.data.relative_to("/")):
            (self.path / name).mkdir(parents=True)
        self.data.mkdir()
        for name in "ld-linux-x86-64.so.2 libc.so.6 libm.so.6 libdl.so.2 libpthread.so.0 librt.so.1 libresolv.so.2".split():
            shutil.copy(tools.parent / "x86_64-conda-linux-gnu/sysroot/lib64" / name, self.path / "lib64")
        # The harness preloads this into every process, so that a full disk fails no test.
        preloaded = self.path / ROOMY_DISK["LD_PRELOAD"][1:]
        preloaded.parent.mkdir(parents=True)
        shutil.copy(ROOMY_DISK["LD_PRELOAD"], preloaded)
        self.archive = unpacked.rename(self.path / self.prefix[1:])
        assert "version 2.34" in run(self.program("/lib64/ld-linux-x86-64.so.2"), "--version").stdout

    def program(self, name):
        """A script that becomes this program of the root. Its mounts end with it."""
        enter = 'mount --rbind /proc "$0/proc"; mount --bind "$1" "$0$1"; shift; exec unshare --root "$0" "$@"'
        words = [*UNSHARE, "sh", "-ec", enter, self.path, self.data, pathlib.Path(self.prefix, "bin", name)]
        script = self.path.parent / os.path.basename(name)
        script.write_text(f'#!/bin/sh\nunset LD_LIBRARY_PATH SSL_CERT_FILE TMPDIR\n'
                          f'exec {shlex.join(map(str, words))} "$@"\n')
        script.chmod(0o755)
        return script


def refuses_a_later_glibc(folder):
    run("cc", "-xc", "-", "-o", folder / "late", stdin="#include <stdlib.h>\nint main(void) { return arc4random(); }")
    try:
        runpy.run_path(str(TOP / "packaging/make-bundles"))["check_glibc"](folder / "late")
    except SystemExit as refusal:
        assert "GLIBC_2.36 for arc4random" in str(refusal), refusal
    else:
        raise AssertionError("a program for glibc 2.36 would be shipped")


def has_licences(libraries, folder):
    index = dict(re.findall(r"(\S+)\n +licence: (\S+)\n +sources: .*=\d", (folder / "README").read_text()))
    names = {file.name.removesuffix(".skein") for file in libraries.rglob("*.so.*") if "libskein" not in file.name}
    assert names == set(index) and "libgnutls.so.30" in names, names ^ set(index)
    assert all((folder / licence).stat().st_size > 0 for licence in [*index.values(), "LGPL-3"])


def build_in_c(folder, unpacked):
    """The program loads the files that it is given, and binds all their symbols."""
    folder.mkdir()
    (folder / "load.c").write_text("""
        #include <dlfcn.h>
        #include <jansson.h>
        #include <skein/version.h>
        int main(int argc, char **argv) {
            while (*++argv)
                if (!dlopen(*argv, RTLD_NOW)) return puts(dlerror()), 1;
            return !json_string(skein_version());
        }""")
    flags = run("pkg-config", "--cflags", "--libs", "skein", env={"PKG_CONFIG_LIBDIR": unpacked / "lib/pkgconfig"}).stdout
    run("cc", folder / "load.c", "-o", folder / "load", "-Wl,-rpath,$ORIGIN/../lib", *shlex.split(flags))
    run(folder / "load")
    shutil.copy(folder / "load", unpacked / "bin")
    (folder / "CMakeLists.txt").write_text("project(load C)\nfind_package(skein REQUIRED)\nadd_executable(load load.c)\n"
                                           "target_link_libraries(load skein::skein)\n")
    run("cmake", "-S", folder, "-B", folder / "build", f"-DCMAKE_PREFIX_PATH={unpacked}")
    run("cmake", "--build", folder / "build")
    run(folder / "build/load")


def build_in_rust(folder, unpacked):
    rust, target = TOP / "bindings/rust", pathlib.Path(os.environ.get("CARGO_TARGET_DIR", BUILD / "rust/bundles"))
    (folder / "src").mkdir(parents=True)
    shutil.copy(rust / "skein-service/tests/node/program.rs", folder / "src/main.rs")
    shutil.copy(rust / "Cargo.lock", folder)
    (folder / "build.rs").write_text(re.search(r"```rust\n(.*?)```", (TOP / "docs/library/rust.md").read_text(), re.S)[1])
    (folder / "Cargo.toml").write_text(f"""
        package = {{ name = "words", edition = "2024" }}
        [dependencies]
        skein-service = {{ path = "{rust}/skein-service", features = ["sim"] }}
        serde = {{ version = "1", features = ["derive"] }}
        tracing = {{ version = "0.1", default-features = false }}""")
    # This finds no library unless the crate has told cargo where they are.
    run(TOP / "tools/rust-env", BUILD, "env", "-u", "LD_LIBRARY_PATH", f"PKG_CONFIG_PATH={unpacked}/lib/pkgconfig",
        "cargo", "run", "--quiet", "--", "--help", cwd=folder, seconds=LONG_SECONDS,
        env={"CARGO_TARGET_DIR": target, "CARGO_PROFILE_DEV_DEBUG": 0, "CARGO_INCREMENTAL": 0})
    program = shutil.copy(target / "debug/words", unpacked / "bin")
    for number, version in ((500, "0.5.0"), (90000, "9.0.0")):
        run("cc", "-shared", "-xc", "-", "-o", folder / "other.so", stdin=f"int skein_version_number() {{ return {number}; }}")
        assert f"library {version}" in run(program, "--help", env={"LD_PRELOAD": folder / "other.so"}, status=1).stderr


def finds_authorities(root, cluster):
    get = ["get", f"--connect=rediss://localhost:{cluster.base + 52}", "lua"]
    assert "trusted authority" in cluster.run(*get, check=False).stderr
    for place in ("ssl/certs/ca-certificates.crt", "pki/tls/certs/ca-bundle.crt", "ssl/ca-bundle.pem"):
        bundle = root.path / "etc" / place
        bundle.parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(cluster.authority, bundle)
        assert "Lua" in cluster.run(*get, "--timeout-ms", PATIENCE * 1000).stdout
        bundle.unlink()


class Words(Cluster):
    def server(self):
        return [self.skein]

    def count_after(self, node, line):
        with socket.create_connection((self.host, self.base + node), PATIENCE) as connection:
            connection.sendall(line.encode() + b"\n")
            return re.match(r"Ok\((\d+)\)", connection.makefile().readline())


def check_service(root):
    with Words(root.program("words"), 3, "--shards", 1, keyed=True, started=False, parent=root.data) as words:
        for node in words.founders():
            words.keys[node] = run(root.program("skein"), "key", "new", words.key_file(node)).stdout.strip()
        for node in words.founders():
            words.start(node)
        words.await_ready(1, 2, 3)
        written = until(lambda: words.count_after(1, "add apple"), "a write")[1]
        words.kill(1)
        assert int(until(lambda: words.count_after(3, "get apple"), "a read")[1]) >= int(written) > 0


def check_wheel(wheel, folder):
    run(sys.executable, "-m", "venv", folder)
    run(folder / "bin/pip", "install", "--no-index", wheel)
    run(folder / "bin/python", "-I", "-", stdin=r"""if True:
        import asyncio, ctypes, json, re
        def loaded():
            return set(re.findall(r"/\S*/lib[^/\s]*\.so\S*", open("/proc/self/maps").read()))
        ctypes.CDLL("libgnutls.so.30")
        before = loaded()
        import skein, skein._fast
        assert skein._fast.speedups
        public, secret = skein.curve_keypair()
        for scheme, server, client in (("tcp", skein.Curve(secret), skein.Curve(server_key=public)), ("ws", None, None)):
            with skein.Socket("pull") as pull, skein.Socket("push") as push:
                push.connect(pull.listen(f"{scheme}://127.0.0.1:0", security=server), security=client)
                push.send_json([1])
                assert pull.recv_json(timeout=60) == [1]
        new = loaded() - before
        assert any("gnutls" in file for file in new), "it took the GnuTLS of another package"
        assert all(re.search(r"site-packages/skein/|/lib(m|dl|pthread)\.so", file) for file in new), new""")
    package, = folder.glob("lib/*/site-packages/skein")
    has_licences(package, package / "licenses")
    return package


def main(folder):
    refuses_a_later_glibc(folder)
    wheel, archive = run(TOP / "packaging/make-bundles", BUILD, folder, env={"XZ_OPT": "-0"},
                         seconds=LONG_SECONDS).stdout.splitlines()
    run("tar", "-C", folder, "-xf", archive)
    unpacked = pathlib.Path(archive.removesuffix(".tar.xz"))
    has_licences(unpacked / "lib", unpacked / "share/licenses")
    for unit in unpacked.glob("lib/systemd/system/*.service"):
        assert (unpacked / re.search(r"ExecStart=/opt/skein/(\S+)", unit.read_text())[1]).exists()
    build_in_c(folder / "c", unpacked)
    build_in_rust(folder / "rust", unpacked)

    root = Root(folder, unpacked)
    shutil.copytree(check_wheel(wheel, folder / "python"), root.path / "wheel")
    for place in (root.archive, root.path / "wheel"):
        run(root.program("load"), *("/" / file.relative_to(root.path) for file in place.rglob("lib*.so.*")
                                    if file.suffix != ".py"))
    with Secure(root.program("skein"), keyed=True, parent=root.data) as cluster:
        check_store(cluster)
        finds_authorities(root, cluster)
    check_etcd(root.program("skein-etcd"), parent=root.data)
    check_service(root)


need("micromamba", "patchelf", "cmake")
if (platform.freedesktop_os_release().get("VERSION_CODENAME"), platform.machine()) != ("bookworm", "x86_64"):
    skip("this needs Debian 12 on x86-64")
if run(*UNSHARE, "true", status=None).returncode != 0:
    skip("no mount namespace can be made")
with Sandbox() as sandbox:
    main(sandbox.dir)
