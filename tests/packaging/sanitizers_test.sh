#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# Goal: a correct program that is built with a sanitizer gets no report from the installed library,
# which is built without one, and a wrong program still gets its report.
#   tests/packaging/sanitizers_test.sh BUILD
set -uo pipefail
here=$(realpath "${BASH_SOURCE%/*}")
# shellcheck source=tests/packaging/consumer.bash
. "$here/consumer.bash"
install_from "$1"
cd "$dir" || exit 1
read -ra flags < <(pkg-config --cflags --libs skein-sim)
unset ASAN_OPTIONS TSAN_OPTIONS LSAN_OPTIONS

# Older sanitizers cannot start under the address randomization of newer kernels.
fixed=(setarch -R)
"${fixed[@]}" true 2>/dev/null || fixed=(env)
expect_silence() {
    "${fixed[@]}" "$@" >out 2>&1 && [ ! -s out ] && return
    fault "$*: $(head -n 30 out)"
}

for sanitizer in address thread; do
    cc -g -fsanitize=$sanitizer -o $sanitizer "$here/sanitized.c" "${flags[@]}" || exit 1
    expect_silence ./$sanitizer
done
if pkg-config --exists skein-msg; then
    cc -g -fsanitize=thread -o handover "$here/handover.c" "${flags[@]}" || exit 1
    expect_silence ./handover
    "${fixed[@]}" ./handover wrong >out 2>&1
    grep -q 'data race' out || fault "a race between shards is not reported: $(head -n 5 out)"
fi
ASAN_OPTIONS=detect_stack_use_after_return=1 expect_silence ./address
"${fixed[@]}" ./address wrong >out 2>&1
grep -q stack-buffer-overflow out || fault "an overrun in a fiber is not reported: $(head -n 5 out)"

echo "$faults faults"
[ "$faults" = 0 ]
