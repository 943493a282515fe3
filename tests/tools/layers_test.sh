#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# tools/check-layers passes a small tree that keeps its rules, and names the file that breaks one.
set -eu
check=$(realpath "$1")
command -v git >/dev/null || exit 77
unset GIT_DIR GIT_WORK_TREE GIT_INDEX_FILE
tree=$(mktemp -d)
trap 'rm -rf "$tree"' EXIT
cd "$tree"
git init -q .

# put FILE HEADER...: a file that includes the headers.
put() {
    mkdir -p "$(dirname "$1")"
    printf '#include "%s"\n' "${@:2}" >"$1"
}

# faulty FILE MESSAGE: expects the fault, and removes the file.
faulty() {
    if output=$("$check" "$tree") || [[ $output != "$1"*"$2"* ]]; then
        echo "$1: expected the fault '$2', got '$output'"
        exit 1
    fi
    rm "$1"
}

# refuses FILE HEADER MESSAGE
refuses() {
    put "$1" "$2"
    faulty "$1" "$3"
}

put src/low/a.c low/a.h skein/error.h
put src/high/first/a.c low/a.h high/first/deep/a.h
put src/high/first/a_test.c high/last/a.h tests/support/a.h
put src/high/first/late/a.c high/second/a.h
put src/high/a.c high/first/late/a.h
put src/high/last/deep/a.c high/a.h
put src/low/b.h low/inner.h
put sim/deep/a.c low/door.h
printf '%s\n' a.h open.h 'door.h only sim tests/fuzz' >src/low/INTERFACE
printf '%s\n' low high >src/LAYERS
printf '%s\n' '# a comment' 'first and its description' second first/late . last >src/high/FOLDERS
"$check" "$tree"

put kv/server/a.c high/a.h
put kv/sim/a.c sim/a.h kv/server/a.h
printf '%s\n' server sim >kv/FOLDERS
"$check" "$tree"
refuses src/high/b.c kv/server/a.h 'high lies below kv'
refuses sim/b.c kv/server/a.h 'sim/ includes kv/server/a.h'
refuses kv/server/b.c sim/a.h 'kv/ includes sim/a.h'
refuses kv/server/b.c kv/sim/a.h 'kv/server lies below kv/sim'
refuses kv/new/b.c low/a.h 'its folder is not in kv/FOLDERS'

for _ in {1..400}; do
    printf '%s\n' '/* a comment */' '' '    "/*"' "*p = '\"'; /* a \"long\"" '   comment */' '// another'
done >src/low/long.c
"$check" "$tree"
echo '/* one more */ }' >>src/low/long.c
faulty src/low/long.c 'more than 800 lines of code'

refuses src/low/b.c high/a.h 'low lies below high'
refuses src/low/b.c sim/a.h 'src/ includes sim/a.h'
refuses include/skein/b.h low/a.h 'a public header includes'
refuses src/high/first/b.c high/second/a.h 'high/first lies below high/second'
refuses src/high/first/deep/b.h high/second/deep/a.h 'high/first lies below high/second'
refuses src/high/first/b.c high/first/late/a.h 'high/first lies below high/first/late'
refuses src/high/second/b.c high/a.h 'high/second lies below high,'
refuses src/high/b.c high/last/a.h 'high lies below high/last'
refuses src/high/first/b.c high/first/../last/a.h 'by its path from src/'
refuses src/high/new/b.c low/a.h 'its folder is not in src/high/FOLDERS'
for file in src/high/b.c src/high/b_test.c app/b.c sim/b.c src/low/open.h; do
    refuses $file low/inner.h 'low/inner.h is not in src/low/INTERFACE'
done
refuses src/high/b.c low/door.h 'low/door.h is not in src/low/INTERFACE'
refuses tests/b.c low/door.h 'low/door.h is not in src/low/INTERFACE'
refuses app/b.c src/low/inner.h 'by its path from src/'

printf '#define %s\n' 'WAIT_MS 1000' 'BYTES_PER_SECOND 1000' 'WAIT_NS SECOND_NS' >app/a.c
"$check" "$tree"
for unit in 'MS 1000000u' 'OWN_MS UINT64_C(1000000)' 'OWN_SECOND (1000 * MS_NS)' 'DAY_S 86400'; do
    echo "#define $unit" >app/b.c
    faulty app/b.c 'is a unit of time'
done

# A declaration in a lower header does not make a call point down.
echo 'calls: ordered' >>src/high/FOLDERS
printf '%s\n' void 'last_run(void)' '{' '}' >src/high/last/run.c
printf '%s\n' 'void last_run(void);' >src/high/first/run.h
printf '%s\n' '    f(x->last_run, "last_run()"); /* not' '    last_run() */ struct last_run y;' \
    >src/high/first/run.c
"$check" "$tree"
for use in 'last_run();' '/* a callback */ spawn("a", last_run);'; do
    echo "    $use" >src/high/second/b.c
    faulty src/high/second/b.c 'high/second lies below high/last, and calls last_run'
done
