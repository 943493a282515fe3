/* SPDX-License-Identifier: Apache-2.0 */
#include "kv/sim/transactions/serial.h"

#include <stdarg.h>
#include <stdio.h>
#include <string.h>

#include "base/mem.h"
#include "kv/sim/transactions/graph.h"

struct trans {
    uint32_t begun, ended; /* events, from 1; 0: it has no such bound */
    enum serial_outcome outcome;
};

struct append {
    uint32_t txn, step, key;
    uint32_t previous; /* the transaction's element before this one, in any list; or 0 */
};

struct read {
    uint32_t txn, step, key, count;
    size_t first; /* in `elements` */
};

struct serial_history {
    struct trans *txns;
    uint32_t *last_appends; /* by transaction */
    struct append *appends; /* by element; the first is unused */
    struct read *reads;
    uint32_t *elements;
    size_t txn_capacity, last_capacity, append_capacity, read_capacity, element_capacity;
    size_t read_count, element_count;
    uint32_t txn_count, append_count, event_count, key_count;
};

/* ---- recording ---- */

struct serial_history *
serial_open(void)
{
    struct serial_history *history = mem_zalloc(sizeof *history);
    mem_grow(&history->appends, &history->append_capacity, 0, sizeof(struct append));
    mem_grow(&history->elements, &history->element_capacity, 0, sizeof(uint32_t));
    history->append_count = 1;
    return history;
}

void
serial_close(struct serial_history *history)
{
    mem_free(history->txns);
    mem_free(history->last_appends);
    mem_free(history->appends);
    mem_free(history->reads);
    mem_free(history->elements);
    mem_free(history);
}

uint32_t
serial_begin(struct serial_history *history, bool is_stale)
{
    uint32_t txn = history->txn_count++;
    mem_grow(&history->txns, &history->txn_capacity, txn, sizeof(struct trans));
    mem_grow(&history->last_appends, &history->last_capacity, txn, sizeof(uint32_t));
    history->txns[txn] = (struct trans){.begun = is_stale ? 0 : ++history->event_count};
    history->last_appends[txn] = 0;
    return txn;
}

void
serial_end(struct serial_history *history, uint32_t txn, enum serial_outcome outcome)
{
    skein_assert(txn < history->txn_count && history->txns[txn].outcome == SERIAL_UNKNOWN);
    history->txns[txn].outcome = outcome;
    history->txns[txn].ended = outcome == SERIAL_COMMITTED ? ++history->event_count : 0;
}

static void
note_key(struct serial_history *history, uint32_t txn, uint32_t key)
{
    skein_assert(txn < history->txn_count);
    if (key >= history->key_count)
        history->key_count = key + 1;
}

uint32_t
serial_append(struct serial_history *history, uint32_t txn, uint32_t step, uint32_t key)
{
    uint32_t element = history->append_count++;
    note_key(history, txn, key);
    mem_grow(&history->appends, &history->append_capacity, element, sizeof(struct append));
    history->appends[element] = (struct append){txn, step, key, history->last_appends[txn]};
    history->last_appends[txn] = element;
    return element;
}

void
serial_read(struct serial_history *history, uint32_t txn, uint32_t step, uint32_t key,
            const uint32_t *elements, size_t count)
{
    note_key(history, txn, key);
    mem_grow(&history->reads, &history->read_capacity, history->read_count, sizeof(struct read));
    history->reads[history->read_count++] =
        (struct read){txn, step, key, (uint32_t)count, history->element_count};
    for (size_t i = 0; i < count; i++) {
        mem_grow(&history->elements, &history->element_capacity, history->element_count,
                 sizeof(uint32_t));
        history->elements[history->element_count++] = elements[i];
    }
}

/* ---- the order of each list ---- */

struct check {
    const struct serial_history *history;
    struct read *longest; /* by key */
    uint32_t *places;     /* by element: its position in its list, from 1; 0 if nobody saw it */
    bool *committed;      /* by transaction: acknowledged, or one of its elements was seen */
    struct graph graph;
    char *why;
};

