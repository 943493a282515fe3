#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# Goal: the generated stubs compile for awkward names, imports, nested types and a file without a
# package, beside the messages of --c_out.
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
cc -std=c11 -Wall -Wextra -Wno-unused-parameter -Werror -I. -I"$include" -shared -fPIC -o stubs.so ./*.c my_api/v1/*.c
nm stubs.so | grep -w my_api_v1_beta_urlstore_serve_method
c++ -fsyntax-only -I. -I"$include" -x c++ my_api/v1/odd-names.skein.h
