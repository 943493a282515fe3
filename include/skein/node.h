/* SPDX-License-Identifier: Apache-2.0 */
#ifndef SKEIN_NODE_H
#define SKEIN_NODE_H

#include "skein/admin.h"
#include "skein/config.h"
#include "skein/handler.h"
#include "skein/http_main.h"
#include "skein/machine.h"
#include "skein/members.h"
#include "skein/msg.h"
#include "skein/partition.h"

#ifdef __cplusplus
extern "C" {
#endif

/*
 * A whole node for your own state machine, with all that `skein serve` has beside its store: flags,
 * variables and files, formation by peers, tickets or discovery, keys, automatic replacement,
 * witnesses, partitions, backups, metrics, the management API and the dashboard.
 *
 *     struct skein_node_options options = SKEIN_NODE_OPTIONS_INIT;
 *     options.machine = &machine;
 *     options.routes = routes;               HTTP at --listen
 *     options.on_message = serve_worker;     requests at --messaging
 *     return skein_node_main(&options, argc, argv);
 *
 * Your handlers then write and read with one call, on any shard of any node:
 *
 *     struct skein_partition_request request = {.command = "add", .command_bytes = 3};
 *     request.write = true;
 *     rc = skein_node_request(skein_node_current(), &request, &reply, SKEIN_NEVER);
 *
 * The machine is that of skein/replica.h. Its name, of 1 to 32 letters, digits, "-", "_" and ".",
 * is the service's. See docs/library/services.md and examples/jobs.
 *
 * A partitioned cluster and its backups need a program that can be partitioned. At a restore,
 * snapshot_load gets the first partition's snapshot, and merge then gets each of the others. A
 * program with drop may set key_of only together with transaction_edition.
 */

struct skein_feed_record;
struct skein_node;
struct skein_tls;

/* In all fields but `machine`, 0 selects the default. What they point to must outlive the node. */
struct skein_node_options {
    const struct skein_machine_ops *machine;
    void *machine_config; /* shared between threads once there are partitions */

    /* With both of these the service can be partitioned, also later in its life. `drop` is that of
     * skein/partition.h. `merge` is like snapshot_load, but adds the snapshot to the state, which
     * has none of its keys. It joins the partitions of a backup when that is restored. */
    bool (*drop)(void *machine, const struct skein_partition_range *keep);
    int (*merge)(void *machine, struct skein_source *source);
    /* count_bytes - return the approximate size of the state. It must be quick. Without it,
     * partitions are split and placed by their requests alone, and --split-bytes has no effect. */
    uint64_t (*count_bytes)(void *machine);

    /* The following callbacks run on shard 0, get `arg`, and may be NULL. */
    void *arg;
    /* start - begin to serve a protocol of your own at @listen, which is the "address:port" of
     * --listen, or NULL if `routes` or `http` have that port. It may suspend. Return the port that
     * was bound, 0 if there is none, or a negative code with a line in @out_why. There may be no
     * leader yet, and after an error `stop` is not called. */
    int (*start)(void *arg, struct skein_node *node, const char *listen,
                 char out_why[SKEIN_WHY_BYTES_MAX]);
    /* stop - undo a successful `start`: finish the requests in flight until @deadline_ns, and
     * return when no call on the node is in progress. */
    void (*stop)(void *arg, uint64_t deadline_ns);
    /* manage - adjust the options of the management API, such as its callbacks and `health`. */
    void (*manage)(void *arg, struct skein_admin_options *options);
    /* on_change - options that are `live` have changed, in `settings` too. It must not suspend. */
    void (*on_change)(void *arg);

    /* Your own options, which overwrite `settings` before the machine is opened. A row with
     * only the `name` of one of the node's options and a `fallback` changes that default. If a
     * whole row has such a name, the flag is yours, and the node's becomes --skein-NAME. */
    const struct skein_option *options;
    size_t option_count;
    void *settings;
    size_t settings_bytes;
    /* "JOBS_" gives --data the variable JOBS_DATA; NULL ignores the environment */
    const char *env_prefix;

    /* As in skein/partition.h. key_of finds the key of a command or a query, whereas the
     * routing_key of skein/machine.h finds that of a table's row. transaction_edition is the
     * machine's first `edition` that has transactions, as feed_edition is the first that has a
     * feed. */
    size_t (*key_of)(const void *command, size_t count, const void **out_key);
    uint16_t transaction_edition;

    /* Set this if your routes or the port of `start` authenticate their clients. Otherwise --listen
     * must be on loopback, unless the operator gives --tls-client-ca or --allow-unauthenticated. */
    bool authenticates;
    /* frees - whether @command must be admitted even while a node is short of memory or disk space,
     * as one that deletes data must. It runs on any shard. A machine that is a table needs no such
     * callback, because the node sees what a command adds. Any other is refused all writes then. */
    bool (*frees)(const void *command, size_t count);

    /* The machine's further abilities (skein/machine.h), which are copied. */
    const struct skein_machine_extras *extras;
    const char *version; /* what --version prints after the program's name */
    /* check - judge your options together, in a copy of `settings`, at the start, at a reload and
     * for "PROGRAM check". Report each problem with skein_config_complain. */
    void (*check)(struct skein_config *config, void *settings);

    /*
     * With `routes` or `http`, every shard serves HTTP at --listen, as under skein_http_main_with.
     * The node then has --tls-cert and the other flags of TLS, and --stop-delay-ms. It drains its
     * ports when it stops or is removed. `http` holds the server's limits, and in place of
     * `routes` a router of your own as its handler; its `listen` and `tls` come from those flags. A
     * runtime can hold only one node with any of the fields from here on.
     */
    const struct skein_http_route_row *routes;
    const struct skein_http_server_options *http;
    /* These are `state_bytes`, `start` and `stop` of skein/http_main.h, and get `arg`. They run
     * after `start` and before the ports open, and after the ports have closed and before `stop`.
     * skein_http_main_state gives the shard's state, and the checks in skein_http_main_health count
     * for every /healthz and /readyz. */
    size_t state_bytes;
    int (*start_shard)(void *state, struct skein_scope *scope, void *arg,
                       char out_why[SKEIN_WHY_BYTES_MAX]);
    void (*stop_shard)(void *state, void *arg);
    /*
     * With `on_message`, shard 0 serves a REP socket at the URL of --messaging, as skein_msg_serve
     * does with `arg`. A tls:// URL uses --tls-cert. Beyond loopback it needs `messaging_hook`,
     * --tls-client-ca or --allow-unauthenticated.
     */
    skein_msg_handler *on_message;
    const struct skein_msg_options *messaging; /* the socket's limits */
    struct skein_msg_hook messaging_hook;      /* authenticates each connection, on shard 0 */
    /* The functions that take the machine's outside messages (skein/handler.h). */
    const struct skein_handler *handlers;
    uint64_t reserved[7];
};

#define SKEIN_NODE_OPTIONS_INIT SKEIN_ZEROED

/* Gives @node_options your own options: the array @rows, which fill the struct @values. */
#define SKEIN_NODE_SETTINGS(node_options, rows, values)            \
    ((node_options).options = (rows),                              \
     (node_options).option_count = sizeof(rows) / sizeof(*(rows)), \
     (node_options).settings = &(values), (node_options).settings_bytes = sizeof(values))

/*
 * skein_node_main - a complete program that runs one node, as `skein serve` does. It answers
 * --help and --version, starts the runtime, logs to standard error, exports telemetry, reloads its
 * file on SIGHUP, and stops gracefully on SIGTERM or SIGINT. "PROGRAM check" tests the options and
 * their certificates, "PROGRAM recover DIR --accept-loss" runs skein_node_recover, and "PROGRAM
 * put-back DIR" undoes the quarantine of a damaged directory.
 * **Runs on** the main thread, before any other thread exists. **Returns** the exit status: 0; 1
 * after a failure; 64 for a bad command line.
 */
int skein_node_main(const struct skein_node_options *options, int argc, char **argv);

/*
 * skein_node_open - start a node in a runtime of your own, or in the simulator. It suspends until
 * the node knows its number and peers, which with --discover takes until the cluster has formed or
 * needs this node. There may be no leader yet.
 * @argc, @argv: the flags, without a program's name, and without those of the process: --shards,
 * --backend, --gather-us and --io-properties. The strings must outlive the node.
 * **Runs on** shard 0, in a fiber with a stack of SKEIN_STACK_LARGE, such as the main function.
 * **Returns** 0, or with a line in @out_why: -SKEIN_EINVALID for a bad option or flag;
 * -SKEIN_ECANCELED; an error of skein_replica_open, of skein_admin_open or of `start`.
 */
int skein_node_open(struct skein_node **out_node, const struct skein_node_options *options,
                    int argc, char **argv, char out_why[SKEIN_WHY_BYTES_MAX]) SKEIN_MUST_CHECK;

/*
 * skein_node_wait - suspend until the node stops serving. Close it then. **Runs on** shard 0.
 * **Returns** -SKEIN_ECANCELED, or with a line in @out_why: -SKEIN_EREMOVED if it was removed from
 * the cluster and should stay down; any other error if it should be opened again, such as a disk's.
 */
int skein_node_wait(struct skein_node *node, char out_why[SKEIN_WHY_BYTES_MAX]);

/*
 * skein_node_close - call `stop`, transfer leadership, and free @node, which may be NULL. Each step
 * has --shutdown-timeout-ms. No skein_node_wait may be in progress. **Runs on** shard 0, suspends.
 */
void skein_node_close(struct skein_node *node);

/* skein_node_current - get the node whose routes, `on_message`, handlers or shard hooks run in this
 * runtime. **Returns** NULL before the shard's `start_shard`, and after its `stop_shard`. */
struct skein_node *skein_node_current(void);

/*
 * skein_node_request - run one write or read, and wait for the state machine's reply until
 * @deadline_ns, and for at most --command-timeout-ms. **Runs on** any shard, in a fiber.
 * @request: in a service with partitions, its `key` selects the partition, so the command may touch
 * only data of keys with the same hash slot. If it is empty, `key_of` supplies it. The state
 * machine gets only `command`, which must therefore contain the key too. With `session` and
 * `sequence`, a write is safe to repeat.
 * @out_reply: on success, release it with skein_bytes_unref on the calling shard.
 * **Returns** 0; -SKEIN_ENOMEM if a write would add data while a node is short of memory or disk
 * space; -SKEIN_EINVALID if the request reaches beyond its key's hash slot or partition;
 * -EOPNOTSUPP on a witness of an unpartitioned cluster; an error of
 * skein_replica_write, skein_session_write or skein_replica_read_at. After -SKEIN_EUNKNOWN, a write
 * may or may not be applied.
 */
int skein_node_request(struct skein_node *node, const struct skein_partition_request *request,
                       struct skein_bytes *out_reply, uint64_t deadline_ns) SKEIN_MUST_CHECK;

/*
 * skein_node_wait_understood - suspend until @edition is in force, so that a command of that
 * edition may be written. For a machine with a `schema`, also wait until no node runs a version
 * that would misread @request. It returns at once unless the cluster is starting or being upgraded.
 * It waits until @deadline_ns, and for at most --command-timeout-ms. **Runs on** any shard, in a
 * fiber.
 * **Returns** 0; -SKEIN_EFORMAT if the upgrade has not ended by then; -SKEIN_ENOLEADER; an error of
 * skein_call.
 */
int skein_node_wait_understood(struct skein_node *node,
                               const struct skein_partition_request *request, uint16_t edition,
                               uint64_t deadline_ns) SKEIN_MUST_CHECK;

/*
 * skein_node_session_open, skein_node_session_close - open or end a session, in which a write is
 * applied only once, however often it is repeated on any node. Both wait until @deadline_ns, and
 * for at most --command-timeout-ms. **Runs on** any shard, in a fiber.
 *
 *     rc = skein_node_session_open(node, 600000, &request.session, deadline_ns);
 *     request.sequence = 1;                                  the next write has 2
 *     rc = skein_node_request(node, &request, &reply, ...);  returns -SKEIN_EUNKNOWN
 *     rc = skein_node_request(node, &request, &reply, ...);  returns the reply
 *
 * @ttl_ms: the session expires after this many milliseconds of log time without a write, in each
 * partition separately; 1,000 to 604,800,000.
 * **Returns** 0; -EOPNOTSUPP on a witness of an unpartitioned cluster; an error of
 * skein_session_open or skein_session_close.
 */
int skein_node_session_open(struct skein_node *node, uint64_t ttl_ms, uint64_t *out_session,
                            uint64_t deadline_ns) SKEIN_MUST_CHECK;
int skein_node_session_close(struct skein_node *node, uint64_t session,
                             uint64_t deadline_ns) SKEIN_MUST_CHECK;

/*
 * skein_node_local - get this node's own machine, to read it without a query. Read it only until
 * the fiber next suspends, or take a snapshot of your own first. Never change its replicated state.
 * @linearizable: first wait until it has every write acknowledged before the call. Otherwise the
 * state may be of any age, and the call needs no leader and suspends only while a snapshot is being
 * loaded. It waits until @deadline_ns, and at most --command-timeout-ms. **Runs on** shard 0.
 * **Returns** 0; -SKEIN_EMOVED in a partitioned cluster; -EOPNOTSUPP on a witness;
 * -SKEIN_ETIMEDOUT; an error of skein_replica_read.
 */
int skein_node_local(struct skein_node *node, bool linearizable, void **out_machine,
                     uint64_t deadline_ns) SKEIN_MUST_CHECK;

/*
 * skein_node_wait_change - suspend until the machine of skein_node_local has applied a command or
 * loaded a snapshot that the caller has not seen. Any number of fibers may wait, and one wake-up
 * may stand for many changes. **Runs on** shard 0.
 * @seen: the caller's count of changes, which starts at 0 and is updated on success.
 * **Returns** 0; -SKEIN_ETIMEDOUT; -SKEIN_ECANCELED; -SKEIN_EMOVED; -EOPNOTSUPP, as above.
 */
int skein_node_wait_change(struct skein_node *node, uint64_t *seen,
                           uint64_t deadline_ns) SKEIN_MUST_CHECK;

/* Zero selects the default of every field. */
struct skein_node_stream_options {
    const void *prefix; /* send only the records whose keys begin with these bytes */
    size_t prefix_bytes;
    /* Where to begin if the request has no Last-Event-ID. NULL or "" means from now on. */
    const char *cursor;
    /* format - store the text of @record's event in @out_data, which the library releases, or leave
     * it empty to skip the record. Return 0, or a negative code to end the stream. */
    int (*format)(void *arg, const struct skein_feed_record *record, struct skein_bytes *out_data);
    void *arg;
    uint64_t keep_alive_ns; /* the longest silence; 15 s */
    uint64_t retry_ns;      /* how long a browser waits before it reconnects; its own choice */
    uint64_t reserved[7];
};

#define SKEIN_NODE_STREAM_OPTIONS_INIT SKEIN_ZEROED

/*
 * skein_node_stream_feed - answer @x with the node's feed (skein/feed.h) as server-sent events,
 * until the client leaves or the server drains. @options may be NULL. Return its result from the
 * handler. **Runs on** any shard, and suspends.
 *
 * Each event has its cursor as its id, so a client resumes on any node with Last-Event-ID. Without
 * `format`, its data is {"key":"K","value":"V"}, or {"key":"K","removed":true}. A key or a value
 * that is not UTF-8 comes as "key_base64" or "value_base64".
 *
 * A keep-alive renews the cursor at the start, after a silence, and before other keys' records make
 * it too old. A *browser*, which is a client that accepts text/event-stream, gets it as the event
 * "skein-cursor". Other clients get an id without data.
 *
 * A cursor that is too old gets the status 410. A browser, or a client that falls too far behind,
 * first gets the event "trimmed". It must then list the state again, and follow from there. The
 * stream also ends if this node loses touch with its cluster. A browser gets such an empty stream
 * instead of 503, so that it tries again. A malformed cursor is answered with 400.
 * **Returns** 0; an error of skein_feed_open, skein_feed_next, skein_http_write or `format`.
 */
int skein_node_stream_feed(struct skein_node *node, struct skein_http_exchange *x,
                           const struct skein_node_stream_options *options) SKEIN_MUST_CHECK;

/* In a partitioned cluster this describes the root. A data node knows only `node` and `edition`. */
struct skein_node_status {
    uint64_t cluster_id; /* as skein_sink_cluster_id; 0 until the node has joined */
    uint32_t node;
    uint32_t leader_node; /* 0: unknown */
    uint64_t term;        /* of the last applied entry */
    uint64_t applied_index;
    uint64_t now_ms;  /* about the log time that a write would get now */
    uint32_t edition; /* as skein_replica_edition, but the lowest of all partitions */
    bool leads;
    uint64_t reserved[8];
};

/* skein_node_status - get this node's view of its cluster. It is cheap enough for every request.
 * **Runs on** shard 0, and does not suspend. */
void skein_node_status(struct skein_node *node, struct skein_node_status *out_status);

/*
 * skein_node_write_as_leader - submit a write that enters the log in @term, which this node leads
 * according to skein_node_status, or never. An ordinary write is passed on to the next leader, by
 * when a measurement or a decision in it may be out of date. It waits until @deadline_ns, and at
 * most --command-timeout-ms. **Runs on** shard 0, in a fiber.
 * @out_reply: on success, release it with skein_bytes_unref.
 * **Returns** 0; -SKEIN_ENOTLEADER if this node does not lead in @term; -SKEIN_ESTALE if the write
 * was overtaken and is not applied; -SKEIN_EMOVED in a partitioned cluster; -EOPNOTSUPP on a
 * witness; an error of skein_replica_write.
 */
int skein_node_write_as_leader(struct skein_node *node, uint64_t term, const void *command,
                               size_t count, struct skein_bytes *out_reply,
                               uint64_t deadline_ns) SKEIN_MUST_CHECK;

/*
 * skein_node_exchange_room - tell the other members how much more memory this node's machine may
 * take, and learn how much theirs may take. The node protects itself without this
 * call, which is for a service that reports a quota or frees data early, as skein-etcd does.
 * @room_bytes: 0 for no limit. Each change costs a message to every member, so round it.
 * **Runs on** shard 0, and does not suspend.
 * **Returns** the lowest figure that any other running voter has reported. The available disk space
 * of this node and of those voters counts too, once it is below 512 MiB. If there is no such
 * figure, and on a data node, the result is UINT64_MAX.
 */
uint64_t skein_node_exchange_room(struct skein_node *node, uint64_t room_bytes);

/*
 * skein_node_replica - get a handle, for any shard, for skein/members.h (list, change, transfer,
 * invite) and for skein_replica_status, skein_replica_edition and skein_replica_failure. The node
 * owns it, and it takes no commands. In a partitioned cluster it is the root.
 * **Returns** NULL on a data node.
 */
struct skein_replica *skein_node_replica(struct skein_node *node);

/*
 * skein_node_peer_timeout_ns - get how long to wait for a read or a write that involves other
 * nodes, before suspecting a fault. It is one second on a LAN, and grows with the election timeout
 * and the measured round trips. An election may take three times as long. It runs on any shard.
 */
uint64_t skein_node_peer_timeout_ns(struct skein_node *node);

/* skein_node_data_dir - get the directory of --data. The node owns the string. */
const char *skein_node_data_dir(struct skein_node *node);

#define SKEIN_NODE_ADDRESS_BYTES 272

/*
 * skein_node_client_address - get the "host:port" at which clients reach member @number, from its
 * --advertise or --listen. Members announce their addresses to each other, so the address is
 * unknown for a member that has been down since this node started. **Runs on** shard 0. **Returns**
 * 0; -SKEIN_ENOTFOUND if it is unknown.
 */
int skein_node_client_address(struct skein_node *node, uint32_t number,
                              char out_address[SKEIN_NODE_ADDRESS_BYTES]) SKEIN_MUST_CHECK;

/* skein_node_is_witness - whether member @number is a witness, which serves no clients.
 * **Runs on** shard 0. */
bool skein_node_is_witness(struct skein_node *node, uint32_t number);

/*
 * skein_node_on_leave - be told before this node is removed, so that its clients can move to other
 * members without errors. Call it once, in `start`. @on_leave runs in a fiber on shard 0, may
 * suspend, and has returned before `stop` is called.
 * If @is_leaving is true, close the port and finish the requests in flight; the removal waits up to
 * 4 s for that. If it is false, the removal was abandoned, so open the port again; after a negative
 * result that call is repeated. A forced removal gives no notice, and a data node gets none.
 * **Returns** 0; an error of skein_spawn.
 */
int skein_node_on_leave(struct skein_node *node, int (*on_leave)(void *arg, bool is_leaving),
                        void *arg) SKEIN_MUST_CHECK;

/*
 * skein_node_watch_tls - have the node maintain the TLS context of your client port, in place of
 * any earlier one. It reloads the files every second, exports when they expire as metrics with the
 * label port="client", and reports an expiry or a failed reload in the cluster's health.
 * @tls: the node takes a reference of its own. NULL does nothing. **Runs on** shard 0.
 * **Returns** 0; an error of skein_spawn.
 */
int skein_node_watch_tls(struct skein_node *node, struct skein_tls *tls) SKEIN_MUST_CHECK;

/*
 * skein_node_check_open_port - for a service that sets `authenticates`, but whose flags can turn
 * authentication off: call this in `start` if they do, and return its error. --listen must then be
 * on loopback, unless --allow-unauthenticated is given.
 * @fix: how to turn authentication on, such as "give --client-ca"; may be NULL.
 * **Returns** 0; -SKEIN_EINVALID, with a line in @out_why.
 */
int skein_node_check_open_port(struct skein_node *node, const char *fix,
                               char out_why[SKEIN_WHY_BYTES_MAX]) SKEIN_MUST_CHECK;

/*
 * skein_node_partitions - get a handle for what else skein/partition.h has: transactions, queries
 * of all keys, and the map. Commands and sessions also work while the cluster is not
 * partitioned, and skein_partitions_list then returns -SKEIN_ENOTFOUND. The node owns the handle.
 */
struct skein_partitions *skein_node_partitions(struct skein_node *node);

/* skein_node_admin - get the management API, for skein_admin_publish and skein_admin_url. The node
 * owns it, and it belongs to shard 0. A handler on another shard publishes through skein_call,
 * whose small stack is enough for that.
 * **Returns** NULL during `start`, and in a build without it. */
struct skein_admin *skein_node_admin(struct skein_node *node);

/*
 * skein_node_backup - write the state of all partitions atomically to the local file @path, for
 * `skein snapshot restore`. It holds every write acknowledged before the call, and is of one
 * instant across all partitions. **Runs on** shard 0 of any node but a witness, suspends.
 * **Returns** 0, or with a line in @out_why: -EOPNOTSUPP on a witness; an error of
 * skein_replica_backup.
 */
int skein_node_backup(struct skein_node *node, const char *path,
                      char out_why[SKEIN_WHY_BYTES_MAX]) SKEIN_MUST_CHECK;

/* skein_node_recover - like skein_replica_recover, for the directory of a stopped node.
 * **Acknowledged writes may be lost.** Suspends. */
int skein_node_recover(const struct skein_node_options *options, const char *data_dir,
                       char out_why[SKEIN_WHY_BYTES_MAX]) SKEIN_MUST_CHECK;

/* skein_node_main_with, skein_node_open_with, skein_node_recover_with - the same as without
 * "_with", but with @extras in place of those in @options, unless @extras is NULL. */
int skein_node_main_with(const struct skein_node_options *options,
                         const struct skein_machine_extras *extras, int argc, char **argv);
int skein_node_open_with(struct skein_node **out_node, const struct skein_node_options *options,
                         const struct skein_machine_extras *extras, int argc, char **argv,
                         char out_why[SKEIN_WHY_BYTES_MAX]) SKEIN_MUST_CHECK;
int skein_node_recover_with(const struct skein_node_options *options,
                            const struct skein_machine_extras *extras, const char *data_dir,
                            char out_why[SKEIN_WHY_BYTES_MAX]) SKEIN_MUST_CHECK;

#ifdef __cplusplus
}
#endif

#endif
