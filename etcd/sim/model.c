/* SPDX-License-Identifier: Apache-2.0 */
#include "etcd/sim/model.h"

#include <assert.h>
#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>

void
model_say(struct model_text *out, const char *format, ...)
{
    va_list arguments;
    va_start(arguments, format);
    vsnprintf(out->text + out->count, sizeof(out->text) - out->count, format, arguments);
    va_end(arguments);
    out->count += strlen(out->text + out->count);
}

void
model_say_pair(struct model_text *out, struct model_pair pair)
{
    model_say(out,
              " (k%" PRId64 "=%" PRId64 " c%" PRId64 " m%" PRId64 " v%" PRId64 " l%" PRId64 ")",
              pair.key, pair.value, pair.create, pair.mod, pair.version, pair.lease);
}

void
model_begin(struct model_revision *next, const struct model_revision *before)
{
    *next = *before;
    next->event_count = 0;
}

void
model_change(struct model_revision *next, struct model_pair event)
{
    assert(next->event_count < MODEL_KEY_COUNT);
    next->events[next->event_count++] = event;
    next->pairs[event.key] = event.version ? event : (struct model_pair){0};
}

bool
model_same_events(const struct model_revision *a, const struct model_revision *b)
{
    return a->event_count == b->event_count &&
           memcmp(a->events, b->events, a->event_count * sizeof(a->events[0])) == 0;
}

static bool
holds(const struct model_revision *state, struct model_compare compare)
{
    const struct model_pair *pair = &state->pairs[compare.key];
    const int64_t targets[] = {pair->version, pair->create, pair->mod};
    int64_t difference = targets[compare.target] - compare.operand;
    const bool results[] = {difference == 0, difference > 0, difference < 0, difference != 0};
    return results[compare.result];
}

static void
get(const struct model_revision *state, const struct model_op *op, struct model_text *out)
{
    int64_t count = 0;
    for (int64_t i = 0; i <= op->last - op->first; i++) {
        struct model_pair pair = state->pairs[op->descends ? op->last - i : op->first + i];
        if (pair.version && (++count <= op->limit || op->limit == 0))
            model_say_pair(out, pair);
    }
    model_say(out, " count %" PRId64 "%s", count, op->limit && count > op->limit ? " more" : "");
}

static void
put(struct model_revision *next, int64_t revision, const struct model_op *op,
    struct model_text *out)
{
    struct model_pair old = next->pairs[op->first];
    if (old.version && op->wants_previous)
        model_say_pair(out, old);
    model_say(out, " put");
    model_change(next, (struct model_pair){op->first, old.version ? old.create : revision, revision,
                                           old.version + 1, op->value, op->lease});
}

static void
delete_range(struct model_revision *next, int64_t revision, const struct model_op *op,
             struct model_text *out)
{
    int count = 0;
    for (int64_t key = op->first; key <= op->last; key++) {
        if (!next->pairs[key].version)
            continue;
        if (op->wants_previous)
            model_say_pair(out, next->pairs[key]);
        model_change(next, (struct model_pair){.key = key, .mod = revision});
        count++;
    }
    model_say(out, " deleted %d", count);
}

void
model_execute(const struct model_revision *revisions, int64_t base, const struct model_txn *txn,
              struct model_revision *out_next, struct model_text *out_answer)
{
    bool succeeds = !txn->has_compare || holds(&revisions[base], txn->compare);
    model_begin(out_next, &revisions[base]);
    *out_answer = (struct model_text){0};
    if (txn->has_compare)
        model_say(out_answer, succeeds ? " then" : " else");
    for (size_t i = 0; i < txn->op_counts[succeeds]; i++) {
        const struct model_op *op = &txn->ops[succeeds][i];
        if (op->kind == MODEL_GET)
            get(op->revision ? &revisions[op->revision] : out_next, op, out_answer);
        else if (op->kind == MODEL_PUT)
            put(out_next, base + 1, op, out_answer);
        else
            delete_range(out_next, base + 1, op, out_answer);
    }
}

void
model_end_lease(const struct model_revision *revisions, int64_t base, int64_t lease,
                struct model_revision *out_next)
{
    model_begin(out_next, &revisions[base]);
    for (int64_t key = 0; key < MODEL_KEY_COUNT; key++)
        if (out_next->pairs[key].lease == lease)
            model_change(out_next, (struct model_pair){.key = key, .mod = base + 1});
}
