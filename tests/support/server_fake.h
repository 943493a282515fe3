/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KV_SERVER_FAKE_H
#define KV_SERVER_FAKE_H

#include "tests/support/check.h"
#include "skein/fiber.h"
#include "cluster/partition/operator.h"
#include "db/redis/client.h"
#include "kv/server/server.h"
#include "replica/membership/member_change.h"

/*
 * For the tests of the server: a replica and a machine in a few lines, linked in their place, and a
 * server over loopback sockets on the kernel.
 *
 * The machine knows get (answers its key), set (+OK), mset (:number of arguments), big (a bulk
 * string of so many bytes), del (:number of keys), mget (the keys), keys (an array of its
 * argument), flushall (+OK, or an error for the argument "bad") and scan (the cursor 0 is followed
 * by 7, that by 0; the cursor is its only key).
 */

#define FAKE_BATCHES_MAX 4096

struct fake {
    struct partition_map *map; /* the true one, which the server learns when a call is refused */
    struct check check;
    struct kv_server *server;
    struct kv_server_options options;
    /* What replica_submit does: an error instead of the replies; or park until `open`. */
    int rc;
    bool closed;
    struct skein_waitq gate_q;
    /* What came. */
    struct {
        enum replica_kind kind;
        uint32_t count;
        uint8_t edition;
        uint64_t bytes;
        struct kv_limits limits;
        uint32_t group;
        uint64_t session;
    } batches[FAKE_BATCHES_MAX];
    uint32_t batch_count;
    char tags[KV_GROUPS_MAX];            /* a group's replica is the address of one */
    bool is_doubtful;                    /* what replica_submit_all says of its calls */
    int rc_of[KV_GROUPS_MAX];            /* of replica_submit_all: an error of this group */
    const char *reply_of[KV_GROUPS_MAX]; /* replaces every reply of this group */
    uint64_t session, sequence, ttl_ms;  /* of the last write in a session, or opening */
    uint32_t opened_mask;                /* the partitions in which a session was opened */
    enum replica_level level;            /* of the last read */
    uint64_t stale_ns;
    struct replica_edition edition;
    bool has_leases;
    bool changed;     /* what the guards of WATCH say */
    uint32_t waiting; /* parked at the gate */
    bool refused_long_replies;
    bool runs_script;        /* which SCRIPT KILL finds */
    uint32_t event_count;    /* each replica's log writes, repairs, drops and recoveries */
    unsigned called_shard;   /* of the last partition_on_shard, which runs on this one */
    const char *client_host; /* by which clients know this node; may be NULL */
    struct partition_map_status map_status; /* borrowed lists */
    void (*body)(struct fake *fake);
};

/* fake_run - open a shard, a server with @options applied (NULL: defaults), run @body in a fiber,
 * stop the server when the body has not. Returns the number of failed checks, of which a leak is
 * one.
 */
unsigned fake_run(void (*body)(struct fake *fake),
                  void (*configure)(struct kv_server_options *options));
/* fake_run_groups - the same with @group_count groups, and replies of up to 100 bytes. */
unsigned fake_run_groups(void (*body)(struct fake *fake), uint32_t group_count);

/* fake_connect - a raw connection to the server; fake_client - with the client. */
int fake_connect(struct fake *fake);
struct kv_client *fake_client(struct fake *fake);
/* fake_exchange - send @request on a new connection, end it, read to the end; the result is
 * compared with @wanted. */
bool fake_exchange(struct fake *fake, const char *request, const char *wanted);
/* fake_answers - send @request, and read up to the end of a line after @ending_part. */
bool fake_answers(int handle, const char *request, const char *ending_part);
/* fake_newest_conn - the server's side of @handle, once it has answered a PING. */
struct kv_conn *fake_newest_conn(struct fake *fake, int handle);
/* fake_add_worker - give the server a worker, as that of shard 1, whose push forwarder does not
 * run. */
struct kv_server *fake_add_worker(struct fake *fake);
/* fake_read_all - everything up to the end of the stream, NUL-terminated, mem_free it. */
char *fake_read_all(int handle, size_t *out_count);
/* fake_yield_until - let others run until @condition holds; false after a while. */
bool fake_yield_until(bool (*condition)(struct fake *fake), struct fake *fake);
/* Until something can be waited for: two seconds from now. */
uint64_t fake_soon(void);

#endif
