#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# Goal: C++ programs run in the installed simulator, also with protobuf on both sides, under
# AddressSanitizer and in gdb.
#   tests/sim/examples_test.sh BUILD
set -uo pipefail
here=$(realpath "${BASH_SOURCE%/*}")
if ! command -v c++ >/dev/null || ! command -v protoc >/dev/null || ! pkg-config --exists protobuf; then
    exit 77
fi
# shellcheck source=tests/packaging/consumer.bash
. "$here/../packaging/consumer.bash"
install_from "$1"
cd "$dir" || exit 1
read -ra program < <(pkg-config --cflags --libs skein)
read -ra sim < <(pkg-config --cflags --libs skein-sim)
read -ra protobuf < <(pkg-config --cflags --libs protobuf)
unset ASAN_OPTIONS LSAN_OPTIONS

# expect PATTERN COMMAND...
expect() {
    "${@:2}" >out 2>&1
    grep -Eq "$1" out || fault "${*:2}: no \"$1\" in: $(tail -n 30 out)"
}

cp "$prefix"/share/doc/skein/examples/cpp/* .
protoc --cpp_out=. shop.proto
c++ -std=c++17 -fPIC -c shop.pb.cc "${protobuf[@]}"
c++ -std=c++17 -shared -fPIC -o shop.so shop.cc shop.pb.o "${program[@]}" "${protobuf[@]}"
c++ -std=c++17 -o simulate simulate.cc shop.pb.o "${sim[@]}" "${protobuf[@]}"
expect '^20 of 20 seeds passed' ./simulate --seeds 20

c++ -std=c++17 -g -shared -fPIC -o runtime.so "$here/runtime.cc" "${program[@]}"
cc -o wait "$here/wait.c" "${sim[@]}"
expect '^20 of 20 seeds passed' env COMMAND=./runtime.so ./wait --seeds 20
expect 'called fopen in .*save_the_state' env COMMAND='./runtime.so save' ./wait
if command -v gdb >/dev/null; then
    expect 'in main .*runtime.cc' env COMMAND='./runtime.so save' gdb -nx -batch \
        -ex 'set follow-fork-mode child' -ex 'set breakpoint pending on' \
        -ex 'break save_the_state' -ex run -ex backtrace -ex kill ./wait
fi

# Older sanitizers cannot start under the address randomization of newer kernels.
fixed=(setarch -R)
"${fixed[@]}" true 2>/dev/null || fixed=(env)
c++ -std=c++17 -g -fsanitize=address -shared -fPIC -o checked.so "$here/runtime.cc" "${program[@]}"
cc -fsanitize=address -o checked "$here/wait.c" "${sim[@]}"
expect 'no-as-needed -l:libstdc' "${fixed[@]}" env COMMAND=./checked.so ./checked
cc -fsanitize=address -fno-pie -no-pie -o checked "$here/wait.c" "${sim[@]}" \
    -Wl,--no-as-needed -l:libstdc++.so.6
expect 'the same -fsanitize' env COMMAND=./checked.so ./wait
expect '^5 of 5 seeds passed' "${fixed[@]}" env COMMAND=./checked.so ./checked --seeds 5
expect 'global-buffer-overflow' "${fixed[@]}" env COMMAND='./checked.so overflow' ./checked

cc -fsanitize=address -o leak "$here/leak.c" "${sim[@]}"
expect '^3 of 3 seeds passed' "${fixed[@]}" ./leak --seeds 3
expect 'FAILED: LeakSanitizer has found a leak' "${fixed[@]}" env LEAK=1 ./leak

echo "$faults faults"
[ "$faults" = 0 ]
