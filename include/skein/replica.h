/* SPDX-License-Identifier: Apache-2.0 */
#ifndef SKEIN_REPLICA_H
#define SKEIN_REPLICA_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <sys/types.h>

#include "skein/error.h"
#include "skein/key.h"
#include "skein/shard.h"

#ifdef __cplusplus
extern "C" {
#endif

/*
 * Replicate your own state machine with Raft, a durable log, checkpoints and links between nodes.
 * You write two callbacks, or six, and every node that runs them reaches the same state. This is
 * the level below skein/node.h, with which a replicated service normally begins.
 *
 *     rc = skein_replica_open(&replica, &options, why);
 *     n = skein_replica_write(replica, "add 5", 5, reply, sizeof(reply), deadline_ns);
 *     n = skein_replica_read(replica, "get", 3, reply, sizeof(reply), deadline_ns);
 *     skein_replica_close(replica, deadline_ns);
 *
 * A write is acknowledged once it is durable on a majority, and a read sees every write that was
 * acknowledged before it began. Any node accepts both; a follower forwards them to the leader.
 *
 * The state machine must be deterministic: the same commands in the same order must give the same
 * state and replies on every node. It must not use clocks (each command carries log time), random
 * numbers, addresses or anything specific to its node. Its callbacks run on one shard, one at a
 * time, and only snapshot_save and snapshot_load may suspend.
 *
 * Open a node in a fiber, under skein/runtime.h or in the simulator (skein/sim.h). A fiber on any
 * shard of the runtime may then call its functions. From another shard every call suspends, and a
 * request that cannot be passed to the node's shard fails with -SKEIN_EBUSY. skein/members.h
 * changes the membership. See docs/library/guide.md and examples/07_counter.c.
 */

struct skein_command {
    uint64_t index;   /* the log entry's index; several commands may share one */
    uint64_t time_ms; /* log time: milliseconds since 1970, never decreasing; see `query` */
    const void *data; /* borrowed for the call */
    size_t count;
    uint64_t reserved[2];
};

/* The buffer for a callback's reply. */
struct skein_reply;
/* skein_reply_put - append @count bytes to the reply. Does nothing if @reply is NULL. */
void skein_reply_put(struct skein_reply *reply, const void *data, size_t count);

/* snapshot_save writes to a sink, and snapshot_load reads from a source. */
struct skein_sink;
struct skein_source;
/* A sink buffers this much of a snapshot before it starts writing. */
#define SKEIN_SINK_HELD_BYTES ((size_t)64 << 10)

/*
 * skein_sink_put - append @count bytes to a snapshot. It may suspend.
 * **Returns** 0, or a negative code that snapshot_save must return.
 */
int skein_sink_put(struct skein_sink *sink, const void *data, size_t count) SKEIN_MUST_CHECK;

/*
 * skein_sink_captured - say that the rest of the snapshot comes from a copy or an immutable version
 * of the state. Commands are then applied again while snapshot_save goes on.
 */
void skein_sink_captured(struct skein_sink *sink);

/*
 * skein_source_get - read exactly @count bytes of a snapshot. May suspend. snapshot_load must
 * return its errors.
 * **Returns** 0; -SKEIN_EEOF if the snapshot has ended; -SKEIN_ECORRUPT if it is corrupt.
 */
int skein_source_get(struct skein_source *source, void *data, size_t count) SKEIN_MUST_CHECK;

/* A machine with only `name`, `apply` and `query` is a table: its callbacks get a struct
 * skein_table (skein/table.h) as @machine, and the library opens, saves, loads, compares and closes
 * that. */
struct skein_machine_ops {
    /* Recorded in the data directory, which a machine with another name then cannot open. */
    const char *name;
    /* open - create an empty state. @config is skein_replica_options.machine_config. Returns 0 or a
     * negative code. */
    int (*open)(void **out_machine, void *config);
    /* apply - apply one committed command. It cannot fail: report a rejected command in @reply,
     * which is NULL where no caller can need it. Every node builds the reply to a write that was
     * forwarded, or that belongs to a session or a transaction. */
    void (*apply)(void *machine, const struct skein_command *command, struct skein_reply *reply);
    /* query - answer a read without changing the state. Its `index` and `time_ms` are those of the
     * last applied entry, so on an idle cluster that time can be of any age. */
    void (*query)(void *machine, const struct skein_command *command, struct skein_reply *reply);
    /* snapshot_save - write the state. No command is applied until it returns or calls
     * skein_sink_captured, but queries may run while it is suspended. */
    int (*snapshot_save)(void *machine, struct skein_sink *sink);
    /* snapshot_load - replace the whole state. After a failure the state must be empty. */
    int (*snapshot_load)(void *machine, struct skein_source *source);
    /* close - free the state. */
    void (*close)(void *machine);
    /* The newest command version that apply understands; 0 means 1. See skein_replica_edition. */
    uint16_t edition;
    uint64_t reserved[8];
};

/* The maximum number of nodes in a cluster. */
#define SKEIN_REPLICA_NODES_MAX 15

/* How a node with a key dials its peers. It accepts both, on the UDP and TCP port of its address.
 */
enum skein_peer_transport {
    SKEIN_PEER_DEFAULT, /* QUIC, or with a ticket what its issuer uses */
    SKEIN_PEER_QUIC,
    SKEIN_PEER_TLS /* TLS over TCP, for networks that block UDP */
};

/* In these options, 0 selects the default. */
struct skein_replica_options {
    const char *cluster_name; /* 1 to 64 bytes; a directory or peer with another name is refused */
    uint32_t node;            /* this node's number */
    /* All nodes, including this one: "1=127.0.0.1:7101,2=127.0.0.1:7102". An address beyond
     * loopback needs `key` or `allow_plaintext`, except in the simulator. */
    const char *peers;
    const char *data_dir; /* created if its parent exists */
    const struct skein_machine_ops *machine;
    void *machine_config;
    uint64_t tick_ns; /* the heartbeat interval, 1 ms to 1 minute; default 50 ms */
    /* A follower starts an election after n to 2n ticks without a leader. 2 to 1000; default 10. */
    uint32_t election_ticks;
    uint64_t segment_bytes; /* the size of one log file; default 64 MiB */
    /* Write a checkpoint when the log has grown by this much (default 64 MiB), and also by a
     * quarter of the last checkpoint if that exceeds 256 MiB. */
    uint64_t checkpoint_log_bytes;
    uint64_t checkpoint_entries;        /* also after this many entries; default off */
    uint64_t checkpoint_interval_ns;    /* also after this long if the log grew; default off */
    uint32_t checkpoints_kept;          /* checkpoint files to keep; default 1 */
    uint32_t snapshot_sends_max;        /* concurrent snapshot transfers; default 2 */
    uint64_t snapshot_bytes_per_second; /* this node's send rate; default unlimited */
    uint64_t catchup_log_bytes;         /* log kept during a snapshot transfer; default 256 MiB */
    uint64_t keep_log_bytes;            /* log kept for lagging followers; default 16 MiB */
    uint64_t pending_bytes_max;         /* commands waiting on this node; default 64 MiB */
    uint64_t command_bytes_max;         /* at most 63 MiB; default 16 MiB */
    /* Enables SKEIN_READ_LEASE: the most by which two nodes' clock rates differ, in parts per
     * million, up to 100,000. With leases, tick_ns and election_ticks must be the same on every
     * node. */
    uint32_t lease_drift_ppm;
    /* The number of Raft groups, up to 4096; default 1. Each has its own state machine, leader and
     * order (skein_replica_group), and all share the log, the links and the limits above. It must
     * be the same on every node, and is fixed when the directory is created. A new node with
     * another number fails with -SKEIN_EIDENTITY (skein_replica_failure). */
    uint32_t group_count;
    /* An idle Raft group sleeps after this many ticks; by default it never does. A sleeping group
     * costs nothing, but its failover takes one election timeout longer. */
    uint32_t quiesce_ticks;
    /* With an empty directory, wait to be admitted (skein/members.h) and never bootstrap a cluster.
     * This has no effect on a node that is a member already. */
    bool join;
    /* 0 to 4. An available node with the lowest rank becomes leader. */
    uint32_t election_rank;

    /* This node's key. With it, traffic between nodes is encrypted and authenticated, and `peers`
     * names each node's public key: "1=KEY@db-1:7101,2=KEY@10.0.0.2:7101". NULL means plaintext. */
    const struct skein_key *key;
    /* To rotate a key, restart the node with the new one and with the old one here, until
     * skein_members_key reports the new one. */
    const struct skein_key *previous_key;
    enum skein_peer_transport peer_transport;
    /* To move a plaintext cluster to keys, restart one node after the other with its key, all
     * public keys and this flag. Plaintext ends by itself once every member has a key. */
    bool migrate_to_keys;
    /* Join with a ticket of skein_members_invite, and give it again at every start. It needs `key`,
     * and replaces cluster_name, node, peers, group_count and join. If the leader refuses it,
     * skein_replica_failure returns -SKEIN_EREFUSED. */
    const char *ticket;
    /* Where to listen for peers, as "address:port" or "name:port", if that differs from this node's
     * entry in peers, as behind NAT or in a container. NULL: at that entry. */
    const char *peer_listen;
    /* Files that are read in place of `key`, `previous_key` and `ticket`, where those are NULL. */
    const char *key_file, *previous_key_file, *ticket_file;
    /* Refuse to start with corruption that peers cannot repair in place, instead of setting the
     * state aside and joining as a new replica. */
    bool refuse_damaged;
    /* Accept peers beyond loopback without keys, so anybody there can read and write. */
    bool allow_plaintext;
    /* frees - whether @command must be admitted even while a voter is short of memory or disk
     * space, as one that deletes data must. A machine that is a table needs no such callback. Any
     * other is refused all writes then. With partitions it runs on any shard. */
    bool (*frees)(const void *command, size_t count);
    uint64_t reserved[16];
};

#define SKEIN_REPLICA_OPTIONS_INIT SKEIN_ZEROED

struct skein_replica;

struct skein_option;
#define SKEIN_REPLICA_OPTION_ROWS_MAX 32

/*
 * skein_replica_option_rows - write rows for skein/config.h that fill a struct
 * skein_replica_options, with the names, defaults and limits of `skein serve`: --node, --peers,
 * --data, --cluster, --join, --key, --ticket, --peer-transport, --peer-listen and their like, and
 * the tuning options. Where a row of yours has one of the names from --key on, your row takes
 * precedence. skein/node.h has all options of `skein serve`.
 * @out_rows: has room for SKEIN_REPLICA_OPTION_ROWS_MAX rows.
 * @offset: the offset of that struct within your settings.
 * **Returns** the number of rows.
 */
size_t skein_replica_option_rows(struct skein_option *out_rows, size_t offset);

/*
 * skein_replica_open - lock and read the data directory, and start the node. It suspends until the
 * directory is read; there may be no leader yet. With a damaged directory it also waits, for up to
 * 30 election timeouts, until a majority serves without this node, and only then quarantines the
 * directory.
 * @options: borrowed for the call, except machine and machine_config, which must outlive the node.
 * @out_why: on failure, one line with the location, the cause and the fix.
 * **Returns** 0; -SKEIN_EINVALID for a bad option; -SKEIN_EBUSY if another process uses the
 * directory; -SKEIN_EIDENTITY if it belongs to another cluster, node or state machine;
 * -SKEIN_EFORMAT if this build cannot read it; -SKEIN_ECORRUPT if it has corruption that peers
 * cannot repair; or -errno.
 */
int skein_replica_open(struct skein_replica **out_replica,
                       const struct skein_replica_options *options,
                       char out_why[SKEIN_WHY_BYTES_MAX]) SKEIN_MUST_CHECK;

/*
 * skein_replica_group - get the handle of one of the node's Raft groups. @replica itself is group
 * 0. The handle works with every function except skein_replica_close, and is valid until @replica
 * is closed. Commands in different groups are not ordered, and a session belongs to the group that
 * opened it.
 * **Returns** the handle, or NULL unless @group is below group_count.
 */
struct skein_replica *skein_replica_group(struct skein_replica *replica, uint32_t group);

/*
 * skein_replica_write, skein_replica_read - run one command on the leader and wait for its reply.
 * Both suspend. If the leader fails meanwhile, the node finds out what became of a write, and sends
 * it again only if it can never be applied.
 * @reply: receives up to @capacity bytes of the state machine's reply.
 * **Returns** the reply's full length (if it exceeds @capacity, the reply is truncated but a write
 * was still applied), or:
 * - -SKEIN_ENOLEADER: not applied, because there was no leader before the deadline.
 * - -SKEIN_EUNKNOWN: the write may have been applied, or may still be. It is never applied after a
 *   write to the same Raft group that this process begins once the call has returned.
 * - -SKEIN_EBUSY: not applied, because pending_bytes_max is reached. Keep that limit above
 *   command_bytes_max, or the largest commands always fail in this way.
 * - -SKEIN_ETOOBIG: not applied, because the command exceeds command_bytes_max, or gave a machine's
 *   table a key or a value that is too long.
 * - -SKEIN_ENOMEM: not applied, because it would add data while a voter is short of memory or disk
 *   space.
 * - -SKEIN_EREFUSED: not applied, because the cluster was restored and most peers have not joined.
 * - -SKEIN_ELATCHED: not applied, because this node's disk has failed.
 * - -SKEIN_ECLOSED: not applied, because the node is stopping or was removed.
 * - -SKEIN_ECANCELED: the fiber was cancelled, and a write's outcome is unknown.
 */
ssize_t skein_replica_write(struct skein_replica *replica, const void *command, size_t count,
                            void *reply, size_t capacity, uint64_t deadline_ns) SKEIN_MUST_CHECK;
ssize_t skein_replica_read(struct skein_replica *replica, const void *command, size_t count,
                           void *reply, size_t capacity, uint64_t deadline_ns) SKEIN_MUST_CHECK;

/* The consistency of a read (docs/library/guide.md, "Reads"). */
enum skein_read_level {
    SKEIN_READ_LINEARIZABLE, /* the leader answers after confirming with a majority */
    SKEIN_READ_LEASE,        /* the leader answers alone, trusting lease_drift_ppm */
    SKEIN_READ_FOLLOWER,     /* linearizable; this node answers, the leader confirms */
    SKEIN_READ_STALE         /* this node answers, at most stale_ns out of date */
};

/*
 * skein_replica_read_at - like skein_replica_read, at the consistency @level. @stale_ns is the
 * bound for SKEIN_READ_STALE. Lease reads can be stale if a virtual machine's clock is paused.
 * **Returns** the same as skein_replica_read; -SKEIN_EREFUSED for a lease read without
 * lease_drift_ppm; -SKEIN_ESTALE if this node could not prove by the deadline that its state is
 * fresh enough; -SKEIN_EINVALID for an unknown level.
 */
ssize_t skein_replica_read_at(struct skein_replica *replica, enum skein_read_level level,
                              uint64_t stale_ns, const void *command, size_t count, void *reply,
                              size_t capacity, uint64_t deadline_ns) SKEIN_MUST_CHECK;

/*
 * skein_session_open - open a session, in which a retried write is applied exactly once. Sessions
 * are part of the replicated state, so they survive failover and restarts. Suspends.
 *
 *     rc = skein_session_open(replica, 600000, &session, deadline_ns);
 *     n = skein_session_write(replica, session, 1, ...);    returns -SKEIN_EUNKNOWN
 *     n = skein_session_write(replica, session, 1, ...);    returns the reply
 *     n = skein_session_write(replica, session, 2, ...);    the next write
 *
 * @ttl_ms: the session expires after this much log time without a write; 1,000 to 604,800,000.
 * **Returns** 0; -SKEIN_EBUSY if 16,384 sessions are in use; -SKEIN_EINVALID for a bad @ttl_ms; or
 * an error of skein_replica_write.
 */
int skein_session_open(struct skein_replica *replica, uint64_t ttl_ms, uint64_t *out_session,
                       uint64_t deadline_ns) SKEIN_MUST_CHECK;

/*
 * skein_session_close - end a session. Suspends.
 * **Returns** 0, even if the session has expired; or an error of skein_replica_write.
 */
int skein_session_close(struct skein_replica *replica, uint64_t session,
                        uint64_t deadline_ns) SKEIN_MUST_CHECK;

/*
 * skein_session_write - like skein_replica_write, but safe to retry. The same @session and
 * @sequence identify the same write on any node. Number your writes from 1, with at most 32 in
 * flight per session. The last 32 replies are kept, up to 64 KiB per session and 64 MiB in total.
 * **Returns** the same as skein_replica_write, or:
 * - -SKEIN_ESESSION: the session is unknown or has expired. This call was not applied, but an
 *   earlier attempt may have been.
 * - -SKEIN_EREPEATED: an earlier call applied this sequence, or 32 higher ones, and the reply is
 *   not kept.
 * - -SKEIN_EINVALID: a number is out of range, or another command has used this sequence.
 */
ssize_t skein_session_write(struct skein_replica *replica, uint64_t session, uint64_t sequence,
                            const void *command, size_t count, void *reply, size_t capacity,
                            uint64_t deadline_ns) SKEIN_MUST_CHECK;

/*
 * skein_replica_edition - get the newest command version that every node understands. To add
 * commands in a rolling upgrade, raise skein_machine_ops.edition in the new build, and write a new
 * command only once this function returns its version. A node of an older build that starts after
 * that stops with -SKEIN_EFORMAT.
 */
uint32_t skein_replica_edition(struct skein_replica *replica);

struct skein_replica_status {
    const char *phase;    /* "forming", "joining", "running", "failed" */
    bool leads;           /* this node leads and has applied an entry of its term */
    uint32_t leader_node; /* 0: unknown */
    uint64_t term;
    uint64_t commit_index, applied_index, last_index, checkpoint_index;
    uint64_t log_time_ms;
    bool repairing; /* the log was corrupt, and peers are repairing it */
    uint64_t reserved[4];
};
/* skein_replica_status - get this node's phase, leader and log position. */
void skein_replica_status(struct skein_replica *replica, struct skein_replica_status *out_status);

/*
 * skein_replica_failure - check whether this node has stopped serving.
 * **Returns** 0 if it has not; -SKEIN_EREMOVED if it was removed from the cluster; or another
 * negative code, such as a disk error. @out_why then explains it.
 */
int skein_replica_failure(struct skein_replica *replica, char out_why[SKEIN_WHY_BYTES_MAX]);

/*
 * skein_replica_backup - write the state of all Raft groups atomically to the local file @path. The
 * backup holds every write acknowledged before the call, and the cluster keeps serving. Each state
 * machine receives one empty query. Use `skein snapshot verify` and `skein snapshot restore` with
 * the file. Suspends.
 * **Returns** 0, or with a message in @out_why: -SKEIN_ETOOBIG for more than 256 groups;
 * -SKEIN_EMOVED for the root of a partitioned cluster, which lacks the partitions' data;
 * -SKEIN_EBUSY while this node loads a snapshot, or another backup is being written to @path;
 * -SKEIN_ENOLEADER; -SKEIN_ETIMEDOUT; -SKEIN_ECLOSED; -SKEIN_ECANCELED; or -errno.
 */
int skein_replica_backup(struct skein_replica *replica, const char *path, uint64_t deadline_ns,
                         char out_why[SKEIN_WHY_BYTES_MAX]) SKEIN_MUST_CHECK;

/*
 * skein_replica_recover - turn a stopped node into the only voter of a new cluster. Use it after a
 * majority is lost permanently. **Acknowledged writes may be lost.** Choose the node whose last log
 * entry has the highest term and, among those, the highest index. Then open it as before, and add
 * the other nodes, with empty directories, through skein_members_change. The old state is kept in
 * before-* in @data_dir. If the call is interrupted, repeat it. Suspends.
 * **Returns** 0, or with a message in @out_why: -SKEIN_EBUSY if a process uses the directory;
 * -SKEIN_ENOTFOUND if it is not a member's directory; -SKEIN_ECORRUPT; -SKEIN_EINVALID if a
 * callback is missing; an error of snapshot_load; or -errno.
 */
int skein_replica_recover(const char *data_dir, const struct skein_machine_ops *machine,
                          void *machine_config, char out_why[SKEIN_WHY_BYTES_MAX]) SKEIN_MUST_CHECK;

/*
 * skein_replica_close - shut the node down gracefully and free @replica. It refuses new requests,
 * finishes those in flight, transfers leadership, and closes the log and the state machines. Work
 * that remains at @deadline_ns is aborted. @replica may be NULL. Suspends.
 */
void skein_replica_close(struct skein_replica *replica, uint64_t deadline_ns);

#ifdef __cplusplus
}
#endif

#endif
