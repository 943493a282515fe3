#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# Goal: pip builds the Python package from a git URL and from a path, and its wheel works where no
# libskein is installed.
set -euo pipefail
top=$(cd "$(dirname "$0")/../.." && pwd)
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
cd "$work"
python3 -m venv env || exit 77
unset SKEIN_LIBRARY PYTHONPATH
pip() { env/bin/pip --quiet --disable-pip-version-check --no-cache-dir "$@"; }

# A repository of its own has the uncommitted changes too.
mkdir tree
cp -r "$top"/{LICENSE,bindings,examples,include,meson.build,meson_options.txt,packaging} \
    "$top"/{pyproject.toml,src,tests,tools} tree
git -C tree init --quiet
git -C tree add .
git -C tree -c user.name=test -c user.email=test@localhost commit --quiet -m tree

for source in "$work/tree" "$work/tree/bindings/python" \
    "git+file://$work/tree#subdirectory=bindings/python"; do
    SKEIN_PYTHON_BUNDLE=no pip install --force-reinstall "$source"
    test -e env/lib/python*/site-packages/skein/py.typed
done

pip wheel --wheel-dir wheels "git+file://$work/tree"
pip install --force-reinstall wheels/*.whl
env/bin/python - <<'PYTHON'
import skein

with skein.Socket("pull") as pull, skein.Socket("push") as push:
    public, secret = skein.curve_keypair()
    url = pull.listen("tcp://127.0.0.1:0", security=skein.Curve(secret))
    push.connect(url, security=skein.Curve(server_key=public))
    push.send_json([1])
    assert pull.recv_json(timeout=60) == [1]
with open("/proc/self/maps") as maps:
    assert "site-packages/skein/libskein-msg.so" in maps.read()
print("the wheel works with its own library")
PYTHON
