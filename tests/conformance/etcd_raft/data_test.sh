#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
# Goal: the core behaves as etcd's published files say. $1: the program.
data=${SKEIN_TEST_DATA:+$SKEIN_TEST_DATA/etcd-raft}
if [ ! -d "$data" ]; then
    echo "skipped: set SKEIN_TEST_DATA to a folder that holds etcd-raft/"
    exit 77
fi
exec "$1" "$data"
