/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KV_EXEC_H
#define KV_EXEC_H

#include <stdbool.h>
#include <stdint.h>

#include "kv/command/command.h"
#include "kv/machine/exec_commands.h"
#include "kv/machine/keyspace/keyspace.h"
#include "kv/machine/machine.h"
#include "kv/machine/types/object.h"

/*
 * What a command of the machine works on while it is executed: the keys, the limits, the reply.
 *
 * **Replies.** Where nobody waits, out is NULL and every kv_exec_* reply below does nothing. A
 * command whose reply would pass reply_bytes_max sets too_large, and the machine puts an error in
 * its place. Whether a *write* takes place may not hang on a reply that only some members build:
 * those that return a value ask kv_exec_return_fits first, which counts alike on every member,
 * against a budget of its own. Scripts that write have a third, on the leader. So a batch's reply
 * is at most three times reply_bytes_max, and a few bytes for each command.
 */

struct kv_exec {
    struct keyspace *keys;
    const struct kv_limits *limits;
    uint8_t edition;         /* of the batch: what its commands may be (kv/command/edition.h) */
    uint8_t group_edition;   /* in force; 0 while the log is applied */
    uint64_t term;           /* of Raft, in a query */
    struct wire_writer *out; /* NULL: nobody waits */
    size_t out_bytes_max;    /* out->count stays below */
    uint64_t returned_bytes; /* by the writes of this batch */
    bool too_large;
    bool lacks_room; /* out_bytes_max is what this node's memory allows a query */
    bool stopped;    /* the rest of the batch is not executed */
    const struct kv_command *command;
    bool resp3;     /* replies may use maps, sets and doubles; nulls are converted by the server */
    bool admin;     /* its client is one */
    uint8_t lack;   /* as in struct kv_context */
    bool is_traced; /* likewise */
    struct kv_arg rules;            /* of its client, as in struct kv_context */
    struct kv_scripting *scripting; /* NULL within a script */
    uint64_t waiter; /* the client of this command can wait; 0: blocking commands do not block */
};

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
/* kv_exec_position and kv_exec_array_at - put the head of an array before elements already replied.
 */
size_t kv_exec_position(const struct kv_exec *exec);
void kv_exec_array_at(struct kv_exec *exec, size_t reply_start, uint64_t count);
void kv_exec_set_at(struct kv_exec *exec, size_t reply_start, uint64_t count);
/* kv_exec_help - the reply to the subcommand HELP; @lines ends with NULL. */
void kv_exec_help(struct kv_exec *exec, const char *const *lines);
/* kv_exec_room - bytes that may still be added to the reply. */
size_t kv_exec_room(const struct kv_exec *exec);
/* kv_exec_reply_too_large - the error that stands for a reply. */
void kv_exec_reply_too_large(struct kv_exec *exec);
/* kv_exec_return_fits - may this write return @count bytes? false: the error has been replied;
 * change nothing. */
bool kv_exec_return_fits(struct kv_exec *exec, size_t count);

/* kv_exec_sizes_ok - the limits on what is written; false: the error has been replied. */
bool kv_exec_sizes_ok(struct kv_exec *exec, struct kv_arg key, uint64_t value_bytes);
/* kv_exec_is - the option's name, any case. @name: lower case. */
bool kv_exec_is(struct kv_arg arg, const char *name);
/* kv_exec_parse_integer - Redis' strict form: no plus, no leading zeros or spaces, no "-0". */
bool kv_exec_parse_integer(struct kv_arg arg, int64_t *out_value);
/* kv_exec_integer_arg - the same; false: "ERR value is not an integer or out of range" has been
 * replied. */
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
/* kv_exec_add_decimal - INCRBYFLOAT's sum, in @text. @invalid is the error if @old is no number. */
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
/* The waiter of an XREAD that has blocked, and has those ids. As in Redis, a key that has got
 * another type since then only has no entries. Releases up to 0.4.0 reply WRONGTYPE. */
#define KV_WAITER_RESUMED UINT64_MAX
bool kv_exec_block(struct kv_exec *exec, enum kv_type type, const struct kv_arg *keys,
                   uint32_t key_count, struct kv_arg group, bool claims, uint64_t timeout_ms);
/* kv_exec_timeout_arg - a timeout in seconds, with a fraction. */
bool kv_exec_timeout_arg(struct kv_exec *exec, struct kv_arg arg, uint64_t *out_ms);

/* LCS fills a table with two bytes for each cell. */
#define KV_LCS_CELLS_MAX (UINT64_C(1) << 25)

void kv_exec_syntax_error(struct kv_exec *exec);
void kv_exec_invalid_expire(struct kv_exec *exec);

/* Where an expiry comes from: EX, PX, EXAT, PXAT. */
struct kv_expiry_arg {
    bool given;
    bool in_seconds;
    bool is_absolute;
    struct kv_arg amount;
};
/* kv_exec_expiry - the expiry of SET and its like, which must be positive; false: the error has
 * been replied. */
bool kv_exec_expiry(struct kv_exec *exec, const struct kv_expiry_arg *arg, int64_t *out_expiry_ms);
/* kv_exec_is_past - at or before log time: the key is gone at once. */
bool kv_exec_is_past(const struct kv_exec *exec, int64_t expiry_ms);

/* The names of internal commands (kv/machine/exec/command_data.c). */
enum {
    KV_INTERNAL_GUARD,
    /* u64 id: the next command's client can wait. With a further argument: it has stopped waiting.
     * There is no reply. */
    KV_INTERNAL_WAITER,
    KV_INTERNAL_EVICT,
    KV_INTERNAL_VICTIMS, /* evict.h */
    KV_INTERNAL_EFFECTS, /* of a script (scripting.h) */
    KV_INTERNAL_META,    /* name [value]: put or remove a row that is no key */
    KV_INTERNAL_PUBLISH, /* kv/machine/publish.h */
    /* u16 first slot, u16 last slot, u64 hash: remove some keys of other slots, from that hash on.
     * The reply is the u64 hash at which to go on, or 0 at the end. From edition 8 a u8 may follow
     * the request, and makes it take so many steps. */
    KV_INTERNAL_PRUNE,
    /* In a query: the edition in force in this Raft group, as an integer. Earlier releases reply
     * that the command is unknown. */
    KV_INTERNAL_EDITION,
    /* u64: the rest of the batch comes from this client, for NOLOOP (kv/server/tracking.h). There
     * is no reply. */
    KV_INTERNAL_ORIGIN,
    KV_INTERNAL_FETCH, /* txn_commands.h, as are the next two */
    KV_INTERNAL_INSTALL,
    KV_INTERNAL_TRY,
    /* It changes nothing, and has no reply. It ends a batch whose commands share it only to save
     * commits (shared.h). With a u16 slot, it tells a transaction's coordinator that the messages
     * of the next commands go through that slot's partition. */
    KV_INTERNAL_SHARED,
    KV_INTERNAL_WEIGH, /* txn_commands.h */
};
#define KV_PRUNE_BYTES 12u

/*
 * A command that only nodes put into a batch, by a name of one zero byte (exec_watch.c):
 *
 *   KV_GUARD_DIGEST key ...          an array of the keys' digests
 *   KV_GUARD_LOOK   key digest ...   :1 while each key is as it was, else :0
 *   KV_GUARD_STOP   key digest ...   the same, and :0 is the last reply of the batch: nothing
 *                                    behind it is executed
 */
#define KV_GUARD_DIGEST 1
#define KV_GUARD_LOOK 2
#define KV_GUARD_STOP 3
#define KV_DIGEST_BYTES 16

#endif
