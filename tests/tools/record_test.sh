#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# "tools/run-tests --record" repeats only the tests that have not passed on what they depend on, and
# names those that needed another attempt.
set -eu
tools=$(dirname "$(realpath "$1")")
command -v git >/dev/null || exit 77
unset GIT_DIR GIT_WORK_TREE GIT_INDEX_FILE
tree=$(mktemp -d)
trap 'rm -rf "$tree"' EXIT
cd "$tree"
git init -q .
mkdir tools docs
cp "$tools/run-tests" "$tools/result_record.py" tools
printf '%s\n' build __pycache__ >.gitignore
echo 'int main(void) { return !"/* one */"; }' >program.c
echo 'test -e mended' >flaky_test.sh
echo '. ../pages.sh' >guide_test.sh
echo 'cat ../docs/page' >pages.sh
echo 'test -e mended || exit 77' >skip_test.sh
echo 'text' >docs/page
cat >meson.build <<'END'
project('skein', 'c')
program = executable('program', 'program.c')
foreach name : ['flaky', 'guide', 'skip']
  test(name, find_program('sh'), args: [files(name + '_test.sh'), program], suite: 'full')
endforeach
END
meson setup build >/dev/null

# expect STATUS TESTS FLAKY: the exit status, the tests that run, and those that passed at attempt 2.
expect() {
    local status=0 ran flaky
    tools/run-tests build --suite full --record build/record >build/output || status=$?
    ran=$(sed -nE 's|^[0-9]/[0-9] ([a-z]+) .*|\1|p' build/output | sort -u | xargs)
    flaky=$(sed -n 's/ passed only at attempt 2$//p' build/output)
    [ "$status,$ran,$flaky" != "$1,$2,$3" ] || return 0
    cat build/output
    echo "line ${BASH_LINENO[0]}: expected '$1,$2,$3', got '$status,$ran,$flaky'"
    exit 1
}

expect 1 'flaky guide skip' ''
touch build/mended
expect 0 'flaky skip' flaky
step=$(tools/result_record.py)
sed -i "s|^|/* It's a\n * comment. */\n|; s|{|{ /* another */|" program.c
expect 0 '' flaky
echo 'more' >>docs/page
expect 0 guide flaky
[ "$(tools/result_record.py)" = "$step" ]
echo 'true' >>flaky_test.sh
expect 0 flaky ''
sed -i 's/one/two/' program.c
expect 0 'flaky guide skip' ''
[ "$(tools/result_record.py)" != "$step" ]
