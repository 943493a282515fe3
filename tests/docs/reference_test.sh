#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
# Goal: docs/store/commands.md and docs/store/metrics.md name every command and metric of a running node.
#
#   tests/docs/reference_test.sh SKEIN DOCS
set -u
skein=$1 docs=$2
command -v redis-cli >/dev/null || { echo "redis-cli is not installed"; exit 77; }
# shellcheck source=tests/harness/nodes.bash
. "$(dirname "$0")/../harness/nodes.bash"

# The LMDB store has all the metrics of the memory store, and some more.
"$skein" serve --node 1 --peers "$(peers_of 1)" --data "$dir/data" --store lmdb \
    --listen "$(client_of 1)" --metrics "$(client_of 2)" 2>"$dir/log" &
pid[1]=$!
within 60 "$skein" set --connect "$(client_of 1)" key value || { cat "$dir/log"; exit 1; }

commands=$(redis-cli -u "redis://$(client_of 1)" command list)
grep -qx get <<<"$commands" || fault "COMMAND LIST failed: $commands"
for command in $commands; do
    grep -qF "\`${command^^}\`" "$docs/store/commands.md" || fault "commands.md lacks ${command^^}"
done

metrics=$("$skein" metrics --connect "$(client_of 2)" | awk '$2 == "TYPE" { print $3 }')
grep -qx skein_kv_keys <<<"$metrics" || fault "skein metrics failed: $metrics"
for metric in $metrics; do
    grep -qE "\`${metric}[\`{]" "$docs/store/metrics.md" || fault "metrics.md lacks $metric"
done
[ "$faults" -eq 0 ]
