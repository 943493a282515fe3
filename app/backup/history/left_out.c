/* SPDX-License-Identifier: Apache-2.0 */
#include "app/backup/history/left_out.h"

#include <inttypes.h>
#include <stdio.h>

#include "base/escape.h"

#define NAMED_COUNT_MAX 100u

static const struct {
    const char *label, *total;
} kinds[] = {
    [LEFT_OUT_DIFFERENT] = {"kept, but differs", "kept although they differ from their old values"},
    [LEFT_OUT_UNCOMPARED] = {"kept, and may differ",
                             "kept, and too large to compare (--replace overwrites them)"},
    [LEFT_OUT_REMOVED] = {"left absent",
                          "left absent, because they were written or removed since the mistake"},
    [LEFT_OUT_EXPIRED] = {"kept, but should have expired",
                          "kept although their old values have expired"},
    [LEFT_OUT_CREATED] = {"created by the mistake", "created by the mistake, and not deleted"},
};

static void
add(struct left_out *left_out, enum left_out_kind kind, uint8_t db, struct kv_arg key)
{
    if (++left_out->counts[kind] > NAMED_COUNT_MAX && !left_out->names_all)
        return;
    size_t bytes = 4 * key.count + 16; /* for the whole name, with every byte escaped */
    char *name = mem_alloc(bytes);
    printf("%s: \"%s\" in db %u\n", kinds[kind].label,
           escape_name(key.data, key.count, name, bytes), db);
    mem_free(name);
}

void
left_out_add_kept(void *left_out, enum snapshot_kept why, uint8_t db, struct kv_arg key)
{
    static const enum left_out_kind kind_of[] = {[SNAPSHOT_DIFFERENT] = LEFT_OUT_DIFFERENT,
                                                 [SNAPSHOT_UNCOMPARED] = LEFT_OUT_UNCOMPARED,
                                                 [SNAPSHOT_REMOVED] = LEFT_OUT_REMOVED};
    add(left_out, kind_of[why], db, key);
}

void
left_out_add_damage(void *left_out, enum damage_left why, uint8_t db, struct kv_arg key)
{
    add(left_out, why == DAMAGE_CREATED ? LEFT_OUT_CREATED : LEFT_OUT_EXPIRED, db, key);
}

void
left_out_print_totals(const struct left_out *left_out)
{
    for (size_t kind = 0; kind < LEFT_OUT_KIND_COUNT; kind++) {
        uint64_t count = left_out->counts[kind];
        if (count > 0)
            printf("keys %s: %" PRIu64 "%s\n", kinds[kind].total, count,
                   count > NAMED_COUNT_MAX && !left_out->names_all ? "; --list-kept names them all"
                                                                   : "");
    }
}
