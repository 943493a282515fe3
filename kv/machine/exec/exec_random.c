/* SPDX-License-Identifier: Apache-2.0 */
/* Random elements: SRANDMEMBER, HRANDFIELD, ZRANDMEMBER and SPOP. All elements are equally likely,
 * because the tree finds them by rank. */
#include <stdlib.h>

#include "base/mutation.h"
#include "kv/command/edition.h"
#include "kv/machine/types/collection.h"
#include "kv/machine/cost/trial.h"

#define GOLDEN UINT64_C(0x9e3779b97f4a7c15)
/* The least that an element adds to a reply: "$0\r\n\r\n". */
#define ELEMENT_BYTES_MIN 6

static uint64_t
draw(uint64_t *state, uint64_t bound)
{
    return kv_keyspace_mix(*state += GOLDEN) % bound;
}

static int
compare_ranks(const void *a, const void *b)
{
    uint64_t x = *(const uint64_t *)a, y = *(const uint64_t *)b;
    return (x > y) - (x < y);
}

/* @count different ranks below @size, ascending. **Ownership**: mem_free. */
static uint64_t *
sample(uint64_t *state, uint64_t count, uint64_t size)
{
    uint64_t *ranks = mem_alloc(count * sizeof(*ranks)), taken = 0;
    /* For a large share, selection sampling (Knuth's algorithm S) costs O(count). */
    for (uint64_t rank = 0; count > size / 4 && taken < count; rank++)
        if (draw(state, size - rank) < count - taken)
            ranks[taken++] = rank;
    /* For a small share, draw again for each duplicate. */
    while (taken < count) {
        for (uint64_t i = taken; i < count; i++)
            ranks[i] = draw(state, size);
        qsort(ranks, count, sizeof(*ranks), compare_ranks);
        taken = 1;
        for (uint64_t i = 1; i < count; i++)
            if (ranks[i] != ranks[taken - 1])
                ranks[taken++] = ranks[i];
    }
    return ranks;
}

/* A negative @count allows repeats. */
static void
reply_random(struct kv_exec *exec, struct kv_object *object, int64_t count, enum kv_shape shape)
{
    uint64_t size = kv_object_size(object), wanted = (uint64_t)(count < 0 ? -count : count);
    uint64_t state = kv_keyspace_mix(kv_keyspace_now_ms(exec->keys) + ++exec->keys->drawn * GOLDEN);
    if (size == 0 || (count >= 0 && wanted > size))
        wanted = size;
    if (wanted > kv_exec_room(exec) / ELEMENT_BYTES_MIN) {
        exec->too_large = true;
    } else if (count >= 0 && wanted == size) {
        kv_exec_elements(exec, object, 0, size, false, shape);
    } else if (count < 0 || kv_keyspace_reserve(exec->keys, 2 * wanted * sizeof(uint64_t))) {
        uint64_t *ranks = count < 0 ? NULL : sample(&state, wanted, size);
        for (uint64_t i = 0; i < wanted && kv_exec_replying(exec); i++)
            kv_exec_elements(exec, object, ranks ? ranks[i] : draw(&state, size), 1, false, shape);
        mem_free(ranks);
    }
}

/* Ranks would count the fields that are due, so @hash becomes a copy without them, in the returned
 * scratch keyspace. That is needed only while very many fields expire at once. */
static struct keyspace *
drop_due_fields(struct kv_object *hash)
{
    struct keyspace *scratch = kv_keyspace_open_scratch();
    struct kv_arg key = hash->key;
    struct kv_object copy;
    struct tree_cursor cursor;
    struct kv_element element;
    kv_object_create(&copy, scratch, key, KV_HASH);
    kv_elements_open(&cursor, hash, 0);
    while (kv_elements_next(&cursor, &element) &&
           kv_keyspace_reserve(hash->keys, 2 * (element.name.count + element.value.count + 16)))
        if (!kv_field_is_due(hash, element.name))
            (void)kv_map_put(&copy, element.name, element.value);
    kv_tree_close(&cursor);
    kv_object_close(&copy);
    kv_object_close(hash);
    (void)kv_object_open(hash, scratch, key, KV_HASH);
    return scratch;
}

