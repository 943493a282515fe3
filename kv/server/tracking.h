/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KV_TRACKING_H
#define KV_TRACKING_H

#include "base/list.h"
#include "kv/command/command.h"
#include "skein/fiber.h"
#include "skein/timer.h"

/*
 * Client-side caching: CLIENT TRACKING (docs/design/0044-lua-and-pubsub.md). Each node tracks its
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
#define KV_TRACKING_PREFIXES_MAX 1024u                  /* of one client */
#define KV_TRACKING_PREFIX_BYTES_MAX ((size_t)64 << 10) /* of all of those together */

struct kv_conn;
struct kv_server;

struct kv_tracking_mode {
    bool broadcasts, opts_in, opts_out, skips_own;
    uint64_t redirect_id; /* 0: none */
};

/* The part of a connection with tracking on. */
struct kv_tracker {
    struct skein_list link;
    struct kv_conn *conn;
    struct kv_conn
        *target; /* gets the invalidations; NULL once a redirection's target has closed */
    uint64_t id; /* unique in the cluster: the origin of its writes */
    struct kv_tracking_mode mode;
    bool is_ready;               /* CLIENT TRACKING has been answered */
    bool has_chosen;             /* CLIENT CACHING, for the next command or transaction */
    bool has_written;            /* since its last replies */
    bool has_run_script;         /* likewise */
    struct wire_writer written;  /* an array of struct kv_slots, which covers those writes */
    struct wire_writer prefixes; /* each is u32 bytes | bytes */
    uint32_t prefix_count;
    uint64_t bytes; /* of its rows */
};

struct kv_tracking {
    /*   'k' u32(length) key id -> empty      'c' id -> the tracker      NULL without trackers */
    struct table *table;
    struct wire_writer row, message;
    struct skein_list trackers; /* those that broadcast come first */
    uint32_t tracker_count;
    uint64_t last_id, key_count, bytes;
    uint64_t distinct_count; /* key_count counts a key once for each client */
    uint64_t dead_bytes;     /* of `bytes`, the rows of trackers that have stopped */
    /* The row at which the search for dead rows continues, and the eviction of live ones. */
    struct wire_writer sweep_hand, evict_hand;
    struct skein_timer sweeper;
    /* Partitions that have reported a flush of which clients have not been told, and since when. */
    uint32_t flushed_count;
    uint64_t flushed_ns;
};

/* ---- tracking.c; nothing suspends ---- */

void kv_tracking_init(struct kv_server *server);
/* kv_tracking_start - give @conn a tracker, if it has none. False: there is no memory. */
bool kv_tracking_start(struct kv_conn *conn, struct kv_tracking_mode mode, struct kv_conn *target);
/* kv_tracking_stop - @conn may have no tracker. */
void kv_tracking_stop(struct kv_conn *conn);
/* kv_tracking_close - the same, and redirections to @conn are broken. */
void kv_tracking_close(struct kv_conn *conn);

/* kv_tracking_note - @conn, which has a tracker, is about to submit this command, or this batch. */
void kv_tracking_note(struct kv_conn *conn, const struct kv_command *command,
                      const struct kv_arg *argv, uint32_t argc);
void kv_tracking_note_batch(struct kv_conn *conn, struct bytes batch);
/* kv_tracking_note_spanning - @conn, which may have no tracker, runs commands across partitions. */
void kv_tracking_note_spanning(struct kv_conn *conn);
/* kv_tracking_flush - tell one client to drop its whole cache. */
void kv_tracking_flush(struct kv_tracker *tracker);
/* kv_tracking_mark - with NOLOOP, add the client's id to a batch that writes. */
void kv_tracking_mark(const struct kv_conn *conn, struct wire_writer *batch);
/* kv_tracking_invalidate - as keyspace_listener.changed. */
void kv_tracking_invalidate(struct kv_server *server, const struct kv_arg *key, uint64_t origin);
/* kv_tracking_on_flush - one partition reports that all its keys have changed. A FLUSHALL makes
 * each report that, so clients are told once: after the last, or by kv_tracking_release_flush. */
void kv_tracking_on_flush(struct kv_server *server);
/* kv_tracking_release_flush - tell them of a flush that has been held for @age_ns or longer. */
void kv_tracking_release_flush(struct kv_server *server, uint64_t age_ns);
/* kv_tracker_next_prefix - false at the end of @in, which reads a tracker's prefixes. */
bool kv_tracker_next_prefix(struct wire_reader *in, struct kv_arg *out_prefix);

#endif
