/* SPDX-License-Identifier: Apache-2.0 */
#include "sim/world/judge_effects.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "base/mem.h"

/* Beyond this many bytes of changes, a value with a free encoding is not compared. */
#define LISTS_BYTES_MAX ((size_t)64 << 20)

/* What the first replica has done with a command. */
struct judge_effect {
    struct judge_effect *next;
    uint64_t reply; /* 0 if no replica has built one */
    uint64_t key_sum, sum;
    uint32_t node, reply_node;
    uint16_t version, reply_version;
    bool has_free_encoding; /* its program can store one value as different bytes */
    bool has_list;
    size_t list_bytes;
    uint8_t list[];
};

void
judge_explain_difference(const struct audit_event *event, const char *what, uint32_t node,
                         uint16_t version, char out_why[JUDGE_WHY_BYTES])
{
    if (version == event->version)
        snprintf(out_why, JUDGE_WHY_BYTES,
                 "the replicas differ: at log entry %" PRIu64 ", %.60s than before on node %u; "
                 "apply may use only the command and what snapshots save",
                 event->replica.index, what, node);
    else
        snprintf(out_why, JUDGE_WHY_BYTES,
                 "the replicas differ between the versions with editions %u and %u: at log entry "
                 "%" PRIu64 ", %.60s than before on node %u; choose a changed rule by "
                 "skein_command_edition",
                 version, event->version, event->replica.index, what, node);
}

static struct judge_effect *
add_effect(struct judge_effects *all, const struct audit_event *event)
{
    const struct audit_changes *changes = event->request.address;
    bool has_list = all->list_bytes + changes->list_bytes <= LISTS_BYTES_MAX;
    size_t list_bytes = has_list ? changes->list_bytes : 0;
    struct judge_effect *effect = mem_alloc(sizeof(*effect) + list_bytes);
    *effect = (struct judge_effect){.next = all->newest,
                                    .key_sum = changes->key_sum,
                                    .sum = changes->sum,
                                    .node = event->replica.node,
                                    .version = event->version,
                                    .has_free_encoding = changes->is_equivalent != NULL,
                                    .has_list = has_list,
                                    .list_bytes = list_bytes};
    if (list_bytes > 0)
        memcpy(effect->list, changes->list, list_bytes);
    all->list_bytes += list_bytes;
    return all->newest = effect;
}

static bool
has_same_changes(const struct judge_effect *first, const struct audit_changes *changes)
{
    if (first->sum == changes->sum)
        return true;
    if (first->key_sum != changes->key_sum)
        return false;
    if (!changes->is_equivalent)
        return first->has_free_encoding;
    return !first->has_list || changes->is_equivalent(changes, first->list, first->list_bytes);
}

bool
judge_effect_agrees(struct judge_effects *all, struct judge_effect **known,
                    const struct audit_event *event, char out_why[JUDGE_WHY_BYTES])
{
    if (!*known)
        *known = add_effect(all, event);
    struct judge_effect *first = *known;
    uint64_t reply = event->request.reply;
    if (!has_same_changes(first, event->request.address)) {
        judge_explain_difference(event, "a command changed the table in another way", first->node,
                                 first->version, out_why);
        return false;
    }
    if (first->reply && reply && first->reply != reply) {
        judge_explain_difference(event, "a command got another reply", first->reply_node,
                                 first->reply_version, out_why);
        return false;
    }
    if (reply) {
        first->reply = reply;
        first->reply_node = event->replica.node;
        first->reply_version = event->version;
    }
    return true;
}

bool
judge_effect_is_comparable(const struct judge_effect *first, const struct audit_event *event)
{
    const struct audit_changes *changes = event->request.address;
    return !first->has_free_encoding || changes->is_equivalent;
}

void
judge_effects_deinit(struct judge_effects *all)
{
    for (struct judge_effect *effect = all->newest, *next; effect; effect = next) {
        next = effect->next;
        mem_free(effect);
    }
    *all = (struct judge_effects){0};
}

void
judge_remember_query(struct judge_query **queries, const struct audit_event *event)
{
    const struct audit_probe *probe = event->request.address;
    if (probe->query_bytes > JUDGE_QUERY_BYTES_MAX)
        return;
    if (!*queries)
        *queries = mem_zalloc(JUDGE_QUERY_COUNT * sizeof(**queries));
    uint64_t hash = audit_hash(probe->query, probe->query_bytes) | UINT64_C(1) << 63;
    struct judge_query *query = &(*queries)[hash % JUDGE_QUERY_COUNT];
    if (query->hash == hash && query->version <= event->version)
        return;
    *query = (struct judge_query){hash, (uint32_t)probe->query_bytes, event->version};
    if (probe->query_bytes > 0)
        memcpy(query->data, probe->query, probe->query_bytes);
}