__attribute__((format(printf, 2, 3))) static bool
anomaly(struct check *check, const char *format, ...)
{
    va_list args;
    va_start(args, format);
    vsnprintf(check->why, SERIAL_WHY_BYTES, format, args);
    va_end(args);
    return false;
}

static bool
find_longest_reads(struct check *check)
{
    const struct serial_history *history = check->history;
    for (size_t i = 0; i < history->read_count; i++) {
        const struct read *read = &history->reads[i];
        struct read *longest = &check->longest[read->key];
        uint32_t common = read->count < longest->count ? read->count : longest->count;
        if (memcmp(history->elements + read->first, history->elements + longest->first,
                   common * sizeof(uint32_t)) != 0)
            return anomaly(check, "T%u and T%u read list %u in incompatible orders", longest->txn,
                           read->txn, read->key);
        if (read->count > longest->count)
            *longest = *read;
    }
    return true;
}

static bool
place_elements(struct check *check, const struct read *longest)
{
    const struct serial_history *history = check->history;
    for (uint32_t i = 0; i < longest->count; i++) {
        uint32_t element = history->elements[longest->first + i];
        if (element == 0 || element >= history->append_count ||
            history->appends[element].key != longest->key)
            return anomaly(check, "T%u read %u, which nobody appended to list %u", longest->txn,
                           element, longest->key);
        uint32_t writer = history->appends[element].txn;
        if (check->places[element])
            return anomaly(check, "T%u appended %u to list %u twice", writer, element,
                           longest->key);
        if (history->txns[writer].outcome == SERIAL_ABORTED)
            return anomaly(check, "T%u read %u in list %u, from the aborted T%u", longest->txn,
                           element, longest->key, writer);
        check->places[element] = i + 1;
        check->committed[writer] = true;
    }
    return true;
}

/* The graph has no edges within a transaction. So this checks that the first @count elements of
 * @key hold exactly those that @txn appended before @step. */
static bool
follows_own_appends(struct check *check, uint32_t txn, uint32_t step, uint32_t key, uint32_t count)
{
    const struct append *appends = check->history->appends;
    for (uint32_t own = check->history->last_appends[txn]; own; own = appends[own].previous) {
        bool is_present = check->places[own] && check->places[own] <= count;
        if (appends[own].key == key && is_present != (appends[own].step < step))
            return anomaly(check, "step %u of T%u is out of order with its own append to list %u",
                           step, txn, key);
    }
    return true;
}

static bool
is_internally_consistent(struct check *check)
{
    const struct serial_history *history = check->history;
    bool holds = true;
    for (size_t i = 0; holds && i < history->read_count; i++) {
        const struct read *read = &history->reads[i];
        holds = follows_own_appends(check, read->txn, read->step, read->key, read->count);
    }
    for (uint32_t element = 1; holds && element < history->append_count; element++) {
        const struct append *append = &history->appends[element];
        if (check->places[element])
            holds = follows_own_appends(check, append->txn, append->step, append->key,
                                        check->places[element] - 1);
    }
    return holds;
}

/* ---- dependencies ---- */

/*
 * The vertices are the transactions, then one for each list, then one for each event. The latter
 * two kinds keep the number of edges linear: a list's vertex stands between all who saw the whole
 * list and all whose elements nobody saw, and the events form a chain.
 */
enum dependency { WW, WR, RW, RT };

static uint32_t
writer_at(const struct check *check, uint32_t key, uint32_t index)
{
    const struct serial_history *history = check->history;
    return history->appends[history->elements[check->longest[key].first + index]].txn;
}

static void
depend(struct check *check, uint32_t before, uint32_t after, enum dependency kind)
{
    if (before != after)
        graph_add(&check->graph, before, after, kind);
}

static bool
has_unseen_append(const struct check *check, uint32_t txn, uint32_t key)
{
    const struct append *appends = check->history->appends;
    for (uint32_t own = check->history->last_appends[txn]; own; own = appends[own].previous)
        if (appends[own].key == key && !check->places[own])
            return true;
    return false;
}

/* @txn precedes the unseen elements of @key. If some are its own, the path through the list's
 * vertex would lead back to it, so it gets an edge to each other writer instead. */
