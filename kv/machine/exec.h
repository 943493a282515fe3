/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KV_EXEC_H
#define KV_EXEC_H

#include <stdbool.h>
#include <stdint.h>

#include "kv/machine/exec_commands.h"
#include "kv/machine/keyspace/keyspace.h"
#include "kv/machine/machine.h"
#include "kv/machine/types/object.h"

/*
 * The context in which the state machine executes a command: the keys, the limits and the reply.
 *
 * **Replies.** On a member where no client waits, `out` is NULL and the kv_exec_* reply functions
 * do nothing. A command whose reply would exceed reply_bytes_max sets too_large, and the machine
 * replaces the reply by an error. Whether a *write* takes place must not depend on a reply that
 * only some members build. A write that returns a value therefore calls kv_exec_return_fits first,
 * which keeps a separate budget that is the same on every member. Scripts that write have a third
 * budget, on the leader. So a batch's reply is at most three times reply_bytes_max, plus a few
 * bytes for each command.
 */

struct kv_exec {
    struct keyspace *keys;
    const struct kv_limits *limits;
    uint8_t edition;         /* the batch's edition, which limits its commands (edition.h) */
    uint8_t group_edition;   /* the Raft group's edition; 0 while the log is applied */
    uint64_t term;           /* the Raft term; set only in a query */
    struct wire_writer *out; /* the reply, or NULL if no client waits for it here */
    size_t out_bytes_max;    /* the limit on out->count */
    uint64_t returned_bytes; /* the bytes that this batch's writes have returned so far */
    bool is_logged;          /* the batch is a log entry, and so may write */
    bool too_large;
    bool lacks_room; /* this node's free memory is what limits the query's reply */
    bool stopped;    /* the rest of the batch is not executed */
    const struct kv_command *command;
    bool resp3;     /* replies may use maps, sets and doubles; nulls are converted by the server */
    bool admin;     /* the client is an admin */
    uint8_t lack;   /* enum kv_lack: what the cluster was short of when a script was sent */
    bool is_traced; /* the script's commands are traced */
    struct kv_arg rules;            /* the client's access rules (struct kv_context) */
    struct kv_scripting *scripting; /* NULL within a script */
    uint64_t waiter; /* the id of a client that can wait, or 0 if the command must not block */
    struct kv_loans *loans; /* NULL unless a query's caller takes long values as loans */
};

/* An upper bound on the bytes that RESP puts before and after a bulk string. */
#define KV_BULK_FRAME_BYTES 32

/* kv_exec_run - execute one command of a valid arity in the database exec->keys->db. */
void kv_exec_run(struct kv_exec *exec, const struct kv_command *command, const struct kv_arg *argv,
                 uint32_t argc);

void kv_exec_simple(struct kv_exec *exec, const char *text);
void kv_exec_ok(struct kv_exec *exec);
void kv_exec_error(struct kv_exec *exec, const char *text);
void kv_exec_integer(struct kv_exec *exec, int64_t value);
void kv_exec_bulk(struct kv_exec *exec, const void *data, size_t count);
void kv_exec_null(struct kv_exec *exec);
void kv_exec_array(struct kv_exec *exec, uint64_t count);
void kv_exec_errorf(struct kv_exec *exec, const char *format, ...)
    __attribute__((format(printf, 2, 3)));
void kv_exec_wrong_type(struct kv_exec *exec);
void kv_exec_wrong_arity(struct kv_exec *exec);
void kv_exec_null_array(struct kv_exec *exec);
void kv_exec_text(struct kv_exec *exec, const char *text); /* as a bulk string */
void kv_exec_arg(struct kv_exec *exec, struct kv_arg arg); /* as a bulk string */
/* In RESP2 these are an array of 2 x @count, an array, and a bulk string. */
void kv_exec_map(struct kv_exec *exec, uint64_t count);
void kv_exec_set(struct kv_exec *exec, uint64_t count);
void kv_exec_double(struct kv_exec *exec, double value);
void kv_exec_number(struct kv_exec *exec, const char *text, size_t count); /* a formatted double */
/* kv_exec_replying - is a reply still being built? If not, a read can stop. */
bool kv_exec_replying(const struct kv_exec *exec);
/* kv_exec_position returns the current offset in the reply. kv_exec_array_at inserts an array
 * header at such an offset, for replies whose length is known only after their elements. */
