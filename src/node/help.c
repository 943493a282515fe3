/* SPDX-License-Identifier: Apache-2.0 */
#include "node/process.h"

const struct help_common node_help_common[] = {
    {"node", "this node's number"},
    {"peers", "all nodes, as N=[KEY@]HOST:PORT,..."},
    {"key", "this node's private key, from skein key new"},
    {"join", "wait to join; do not bootstrap a new cluster"},
    {"data", "the data directory"},
    {"listen", "the address for clients"},
    {"advertise", "the address that is announced to clients"},
    {"requirepass-file", "require the password in this file"},
    {"http", "serve the dashboard, the API and metrics"},
    {"config", "read options from a TOML, YAML or JSON file"},
    {"log-level", "debug, info, warn, error or off"},
    {0},
};

const struct help_section node_help_sections[] = {
    {"Forming a cluster", "cluster peer-listen relay ticket* witness zone replace-after-ms"},
    {"Discovery", "discover expect voters secret-file gossip spare-learner"},
    {"Security of nodes and management", "previous-key peer-transport http-* allow-*"},
    {"Partitions and cores", "partitions replicas read-replicas split-* data-node shards"},
    {"Log, checkpoints and backups", "backup-* history-* segment-bytes checkpoint* "
                                     "catchup-log-bytes keep-log-bytes snapshot-* scrub-hours "
                                     "refuse-damaged"},
    {"Comparing replicas", "verify-*"},
    {"Elections and timeouts",
     "priority tick-ms election-ticks lease-drift-ppm command-timeout-ms shutdown-timeout-ms"},
    {"Monitoring", "metrics log-format slowlog-* latency-monitor-ms files-revision"},
    {"Tuning", "preset pending-bytes-max command-bytes-max io-properties backend gather-us"},
    {"Older set-ups", "groups balance-load migrate-to-keys"},
    {0},
};
