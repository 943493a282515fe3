/* SPDX-License-Identifier: Apache-2.0 */
#ifndef SKEIN_UNSTABLE_BINDING_H
#define SKEIN_UNSTABLE_BINDING_H

#include "skein/handler.h"
#include "skein/list.h"
#include "skein/log.h"
#include "skein/node_cluster.h"
#include "skein/outbox.h"
#include "skein/shard.h"
#include "skein/sim.h"

#ifdef __cplusplus
extern "C" {
#endif

/*
 * A service of skein/node.h whose code is in a language that must not run on fibers, such as Rust.
 *
 *     skein_gateway_init(&gateway);
 *     status = skein_binding_main(&program, argc, argv);    on one thread
 *     rc = skein_gateway_submit(&gateway, &call);           on any other
 *
 * **No callback of this header runs on a fiber's stack, and none is ever suspended.** Each runs to
 * its end on a stack of SKEIN_BINDING_STACK_BYTES that belongs to its thread. A callback that calls
 * a function which suspends, or that overflows this stack, ends the process with a message. So a
 * simulated crash abandons no frame of a callback, and two callbacks never use the same state at
 * the same time.
 *
 * A callback with `out_why` gets an empty string there, and reports a failure by writing a line.
 * The crates in bindings/rust are built on this header; see docs/design/services.md.
 */

#define SKEIN_BINDING_STACK_BYTES (8u << 20)
#define SKEIN_BINDING_HANDLER_COUNT_MAX 64

/* Runs a command or a query on @state, which is a value or a struct skein_table. */
typedef void skein_binding_run_fn(void *state, const struct skein_command *command,
                                  struct skein_reply *reply, char out_why[SKEIN_WHY_BYTES_MAX]);

/* In a simulation, every failure of these callbacks fails the run. */
struct skein_binding_machine {
    const char *name;
    uint16_t edition;

    /* A machine whose state is a value has these three. Without them the state is a table. */

    /* load - create a value from the bytes of `save`, or with a NULL @data the initial one. */
    void *(*load)(const void *data, size_t count, char out_why[SKEIN_WHY_BYTES_MAX]);
    /* save - encode the value. Equal values must give equal bytes, which are also the digest. */
    void (*save)(void *state, struct skein_reply *out, char out_why[SKEIN_WHY_BYTES_MAX]);
    void (*close)(void *state);

    /* A failure of `apply` or `on_timer` is a fatal entry. A failure of `query` is only logged. */
    skein_binding_run_fn *apply, *query;
    /* on_timer - like `apply`, with an empty command, once next_timer_ms has passed. */
    skein_binding_run_fn *on_timer;
    /* next_timer_ms - as in skein/machine.h. A failure is logged, and counts as no timer. A machine
     * without timers leaves both NULL. */
    uint64_t (*next_timer_ms)(void *state, char out_why[SKEIN_WHY_BYTES_MAX]);
    /* routing_key - as in skein/machine.h, or NULL. The key must last until the thread's next call
     * of it. It also runs within a call on the table. A failure is a fatal entry. */
    size_t (*routing_key)(const void *row_key, size_t count, const void **out_key,
                          char out_why[SKEIN_WHY_BYTES_MAX]);
};

/* The kind of value that a byte string encodes. SKEIN_BINDING_STORED is the state, or in a table
 * one value. */
enum skein_binding_type {
    SKEIN_BINDING_COMMAND,
    SKEIN_BINDING_REPLY,
    SKEIN_BINDING_QUERY,
    SKEIN_BINDING_STORED
};

/* Whether another version can decode a command. */
enum skein_binding_fit { SKEIN_BINDING_UNFIT, SKEIN_BINDING_FIT, SKEIN_BINDING_UNSURE };

/* The callbacks that let a machine be upgraded to later versions
 * (docs/design/services.md). Every callback may be NULL. */
struct skein_binding_extras {
    /* migrate - as in skein/machine.h. A failure is a fatal entry. */
    void (*migrate)(void *state, uint16_t edition, const struct skein_command *step,
                    struct skein_reply *next, char out_why[SKEIN_WHY_BYTES_MAX]);
    /* convert - fill an empty table from what `save` of an earlier version wrote, which it gets as
     * the command. Such a table must have no empty key. */
    skein_binding_run_fn *convert;
    /* encode_again - decode the bytes, and put what this version would write for that value. Return
     * false if they cannot be decoded. */
    bool (*encode_again)(enum skein_binding_type type, const void *data, size_t count,
                         struct skein_reply *out);
    /* project - put @command, leaving out the parts that another version does not know.
     * @description describes that version, and may be any bytes. After SKEIN_BINDING_UNSURE, a node
     * of that version is asked. It needs `encode_again` and `description`. */
    enum skein_binding_fit (*project)(const void *description, size_t description_bytes,
                                      const void *command, size_t count, struct skein_reply *out);
    /* A description of the commands' type, in at most 256 KiB. Equal descriptions mean equal
     * types. */
    const void *description;
    size_t description_bytes;
    uint16_t state_tag; /* a hash of the stored type */
    /* As in skein/partition.h, for a machine with a routing_key; 0 means no transactions. */
    uint64_t transaction_edition;
    /* merge_value - as in skein/machine.h. @parts are the key and the two values. A failure ends
     * the process. */
    void (*merge_value)(const struct skein_bytes parts[3], struct skein_reply *out,
                        char out_why[SKEIN_WHY_BYTES_MAX]);
    /* As in skein/machine.h. */
    uint16_t feed_edition;
    const char *feed_rows;
    uint64_t feed_bytes;
    uint16_t outbox_edition;
    /* As in skein/node.h, but without `run` and `arg`: see SKEIN_GATEWAY_ATTEMPT_TAKE. */
    const struct skein_handler *handlers;
};

#define SKEIN_BINDING_EXTRAS_INIT                                        \
    {                                                                    \
        NULL, NULL, NULL, NULL, NULL, 0, 0, 0, NULL, 0, NULL, 0, 0, NULL \
    }

/* skein_binding_report_unreadable - in a callback that has stored a value in its table, report that
 * the value does not decode. The node logs @why, at most once a minute on each shard, and lists the
 * problem unreadable_value. A simulation fails. */
void skein_binding_report_unreadable(const char *why);

/* skein_binding_send - skein_outbox_send, with the `command` and the `key` of @command as the
 * `data` of @how. **Returns** the same; -SKEIN_EFORMAT also while @edition is not in force. */
int skein_binding_send(const struct skein_partition_request *command, uint16_t edition,
                       const struct skein_outbox_message *how) SKEIN_MUST_CHECK;

/* Takes a log line without its time and newline. Returns false to leave it to the usual output. */
typedef bool skein_binding_log_fn(enum skein_log_level level, const char *module, const char *text);

/* ---- calls from other threads ---- */

/* A queue of calls from any thread to a node. It serves one skein_binding_main or one
 * skein_binding_simulate, and refuses calls before and after. */
struct skein_gateway {
    void *internal;
};

enum skein_gateway_kind {
    /* With `wants_cursor`, the reply of these three begins with a feed's cursor and a NUL. */
    SKEIN_GATEWAY_WRITE,
    SKEIN_GATEWAY_READ,
    /* The reply is, for each partition, a little-endian uint64_t length and that many bytes. */
    SKEIN_GATEWAY_READ_ALL,
    /* `number` is the ttl_ms. The reply is the session, as a little-endian uint64_t. */
    SKEIN_GATEWAY_SESSION_OPEN,
    SKEIN_GATEWAY_SESSION_CLOSE,
    /* Ends when the state may have changed, and after a second at the latest. `number` is the reply
     * of the last such call, a little-endian uint64_t, or 0. */
    SKEIN_GATEWAY_WAIT,
    /* The reply is a struct skein_node_status, which may be unaligned. */
    SKEIN_GATEWAY_STATUS,
    /* Ends when the query may have another answer, and after a second at the latest. `number` is
     * the 64-bit FNV-1a hash of the last answer. Unlike a wait, it does not end at every write. */
    SKEIN_GATEWAY_WATCH,
    /* skein_node_wait_view, for a second at most. `number` is the digest of the last view, or 0.
     * The reply is a struct skein_node_view, which may be unaligned, or empty if nothing has
     * changed. */
    SKEIN_GATEWAY_VIEW,
    /* skein_node_wait_events, for a second at most. The command has the types, and the key has the
     * cursor; with an empty cursor it does not wait. The reply is a list of texts that each end
     * with a NUL: the six fields of each event in their order, and then the new cursor. */
    SKEIN_GATEWAY_EVENTS,
    /* skein_node_manage. The key has the operation, and the command its arguments. The reply is the
     * result, or after an error the message. It ignores `timeout_ns`. */
    SKEIN_GATEWAY_MANAGE,
    /* skein_node_key_role and skein_node_token_role. The command has the key's bytes or the token,
     * and `number` is 1 for a linearizable answer. The reply is a little-endian uint64_t. */
    SKEIN_GATEWAY_KEY_ROLE,
    SKEIN_GATEWAY_TOKEN_ROLE,
    /* skein_node_link for the member `number`. The reply is a little-endian uint64_t. */
    SKEIN_GATEWAY_LINK,
    /* A query on the state of skein_node_local, which may be of any age. */
    SKEIN_GATEWAY_READ_LOCAL,
    /* Starts skein_partitions_transact, or with a session skein_partitions_transact_once, which has
     * `timeout_ns` for all its steps. The reply is a little-endian uint64_t, which the next three
     * kinds take as their `number`. Those are the steps of the body, one at a time. After
     * -SKEIN_EAGAIN, begin the body again. After any other error, abandon the transaction. */
    SKEIN_GATEWAY_TRANSACTION_BEGIN,
    SKEIN_GATEWAY_TRANSACTION_READ,
    SKEIN_GATEWAY_TRANSACTION_WRITE,
    /* The command is the body's result, as a little-endian uint16_t, and the reply is that of the
     * transaction, as a uint64_t. An empty command abandons the transaction. */
    SKEIN_GATEWAY_TRANSACTION_END,
    /* Waits for records until the timeout. The command has the prefix, and the key has the
     * cursor; with an empty cursor it does not wait. The reply has, for each record, a byte that is
     * 1 for a removed row, and then the cursor after it, its key and its value, each after its
     * length as a little-endian uint64_t. It ends with the byte 2 and, in the same form, the new
     * cursor. */
    SKEIN_GATEWAY_FEED,
    /* skein_feed_wait. The key has the cursor. */
    SKEIN_GATEWAY_FEED_WAIT,
    /* Waits for an attempt of the handler that the command names, for a second at most. The reply
     * is empty, or has the attempt's number, and for each message its `sent_ms`, its `attempt`, and
     * its `id` and `data` after their lengths. All numbers are little-endian uint64_t. */
    SKEIN_GATEWAY_ATTEMPT_TAKE,
    /* These end the attempt `number`, or give -SKEIN_ESTALE if it was given up. The first has the
     * result, if any, as a write has its command. The second has the positive error code of
     * skein_handler_fn as its `sequence`, and the reason as its command. */
    SKEIN_GATEWAY_ATTEMPT_SUCCEED,
    SKEIN_GATEWAY_ATTEMPT_FAIL
};

/* The caller owns a call and its bytes, and must not change them until `done`. */
struct skein_gateway_call {
    enum skein_gateway_kind kind;
    uint32_t node; /* in a simulation, the node to ask */
    /* As for skein_node_request. A command with a NULL key is routed like one with an empty key,
     * and may change any entry of its partition. */
    struct skein_partition_request request;
    uint64_t number;
    uint64_t timeout_ns; /* at most --command-timeout-ms, which 0 also selects */
    uint16_t edition;    /* a write waits until the cluster has this edition */
    bool wants_cursor;
    /* done - called once, on the node's thread, with a borrowed reply. @status is 0 or an error of
     * skein_node_request; -SKEIN_EFORMAT if the edition did not come in time, or a node would
     * misread the command. Of a write's errors, only -SKEIN_EUNKNOWN, -SKEIN_ESESSION and
     * -SKEIN_EREPEATED mean that it may have been applied. */
    void (*done)(struct skein_gateway_call *call, int status, const void *reply, size_t count);

    /* Internal. */
    struct skein_list link;
    uint64_t deadline_ns;
    void *gateway;
};

/* skein_gateway_init - initialize a gateway. **Runs on** any thread, outside a simulation. */
void skein_gateway_init(struct skein_gateway *gateway);

/* skein_gateway_deinit - free a gateway that no node and no other thread uses. */
void skein_gateway_deinit(struct skein_gateway *gateway);

/*
 * skein_gateway_submit - start a call. Calls that are in progress together have no order.
 * **Runs on** any thread, and does not wait.
 * **Returns** 0; or, without a call of `done`: -SKEIN_ECLOSED if no node serves the gateway;
 * -SKEIN_EBUSY if its calls hold 64 MiB.
 */
int skein_gateway_submit(const struct skein_gateway *gateway,
                         struct skein_gateway_call *call) SKEIN_MUST_CHECK;

/* skein_gateway_finish - say that the program serves no more clients. The node of
 * skein_binding_main then stops, as on SIGTERM. **Runs on** any thread. */
void skein_gateway_finish(const struct skein_gateway *gateway);

/* ---- a whole program ---- */

struct skein_binding_program {
    const struct skein_binding_machine *machine;
    const struct skein_gateway *gateway;
    void *arg;
    /* start - begin to serve clients at @listen, on other threads. Return the port. */
    uint16_t (*start)(void *arg, const char *listen, char out_why[SKEIN_WHY_BYTES_MAX]);
    /* stop - begin to shut down your server. The node keeps running until you call
     * skein_gateway_finish, or until --shutdown-timeout-ms has passed. */
    void (*stop)(void *arg);
    skein_binding_log_fn *log; /* may be NULL; runs on any thread */
    bool authenticates;        /* as in struct skein_node_options */

    /* As in struct skein_node_options. The rows' parsers run on fibers, so use the library's. */
    const struct skein_option *options;
    size_t option_count;
    void *settings;
    size_t settings_bytes;
    const char *env_prefix;
};

/*
 * skein_binding_main - like skein_node_main. Other threads may exist already, because the signals
 * that stop or reload a node are passed on from them. **Runs on** any thread that is not a shard,
 * once in a process. **Returns** the exit status.
 */
int skein_binding_main(const struct skein_binding_program *program, int argc, char **argv);

/* skein_binding_main_with - the same for a machine with @extras, which may be NULL. */
int skein_binding_main_with(const struct skein_binding_program *program,
                            const struct skein_binding_extras *extras, int argc, char **argv);

/*
 * skein_binding_run - run a node with one shard until skein_gateway_finish, as a test does. It
 * leaves signals alone, and a process may run any number, each on a thread of its own.
 * @argc, @argv: as for skein_node_open. **Runs on** any thread that is not a shard.
 * **Returns** 0, or with a line in @out_why an error of skein_node_open or skein_node_wait.
 */
int skein_binding_run(const struct skein_binding_program *program,
                      const struct skein_binding_extras *extras, int argc, char **argv,
                      char out_why[SKEIN_WHY_BYTES_MAX]) SKEIN_MUST_CHECK;

/* ---- a simulation ---- */

struct skein_binding_simulation {
    const struct skein_binding_machine *machine;
    const struct skein_gateway *gateway;
    /* Set this to skein_sim_run, so that only programs which simulate need libskein-sim. */
    int (*run)(const struct skein_sim_options *options, struct skein_sim_result *out_result);
    void *arg;
    /* poll - let the clients make progress. It is called at the start, after calls have ended, and
     * at the time that it last returned, which is on the clock of @now_ns or SKEIN_NEVER. Return 0
     * to end the run. */
    uint64_t (*poll)(void *arg, struct skein_sim *sim, uint64_t now_ns);
    /* fail - call skein_sim_fail. @command, which may be NULL, is the one that is to blame. */
    void (*fail)(void *arg, struct skein_sim *sim, const char *why,
                 const struct skein_command *command);
    skein_binding_log_fn *log; /* may be NULL */
    const char *const *flags;  /* further flags for every node, such as "--store=lmdb" */
    size_t flag_count;
};

/*
 * skein_binding_simulate - run the machine on every node of a simulation. The clients are on the
 * workload's machine, and their calls cross the simulated network. The run also fails if two
 * replicas differ in a command's reply or in the state or the next timer after it, or if a query
 * gives a different answer on a copy of the state. When it returns, all values are closed and all
 * calls are done.
 * @options: its functions and `arg` are ignored. **Returns** the same as skein_sim_run.
 */
int skein_binding_simulate(const struct skein_binding_simulation *simulation,
                           const struct skein_sim_options *options,
                           struct skein_sim_result *out_result) SKEIN_MUST_CHECK;

/* The version from which a simulation upgrades, by the schedule of skein/upgrade.h. */
struct skein_binding_upgrade {
    const struct skein_binding_machine *machine;
    const struct skein_binding_extras *extras;
    void (*on_done)(void *arg); /* the upgrade has ended; may be NULL */
};

/*
 * skein_binding_simulate_with - like skein_binding_simulate, for a machine with @extras. With
 * @upgrade the nodes begin on that version, and the run lasts at least until all have the new one.
 * The clients are the new version's, and an old node refuses with -SKEIN_EFORMAT what its own
 * clients could not have sent. Both pointers may be NULL.
 */
int skein_binding_simulate_with(const struct skein_binding_simulation *simulation,
                                const struct skein_binding_extras *extras,
                                const struct skein_binding_upgrade *upgrade,
                                const struct skein_sim_options *options,
                                struct skein_sim_result *out_result) SKEIN_MUST_CHECK;

#ifdef __cplusplus
}
#endif

#endif