size_t kv_exec_position(const struct kv_exec *exec);
void kv_exec_array_at(struct kv_exec *exec, size_t reply_start, uint64_t count);
void kv_exec_set_at(struct kv_exec *exec, size_t reply_start, uint64_t count);
/* kv_exec_help - the reply to the subcommand HELP; @lines ends with NULL. */
void kv_exec_help(struct kv_exec *exec, const char *const *lines);
/* kv_exec_room - bytes that may still be added to the reply. */
size_t kv_exec_room(const struct kv_exec *exec);
/* kv_exec_reply_too_large - append the error that replaces an oversized reply. */
void kv_exec_reply_too_large(struct kv_exec *exec);
/* kv_exec_return_fits - whether this write may return @count more bytes. If not, an error has been
 * replied, and the caller must change nothing. */
bool kv_exec_return_fits(struct kv_exec *exec, size_t count);

/* kv_exec_sizes_ok - check a key and a value against the size limits. Returns false after replying
 * with an error. */
bool kv_exec_sizes_ok(struct kv_exec *exec, struct kv_arg key, uint64_t value_bytes);
/* kv_exec_is - whether @arg equals @name, ignoring case. @name must be in lower case. */
bool kv_exec_is(struct kv_arg arg, const char *name);
/* kv_exec_parse_integer - Redis' strict form: no plus, no leading zeros or spaces, no "-0". */
bool kv_exec_parse_integer(struct kv_arg arg, int64_t *out_value);
/* kv_exec_integer_arg - like kv_exec_parse_integer, but on failure it also replies "ERR value is
 * not an integer or out of range". */
bool kv_exec_integer_arg(struct kv_exec *exec, struct kv_arg arg, int64_t *out_value);
/* kv_exec_range_arg - an integer from @min to @max. @error replaces the usual errors, if given. */
bool kv_exec_range_arg(struct kv_exec *exec, struct kv_arg arg, int64_t min, int64_t max,
                       const char *error, int64_t *out_value);
/* kv_exec_db_arg - the number of a database. */
bool kv_exec_db_arg(struct kv_exec *exec, struct kv_arg arg, uint8_t *out_db);
/* kv_exec_parse_double - a score: any double except NaN, without spaces. */
bool kv_exec_parse_double(struct kv_arg arg, double *out_value);
bool kv_exec_double_arg(struct kv_exec *exec, struct kv_arg arg, double *out_value);
/* kv_exec_format_double - the shortest text that reads back as @value. Returns its length. */
#define KV_DOUBLE_BYTES_MAX 40
size_t kv_exec_format_double(double value, char out[KV_DOUBLE_BYTES_MAX]);
/* kv_exec_add_decimal - add @by to @old as INCRBYFLOAT does, and write the sum to @text. @invalid
 * is the error to reply if @old is not a number. */
#define KV_DECIMAL_BYTES_MAX 40
bool kv_exec_add_decimal(struct kv_exec *exec, const struct kv_arg *old, struct kv_arg by,
                         const char *invalid, uint8_t text[KV_DECIMAL_BYTES_MAX],
                         struct kv_arg *out_sum);
bool kv_exec_same(struct kv_arg a, struct kv_arg b);
/* kv_exec_clamp - turn inclusive indexes, negative from the end, into a first rank and a count. */
uint64_t kv_exec_clamp(int64_t start, int64_t stop, uint64_t size, uint64_t *out_first);

/* Both return false after replying WRONGTYPE. An absent key gives a zeroed entry or an empty
 * collection. */
bool kv_exec_get_string(struct kv_exec *exec, struct kv_arg key, struct keyspace_entry *out_entry);
bool kv_exec_open(struct kv_exec *exec, struct kv_object *object, struct kv_arg key,
                  enum kv_type type);
/* kv_exec_may_list - whether the reply may name @key. */
bool kv_exec_may_list(const struct kv_exec *exec, struct kv_arg key);
/* kv_exec_delete - remove a key, with the event "del". Returns whether it existed. */
bool kv_exec_delete(struct kv_exec *exec, struct kv_arg key);
/* kv_exec_elements_ok - kv_exec_sizes_ok for the key and every argument from @first on. */
bool kv_exec_elements_ok(struct kv_exec *exec, const struct kv_arg *argv, uint32_t first,
                         uint32_t argc);

/*
 * Blocking (exec_block.c). A command that finds nothing calls kv_exec_block. If its client can
 * wait, that returns true and replies KV_BLOCKED | u64 timeout in ms, which never reaches the
 * client. XREAD appends the id that each of its streams was read from, in 16 bytes. XREADGROUP with
 * CLAIM appends the u64 ms after which to try again even if nothing has changed.
 */
#define KV_BLOCKED '!'
#define KV_BLOCKED_BYTES 9u
/* The value of kv_exec.waiter when a blocked XREAD runs again with the ids that it has saved. As in
 * Redis, a key whose type has changed meanwhile then counts as an empty stream. */
