#!/bin/bash
# SPDX-License-Identifier: Apache-2.0
# Keeps a pod's node running until the cluster can do without it. A rolling update alone would stop
# the next pod even while another one is down. The reservation keeps two pods that are deleted
# together from both getting a yes.

# A node that does not answer is of no use to the others. One that refuses us may be about to get a
# new password or certificate. That wait is short, because this restart may be what repairs them.
until node=$(skein api get-cluster --field node --timeout-ms 20s); do
    ((SECONDS < 90)) && timeout 3 bash -c ": </dev/tcp/localhost/7201" || exit 0
    sleep 2
done

# When all pods are to stop, the last ones never get a yes. The Service then has no pod left, so
# there are no clients to protect. An election can look the same, but only briefly.
misses=0
while ((misses < 5)); do
    skein cluster can-stop "$node" --reserve --timeout-ms 10s && exit 0
    if timeout 3 bash -c ": </dev/tcp/$SERVICE/$SERVICE_PORT"; then
        misses=0
        # This node may be the one that is cut off.
        skein cluster can-stop "$node" --reserve --timeout-ms 10s \
            --connect "$SERVICE_CONNECT" && exit 0
    else
        misses=$((misses + 1))
    fi
    sleep 2
done
