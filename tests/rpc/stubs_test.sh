#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# Goal: the generated stubs compile for awkward names, imports, nested types and a file without a
# package, and a message that is nested without end is refused instead of overflowing the stack.
#   stubs_test.sh PROTOC_GEN_SKEIN INCLUDE_DIR
set -euo pipefail
dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
plugin=$(realpath "$1")
include=$(realpath "$2")
cd "$dir"
mkdir -p my_api/v1
echo 'syntax = "proto3"; message Bare { Bare next = 1; } service Idle {}' >bare.proto
cat >my_api/v1/odd-names.proto <<'PROTO'
syntax = "proto3";
package my_api.v1Beta;
import "bare.proto";
message HTTPRequest2 { message inner_part { int32 a = 1; } }
service URLStore {
  rpc Remove(HTTPRequest2) returns (HTTPRequest2.inner_part);
  rpc GetV2URL(stream Bare) returns (stream HTTPRequest2);
  rpc Serve(Bare) returns (Bare);
  rpc Watch(Bare) returns (stream Bare);
}
PROTO
protoc --plugin="$plugin" --c_out=. --skein_out=. bare.proto my_api/v1/odd-names.proto
cat >main.c <<'C'
#include <string.h>
#include "my_api/v1/odd-names.skein.h"
void *skein_rpc_buffer_append(struct skein_rpc_buffer *b, size_t n) { return NULL; }
static int decodes(int depth) {
    static uint8_t bytes[1 << 20];
    size_t at = sizeof(bytes);
    while (depth--) { /* field 1, with a length of three bytes */
        size_t n = sizeof(bytes) - at;
        memcpy(bytes + (at -= 4), (uint8_t[]){10, n | 128, n >> 7 | 128, n >> 14}, 4);
    }
    const struct skein_rpc_method *m = &my_api_v1_beta_urlstore_serve_method;
    return m->codec->decode(m->request_type, bytes + at, sizeof(bytes) - at) != NULL;
}
int main(void) { return !decodes(20) || decodes(200000); }
C
cc -std=c11 -Wall -Wextra -Wno-unused-parameter -Werror -I. -I"$include" -o check main.c ./*.pb-c.c ./*.skein.c \
    my_api/v1/*.c -lprotobuf-c -ffunction-sections -Wl,--gc-sections
./check
c++ -fsyntax-only -I. -I"$include" -x c++ my_api/v1/odd-names.skein.h