#define KV_WAITER_RESUMED UINT64_MAX
bool kv_exec_block(struct kv_exec *exec, enum kv_type type, const struct kv_arg *keys,
                   uint32_t key_count, struct kv_arg group, bool claims, uint64_t timeout_ms);
/* kv_exec_timeout_arg - a timeout in seconds, with a fraction. */
bool kv_exec_timeout_arg(struct kv_exec *exec, struct kv_arg arg, uint64_t *out_ms);

/* The most cells that the LCS command's table may have. Each cell takes two bytes. */
#define KV_LCS_CELLS_MAX (UINT64_C(1) << 25)

void kv_exec_syntax_error(struct kv_exec *exec);
void kv_exec_invalid_expire(struct kv_exec *exec);

/* An expiry option of a command: EX, PX, EXAT or PXAT. */
struct kv_expiry_arg {
    bool given;
    bool in_seconds;
    bool is_absolute;
    struct kv_arg amount;
};
/* kv_exec_expiry - convert the expiry option of SET or a similar command to an absolute time. The
 * amount must be positive. Returns false after replying with an error. */
bool kv_exec_expiry(struct kv_exec *exec, const struct kv_expiry_arg *arg, int64_t *out_expiry_ms);
/* kv_exec_is_past - whether @expiry_ms is at or before log time, so that a key expires at once. */
bool kv_exec_is_past(const struct kv_exec *exec, int64_t expiry_ms);

/* The names of internal commands (kv/machine/exec/command_data.c). */
enum {
    KV_INTERNAL_GUARD,
    /* Takes a u64 client id, and says that the client of the next command can block. With a second
     * argument, it says that this client has stopped waiting. There is no reply. */
    KV_INTERNAL_WAITER,
    KV_INTERNAL_EVICT,
    KV_INTERNAL_VICTIMS, /* evict.h */
    KV_INTERNAL_EFFECTS, /* the writes and the reply of a script (scripting.h) */
    KV_INTERNAL_META,    /* name [value]: put or remove a metadata row */
    KV_INTERNAL_PUBLISH, /* kv/machine/publish.h */
    /* Takes u16 first slot, u16 last slot, u64 hash. It removes some of the keys outside those
     * slots, starting at that hash. The reply is the u64 hash at which to continue, or 0 at the
     * end. From edition 8 on, an optional u8 at the end says how many such steps to take. */
    KV_INTERNAL_PRUNE,
    /* In a query: the edition in force in this Raft group, as an integer. Earlier releases reply
     * that the command is unknown. */
    KV_INTERNAL_EDITION,
    /* u64: the rest of the batch comes from this client, for NOLOOP (kv/server/pubsub/tracking.h).
     * There is no reply. */
    KV_INTERNAL_ORIGIN,
    KV_INTERNAL_FETCH, /* txn_commands.h, as are the next two */
    KV_INTERNAL_INSTALL,
    KV_INTERNAL_TRY,
    /* A marker that changes nothing and has no reply. At the end of a batch, it says that the
     * commands are independent and were batched only to save commits (shared.h). With a u16 slot,
     * it tells a transaction's coordinator that the messages of the next commands go through that
     * slot's partition. */
    KV_INTERNAL_SHARED,
    KV_INTERNAL_WEIGH, /* txn_commands.h */
    KV_INTERNAL_UNIT,  /* unit.h */
    KV_INTERNAL_SINCE, /* since.h */
};
#define KV_PRUNE_BYTES 12u

/*
 * The operations of KV_INTERNAL_GUARD, which implements WATCH (exec_watch.c). Only nodes put this
 * command into a batch, and its name is one zero byte:
 *
 *   KV_GUARD_DIGEST key ...          an array of the keys' digests
 *   KV_GUARD_MARK   key ...          the same, after it has marked those that are absent
 *   KV_GUARD_LOOK   key digest ...   :1 while each key is as it was, else :0
 *   KV_GUARD_STOP   key digest ...   the same, and :0 is the last reply of the batch: nothing
 *                                    after it is executed
 */
#define KV_GUARD_DIGEST 1
#define KV_GUARD_LOOK 2
#define KV_GUARD_STOP 3
#define KV_GUARD_MARK 4
#define KV_DIGEST_BYTES 16
/* The first half of the digest of an absent key, without and with a mark (keyspace/watched.h). The
 * second half is the command count at which it was seen absent. */
#define KV_DIGEST_ABSENT UINT64_C(0x746e65736261ffff)
#define KV_DIGEST_MARKED UINT64_C(0x64656b72616dffff)

#endif
