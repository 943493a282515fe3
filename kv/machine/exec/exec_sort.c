/* SPDX-License-Identifier: Apache-2.0 */
/* SORT and SORT_RO. Text is compared by bytes, whatever the locale, and the order is total, so all
 * members store the same list. */
#include <stdlib.h>

#include "kv/command/command.h"
#include "kv/machine/types/collection.h"
#include "kv/machine/exec/steps.h"
#include "kv/machine/cost/trial.h"

/* The most that SORT with STORE may write. Without a limit, its GET option could copy one long
 * value for every element. */
#define STORED_BYTES_MAX ((uint64_t)256 << 20)

struct sort {
    struct kv_exec *exec;
    bool descending, alpha, unsorted;
    int64_t offset, limit;
    const struct kv_arg *by, *store;
    struct kv_arg *gets;
    size_t get_count;
    struct wire_writer text; /* the elements, and what they are sorted by */
    struct item *items;
    size_t item_count;
    uint64_t stored_bytes;
};

struct item {
    const struct sort *sort;
    size_t at, name_bytes, weight_bytes; /* in sort->text; the weight follows the name */
    bool has_weight;
    double score;
};

static const uint8_t *
find_arrow(const uint8_t *from, const uint8_t *end)
{
    for (; from + 2 < end; from++)
        if (from[0] == '-' && from[1] == '>')
            return from;
    return end;
}

static void
append(struct keyspace *keys, struct wire_writer *out, const void *data, size_t count)
{
    if (kv_keyspace_extend(keys, out, count))
        wire_put_raw(out, data, count);
}

/* Appends what @pattern names for the element: a string, or with "->" a field of a hash. */
static bool
look_up(struct keyspace *keys, struct kv_arg pattern, struct kv_arg name, struct wire_writer *out)
{
    const uint8_t *star = pattern.count ? memchr(pattern.data, '*', pattern.count) : NULL;
    struct wire_writer built = {0};
    struct keyspace_entry entry = {0};
    struct kv_object hash;
    struct tree_cursor cursor;
    struct kv_arg value = {0};
    bool found = kv_exec_is(pattern, "#");
    if (!star) {
        append(keys, out, name.data, found ? name.count : 0);
        return found;
    }
    const uint8_t *end = pattern.data + pattern.count, *arrow = find_arrow(star + 1, end);
    wire_put_raw(&built, pattern.data, (size_t)(star - pattern.data));
    wire_put_raw(&built, name.data, name.count);
    wire_put_raw(&built, star + 1, (size_t)(arrow - star - 1));
    struct kv_arg key = {built.data, built.count};
    if (arrow == end) {
        found = kv_keyspace_get(keys, key, &entry) && entry.type == KV_STRING;
        append(keys, out, entry.value, found ? entry.value_bytes : 0);
        kv_keyspace_entry_deinit(&entry);
    } else if (kv_object_open(&hash, keys, key, KV_HASH)) {
        found = kv_map_find(&cursor, &hash, (struct kv_arg){arrow + 2, (size_t)(end - arrow - 2)},
                            &value);
        append(keys, out, value.data, value.count);
        kv_tree_close(&cursor);
        kv_object_close(&hash);
    }
    wire_writer_deinit(&built);
    return found;
}

static struct kv_arg
name_of(const struct item *item)
{
    return (struct kv_arg){item->sort->text.data + item->at, item->name_bytes};
}

static struct kv_arg
weight_of(const struct item *item)
{
    struct kv_arg name = name_of(item);
    return item->sort->by ? (struct kv_arg){name.data + name.count, item->weight_bytes} : name;
}

static int
compare_items(const void *a, const void *b)
{
    const struct item *x = a, *y = b;
    int order = (x->score > y->score) - (x->score < y->score);
    if (x->sort->alpha)
        order = x->has_weight != y->has_weight ? x->has_weight - y->has_weight
                                               : kv_tree_compare(weight_of(x), weight_of(y));
    else if (order == 0)
        order = kv_tree_compare(name_of(x), name_of(y));
    if (order == 0)
        return (x->at > y->at) - (x->at < y->at);
    return (order < 0) != x->sort->descending ? -1 : 1;
}

