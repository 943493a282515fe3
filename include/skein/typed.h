/* SPDX-License-Identifier: Apache-2.0 */
#ifndef SKEIN_TYPED_H
#define SKEIN_TYPED_H

#include "skein/feed.h"
#include "skein/handler.h"
#include "skein/node.h"
#include "skein/outbox.h"
#include "skein/struct.h"
#include "skein/timer.h"

#ifdef __cplusplus
extern "C" {
#endif

/*
 * A replicated service whose commands, replies, rows and records are the structs of skein/struct.h.
 *
 *     SKEIN_TABLE(balances, account, balance)
 *
 *     static int
 *     deposit(struct skein_step *step, const struct deposit *command, struct balance *reply)
 *     {
 *         struct account key = {command->account};
 *         balances_get(step, key, reply);
 *         reply->cents += command->cents;
 *         balances_put(step, key, reply);
 *         return 0;
 *     }
 *
 *     static const struct skein_typed_machine bank = {
 *         .name = "bank",
 *         .requests = SKEIN_REQUESTS(SKEIN_COMMAND(deposit, balance, deposit)),
 *         .tables = SKEIN_TABLES(&balances),
 *         .routed_by = "account"};
 *
 * Its data, its requests and its rules for upgrades are those of skein/machine.hpp, so nodes in C
 * and in C++ can form one cluster. The macros are for C. See docs/library/typed.md.
 */

/* ---- within the machine ---- */

/*
 * One call of a machine's function, which must be deterministic and must not wait. The function
 * never meets a local failure: a replica that lacks memory, or cannot read a command or a row,
 * stops. If a change is invalid, such as a row that cannot be stored, the step finds no more rows,
 * the command is undone, and its caller gets the error.
 */
struct skein_step {
    /* Log time, in milliseconds since 1970. In a query it is that of the last write, which can be
     * of any age. It is 0 in next_timer_ms. */
    uint64_t now_ms;
    /* Owns what the request and the rows point to, and never fails. It lasts until the reply has
     * been written, so use it for a reply's arrays too. */
    struct skein_arena *arena;
    uint64_t reserved[4];
};

/*
 * SKEIN_TABLE(name, key_tag, value_tag) declares ordered rows. The fields of the key are its parts,
 * in their order, and are integers or text. The name is stored with each row. It defines:
 *
 *   bool name_get(step, key, &value)       false, and a zero value, if there is no such row
 *   void name_put(step, key, &value)
 *   bool name_remove(step, key)            whether there was such a row
 *   struct name_row                        which has `key` and `value`
 *   bool name_first(step, key, n, &row)    the first row whose first n parts are those of `key`
 *   bool name_next(step, key, n, &row)     the next such row, or the first if `row` is zeroed
 *   struct name_row name_after(step, key)  a row from which name_next continues after `key`
 *   size_t name_page(step, key, n, &after, limit, &values)     the values of up to `limit` such
 *       rows after the key `after`, which may be NULL, as an array in the step's arena
 *   bool name_migrating(step, &row)        in `migrate`, the next row of this step
 *
 * The table may be changed between any two of these calls. For the machine's `feed_rows`, these
 * follow the rows whose first n parts are those of `key`, from outside of the machine:
 *
 *   int name_stream(caller, key, n, cursor)       as skein_typed_stream, with the events
 *       {"key": [PARTS], "value": VALUE} and {"key": [PARTS], "removed": true}
 *   int name_follow(caller, key, n, cursor, &feed, deadline_ns)       as skein_feed_open
 *   int name_changed(&record, arena, &row)        read such a feed's record, as skein_struct_read
 */
#define SKEIN_TABLE(name, key_tag, value_tag) SKEIN_TABLE_(name, key_tag, value_tag)

/* SKEIN_PAGE(tag, item_tag) declares and describes a reply that has `items` and their `count`, for
 * name_page and skein_typed_list. */
#define SKEIN_PAGE(tag, item_tag) \
    struct tag {                  \
        struct item_tag *items;   \
        size_t count;             \
    };                            \
    SKEIN_STRUCT(tag, SKEIN_ARRAY_OF(items, count, item_tag))

/* skein_step_refuse - give the reason for a refusal with the HTTP @status, from 400 to 599.
 * **Returns** @status, for the function to return. */
int skein_step_refuse(struct skein_step *step, int status, const char *format, ...)
    __attribute__((format(printf, 3, 4)));

/* skein_step_emit - in a command or on_timer, add the machine's `record` to the feed. Followers
 * select by a prefix of @key, and read it with SKEIN_ENCODING_RECORD. */
void skein_step_emit(struct skein_step *step, const char *key, const struct skein_type *type,
                     const void *value);

/* ---- messages, which need the machine's `outbox_edition`; see docs/library/outbox.md ---- */

/*
 * skein_step_send - in a command, on_timer or `migrate`, send a message that is never lost, as
 * skein/outbox.h describes. If its struct is one of the machine's commands, the partition of its
 * `routed_by` field applies it exactly once. Otherwise one of the machine's `handlers` gets it. A
 * message that cannot be sent, as before the `outbox_edition`, is an invalid change.
 */
void skein_step_send(struct skein_step *step, const struct skein_type *type, const void *value);

/* skein_step_schedule - send the message at the log time @due_ms. It replaces the message with
 * this @name that waits under the same routing key. @name may be NULL. */
void skein_step_schedule(struct skein_step *step, const char *name, uint64_t due_ms,
                         const struct skein_type *type, const void *value);

/* skein_step_cancel - drop the scheduled message with this @name, if there is one. */
void skein_step_cancel(struct skein_step *step, const char *name);

/* As in struct skein_outbox_message. Every field may be zero. */
struct skein_send_options {
    const char *name;
    uint64_t due_ms;
    const char *idempotency_key; /* what the handler gets in place of the message's id */
    uint64_t reserved[4];
};

#define SKEIN_SEND_OPTIONS_INIT SKEIN_ZEROED

/* skein_step_send_with - skein_step_send with @options. */
void skein_step_send_with(struct skein_step *step, const struct skein_send_options *options,
                          const struct skein_type *type, const void *value);

/* skein_step_set_sender - let the step's further messages and names belong to the `routed_by` field
 * of @value, which may be any struct that has it. on_timer and `migrate` must call this before they
 * send, because they have no routing key of their own. */
void skein_step_set_sender(struct skein_step *step, const struct skein_type *type,
                           const void *value);

/* One call of a handler, which runs in a fiber as skein/handler.h describes. */
struct skein_attempt {
    const struct skein_delivery *messages; /* one for each struct, with its `id` and `attempt` */
    uint64_t deadline_ns;
    struct skein_arena *arena; /* owns what the structs point to, and outlasts the result */
    char *why;                 /* set by skein_attempt_fail */
    uint64_t reserved[4];
};

/*
 * The rows of a machine's `handlers`, which name these functions:
 *
 *   SKEIN_HANDLER(tag, result_tag, function)
 *       int function(struct skein_attempt *, const struct tag *message, struct result_tag *result);
 *   SKEIN_EFFECT(tag, function)
 *       int function(struct skein_attempt *, const struct tag *message);
 *   SKEIN_EXPORT(tag, function)
 *       int function(struct skein_attempt *, struct tag *messages, size_t count);
 *
 * The function returns 0 or an HTTP status of 200 to 299 if it has succeeded. The result, which
 * begins as zero, is one of the machine's commands, and is then applied exactly once. With
 * -SKEIN_EREFUSED the message has failed permanently. After any other code or status it is tried
 * again. An export gets up to 256 messages at once, in order for each routing key.
 *
 * A row may end with the limits of struct skein_handler, as in `.concurrency = 8`. The handler is
 * named by its tag, or by the option SKEIN_NAMED.
 */
#define SKEIN_HANDLERS(...) ((const struct skein_typed_outlet[]){__VA_ARGS__, SKEIN_ZEROED})
#define SKEIN_HANDLER(...) SKEIN_HANDLER_(__VA_ARGS__, )
#define SKEIN_EFFECT(...) SKEIN_EFFECT_(__VA_ARGS__, )
#define SKEIN_EXPORT(...) SKEIN_EXPORT_(__VA_ARGS__, )
#define SKEIN_EXPORT_BATCH_COUNT 256

/* skein_attempt_fail - tell the operator why a handler has failed with @code.
 * **Returns** @code, for the function to return. */
int skein_attempt_fail(struct skein_attempt *attempt, int code, const char *format, ...)
    __attribute__((format(printf, 3, 4)));

/* ---- the machine ---- */

/*
 * SKEIN_COMMAND(tag, reply_tag, function) and SKEIN_QUERY(tag, reply_tag, function) name an
 *
 *     int function(struct skein_step *step, const struct tag *request, struct reply_tag *reply);
 *
 * whose reply begins as zero. SKEIN_ACTION(tag, function) is a command without that argument. The
 * function returns 0, or else refuses with an HTTP status from 400 to 599 or a negative code. A
 * refused command is undone with its records.
 *
 * A request is stored under its tag, or under the option SKEIN_NAMED. With the option `.edition =
 * 2` it waits until that edition is in force.
 */
#define SKEIN_COMMAND(...) SKEIN_REQUEST_(true, __VA_ARGS__, )
#define SKEIN_QUERY(...) SKEIN_REQUEST_(false, __VA_ARGS__, )
#define SKEIN_ACTION(...) SKEIN_ACTION_(__VA_ARGS__, )

/* The values of a machine's fields, in an initializer outside of functions. */
#define SKEIN_REQUESTS(...) ((const struct skein_typed_handler[]){__VA_ARGS__, SKEIN_ZEROED})
#define SKEIN_TABLES(...) ((const struct skein_typed_table *const[]){__VA_ARGS__, NULL})
#define SKEIN_RECORD(tag) skein_type_of_##tag

/* Use these three only through the macros. */
struct skein_typed_handler {
    const struct skein_type *(*type)(void), *(*reply)(void);
    void (*function)(void);
    const char *name;
    uint16_t edition;
    bool is_command;
    uint64_t reserved[4];
};

struct skein_typed_outlet {
    const struct skein_type *(*type)(void), *(*result)(void);
    void (*function)(void);
    bool is_export;
    struct skein_handler options;
    uint64_t reserved[4];
};

struct skein_typed_table {
    const char *name;
    const struct skein_type *(*key)(void), *(*value)(void);
    uint64_t reserved[4];
};

/*
 * The untyped table (skein/table.h) that a machine was in its earlier editions. The first three
 * fields are as in that version's skein_node_options, and serve until the next edition is in force.
 * Each partition then converts its rows in steps, while typed requests wait. No untyped key may
 * begin with the name of a typed table and a NUL.
 */
struct skein_untyped {
    const struct skein_machine_ops *machine;
    const struct skein_machine_extras *extras;
    size_t (*key_of)(const void *command, size_t count, const void **out_key);
    /* convert - put the typed rows that replace one untyped row, which is then removed. They must
     * have its routing key. A NUL follows @key. An invalid change stops the replica. */
    void (*convert)(struct skein_step *step, struct skein_bytes key, struct skein_bytes value);
    uint64_t reserved[4];
};

/*
 * skein_untyped_may_send - whether a handler may still send @request to the untyped machine, and so
 * serve during a rolling upgrade. If not, or if that request fails with -SKEIN_EFORMAT, which means
 * that it had no effect, make the typed call. **Runs on** any shard.
 */
bool skein_untyped_may_send(struct skein_node *node, const void *request, size_t count);

/* Only `name` and `requests` are required. */
struct skein_typed_machine {
    const char *name; /* as in skein_machine_ops, like `edition` */
    const struct skein_typed_handler *requests;
    const struct skein_typed_table *const *tables;
    /* The name of a field, of text or an integer, that every command and every table's key has.
     * With it the service can be partitioned, and a request may use only the rows with its own
     * value there. A query for skein_typed_list does not need the field. */
    const char *routed_by;
    /* The type of the feed's records, or else the table whose changed rows are the feed. The feed's
     * first edition is 1, or the extras' `feed_edition`. */
    const struct skein_type *(*record)(void);
    const struct skein_typed_table *feed_rows;
    /* The log time at which on_timer next has work, or UINT64_MAX. on_timer runs like a command on
     * all rows of a partition, and is repeated until that time lies in the future. */
    uint64_t (*next_timer_ms)(struct skein_step *step);
    void (*on_timer)(struct skein_step *step);
    /* Changes the rows for @edition, as in skein/machine.h. If it calls name_migrating, further
     * steps follow until it has been offered all rows. An invalid change stops the replica. */
    void (*migrate)(struct skein_step *step, uint16_t edition);
    const struct skein_untyped *untyped;
    uint16_t edition;
    /* The first edition that sends messages, which is 1 in a new program, as in skein/machine.h. */
    uint16_t outbox_edition;
    const struct skein_typed_outlet *handlers; /* of the messages that are no commands */
    uint64_t reserved[7];
};

/*
 * skein_typed_main - skein_node_main for @machine. @options may be NULL. Their `machine`,
 * `machine_config` and `key_of` are ignored, and so are the handlers and extras that @machine
 * supplies. Without `http`, the errors of `routes` are sent as by skein_http_errors_as_json.
 */
int skein_typed_main(const struct skein_typed_machine *machine,
                     const struct skein_node_options *options, int argc, char **argv);

/* What the options of a node point to. It must outlive the node, and must not be moved. */
struct skein_typed_setup {
    struct skein_node_options options; /* for skein_node_open */
    struct skein_machine_ops ops;
    struct skein_machine_extras extras;
    struct skein_http_server_options http;
    struct skein_arena arena;
    uint64_t reserved[8];
};

/* skein_typed_init - the first half of skein_typed_main, for a runtime of your own or a test.
 * **Returns** 0; -SKEIN_EINVALID if @machine breaks a rule above. */
int skein_typed_init(struct skein_typed_setup *setup, const struct skein_typed_machine *machine,
                     const struct skein_node_options *options,
                     char out_why[SKEIN_WHY_BYTES_MAX]) SKEIN_MUST_CHECK;

/* skein_typed_deinit - free @setup, after its node has been closed. */
void skein_typed_deinit(struct skein_typed_setup *setup);

/* ---- making requests ---- */

/* A handler needs only `struct skein_caller caller = {&machine, x};`. */
struct skein_caller {
    const struct skein_typed_machine *machine;
    /* One of these two owns what replies point to. With @x, a handler that returns the error of a
     * refusal answers with its status and its text. */
    struct skein_http_exchange *x;
    struct skein_arena *arena;
    struct skein_node *node; /* NULL: skein_node_current */

    /* As in skein_partition_request. */
    enum skein_read_level level;
    uint64_t stale_ns, session, sequence;
    /* Have `cursor` set, as by skein_feed_request and skein_feed_read_all. */
    bool wants_cursor;

    /* The results of the last call, whose texts belong to the owner above. */
    const char *cursor;
    int status;          /* of a refusal with a status, and otherwise 0 */
    const char *refusal; /* its reason, or NULL if the machine has not refused */
    const char *field;   /* with a reason, the field that a machine in C++ has blamed, or "" */

    struct skein_transaction *transaction; /* set by skein_typed_transact */
    uint64_t reserved[4];
};

/* In place of SKEIN_AS, for a reply that does not exist or is not wanted. */
#define SKEIN_NO_REPLY NULL, NULL

/*
 * skein_typed_call - run the command or the query that has this @type. While a node runs a version
 * that lacks a name in @request, or has too little room for it, the call waits. **Runs on** any
 * shard, in a fiber, until @deadline_ns and for at most --command-timeout-ms.
 * **Returns** 0; -SKEIN_EREFUSED for a refusal with a status; the code of another refusal; an error
 * of skein_struct_write, skein_node_wait_understood or skein_node_request. If this version cannot
 * read the reply, a command gives -SKEIN_EUNKNOWN and a query -ENOTRECOVERABLE.
 */
int skein_typed_call(struct skein_caller *caller, const struct skein_type *type,
                     const void *request, const struct skein_type *reply_type, void *out_reply,
                     uint64_t deadline_ns) SKEIN_MUST_CHECK;

/* skein_typed_reply - make that call, and answer the caller's `x` with @status and the reply.
 * **Returns** as skein_typed_call and skein_http_reply_struct, for the handler to return. */
int skein_typed_reply(struct skein_caller *caller, int status, const struct skein_type *type,
                      const void *request) SKEIN_MUST_CHECK;

/*
 * skein_typed_list - run a query on every partition, and merge the answers into one page. The page
 * has one field, an array of structs. It gets the first @limit of all items, ordered like keys by
 * their first @part_count fields. So each partition must answer with its own first @limit items.
 * For the next page, put the last item's key into the query. Without a deadline, the call waits for
 * ten times skein_node_peer_timeout_ns.
 * **Returns** as skein_typed_call and skein_partitions_read_all.
 */
int skein_typed_list(struct skein_caller *caller, const struct skein_type *type, const void *query,
                     const struct skein_type *page_type, void *out_page, size_t part_count,
                     size_t limit, uint64_t deadline_ns) SKEIN_MUST_CHECK;

/*
 * skein_typed_transact - run @body as skein_partitions_transact does, or with the caller's session
 * as skein_partitions_transact_once. Within it, skein_typed_call adds to the transaction, and a
 * command takes SKEIN_NO_REPLY. The machine needs `routed_by`, and the node `transaction_edition`.
 * Without a deadline, the call waits as skein_typed_list does.
 * **Returns** as those functions, or as skein_typed_call if a command refuses.
 */
int skein_typed_transact(struct skein_caller *caller,
                         int (*body)(struct skein_caller *caller, void *arg), void *arg,
                         uint64_t deadline_ns) SKEIN_MUST_CHECK;

/*
 * skein_typed_stream - answer the caller's `x` with the records whose keys begin with @prefix, each
 * as the data of a server-sent event. @cursor may be NULL.
 * **Returns** as skein_node_stream_feed, which describes the stream.
 */
int skein_typed_stream(struct skein_caller *caller, const char *prefix,
                       const char *cursor) SKEIN_MUST_CHECK;

/* ---- what the macros and skein/node.hpp are made of; do not use any of it directly ---- */

struct skein_typed_request {
    struct skein_bytes text; /* {"NAME": VALUE} */
    struct skein_bytes key;  /* as skein_key_of_row gives it; empty unless it is routed */
    uint16_t edition;
    bool is_command;
    /* If this is set, all partitions are asked, as by skein_partitions_read_all. */
    void (*visit)(void *arg, const void *reply, size_t reply_bytes);
    void *arg;
    struct skein_bytes reply, cursor; /* the results, which the caller releases */
    uint64_t reserved[4];
};

/* skein_typed_submit - send an encoded request once every node would understand it. @caller needs
 * no machine and no memory. **Returns** as skein_typed_call, but leaves a refusal in the reply. */
int skein_typed_submit(const struct skein_caller *caller, struct skein_typed_request *request,
                       uint64_t deadline_ns) SKEIN_MUST_CHECK;

/* skein_typed_send - send @request as the `data` of @how. For a handler, its text has no name.
 * **Returns** as skein_outbox_send; -SKEIN_EFORMAT also before the request's edition. */
int skein_typed_send(const struct skein_typed_request *request,
                     const struct skein_outbox_message *how) SKEIN_MUST_CHECK;

/* skein_typed_explain - get the causes of an error of skein_typed_send or skein_outbox_cancel. */
const char *skein_typed_explain(int rc);

/* skein_typed_put_result - in a handler, make the command @result that of @message. */
void skein_typed_put_result(const struct skein_delivery *message,
                            const struct skein_typed_request *result);

/* skein_rows_get, skein_rows_put, skein_rows_remove, skein_rows_next, skein_rows_after,
 * skein_rows_page, skein_rows_migrating, skein_rows_follow, skein_rows_changed - the functions of
 * SKEIN_TABLE, without their checks of types. */
bool skein_rows_get(struct skein_step *step, const struct skein_typed_table *table, const void *key,
                    void *out_value);
void skein_rows_put(struct skein_step *step, const struct skein_typed_table *table, const void *key,
                    const void *value);
bool skein_rows_remove(struct skein_step *step, const struct skein_typed_table *table,
                       const void *key);
bool skein_rows_next(struct skein_step *step, const struct skein_typed_table *table,
                     const void *prefix, size_t part_count, struct skein_bytes *position,
                     void *out_key, void *out_value);
struct skein_bytes skein_rows_after(struct skein_step *step, const struct skein_typed_table *table,
                                    const void *key);
size_t skein_rows_page(struct skein_step *step, const struct skein_typed_table *table,
                       const void *prefix, size_t part_count, const void *after, size_t limit,
                       void *out_values);
bool skein_rows_migrating(struct skein_step *step, const struct skein_typed_table *table,
                          struct skein_bytes *position, void *out_key, void *out_value);
int skein_rows_follow(struct skein_caller *caller, const struct skein_typed_table *table,
                      const void *prefix, size_t part_count, const char *cursor,
                      struct skein_feed **out_feed, uint64_t deadline_ns) SKEIN_MUST_CHECK;
int skein_rows_changed(const struct skein_typed_table *table,
                       const struct skein_feed_record *record, struct skein_arena *arena,
                       void *out_key, void *out_value) SKEIN_MUST_CHECK;

/* clang-format off */
#define SKEIN_REQUEST_(writes, tag, reply_tag, fn, ...)                                            \
    {.type = skein_type_of_##tag, .reply = skein_type_of_##reply_tag, .is_command = (writes),      \
     .function = _Generic(&(fn),                                                                   \
         int (*)(struct skein_step *, const struct tag *, struct reply_tag *):                     \
         (void (*)(void))(fn)), __VA_ARGS__}
#define SKEIN_ACTION_(tag, fn, ...)                                                                \
    {.type = skein_type_of_##tag, .is_command = true,                                              \
     .function = _Generic(&(fn),                                                                   \
         int (*)(struct skein_step *, const struct tag *): (void (*)(void))(fn)), __VA_ARGS__}
#define SKEIN_OUTLET_(tag, fn, ...)                                                                \
    .type = skein_type_of_##tag,                                                                   \
    .function = _Generic(&(fn), int (*)(struct skein_attempt *, __VA_ARGS__): (void (*)(void))(fn))
#define SKEIN_HANDLER_(tag, result_tag, fn, ...)                                                   \
    {SKEIN_OUTLET_(tag, fn, const struct tag *, struct result_tag *),                              \
     .result = skein_type_of_##result_tag, .options = {.arg = NULL, __VA_ARGS__}}
#define SKEIN_EFFECT_(tag, fn, ...)                                                                \
    {SKEIN_OUTLET_(tag, fn, const struct tag *), .options = {.arg = NULL, __VA_ARGS__}}
#define SKEIN_EXPORT_(tag, fn, ...)                                                                \
    {SKEIN_OUTLET_(tag, fn, struct tag *, size_t), .is_export = true,                              \
     .options = {.arg = NULL, __VA_ARGS__}}

#define SKEIN_INLINE_ __attribute__((unused)) static inline
#define SKEIN_TABLE_(table, K, V)                                                                  \
    static const struct skein_typed_table table = {                                                \
        .name = #table, .key = skein_type_of_##K, .value = skein_type_of_##V};                     \
    struct table##_row { struct K key; struct V value; struct skein_bytes position; };             \
    SKEIN_INLINE_ bool table##_get(struct skein_step *s_, struct K k_, struct V *v_)               \
    { return skein_rows_get(s_, &(table), &k_, v_); }                                              \
    SKEIN_INLINE_ void table##_put(struct skein_step *s_, struct K k_, const struct V *v_)         \
    { skein_rows_put(s_, &(table), &k_, v_); }                                                     \
    SKEIN_INLINE_ bool table##_remove(struct skein_step *s_, struct K k_)                          \
    { return skein_rows_remove(s_, &(table), &k_); }                                               \
    SKEIN_INLINE_ bool table##_next(struct skein_step *s_, struct K k_, size_t n_,                 \
                                    struct table##_row *r_)                                        \
    { return skein_rows_next(s_, &(table), &k_, n_, &r_->position, &r_->key, &r_->value); }        \
    SKEIN_INLINE_ bool table##_first(struct skein_step *s_, struct K k_, size_t n_,                \
                                     struct table##_row *r_)                                       \
    { r_->position.count = 0; return table##_next(s_, k_, n_, r_); }                               \
    SKEIN_INLINE_ struct table##_row table##_after(struct skein_step *s_, struct K k_)             \
    { return (struct table##_row){.position = skein_rows_after(s_, &(table), &k_)}; }              \
    SKEIN_INLINE_ size_t table##_page(struct skein_step *s_, struct K k_, size_t n_,               \
                                      const struct K *a_, size_t l_, struct V **v_)                \
    { return skein_rows_page(s_, &(table), &k_, n_, a_, l_, v_); }                                 \
    SKEIN_INLINE_ bool table##_migrating(struct skein_step *s_, struct table##_row *r_)            \
    { return skein_rows_migrating(s_, &(table), &r_->position, &r_->key, &r_->value); }           \
    SKEIN_INLINE_ int table##_stream(struct skein_caller *c_, struct K k_, size_t n_,              \
                                     const char *at_)                                              \
    { return skein_rows_follow(c_, &(table), &k_, n_, at_, NULL, SKEIN_NEVER); }                   \
    SKEIN_INLINE_ int table##_follow(struct skein_caller *c_, struct K k_, size_t n_,              \
                                     const char *at_, struct skein_feed **f_, uint64_t d_)         \
    { return skein_rows_follow(c_, &(table), &k_, n_, at_, f_, d_); }                              \
    SKEIN_INLINE_ int table##_changed(const struct skein_feed_record *e_, struct skein_arena *a_,  \
                                      struct table##_row *r_)                                      \
    { return skein_rows_changed(&(table), e_, a_, &r_->key, &r_->value); }
/* clang-format on */

#ifdef __cplusplus
}
#endif

#endif
