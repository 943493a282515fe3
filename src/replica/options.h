/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_OPTIONS_H
#define REPLICA_OPTIONS_H

#include "replica/open.h"
#include "skein/config.h"

/* The tuning options of a replica, for `skein serve` and for skein/replica.h alike. */

#define REPLICA_TICK_MS_MAX 60000u
#define REPLICA_ELECTION_TICKS_MIN 2u
#define REPLICA_ELECTION_TICKS_MAX 1000u
#define REPLICA_SEGMENT_BYTES_MIN (UINT64_C(64) << 10)
#define REPLICA_SEGMENT_BYTES_MAX (UINT64_C(1) << 30)
#define REPLICA_COMMAND_BYTES_MAX (UINT64_C(63) << 20)

/* The rows for a struct @type. @in is the path to the members, with its final dot, or nothing. */
/* clang-format off */
#define REPLICA_OPTION_ROWS(type, in) \
    {"tick-ms", "MS", "50", "The heartbeat interval.", \
        skein_option_number, SKEIN_OPTION_FIELD(type, in tick_ns), \
        1, REPLICA_TICK_MS_MAX, 1000000}, \
    {"election-ticks", "N", "10", \
        "The election timeout: a follower starts an election after missing N to 2N heartbeats.", \
        skein_option_number, SKEIN_OPTION_FIELD(type, in election_ticks), \
        REPLICA_ELECTION_TICKS_MIN, REPLICA_ELECTION_TICKS_MAX}, \
    {"lease-drift-ppm", "PPM", "0", \
        "Enable lease reads, given that two nodes' clock rates differ by at most this many parts " \
        "per million. 0 disables them. This flag, --tick-ms and --election-ticks must then be " \
        "the same on every node. Do not use leases on virtual machines that may be paused or " \
        "migrated.", \
        skein_option_number, SKEIN_OPTION_FIELD(type, in lease_drift_ppm), \
        0, REPLICA_DRIFT_PPM_MAX, \
        .notes = "Their clocks do not count the pause, which allows stale reads."}, \
    {"segment-bytes", "BYTES", "64M", "The size of one file of the write-ahead log.", \
        replica_parse_segment, SKEIN_OPTION_FIELD(type, in segment_bytes), \
        REPLICA_SEGMENT_BYTES_MIN, REPLICA_SEGMENT_BYTES_MAX}, \
    {"checkpoint-log-bytes", "BYTES", "64M", \
        "Write a checkpoint when the log has grown by this much.", \
        skein_option_bytes, SKEIN_OPTION_FIELD(type, in checkpoint_log_bytes), \
        64 << 10, UINT64_C(64) << 30, \
        .notes = "With keys in LMDB, it also sets how much is buffered in memory between " \
        "flushes. If the last checkpoint is larger than 256 MiB, the log must also have grown by " \
        "a quarter of its size. Such a checkpoint, and any at 64M or more, also waits while the " \
        "log is mostly live data, as after a bulk load. " \
        "The log since the last checkpoint is also held in memory while a " \
        "member lacks it, and with partitions. With several Raft groups, each gets an equal " \
        "share of this limit, but at least 256 KiB."}, \
    {"checkpoint-entries", "N", "0", \
        "Also write a checkpoint after N applied entries. 0 disables this trigger.", \
        skein_option_number, SKEIN_OPTION_FIELD(type, in checkpoint_entries), \
        0, UINT64_C(1) << 40, .live = true}, \
    {"checkpoint-interval-ms", "MS", "0", \
        "Also write a checkpoint when the last one is this old and the state has changed. 0 " \
        "disables this trigger.", \
        skein_option_number, SKEIN_OPTION_FIELD(type, in checkpoint_interval_ns), \
        0, 86400000, 1000000, .live = true}, \
    {"checkpoints-kept", "N", "1", \
        "How many of the newest checkpoint files to keep. Each one is a valid backup.", \
        skein_option_number, SKEIN_OPTION_FIELD(type, in checkpoints_kept), 1, 1000, .live = true, \
        .notes =                                                                                   \
        "One more file of up to 256 MiB may be kept under a temporary name, for the next "         \
        "checkpoint to overwrite. Older files are deleted early if the next one would not fit."},  \
    {"catchup-log-bytes", "BYTES", "256M", \
        "How much log to keep in memory for a follower that is absent or receiving a snapshot. " \
        "The disk keeps up to the size of the data. With 0, no log from before a checkpoint " \
        "is kept on disk for an absent follower.", \
        skein_option_bytes, SKEIN_OPTION_FIELD(type, in catchup_log_bytes), \
        0, UINT64_C(16) << 30, .live = true, \
        .notes = "A follower that needs more gets a snapshot."}, \
    {"keep-log-bytes", "BYTES", "16M", \
        "How much log to keep in memory from before a checkpoint. A follower that " \
        "lags further is served from the disk.", \
        skein_option_bytes, SKEIN_OPTION_FIELD(type, in keep_log_bytes), \
        0, UINT64_C(16) << 30, .live = true, \
        .notes = "If every member has the entries, memory keeps a sixteenth of this, or 1M."}, \
    {"snapshot-bytes-per-second", "BYTES", "0", \
        "The total rate at which this node sends snapshots and backups. 0 means no limit.", \
        skein_option_bytes, SKEIN_OPTION_FIELD(type, in snapshot_bytes_per_second), \
        0, UINT64_C(64) << 30, .live = true}, \
    {"snapshot-sends-max", "N", "2", \
        "How many snapshots this node sends at a time; other followers wait.", \
        skein_option_number, SKEIN_OPTION_FIELD(type, in snapshot_sends_max), \
        1, 64, .live = true}, \
    {"pending-bytes-max", "BYTES", "64M", \
        "The maximum total size of the requests that may wait on this node; further requests "     \
        "fail with BUSY (backpressure).",                                                          \
        skein_option_bytes, SKEIN_OPTION_FIELD(type, in pending_bytes_max), \
        1 << 20, UINT64_C(16) << 30}, \
    {"command-bytes-max", "BYTES", "16M", "The size of the largest command.", \
        skein_option_bytes, SKEIN_OPTION_FIELD(type, in command_bytes_max), \
        1 << 10, REPLICA_COMMAND_BYTES_MAX}
/* clang-format on */

/* replica_parse_segment - a size in whole blocks of the log. */
skein_option_parse_fn replica_parse_segment;
/* replica_parse_priority - 0 to REPLICA_RANK_MAX, into a rank: the other way round. */
skein_option_parse_fn replica_parse_priority;
/* replica_parse_transport - "quic" or "tls", into an enum skein_peer_transport. */
skein_option_parse_fn replica_parse_transport;

/* replica_options_default - give each of those options that is 0 the default of its row. */
void replica_options_default(struct replica_options *options);

/* replica_options_tune - take those options from @given, with their defaults. */
struct skein_replica_options;
void replica_options_tune(struct replica_options *options,
                          const struct skein_replica_options *given);

/* replica_options_copy_live - those that can change at run time. */
void replica_options_copy_live(struct replica_options *to, const struct replica_options *from);
/* replica_update - apply the `live` ones of @options to a running replica. It does not suspend. */
void replica_update(struct replica *replica, const struct replica_options *options);

/* replica_options_fit - lower the sizes of the buffers to what a process with this limit may use.
 * 0 means no limit. */
void replica_options_fit(struct replica_options *options, uint64_t memory_bytes_max);

#endif