/* Returns the error, if any. */
static const char *
add_item(struct sort *sort, struct kv_arg name)
{
    struct keyspace *keys = sort->exec->keys;
    if (!kv_keyspace_extend(keys, &sort->text, name.count + 1))
        return KV_REPLY_NO_ROOM;
    struct item *item = &sort->items[sort->item_count++];
    *item = (struct item){sort, sort->text.count, name.count};
    wire_put_raw(&sort->text, name.data, name.count);
    item->has_weight =
        !sort->unsorted && (!sort->by || look_up(keys, *sort->by, name, &sort->text));
    item->weight_bytes = sort->text.count - item->at - name.count;
    append(keys, &sort->text, "", 1); /* so that even empty items have different positions */
    if (keys->failure)
        return KV_REPLY_NO_ROOM;
    if (sort->text.count > KV_REPLY_BYTES_MAX)
        return "ERR SORT handles at most 1 GiB of elements and weights";
    struct kv_arg weight = weight_of(item);
    if (item->has_weight && !sort->alpha && weight.count > 0 &&
        !kv_exec_parse_double(weight, &item->score))
        return "ERR One or more scores can't be converted into double";
    return NULL;
}

static bool
load_items(struct sort *sort, struct kv_object *object, size_t first, size_t count)
{
    struct tree_cursor cursor;
    struct kv_element element;
    const char *error = NULL;
    uint64_t size = kv_object_size(object);
    bool backward = sort->unsorted && sort->descending && object->type != KV_SET;
    /* Reserve memory for the items, and for the two pointers per item that qsort allocates. */
    if (!kv_keyspace_reserve(sort->exec->keys, count * (sizeof(struct item) + 2 * sizeof(void *))))
        return false;
    sort->items = mem_alloc(count * sizeof(*sort->items));
    kv_elements_open(&cursor, object, backward ? size - first : first);
    while (!error && sort->item_count < count &&
           (backward ? kv_elements_previous : kv_elements_next)(&cursor, &element))
        error = add_item(sort, element.name);
    kv_tree_close(&cursor);
    if (error)
        kv_exec_error(sort->exec, error);
    return !error;
}

/* Replies the items from @first on, or pushes them onto @list. */
static void
emit(struct sort *sort, size_t first, size_t count, struct kv_object *list)
{
    static const struct kv_arg self = {(const uint8_t *)"#", 1};
    struct kv_exec *exec = sort->exec;
    struct wire_writer value = {0};
    size_t per_item = sort->get_count ? sort->get_count : 1, reply_start = kv_exec_position(exec);
    uint64_t returned_bytes = exec->returned_bytes;
    if (!list)
        kv_exec_array(exec, count * per_item);
    for (size_t i = 0; i < count * per_item && !exec->too_large && !exec->keys->failure; i++) {
        value.count = 0;
        bool found = look_up(exec->keys, sort->get_count ? sort->gets[i % per_item] : self,
                             name_of(&sort->items[first + i / per_item]), &value);
        if (list) {
            sort->stored_bytes += value.count + 8;
            if (sort->stored_bytes > STORED_BYTES_MAX)
                break;
            kv_list_push(list, KV_RIGHT, (struct kv_arg){value.data, value.count});
            continue;
        }
        /* Count the reply's size even on members that build no reply. SORT is a write even without
         * STORE, so all members must reach the limit at the same point. */
        returned_bytes += value.count + 8;
        if (returned_bytes > exec->limits->reply_bytes_max)
            exec->too_large = true;
        else if (found)
            kv_exec_bulk(exec, value.data, value.count);
        else
            kv_exec_null(exec);
    }
    if (exec->too_large && exec->out)
        exec->out->count = reply_start;
    if (!exec->too_large && exec->command->kind == KV_WRITE)
        exec->returned_bytes = returned_bytes;
    wire_writer_deinit(&value);
}