/* key [count [option]] */
static void
random_elements(struct kv_exec *exec, const struct kv_arg *argv, uint32_t argc, enum kv_type type,
                const char *option)
{
    struct kv_object object;
    int64_t count = 1;
    if (argc > 3 && !option) {
        kv_exec_syntax_error(exec);
        return;
    }
    if (argc > 2 && !kv_exec_range_arg(exec, argv[2], -INT64_MAX, INT64_MAX, NULL, &count))
        return;
    if (argc > 4 || (argc == 4 && !kv_exec_is(argv[3], option))) {
        kv_exec_syntax_error(exec);
        return;
    }
    if (argc == 4 && (count < -INT64_MAX / 2 || count > INT64_MAX / 2)) {
        kv_exec_error(exec, "ERR value is out of range");
        return;
    }
    if (!kv_exec_open(exec, &object, argv[1], type))
        return;
    struct keyspace *scratch = kv_fields_any_due(&object) ? drop_due_fields(&object) : NULL;
    enum kv_shape shape = kv_exec_pairs_shape(exec, argc == 4);
    uint64_t size = kv_object_size(&object), wanted = (uint64_t)(count < 0 ? -count : count);
    if (argc > 2)
        kv_exec_elements_head(exec, size == 0 || (count >= 0 && wanted > size) ? size : wanted,
                              shape);
    else if (size == 0)
        kv_exec_null(exec);
    reply_random(exec, &object, count, shape);
    kv_object_close(&object);
    if (scratch)
        kv_keyspace_close_scratch(scratch, exec->keys);
}

KV_EXEC_COMMAND(srandmember)
{
    random_elements(exec, argv, argc, KV_SET, NULL);
}

KV_EXEC_COMMAND(hrandfield)
{
    random_elements(exec, argv, argc, KV_HASH, "withvalues");
}

KV_EXEC_COMMAND(zrandmember)
{
    random_elements(exec, argv, argc, KV_ZSET, "withscores");
}

static void
pop_ranks(struct kv_exec *exec, struct kv_object *set, const uint64_t *ranks, uint64_t count,
          bool as_set)
{
    uint64_t returned_bytes = exec->returned_bytes;
    for (uint64_t i = 0; i < count; i++) {
        if (!kv_exec_elements_fit(exec, set, ranks[i], 1)) {
            exec->returned_bytes = returned_bytes;
            return;
        }
    }
    if (as_set)
        kv_exec_set(exec, count);
    for (uint64_t i = 0; i < count; i++) {
        kv_exec_elements(exec, set, ranks[i] - i, 1, false, KV_NAMES);
        kv_tree_remove_range(set, ranks[i] - i, 1);
    }
}

/* Returns a new number for each SPOP. The count is a row, and not a field, because a script's SPOP
 * must find the same count on the leader's fork as later in the log. A coordinator logs the result
 * instead of the command, and so can use its own numbers. */
static uint64_t
count_draw(struct keyspace *keys)
{
    const struct kv_arg name = {(const uint8_t[]){KV_META_DRAWS}, 1};
    struct bytes stored = {0};
    uint8_t value[8];
    uint64_t count = 1;
    if (keys->is_remote)
        return ++keys->drawn;
    if (kv_keyspace_meta_get(keys, name, &stored) && stored.count == sizeof(value))
        count += wire_load(stored.data, sizeof(value));
    bytes_unref(&stored);
    wire_store(value, count, sizeof(value));
    kv_keyspace_meta_put(keys, name, (struct kv_arg){value, sizeof(value)});
    return count;
}

KV_EXEC_COMMAND(spop)
{
    struct kv_object set;
    int64_t wanted = 1;
    if (argc > 3) {
        kv_exec_syntax_error(exec);
        return;
    }
    if ((argc == 3 &&
         !kv_exec_range_arg(exec, argv[2], 0, INT64_MAX, KV_ERROR_NOT_POSITIVE, &wanted)) ||
        !kv_exec_open(exec, &set, argv[1], KV_SET))
        return;
    /* Every member must draw the same elements, so the seed is replicated state. */
    uint64_t state = kv_keyspace_mix(exec->keys->time_ms ^ kv_keyspace_hash(argv[1])) + set.count;
    if (mutation_on(MUTATION_SPOP_DIFFERS))
        state += (uintptr_t)exec->keys; /* an address, which is each machine's own */
    uint64_t count = (uint64_t)wanted < set.count ? (uint64_t)wanted : set.count;
    if (count == 0 && argc == 2) {
        kv_exec_null(exec);
    } else if (count > exec->limits->reply_bytes_max / ELEMENT_BYTES_MIN) {
        kv_exec_reply_too_large(exec);
    } else {
        if (count > 0 && count < set.count && exec->edition >= KV_EDITION_DRAWS)
            state ^= kv_keyspace_mix(count_draw(exec->keys) * GOLDEN);
        uint64_t *ranks = sample(&state, count, set.count);
        pop_ranks(exec, &set, ranks, count, argc == 3);
        mem_free(ranks);
    }
    kv_object_close_with(&set, 's', "spop");
}
