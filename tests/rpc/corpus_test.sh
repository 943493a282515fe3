#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# Goal: every file of Debian's grpc-proto and of PyPI's googleapis-common-protos whose imports
# resolve compiles as C, and its headers compile as C++.
#   corpus_test.sh PROTOC_GEN_SKEIN
set -euo pipefail
top=$(realpath "${BASH_SOURCE%/*}/../..") plugin=$(realpath "$1") grpc=/usr/share/grpc-proto
[ -d $grpc ] || { echo "grpc-proto is not installed"; exit 77; }
python=$("$top/tools/python-env" googleapis-common-protos==1.76.0)/python
google=$("$python" -c 'import site; print(site.getsitepackages()[0])')
dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
cd "$dir"
count=0 flags=(-Wall -Wextra -Werror -fsyntax-only -I. -I"$top/include")
while read -r file; do
    if ! protoc -I$grpc -I"$google" -o set "$file" 2>errors; then
        grep -m 1 'was not found' errors
        continue
    fi
    protoc -I$grpc -I"$google" --plugin="$plugin" --skein_out=. --skein_opt=messages "$file"
    c++ -std=gnu++20 "${flags[@]}" -x c++ "${file%.proto}.skein.h"
    count=$((count + 1))
done < <(find $grpc "$google" -name '*.proto' -printf '%P\n' | sort)
find . -name '*.c' -exec cc "${flags[@]}" {} +
echo "$count files compile"
[ $count -ge 80 ]
