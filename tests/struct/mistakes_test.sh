#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# Goal: the compiler refuses a description that does not match its struct, and accepts a right one
# without a warning in strict C11.
#
#   mistakes_test.sh INCLUDE_FOLDER COMPILER...
include=$1
shift
compiler=("$@")
status=0

compile() {
    "${compiler[@]}" -std=c11 -Wall -Wextra -Wpedantic -Wshadow -Werror -fsyntax-only -I "$include" \
        -x c - 2>&1 <<C
#include <skein/struct.h>
enum state { FREE };
enum other { OTHER };
struct part { int number; };
struct row { enum state state; struct part part, parts[2]; int ints[2], sign; unsigned count;
             bool flag; uint64_t ms; char name[4]; uint8_t *data; };
SKEIN_ENUM(state, [FREE] = "free")
SKEIN_ENUM(other, [OTHER] = "other")
SKEIN_STRUCT(part, SKEIN_MEMBER(number))
SKEIN_STRUCT(row, $1)
void put(struct skein_json *json, const struct row *row) { skein_json_struct(json, "", SKEIN_AS(${2:-row}, row)); }
C
}

refuses() {
    compile "${@:2}" | grep -qi -- "$1" || { echo "not refused with \"$1\": ${*:2}"; status=1; }
}

compile 'SKEIN_MEMBER_OF(state, state), SKEIN_MEMBER_OF(part, part, SKEIN_IF(flag)), SKEIN_MEMBER(name),
    SKEIN_ARRAY(ints, count), SKEIN_ARRAY_OF(parts, count, part), SKEIN_TIME(ms, 1000),
    SKEIN_BYTES(data, count, SKEIN_OR_ZERO, SKEIN_NAMED("blob")), SKEIN_NOT_STORED(sign)' || status=1
refuses 'no member' 'SKEIN_MEMBER(absent)'
refuses 'see SKEIN_MEMBER_OF' 'SKEIN_MEMBER(state)'
refuses 'see SKEIN_MEMBER_OF' 'SKEIN_MEMBER(ints)'
refuses 'another type' 'SKEIN_MEMBER_OF(state, other)'
refuses 'another type' 'SKEIN_MEMBER_OF(parts, part)'
refuses 'must be unsigned' 'SKEIN_ARRAY(ints, sign)'
refuses 'array of uint8_t' 'SKEIN_BYTES(ints, count)'
refuses '64 bits' 'SKEIN_TIME(count, 1)'
refuses 'generic' 'SKEIN_MEMBER(ms, SKEIN_IF(count))'
refuses 'generic' 'SKEIN_MEMBER(ms)' part
exit $status
