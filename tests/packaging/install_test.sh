#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# Goal: what is installed is enough, without the source tree. Every header compiles alone as C and
# as C++ with its _INIT values, every example builds, pkg-config and CMake both give a working program, a static link
# neither collides with the program's names nor needs unused layers, and uninstalling leaves nothing.
#   tests/packaging/install_test.sh BUILD
set -uo pipefail
build=$(realpath "$1")
top=$(realpath "${BASH_SOURCE%/*}/../..")
# shellcheck source=tests/packaging/consumer.bash
. "$top/tests/packaging/consumer.bash"
install_from "$build"
examples=$prefix/share/doc/skein/examples
mkdir "$dir/empty" && cd "$dir/empty" || exit 1

# compile PACKAGE ARGUMENT...
compile() {
    local flags
    read -ra flags < <(pkg-config --cflags --libs "$1")
    gcc -std=gnu11 -Wall -Werror "${@:2}" "${flags[@]}" >out 2>&1 || fault "${*:2}: $(head -n 5 out)"
}

read -ra flags < <(pkg-config --cflags skein)
[[ " ${flags[*]} " == *' -fstack-clash-protection '* ]] || fault "skein.pc does not protect stacks"
for header in "$prefix"/include/skein/{,test/,unstable/}*.h; do
    echo "#include <${header#"$prefix"/include/}>" >one.c
    grep -oP '#define \K\w+(?=_INIT )' "$header" |
        while read -r name; do echo "struct ${name,,} ${name,,}_value = ${name}_INIT;"; done >>one.c
    for compiler in 'gcc -std=c11' 'g++ -x c++ -std=c++17'; do
        $compiler -Wall -Wextra -Werror -pedantic -fsyntax-only "${flags[@]}" one.c >out 2>&1 ||
            fault "${header##*/} with $compiler: $(head -n 3 out)"
    done
done
# The C++ headers need no protobuf unless a program uses it.
printf '#include <skein/node.hpp>\nint main() {}\n' >one.cc
g++ -std=c++20 -Wall -Wextra -Werror -pedantic "${flags[@]}" -o one one.cc >out 2>&1 ||
    fault "skein.hpp: $(head -n 3 out)"

count=0
for source in "$examples"/*.c; do
    package=skein
    grep -q 'skein/sim.h' "$source" && package=skein-sim
    grep -q 'skein/test/' "$source" && package=skein-test
    compile $package -o "$(basename "$source" .c)" "$source"
    count=$((count + 1))
done
[ "$count" -ge 9 ] || fault "$count examples"
check_counter ./07_counter
compile skein-test -o journal_check "$examples"/sqlite/{check,journal}.c -lsqlite3
./journal_check checked >out 2>&1 || fault "the conformance suite for machines: $(cat out)"
bash "$top/examples/simulate_test.sh" ./06_simulate >out 2>&1 || fault "shared simulator: $(tail -n 5 out)"

# A program that has functions with the names of our internal ones.
printf '#include <stdlib.h>\nvoid crc32c(void) { abort(); }\nvoid mem_alloc(void) { abort(); }\n' >own.c
read -ra flags < <(pkg-config --cflags --libs --static skein)
gcc -o static "$examples/07_counter.c" own.c -Wl,--as-needed "${flags[@]/#-lskein/-l:libskein.a}" >out 2>&1 ||
    fault "static link: $(head -n 5 out)"
check_counter ./static

for example in 01_echo_server 03_parallel_hash 04_load_balancer; do
    compile skein-runtime -o runtime "$examples/$example.c"
done

cat >CMakeLists.txt <<CMAKE
cmake_minimum_required(VERSION 3.13)
project(consumer C)
find_package(skein 0.1 REQUIRED)
add_executable(counter $examples/07_counter.c)
target_link_libraries(counter skein::skein)
add_executable(simulate $examples/06_simulate.c)
target_link_libraries(simulate skein::sim)
add_executable(testing $examples/testing.c)
target_link_libraries(testing skein::test)
add_executable(echo $examples/01_echo_server.c)
target_link_libraries(echo skein::runtime)
add_executable(hello $examples/http_hello.c)
target_link_libraries(hello skein::web)
CMAKE
if { cmake -G Ninja -B cmake -DCMAKE_PREFIX_PATH="$prefix" && ninja -C cmake -v; } >out 2>&1; then
    grep -q -e -fstack-clash-protection out || fault "the CMake target does not protect stacks"
    LD_LIBRARY_PATH='' check_counter cmake/counter
    ldd cmake/counter | grep -E 'nghttp2|libpq' && fault "skein::skein brings parts that are not called"
    { cmake -B cmake -Dskein_USE_STATIC_LIBS=ON && ninja -C cmake hello; } >out 2>&1 ||
        fault "CMake, static: $(tail -n 10 out)"
    ldd cmake/hello | grep libskein && fault "skein_USE_STATIC_LIBS links a shared part"
else
    fault "CMake: $(tail -n 10 out)"
fi

touch "$prefix/bin/other"
DESTDIR=$dir/root "$top/packaging/uninstall" "$build"
left=$(find "$dir/root" ! -type d -o -name '*skein*')
[ "$left" = "$prefix/bin/other" ] || fault "after uninstalling: $(head -n 5 <<<"$left")"

echo "$count examples, $faults faults"
[ "$faults" = 0 ]
