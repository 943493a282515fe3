#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# Goal: the tests of HTTP/2 also pass when conda-forge's newest nghttp2 is the loaded one.
#   newest_nghttp2_test.sh TEST_PROGRAM...
set -eu
bin=$("$(dirname "$0")/../../tools/conda-env" libnghttp2)
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
ln -s "$bin/../lib/libnghttp2.so.14" "$folder"
for program; do
    LD_LIBRARY_PATH=$folder "$program"
done
