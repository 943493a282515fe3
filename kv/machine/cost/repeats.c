/* SPDX-License-Identifier: Apache-2.0 */
#include "kv/machine/cost/repeats.h"

#include <stdlib.h>

#include "kv/command/command.h"
#include "kv/machine/exec.h"
#include "kv/machine/cost/trial.h"

struct place {
    const struct kv_arg *name;
};

static int
compare_places(const void *a, const void *b)
{
    const struct place *x = a, *y = b;
    int order = kv_tree_compare(*x->name, *y->name);
    return order ? order : (x->name > y->name) - (x->name < y->name);
}

bool *
kv_find_repeats(struct keyspace *keys, const struct kv_arg *names, uint32_t count)
{
    bool *repeats = NULL;
    /* qsort copies the array. */
    if (count < 2 || !kv_keyspace_reserve(keys, count * (2 * sizeof(struct place) + 1)))
        return NULL;
    struct place *places = mem_alloc(count * sizeof(*places));
    for (uint32_t i = 0; i < count; i++)
        places[i].name = &names[i];
    qsort(places, count, sizeof(*places), compare_places);
    for (uint32_t i = 1; i < count; i++) {
        if (!kv_exec_same(*places[i - 1].name, *places[i].name))
            continue;
        if (!repeats)
            repeats = mem_zalloc(count * sizeof(*repeats));
        repeats[places[i].name - names] = true;
    }
    mem_free(places);
    return repeats;
}

bool
kv_command_skips_repeats(const struct kv_command *command, const struct kv_arg *argv)
{
    if (command->special == KV_SPECIAL_BITOP)
        return !kv_exec_is(argv[1], "xor") && !kv_exec_is(argv[1], "one");
    /* Each repeat has a weight of its own, and a sum of doubles depends on their order. */
    return !command->has_weights;
}