static void
run(struct sort *sort, struct kv_object *object, enum kv_sort_reads reads)
{
    struct kv_object list;
    if (sort->unsorted && object->type == KV_SET && sort->store) {
        sort->unsorted = false;
        sort->alpha = true;
        sort->by = NULL;
    }
    size_t size = kv_object_size(object), first = sort->offset > 0 ? (size_t)sort->offset : 0;
    if (first > size)
        first = size;
    size_t count = size - first;
    if (sort->limit >= 0 && (size_t)sort->limit < count)
        count = (size_t)sort->limit;
    /* Without sorting, only the elements within LIMIT are read. */
    bool reads_all = !sort->unsorted || reads == KV_READS_ALL;
    size_t skipped = reads_all ? 0 : first;
    first -= skipped;
    if (!load_items(sort, object, skipped, reads_all ? size : count))
        return;
    if (sort->item_count < first + count) /* the table has failed */
        count = 0;
    if (!sort->unsorted)
        qsort(sort->items, sort->item_count, sizeof(*sort->items), compare_items);
    if (!sort->store) {
        emit(sort, first, count, NULL);
    } else if (kv_exec_sizes_ok(sort->exec, *sort->store, 0)) {
        kv_object_create(&list, sort->exec->keys, *sort->store, KV_LIST);
        emit(sort, first, count, &list);
        if (sort->stored_bytes <= STORED_BYTES_MAX) {
            kv_exec_store(sort->exec, &list, 'l', "sortstore");
            return;
        }
        kv_object_abandon(&list);
        kv_exec_error(sort->exec, "ERR SORT stores at most 256 MiB; use LIMIT");
    }
}

static bool
parse_options(struct sort *sort, const struct kv_arg *argv, uint32_t argc)
{
    struct kv_exec *exec = sort->exec;
    for (uint32_t i = 2; i < argc; i++) {
        bool has_value = i + 1 < argc;
        if (kv_exec_is(argv[i], "asc") || kv_exec_is(argv[i], "desc")) {
            sort->descending = argv[i].count == 4;
        } else if (kv_exec_is(argv[i], "alpha")) {
            sort->alpha = true;
        } else if (i + 2 < argc && kv_exec_is(argv[i], "limit")) {
            if (!kv_exec_integer_arg(exec, argv[i + 1], &sort->offset) ||
                !kv_exec_integer_arg(exec, argv[i + 2], &sort->limit))
                return false;
            i += 2;
        } else if (has_value && exec->command->kind == KV_WRITE && kv_exec_is(argv[i], "store")) {
            sort->store = &argv[++i];
        } else if (has_value && kv_exec_is(argv[i], "by")) {
            sort->by = &argv[++i];
            sort->unsorted |= !argv[i].count || !memchr(argv[i].data, '*', argv[i].count);
        } else if (has_value && kv_exec_is(argv[i], "get")) {
            sort->gets[sort->get_count++] = argv[++i];
        } else {
            kv_exec_syntax_error(exec);
            return false;
        }
    }
    return true;
}

void
kv_exec_sort(struct kv_exec *exec, const struct kv_arg *argv, uint32_t argc,
             enum kv_sort_reads reads)
{
    struct sort sort = {.exec = exec, .limit = -1, .gets = mem_alloc(argc / 2 * sizeof(*argv))};
    struct keyspace_entry entry = {0};
    struct kv_object object;
    (void)kv_keyspace_get(exec->keys, argv[1], &entry);
    enum kv_type type = entry.type == KV_SET || entry.type == KV_ZSET ? entry.type : KV_LIST;
    kv_keyspace_entry_deinit(&entry);
    if (parse_options(&sort, argv, argc) && kv_exec_open(exec, &object, argv[1], type)) {
        run(&sort, &object, reads);
        kv_object_close(&object);
    }
    wire_writer_deinit(&sort.text);
    mem_free(sort.items);
    mem_free(sort.gets);
}

KV_EXEC_COMMAND(sort)
{
    kv_exec_sort(exec, argv, argc, KV_READS_NEEDED);
}
