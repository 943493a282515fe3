/* SPDX-License-Identifier: Apache-2.0 */
#ifndef SIM_JUDGE_EFFECTS_H
#define SIM_JUDGE_EFFECTS_H

#include <stddef.h>

#include "base/audit.h"

/* What the judge keeps in order to compare the replicas of a user's machine: the effects of its
 * commands, and recent queries. */

#define JUDGE_WHY_BYTES 320
#define JUDGE_QUERY_COUNT 16u
#define JUDGE_QUERY_BYTES_MAX 1024u

struct judge_effect;

/* Owns the effects that are known. It begins zeroed. */
struct judge_effects {
    struct judge_effect *newest;
    size_t list_bytes; /* of the changes that they hold */
};

void judge_effects_deinit(struct judge_effects *all);

/* judge_effect_agrees - whether the AUDIT_EFFECT @event matches *@known. If that is NULL, the event
 * is the command's first, and is stored there. */
bool judge_effect_agrees(struct judge_effects *all, struct judge_effect **known,
                         const struct audit_event *event, char out_why[JUDGE_WHY_BYTES]);
/* judge_effect_is_comparable - whether the program of @event can judge the values of @first. */
bool judge_effect_is_comparable(const struct judge_effect *first, const struct audit_event *event);

struct judge_query {
    uint64_t hash; /* 0 if there is no query */
    uint32_t bytes;
    uint16_t version; /* of the oldest program that has answered it */
    uint8_t data[JUDGE_QUERY_BYTES_MAX];
};

/* judge_remember_query - store the query of an AUDIT_QUERY among the JUDGE_QUERY_COUNT at
 * *@queries, which is NULL at first. **Ownership**: mem_free that array. */
void judge_remember_query(struct judge_query **queries, const struct audit_event *event);

/* judge_explain_difference - describe how @event differs from what @node has done in @version of
 * the program. @what is a clause that "than" can follow. */
void judge_explain_difference(const struct audit_event *event, const char *what, uint32_t node,
                              uint16_t version, char out_why[JUDGE_WHY_BYTES]);

#endif
