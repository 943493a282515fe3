#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# Goal: with --skein_opt=messages, names that collide in C or C++ compile in both, other names stay,
# and a file that cannot be compiled gets a message with the cause.
#   names_test.sh PROTOC_GEN_SKEIN INCLUDE_DIR
set -euo pipefail
dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
plugin=$(realpath "$1") include=$(realpath "$2") protoc=$(command -v protoc)
cd "$dir"
mkdir all single plain adjusted
generate() { "$protoc" --plugin="$plugin" --skein_opt=messages "$@"; }
# says TEXT COMMAND...
says() {
    "${@:2}" >said 2>&1 || true
    grep -aq "$1" said || { echo "${*:2} does not say \"$1\": $(cat said)"; exit 1; }
}
without_path() { PATH=$dir "$@"; }

echo 'syntax = "proto2"; message Old { optional group Part = 1 {} }' >group.proto
echo 'syntax = "proto3"; message A { /* A note. */ map<int32, A> class = 1; oneof b { A c = 2; } }
    service S { rpc Get(A) returns (A); }' >plain.proto
says 'group.proto: the field Old.part is a group' generate --skein_out=all group.proto
says protobuf-c-compiler without_path generate --skein_out=all plain.proto
says 'no option "mesages"' generate --skein_out=adjusted --skein_opt=mesages plain.proto
generate --skein_out=adjusted plain.proto
# Debian's protoc is older than editions, so this is the request that a newer one would send.
printf '\n\7e.proto\22\10messages\172\23\n\7e.proto\142\10editions' |
    says "e.proto uses protobuf's editions" "$plugin"

# A file that needs no adjusting gives the same code in both ways.
protoc --plugin="$plugin" --c_out=plain --skein_out=plain plain.proto
diff -r plain adjusted

cat >old.proto <<'PROTO'
syntax = "proto2";
package p;
message Order_Item {
  optional int32 size = 1;
  optional bool has_size = 2;
  optional int32 base = 3;
  optional string base_ = 4;
  reserved "has_size_";
  optional int32 myName = 5;
  optional int32 myname = 6;
  optional double low = 7 [default = -inf];
  optional float nan = 8 [default = nan];
  oneof either { int32 aB = 9; int32 a_b = 10; }
  extensions 100 to 199;
}
extend Order_Item { optional int32 more = 100; }
PROTO
cat >new.proto <<'PROTO'
syntax = "proto3";
package p;
import public "old.proto";
message Order {
  message Item { enum Kind { NONE = 0; } Kind kind = 1; }
  enum State { NOT_SET = 0; }
  message KindCase {}
  oneof state { Item item = 1; Order_Item old = 2; }
  oneof kind { KindCase concept = 3; }
  int32 kind_case = 4;
  map<string, Item> base = 5;
  optional int32 restrict = 6;
  // It requires; nothing.
  repeated string requires = 7;
  int32 n_requires = 8;
  int32 errno = 9;
  int32 Linux = 10;
  int32 stdin = 11;
  int32 size_t = 12;
  bool export = 13 [deprecated = true];
  optional bytes new = 14;
}
service Shop {
  rpc Register(Order) returns (Order.Item);
  rpc Delete(stream Order) returns (Order);
  rpc Arg(Order) returns (Order);
  rpc Assert(Order) returns (Order);
  rpc GetURL(Order) returns (Order);
  rpc GetUrl(Order) returns (Order);
}
service ShopGet { rpc Url(Order) returns (Order); rpc Init(Order) returns (Order); }
service Bin { rpc Delete(Order.Item) returns (Order); rpc Export(Order) returns (Order); }
service Camp { rpc Base(Order) returns (Order); }
PROTO
cat >use.c <<'C'
#include <errno.h>
#include <stdio.h>
#include "new.skein.h"
#ifdef __cplusplus
#define KEYWORD(name) name##_
#else
#define KEYWORD(name) name
#endif
P__Order order = P__ORDER__INIT;
P__OrderItem old = P__ORDER__ITEM__INIT;
P__Order__Item2 item = P__ORDER__ITEM2__INIT;
P__Bin_Service bin;
struct p_shop_handlers shop;
char **unchanged = &old.base_;
const void *members[] = {&order.base.descriptor, &order.base_, &order.restrict_, &order.errno_,
    &order.linux_, &order.stdin, &order.KEYWORD(requires), &order.n_requires_, &order.state2_case,
    &old.has_size_, &old.nan, &shop.register_, &shop.KEYWORD(delete), &shop.arg_, &shop.get_url_,
    &bin.KEYWORD(delete), &p_shop_register_method, &p_shop_delete_method};
C
generate --skein_out=all new.proto
cc -Wall -Wextra -Werror -shared -fPIC -Iall -I"$include" -o all.so use.c all/*.c
c++ -std=gnu++20 -Wall -Werror -fsyntax-only -Iall -I"$include" -x c++ use.c

# A build system that runs one command for each file gets the same code.
generate --skein_out=single --skein_opt=no_imports new.proto
[ ! -e single/old.pb-c.h ]
generate --skein_out=single --skein_opt=no_imports old.proto
diff -r -x 'old.skein.*' all single
