/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KV_TRACKING_H
#define KV_TRACKING_H

#include "base/bytes.h"
#include "base/list.h"
#include "base/wire.h"
#include "skein/fiber.h"
#include "skein/timer.h"

/*
 * Client-side caching: CLIENT TRACKING (docs/design/store.md). Each node tracks its
 * own clients, and nothing of it is replicated.
 *
 *   tracking.c          who has read which key, and the invalidations
 *   feed/               how this node hears of every change
 *   local_tracking.c    the subcommands of CLIENT
 *
 * A key is remembered before it is read, and a connection's pushes wait for its replies. So the
 * invalidation of a value never overtakes that value. When in doubt, a node invalidates too much.
 */

#define KV_TRACKING_CHANNEL "__redis__:invalidate"
#define KV_TRACKING_PREFIXES_MAX 1024u /* the most prefixes of one client */
/* The total size of one client's prefixes. */
#define KV_TRACKING_PREFIX_BYTES_MAX ((size_t)64 << 10)

struct kv_arg;
struct kv_command;
struct kv_conn;
struct kv_server;

struct kv_tracking_mode {
    bool broadcasts, opts_in, opts_out, skips_own;
    uint64_t redirect_id; /* the client that gets the invalidations, or 0 */
};

/* The extra state of a connection that has tracking on. */
struct kv_tracker {
    struct skein_list link;
    struct kv_conn *conn;
    struct kv_conn
        *target; /* gets the invalidations; NULL once a redirection's target has closed */
    uint64_t id; /* unique in the cluster, and used as the origin of the client's writes */
    struct kv_tracking_mode mode;
    bool is_ready;               /* CLIENT TRACKING has been answered */
    bool has_chosen;             /* CLIENT CACHING was sent for the next command or transaction */
    bool has_written;            /* the client has written since its last replies */
    bool has_run_script;         /* the client has run a script since its last replies */
    struct wire_writer written;  /* an array of struct kv_slots, which covers those writes */
    struct wire_writer prefixes; /* each is u32 bytes | bytes */
    uint32_t prefix_count;
    uint64_t bytes; /* the memory of this tracker's rows */
};

struct kv_tracking {
    /* The table is NULL without trackers. The rows 'k' u32(length) key id and 'p' u32(length)
     * prefix id have an empty value, and a row 'c' id points to the tracker. */
    struct table *table;
    struct wire_writer row, message;
    struct skein_list trackers;
    uint32_t tracker_count, prefix_count;
    uint64_t last_id, key_count, bytes;
    /* Distinct keys, whereas key_count counts a key once for each client. */
    uint64_t distinct_count;
    uint64_t dead_bytes; /* the part of `bytes` in rows of trackers that have stopped */
    /* The rows at which the search for dead rows and the eviction of live rows continue. */
    struct wire_writer sweep_hand, evict_hand;
    struct skein_timer sweeper;
    /* How many partitions have reported a flush that clients have not been told of, and since
     * when. */
    uint32_t flushed_count;
    uint64_t flushed_ns;
};

/* ---- tracking.c; nothing suspends ---- */

void kv_tracking_init(struct kv_server *server);
/* kv_tracking_start - give @conn a tracker, if it has none. Returns false if there is no memory. */
bool kv_tracking_start(struct kv_conn *conn, struct kv_tracking_mode mode, struct kv_conn *target);
/* kv_tracking_add_prefixes - add @prefixes, each u32 bytes | bytes, which must overlap neither each
 * other nor the tracker's. Returns false if there is no memory for all of them. */
bool kv_tracking_add_prefixes(struct kv_tracker *tracker, struct bytes prefixes);
/* kv_tracking_stop - stop the tracker of @conn, if it has one. */
void kv_tracking_stop(struct kv_conn *conn);
/* kv_tracking_close - like kv_tracking_stop, but trackers that redirect their invalidations to
 * @conn also lose their target. */
void kv_tracking_close(struct kv_conn *conn);

/* kv_tracking_note - record that @conn, which must have a tracker, is about to submit this command
 * or batch. */
void kv_tracking_note(struct kv_conn *conn, const struct kv_command *command,
                      const struct kv_arg *argv, uint32_t argc);
void kv_tracking_note_batch(struct kv_conn *conn, struct bytes batch);
/* kv_tracking_note_spanning - record that @conn runs commands across partitions. It need not have a
 * tracker. */
void kv_tracking_note_spanning(struct kv_conn *conn);
/* kv_tracking_flush - this node may have missed changes, so invalidate all that one client may have
 * cached. That may invalidate the keys of other clients too. */
void kv_tracking_flush(struct kv_tracker *tracker);
/* kv_tracking_tag - with NOLOOP, add the client's id to a batch that writes. */
void kv_tracking_tag(const struct kv_conn *conn, struct wire_writer *batch);
/* kv_tracking_invalidate - invalidate @key, which the client @origin has changed. Without a key, it
 * is kv_tracking_flush for all clients. */
void kv_tracking_invalidate(struct kv_server *server, const struct kv_arg *key, uint64_t origin);
/* kv_tracking_on_flush - one partition reports that all its keys have changed. A FLUSHALL makes
 * every partition report that, but clients are told only once: after the last report, or by
 * kv_tracking_release_flush. */
void kv_tracking_on_flush(struct kv_server *server);
/* kv_tracking_release_flush - tell the clients of a flush that has been held for @age_ns or
 * longer. */
void kv_tracking_release_flush(struct kv_server *server, uint64_t age_ns);
/* kv_tracker_next_prefix - read the next of a tracker's prefixes from @in. Returns false at the
 * end. */
bool kv_tracker_next_prefix(struct wire_reader *in, struct kv_arg *out_prefix);

#endif
