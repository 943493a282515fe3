/* SPDX-License-Identifier: Apache-2.0 */
#ifndef SKEIN_LINEAR_H
#define SKEIN_LINEAR_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>

#include "skein/error.h"

#ifdef __cplusplus
extern "C" {
#endif

/*
 * A linearizability checker for client histories (Herlihy and Wing 1990). It uses Wing and Gong's
 * search, with memoization of failed configurations after Lowe 2017.
 *
 * A history is linearizable if each finished operation can be assigned an instant between its call
 * and its return, such that executing the operations in that order gives the observed results. An
 * operation with an unknown outcome may take effect at any time after its call, or never. Keys are
 * independent, so each is checked separately.
 *
 *     history = skein_linear_open(0);
 *     op = skein_linear_call(history, client, SKEIN_LINEAR_READ, key, none, none, now_ns);
 *     skein_linear_ok(history, op, true, value, now_ns);
 *     verdict = skein_linear_check(history, NULL, NULL);
 *     skein_linear_close(history);
 *
 * The checker reads no clock and does no I/O except on a FILE that you pass. Use a history from one
 * thread at a time.
 */

/* What an operation does, in the terms of the built-in models. */
enum skein_linear_kind {
    SKEIN_LINEAR_READ,      /* observed: the value or absent */
    SKEIN_LINEAR_WRITE,     /* arg: the value. observed, if any: the value before (SET .. GET) */
    SKEIN_LINEAR_WRITE_NEW, /* SET NX; observed: absent if done, any value if refused */
    SKEIN_LINEAR_WRITE_OLD, /* SET XX; observed: any value if done, absent if refused */
    SKEIN_LINEAR_CAS,       /* replace arg2 with arg; observed: "1" if done, "0" if not */
    SKEIN_LINEAR_APPEND,    /* arg; observed, if any: the length after, in decimal */
    SKEIN_LINEAR_ADD,       /* arg: a decimal integer; observed, if any: the sum, in decimal */
    SKEIN_LINEAR_DELETE,    /* observed, if any: "1" was there, "0" was not */
    SKEIN_LINEAR_KIND_COUNT,
    SKEIN_LINEAR_USER = 64 /* kinds from here to 1023 belong to a user's model */
};
/* skein_linear_kind_name - get a kind's name, such as "read" or "write-new", or "?" if unknown. */
const char *skein_linear_kind_name(uint32_t kind);

/* A value, or absent (data NULL). */
struct skein_linear_value {
    const void *data;
    size_t count;
};
#define SKEIN_LINEAR_ABSENT ((struct skein_linear_value){NULL, 0})

/* ---- models ---- */

/* An operation as a model sees it. */
struct skein_linear_op {
    uint32_t kind;
    bool finished;     /* false: the outcome is unknown, nothing was observed */
    bool has_observed; /* false: the only observation is that it completed */
    struct skein_linear_value arg, arg2, observed;
};

/* Receives the state after a model's step. */
struct skein_linear_state;

/*
 * skein_linear_state_set - set the state after a step to @count bytes at @data (NULL means absent).
 */
void skein_linear_state_set(struct skein_linear_state *out_state, const void *data, size_t count);

/*
 * A model of one object, whose state is a byte string. The built-in models have no step function.
 *
 * - step applies @op to @state, and returns whether the observed result is possible in that state.
 *   It calls skein_linear_state_set if the state changes. It must depend only on its arguments,
 *   because an operation is tried many times, on many states.
 * - observes returns true for an operation that never changes any state, which shortens the search
 *   greatly. It may be NULL.
 * - kind_name names a kind in reports. If it is NULL, the number is printed.
 */
struct skein_linear_model {
    const char *name;
    struct skein_linear_value initial;
    uint32_t kinds; /* a bit for each built-in kind that a file may contain */
    void *owner;
    bool (*step)(void *owner, const struct skein_linear_op *op, struct skein_linear_value state,
                 struct skein_linear_state *out_state);
    bool (*observes)(void *owner, const struct skein_linear_op *op);
    const char *(*kind_name)(void *owner, uint32_t kind);
    uint64_t reserved[4];
};

/*
 * skein_linear_model_find - find a built-in model by name. "register" has read, write and cas, and
 * starts absent. "kv" has get, put and append, and starts empty. "store" has every built-in kind,
 * and starts absent.
 * **Returns** the model, or NULL for another name.
 */
const struct skein_linear_model *skein_linear_model_find(const char *name);

/* ---- recording ---- */

struct skein_linear_history;

/*
 * skein_linear_open - create an empty history. @bytes_max limits its memory, and 0 means no limit.
 * Only skein_linear_read enforces the limit; a program that records must bound itself.
 */
struct skein_linear_history *skein_linear_open(uint64_t bytes_max);

/* skein_linear_close - free a history. @history may be NULL. */
void skein_linear_close(struct skein_linear_history *history);

/*
 * skein_linear_call - record the start of an operation. Events are ordered by when you record them,
 * and @time_ns is only for the report. Each @process may have one open operation. All arguments are
 * copied.
 * **Returns** the operation's number.
 */
size_t skein_linear_call(struct skein_linear_history *history, uint32_t process, uint32_t kind,
                         struct skein_linear_value key, struct skein_linear_value arg,
                         struct skein_linear_value arg2, uint64_t time_ns);

/* skein_linear_event_count - get the number of calls and returns recorded so far. */
uint64_t skein_linear_event_count(const struct skein_linear_history *history);

/*
 * skein_linear_call_behind - like skein_linear_call, but backdated to just after event number
 * @event. Take @event from skein_linear_event_count. This models a read with bounded staleness. A
 * process may then have several open operations, but a saved history can be read back only if each
 * of them has its own process.
 */
size_t skein_linear_call_behind(struct skein_linear_history *history, uint64_t event,
                                uint32_t process, uint32_t kind, struct skein_linear_value key,
                                struct skein_linear_value arg, struct skein_linear_value arg2,
                                uint64_t time_ns);

/*
 * skein_linear_ok - record that @op returned @observed. Pass false for @has_observed if the only
 * observation is that it completed.
 */
void skein_linear_ok(struct skein_linear_history *history, size_t op, bool has_observed,
                     struct skein_linear_value observed, uint64_t time_ns);

/* skein_linear_fail - record that @op certainly had no effect. */
void skein_linear_fail(struct skein_linear_history *history, size_t op);

/*
 * skein_linear_unknown - record that @op may take effect at any later time, or never. An operation
 * that is never ended counts the same.
 */
void skein_linear_unknown(struct skein_linear_history *history, size_t op);

/* skein_linear_op_count - get the number of operations. */
size_t skein_linear_op_count(const struct skein_linear_history *history);

/* skein_linear_checked_count - get the number of operations that ended with skein_linear_ok. */
size_t skein_linear_checked_count(const struct skein_linear_history *history);

/* ---- files ---- */

/*
 * skein_linear_read - parse @data into an empty history. The format is detected:
 *
 * - A Jepsen register log has tab-separated lines such as `INFO  jepsen.util - 3 :ok :cas [1 2]`.
 *   :info, and :fail of a read, mean what they do in Jepsen.
 * - EDN has one map per line, with keys in any order, such as `{:process 0, :type :ok, :f :append,
 *   :key "4", :value "x"}`. get, put and append select the kv model; read, write and cas select
 *   registers. :value [key value] also names a key, as in jepsen.independent.
 * - Skein's format, from skein_linear_write, is the line "; skein history 1" and then such maps
 *   with :time and :observed. It selects the store model.
 *
 * Parsing fails at a malformed line, a return without a matching call, a second open call of one
 * process, or a kind that the model lacks.
 * @model: the required model, or NULL to detect it. @out_model receives the model.
 * @out_why: on failure, a message such as "line 12: ...".
 * **Returns** 0; -SKEIN_EFORMAT if the data is not a history; -SKEIN_ENOMEM if it exceeds the
 * history's limit.
 */
int skein_linear_read(struct skein_linear_history *history, const void *data, size_t count,
                      const struct skein_linear_model *model,
                      const struct skein_linear_model **out_model,
                      char out_why[SKEIN_WHY_BYTES_MAX]) SKEIN_MUST_CHECK;

/*
 * skein_linear_write - write the history in Skein's format. Check ferror afterwards. Kinds of a
 * user's model are omitted, because they could not be read back.
 */
void skein_linear_write(const struct skein_linear_history *history, FILE *file);

/* ---- the verdict ---- */

enum skein_linear_verdict {
    SKEIN_LINEAR_OK = 0,
    SKEIN_LINEAR_VIOLATION = 1,
    SKEIN_LINEAR_UNDECIDED = 3
};

struct skein_linear_options {
    const struct skein_linear_model *model; /* NULL: "store" */
    uint64_t step_count_max;                /* configurations tried over all keys; 0: no limit */
    uint64_t memory_bytes_max;              /* history and search together; 0: 2 GiB */
    /* Called every few thousand steps; true stops the check. May be NULL. */
    bool (*stop)(void *owner);
    void *owner;
    bool explain; /* search for the smallest part that is not linearizable */
    uint64_t reserved[4];
};

#define SKEIN_LINEAR_OPTIONS_INIT SKEIN_ZEROED

/* Filled by skein_linear_check. */
struct skein_linear_result {
    enum skein_linear_verdict verdict;
    const char *why;    /* if undecided, the reason; a static string */
    size_t key_count;   /* keys checked; a violation is in the last one */
    uint64_t steps;     /* configurations tried */
    uint64_t bytes_max; /* peak memory */
    /* For a violation: the numbers of operations on one key, in call order, that cannot be
     * linearized even if the key's other operations may take effect at any time. */
    size_t *ops;
    size_t op_count;
    size_t other_count; /* the key's other operations */
    bool is_minimal;    /* relaxing any one of ops would make the rest linearizable */
    uint64_t reserved[8];
};

/*
 * skein_linear_check - check a history for linearizability. The difficulty depends on the number of
 * concurrent operations, not on the history's length. Keys are checked in order of first use, up to
 * the first violation. @options and @out_result may be NULL. Free @out_result with
 * skein_linear_result_deinit.
 */
enum skein_linear_verdict skein_linear_check(struct skein_linear_history *history,
                                             const struct skein_linear_options *options,
                                             struct skein_linear_result *out_result);

/* skein_linear_result_deinit - free a result. */
void skein_linear_result_deinit(struct skein_linear_result *result);

/*
 * skein_linear_print - explain a result. It prints a table of the operations for a violation, one
 * line if the check is undecided, and nothing if it passed.
 */
void skein_linear_print(const struct skein_linear_history *history,
                        const struct skein_linear_options *options,
                        const struct skein_linear_result *result, FILE *file);

/* skein_linear_print_json - print a result as one JSON object, without a newline. */
void skein_linear_print_json(const struct skein_linear_history *history,
                             const struct skein_linear_options *options,
                             const struct skein_linear_result *result, FILE *file);

#ifdef __cplusplus
}
#endif
#endif