static void
precede_unseen(struct check *check, uint32_t txn, uint32_t key, enum dependency kind)
{
    const struct serial_history *history = check->history;
    if (!has_unseen_append(check, txn, key)) {
        depend(check, txn, history->txn_count + key, kind);
        return;
    }
    for (uint32_t element = 1; element < history->append_count; element++) {
        const struct append *append = &history->appends[element];
        if (append->key == key && !check->places[element] && check->committed[append->txn])
            depend(check, txn, append->txn, kind);
    }
}

static void
add_data_dependencies(struct check *check)
{
    const struct serial_history *history = check->history;
    for (uint32_t element = 1; element < history->append_count; element++) {
        const struct append *append = &history->appends[element];
        uint32_t place = check->places[element];
        if (place == 0 && check->committed[append->txn])
            depend(check, history->txn_count + append->key, append->txn, WW);
        else if (place > 0 && place < check->longest[append->key].count)
            depend(check, append->txn, writer_at(check, append->key, place), WW);
        else if (place > 0)
            precede_unseen(check, append->txn, append->key, WW);
    }
    for (size_t i = 0; i < history->read_count; i++) {
        const struct read *read = &history->reads[i];
        if (!check->committed[read->txn])
            continue;
        if (read->count > 0)
            depend(check, writer_at(check, read->key, read->count - 1), read->txn, WR);
        if (read->count < check->longest[read->key].count)
            depend(check, read->txn, writer_at(check, read->key, read->count), RW);
        else
            precede_unseen(check, read->txn, read->key, RW);
    }
}

static void
add_real_time(struct check *check)
{
    const struct serial_history *history = check->history;
    uint32_t base = history->txn_count + history->key_count;
    for (uint32_t event = 1; event < history->event_count; event++)
        depend(check, base + event, base + event + 1, RT);
    for (uint32_t txn = 0; txn < history->txn_count; txn++) {
        if (history->txns[txn].begun)
            depend(check, base + history->txns[txn].begun, txn, RT);
        if (history->txns[txn].ended)
            depend(check, txn, base + history->txns[txn].ended, RT);
    }
}

/* As in "T3 -wr-> T7 -rw-> T3". The cycle begins at its lowest vertex, which is a transaction. */
static bool
has_no_cycle(struct check *check)
{
    static const char *const names[] = {"ww", "wr", "rw", "rt"};
    struct graph_edge *cycle;
    size_t count = graph_find_cycle(&check->graph, &cycle);
    if (count == 0)
        return true;
    anomaly(check, "a cycle: T%u", cycle[0].from);
    for (size_t i = 0; i < count; i++) {
        size_t at = strlen(check->why);
        if (cycle[i].from < check->history->txn_count)
            at += (size_t)snprintf(check->why + at, SERIAL_WHY_BYTES - at, " -%s->",
                                   names[cycle[i].label]);
        if (cycle[i].to < check->history->txn_count && at < SERIAL_WHY_BYTES)
            snprintf(check->why + at, SERIAL_WHY_BYTES - at, " T%u", cycle[i].to);
    }
    mem_free(cycle);
    return false;
}

bool
serial_check(const struct serial_history *history, char out_why[SERIAL_WHY_BYTES])
{
    struct check check = {.history = history,
                          .longest = mem_zalloc((history->key_count + 1) * sizeof(struct read)),
                          .places = mem_zalloc(history->append_count * sizeof(uint32_t)),
                          .committed = mem_zalloc(history->txn_count + 1),
                          .why = out_why};
    out_why[0] = '\0';
    for (uint32_t txn = 0; txn < history->txn_count; txn++)
        check.committed[txn] = history->txns[txn].outcome == SERIAL_COMMITTED;
    bool holds = find_longest_reads(&check);
    for (uint32_t key = 0; holds && key < history->key_count; key++)
        holds = place_elements(&check, &check.longest[key]);
    if (holds && (holds = is_internally_consistent(&check))) {
        add_data_dependencies(&check);
        add_real_time(&check);
        holds = has_no_cycle(&check);
    }
    graph_deinit(&check.graph);
    mem_free(check.longest);
    mem_free(check.places);
    mem_free(check.committed);
    return holds;
}
