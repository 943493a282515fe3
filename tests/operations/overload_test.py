#!/usr/bin/python3
# SPDX-License-Identifier: Apache-2.0
"""Goal: a server that gets more long polls than the kernel has mappings for refuses the rest, names
the limit, and serves afterwards. Usage: overload_test.py LONG_POLLS"""
import os
import pathlib
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1]))
from harness import Sandbox, need, run, skip

need("h2load")
if int(pathlib.Path("/proc/sys/vm/max_map_count").read_text()) != 65530:
    skip("vm.max_map_count is not the kernel's default")
with Sandbox() as box:
    address = f"127.0.0.1:{box.base}"

    def serves():
        return " 8 2xx" in run("h2load", "-c8", "-n8", f"http://{address}/", status=None).stdout

    box.spawn("server", [os.path.abspath(sys.argv[1]), address], cwd=box.dir)
    box.while_running("server", serves, "it serves")
    box.spawn("load", ["h2load", "-c300", "-m128", "-n38400", f"http://{address}/poll"])
    assert int(box.logged("server", r"stacks=(\d+) refused=1024 .*vm\.max_map_count")[1]) > 28500
    (box.dir / "release").touch()
    served = int(box.logged("load", r"status codes: (\d+) 2xx")[1])
    assert served > 27500, served
    box.while_running("server", serves, "it serves again")
    print(f"ok {served} of 38400 long polls were served")
