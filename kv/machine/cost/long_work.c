/* SPDX-License-Identifier: Apache-2.0 */
#include "kv/machine/cost/long_work.h"

#include <math.h>
#include <stdlib.h>
#include <string.h>

#include "base/audit.h"
#include "base/mem.h"
#include "base/sometimes.h"
#include "kv/command/command.h"
#include "kv/machine/exec.h"
#include "kv/machine/exec_stream.h"
#include "kv/machine/types/stream_idempotence.h"
#include "kv/machine/machine_internal.h"
#include "kv/machine/types/object.h"
#include "kv/machine/types/page.h"
#include "kv/machine/dry_run.h"
#include "kv/machine/scripting.h"
#include "kv/machine/cost/takes.h"
#include "kv/machine/cost/trial.h"
#include "resp/resp.h"
#include "table/cold.h"
#include "table/view.h"

/* The estimated microseconds to read and to write one element. A string counts as one element for
 * every STRING_STEP_BYTES. */
#define READ_US 1u
#define WRITE_US 8u
#define STRING_STEP_BYTES 2048u
#define ON_DISK_FACTOR 3u
/* A command that is estimated below COMMAND_US_MIN counts as free, so that a node announces no long
 * work under ordinary load. */
#define MANY_ARGUMENTS 1024u
#define COMMAND_US_MIN 500u
#define LONG_READ_US 20000u
/* Trimming drops whole pages, so it removes this many elements for the cost of one. */
#define PAGE_ELEMENTS 16u
#define LCS_CELLS_PER_US 64u
#define INSTALLED_BYTES_PER_US 64u
#define SKETCH_ELEMENTS 32u
/* No reply can hold more random elements than this. */
#define DRAWS_MAX (KV_REPLY_BYTES_MAX / 6)
/* A pattern this long can cost far more than reading the name that it is matched against. */
#define LONG_PATTERN_BYTES 64u
/* The most elements that one command may re-read by naming a key repeatedly. Keys with fewer
 * than REPEATED_SIZE_MIN elements do not count. */
#define REPEATED_MAX (UINT64_C(1) << 20)
#define REPEATED_SIZE_MIN 8u
/* A batch needs no timed trial run on the leader if it has at most this many costly commands, or
 * visits at most this many elements. */
#define UNTIMED_COMMANDS_MAX 16u
#define UNTIMED_ELEMENTS_MAX (UINT64_C(1) << 22)

static uint64_t
smaller(uint64_t a, uint64_t b)
{
    return a < b ? a : b;
}

/* The length of the string at @key, or 0 if the key holds no string. */
static uint64_t
length_of(struct keyspace *keys, struct kv_arg key)
{
    struct keyspace_entry entry = {0};
    (void)kv_keyspace_get(keys, key, &entry);
    uint64_t bytes = entry.type == KV_STRING ? entry.value_bytes : 0;
    kv_keyspace_entry_deinit(&entry);
    return bytes;
}

static uint64_t
size_of(struct keyspace *keys, struct kv_arg key)
{
    struct keyspace_entry entry;
    if (key.count > KV_KEY_BYTES_MAX || !kv_keyspace_get(keys, key, &entry))
        return 0;
    uint64_t size = entry.value_bytes / STRING_STEP_BYTES;
    if (entry.type != KV_STRING)
        size = kv_tree_count(&entry);
    kv_keyspace_entry_deinit(&entry);
    return size;
}

/* Returns the number of elements against which negative ranks are resolved. It may differ from
 * @size, the number of rows, because a large sorted set has two rows for each member. */
static uint64_t
rank_count(struct keyspace *keys, struct kv_arg key, uint64_t size)
{
    struct kv_object zset;
    if (size < COMMAND_US_MIN / WRITE_US || !kv_object_open(&zset, keys, key, KV_ZSET))
        return size;
    size = kv_object_size(&zset);
    kv_object_close(&zset);
    return size;
}

static bool
parse_score(struct kv_arg arg, double *out_score)
{
    size_t skip = arg.count > 0 && arg.data[0] == '(';
    return kv_exec_parse_double((struct kv_arg){arg.data + skip, arg.count - skip}, out_score);
}

/* The number of members between two scores, given in either order, or @size if not counted. */
static uint64_t
between_scores(struct keyspace *keys, const struct kv_arg *argv, uint64_t size)
{
    struct kv_object zset;
    double a, b;
    if (size < COMMAND_US_MIN / WRITE_US || !parse_score(argv[2], &a) ||
        !parse_score(argv[3], &b) || !kv_object_open(&zset, keys, argv[1], KV_ZSET))
        return size;
    struct tree_cursor cursor;
    kv_tree_prepare(&cursor, &zset);
    uint64_t first = kv_zset_seek_near(&cursor, fmin(a, b), false), end = kv_object_size(&zset);
    if (fmax(a, b) < INFINITY)
        end = kv_zset_seek_near(&cursor, fmax(a, b), true);
    size = end - smaller(first, end);
    kv_tree_close(&cursor);
    kv_object_close(&zset);
    return size;
}

static uint64_t
magnitude(struct kv_arg arg)
{
    int64_t value;
    if (!kv_resp_integer(arg.data, arg.count, &value))
        return 0;
    return value < 0 ? -(uint64_t)value : (uint64_t)value;
}

/* The value of the option COUNT or LIMIT, or @otherwise if neither is given. */
static uint64_t
bound_of(const struct kv_arg *argv, uint32_t argc, uint64_t otherwise)
{
    for (uint32_t i = 2; i + 1 < argc; i++) {
        if (kv_exec_is(argv[i], "count"))
            return magnitude(argv[i + 1]);
        if (i + 2 < argc && kv_exec_is(argv[i], "limit") && argv[i + 2].count &&
            argv[i + 2].data[0] != '-')
            return magnitude(argv[i + 2]);
    }
    return otherwise;
}

static bool
is_by_value(const struct kv_arg *argv, uint32_t argc)
{
    for (uint32_t i = 4; i < argc; i++)
        if (kv_exec_is(argv[i], "byscore") || kv_exec_is(argv[i], "bylex"))
            return true;
    return false;
}

static uint64_t
between_ranks(const struct kv_arg *argv, uint64_t size)
{
    int64_t from, to;
    if (!kv_resp_integer(argv[2].data, argv[2].count, &from) ||
        !kv_resp_integer(argv[3].data, argv[3].count, &to))
        return size;
    from = from >= 0 ? from : from + (int64_t)size > 0 ? from + (int64_t)size : 0;
    to = to >= 0 ? to : to + (int64_t)size;
    return to < from ? 0 : smaller((uint64_t)(to - from), size);
}

static uint64_t
size_of_all(struct keyspace *keys, const struct kv_arg *argv, struct kv_key_range range)
{
    uint64_t size = 0;
    for (uint32_t n = 0, count = kv_key_count(range); n < count; n++)
        size += size_of(keys, argv[kv_key_at(range, n)]);
    return size;
}

/* Estimates the elements that a command on whole collections visits. That is usually all of them,
 * but an intersection only looks up the members of its smallest key in the other keys, and a
 * difference only those of its first key. */
static uint64_t
whole_elements(struct keyspace *keys, const struct kv_command *command, const struct kv_arg *argv,
               struct kv_key_range range)
{
    bool intersects = command->combines == KV_COMBINES_INTERSECTION;
    bool subtracts = command->combines == KV_COMBINES_DIFFERENCE;
    if (command->kind != KV_READ || (!intersects && !subtracts))
        return size_of_all(keys, argv, range);
    uint64_t total = 0, visited = 0;
    for (uint32_t i = range.first; i < range.end; i++) {
        uint64_t size = size_of(keys, argv[i]);
        total += size;
        if (i == range.first || (intersects && size < visited))
            visited = size;
    }
    return smaller(total, visited * kv_key_count(range));
}

struct sized_key {
    struct kv_arg name;
    uint64_t size;
};

static int
compare_names(const void *a, const void *b)
{
    return kv_tree_compare(((const struct sized_key *)a)->name,
                           ((const struct sized_key *)b)->name);
}

bool
kv_command_repeats_too_much(struct keyspace *keys, const struct kv_command *command,
                            const struct kv_arg *argv, uint32_t argc)
{
    if (command->reach != KV_REACH_WHOLE)
        return false;
    struct kv_key_range range = kv_command_keys(command, argv, argc);
    uint32_t count = kv_key_count(range), large_count = 0;
    if (count < KV_REPEATS_ARGC_MIN || size_of_all(keys, argv, range) <= REPEATED_MAX ||
        !kv_keyspace_reserve(keys, count * sizeof(struct sized_key)))
        return false;
    struct sized_key *large = mem_alloc(count * sizeof(*large));
    for (uint32_t n = 0; n < count; n++) {
        struct kv_arg name = argv[kv_key_at(range, n)];
        large[large_count] = (struct sized_key){name, size_of(keys, name)};
        large_count += large[large_count].size >= REPEATED_SIZE_MIN;
    }
    qsort(large, large_count, sizeof(*large), compare_names);
    uint64_t repeated = 0;
    /* Only the third and later uses count, as a key may be both destination and source. */
    for (uint32_t n = 2; n < large_count; n++)
        repeated += compare_names(&large[n - 2], &large[n]) == 0 ? large[n].size : 0;
    mem_free(large);
    return repeated > REPEATED_MAX;
}

/* The factor by which a long pattern raises the cost of each name. */
static uint64_t
pattern_factor(const struct kv_arg *argv, uint32_t argc)
{
    for (uint32_t i = 1; i < argc; i++)
        if (argv[i].count > LONG_PATTERN_BYTES && (argc == 2 || kv_exec_is(argv[i - 1], "match")))
            return argv[i].count * argv[i].count / LONG_PATTERN_BYTES;
    return 1;
}

/* The number of stream entries that XREAD or XREADGROUP visits. */
static uint64_t
unread_entries(struct keyspace *keys, const struct kv_arg *argv, uint32_t argc,
               struct kv_key_range range)
{
    uint64_t bound = UINT64_MAX, total = 0;
    uint32_t key_count = kv_key_count(range);
    struct kv_arg name = {0};
    bool claims = false;
    for (uint32_t i = 1; i + 1 < range.first; i++) {
        if (kv_exec_is(argv[i], "count") && magnitude(argv[i + 1]) > 0)
            bound = magnitude(argv[i + 1]);
        claims |= kv_exec_is(argv[i], "claim");
        if (kv_exec_is(argv[i], "group"))
            name = argv[++i];
    }
    for (uint32_t i = range.first; i < range.end && (claims || bound >= COMMAND_US_MIN / WRITE_US);
         i++) {
        struct kv_stream stream;
        struct stream_group group;
        struct stream_id after;
        if (!kv_stream_open(&stream, keys, argv[i]))
            continue;
        bool has_id = kv_stream_parse_id(argv[i + key_count], 0, &after);
        struct stream_range unread = {0};
        if (name.data && kv_stream_find_group(&stream, name, &group))
            unread = has_id ? kv_stream_pending(&stream, &group, NULL, after, STREAM_ID_MAX)
                            : kv_stream_entries(&stream, group.last_id, STREAM_ID_MAX);
        else if (has_id)
            unread = kv_stream_entries(&stream, after, STREAM_ID_MAX);
        total += smaller(unread.count, bound);
        if (claims) /* a read that claims looks at every pending entry */
            total += (stream.object.count - stream.length) / PAGE_ELEMENTS;
        kv_stream_close(&stream, NULL);
    }
    return total;
}

/* The number of stream entries that XTRIM or XADD trims. */
static uint64_t
trimmed_entries(struct keyspace *keys, const struct kv_arg *argv, uint32_t argc)
{
    uint32_t at = KV_STREAM_OPTION(argv, argc, "maxlen", "minid");
    bool by_length = kv_exec_is(argv[at], "maxlen");
    struct kv_stream stream;
    struct stream_id id;
    if (at == 0 || at + 1 == argc)
        return 0;
    at += 1 + (at + 2 < argc && (kv_exec_is(argv[at + 1], "=") || kv_exec_is(argv[at + 1], "~")));
    if (!kv_stream_open(&stream, keys, argv[1]))
        return 0;
    uint64_t count = 0;
    if (by_length)
        count = stream.length - smaller(stream.length, magnitude(argv[at]));
    else if (kv_stream_parse_id(argv[at], 0, &id))
        count = kv_stream_entries(&stream, STREAM_ID_MIN, id).count;
    /* To find even one entry to remove, ACKED may pass over all pending entries. */
    if (by_length && count > 0 && KV_STREAM_OPTION(argv, argc, "acked"))
        count += smaller(stream.length, stream.object.count - stream.length) / PAGE_ELEMENTS;
    kv_stream_close(&stream, NULL);
    return KV_STREAM_OPTION(argv, argc, "delref", "acked") ? count : count / PAGE_ELEMENTS;
}

/* The number of a stream's rows other than entries, for subcommands that can visit them all. */
static uint64_t
pending_rows(struct keyspace *keys, const struct kv_arg *argv, uint32_t argc,
             struct kv_key_range range)
{
    bool is_full = argc > 3 && kv_exec_is(argv[3], "full");
    bool lists = range.first == 1 && argc > 3;
    bool counts_producers = range.first == 2 && !is_full && kv_exec_is(argv[1], "stream");
    struct kv_stream stream;
    if (range.first == range.end ||
        !(is_full || lists || counts_producers || kv_exec_is(argv[1], "destroy") ||
          kv_exec_is(argv[1], "delconsumer")) ||
        !kv_stream_open(&stream, keys, argv[range.first]))
        return 0;
    uint64_t count = stream.object.count - (is_full ? 0 : stream.length);
    if (counts_producers)
        count = kv_stream_producers(&stream, STREAM_ID_MIN).count;
    kv_stream_close(&stream, NULL);
    if (kv_exec_is(argv[0], "xcfgset"))
        return count / PAGE_ELEMENTS;
    return lists && argc > 5 && !kv_exec_is(argv[3], "idle") ? smaller(count, magnitude(argv[5]))
                                                             : count;
}

/* The number of elements that SORT visits. A BY pattern without "*" turns sorting off, so that
 * LIMIT bounds the work. That does not hold with STORE, which sorts a set in any case. */
static uint64_t
sorted_elements(const struct kv_arg *argv, uint32_t argc, struct kv_key_range range, uint64_t size)
{
    for (uint32_t i = 3; i < argc && kv_key_count(range) == 1; i++)
        if (kv_exec_is(argv[i - 1], "by") && argv[i].count &&
            !memchr(argv[i].data, '*', argv[i].count))
            return smaller(size, bound_of(argv, argc, size));
    return size;
}

/* The cost of the padding that SETBIT or SETRANGE writes. */
static uint64_t
padding_steps(struct keyspace *keys, const struct kv_command *command, const struct kv_arg *argv)
{
    uint64_t end = magnitude(argv[2]) / (command->growth == KV_GROWS_TO_BIT ? 8 : 1);
    uint64_t steps = smaller(end, KV_VALUE_BYTES_MAX) / STRING_STEP_BYTES;
    return steps < COMMAND_US_MIN / WRITE_US ? 0 : steps - smaller(steps, size_of(keys, argv[1]));
}

static uint64_t
elements_of(struct keyspace *keys, const struct kv_command *command, enum kv_reach reach,
            const struct kv_arg *argv, uint32_t argc)
{
    struct kv_key_range range = kv_command_keys(command, argv, argc);
    uint64_t size = 0;
    switch (reach) {
    case KV_REACH_WHOLE:
        return whole_elements(keys, command, argv, range);
    case KV_REACH_EDIT:
    case KV_REACH_OFFSET:
        size = reach == KV_REACH_OFFSET ? padding_steps(keys, command, argv) : 0;
        return size + (keys->table->ops->disk ? length_of(keys, argv[1]) / STRING_STEP_BYTES : 0);
    case KV_REACH_STRING:
        return length_of(keys, argv[1]) / STRING_STEP_BYTES;
    case KV_REACH_OUTSIDE:
        size = size_of(keys, argv[1]);
        return (size - between_ranks(argv, size)) / PAGE_ELEMENTS;
    case KV_REACH_RANKS:
    case KV_REACH_RANGE:
        if (command->kind == KV_READ && (reach == KV_REACH_RANGE || is_by_value(argv, argc)) &&
            bound_of(argv, argc, UINT64_MAX) < COMMAND_US_MIN / READ_US)
            return 0;
        size = size_of(keys, argv[1]);
        if (reach == KV_REACH_RANKS && !is_by_value(argv, argc))
            return between_ranks(argv, rank_count(keys, argv[1], size));
        return smaller(between_scores(keys, argv, size), bound_of(argv, argc, UINT64_MAX));
    case KV_REACH_NUMBER:
    case KV_REACH_DRAWS:
        size = argc > 2 ? magnitude(argv[2]) : 0;
        if (size < COMMAND_US_MIN / WRITE_US)
            return 0;
        return smaller(size, reach == KV_REACH_DRAWS && argv[2].data[0] == '-'
                                 ? DRAWS_MAX
                                 : size_of(keys, argv[1]));
    case KV_REACH_COUNTED:
        size = bound_of(argv, argc, 0);
        return size < COMMAND_US_MIN / WRITE_US ? 0 : smaller(size, size_of_all(keys, argv, range));
    case KV_REACH_CURSOR:
        size = range.first < range.end ? size_of(keys, argv[1]) : keys->dbs[keys->db].key_count;
        return smaller(size, bound_of(argv, argc, 10)) * pattern_factor(argv, argc);
    case KV_REACH_KEYSPACE:
        return keys->dbs[keys->db].key_count * pattern_factor(argv, argc);
    case KV_REACH_EXPIRED:
        return kv_keyspace_expired_bound(keys, true);
    /* Keys are in hash order, so expect the number of expired keys per live key. */
    case KV_REACH_ANY_KEY:
        size = kv_keyspace_expired_bound(keys, false);
        return size / (keys->dbs[keys->db].key_count - size + 1);
    case KV_REACH_PRODUCT:
        return smaller(length_of(keys, argv[1]) * length_of(keys, argv[2]), KV_LCS_CELLS_MAX) /
               LCS_CELLS_PER_US;
    case KV_REACH_SKETCHES:
        return (uint64_t)argc * SKETCH_ELEMENTS;
    case KV_REACH_UNREAD:
        return unread_entries(keys, argv, argc, range);
    case KV_REACH_TRIMMED:
        return trimmed_entries(keys, argv, argc);
    case KV_REACH_SORTED:
        return sorted_elements(argv, argc, range, size_of_all(keys, argv, range));
    case KV_REACH_PENDING:
        return pending_rows(keys, argv, argc, range);
    case KV_REACH_FEW:
        break;
    }
    return 0;
}

/* The estimated time of the batch inside KV_INTERNAL_WEIGH. Nested internal commands are not
 * examined. */
static uint64_t
weighed_us(struct keyspace *keys, struct kv_arg batch)
{
    struct kv_batch_reader reader;
    struct kv_arg *argv = NULL;
    size_t capacity = 0;
    uint32_t argc;
    uint64_t us = 0;
    int rc = kv_batch_open(&reader, bytes_borrow(batch.data, batch.count));
    while (rc == 0 && (rc = kv_batch_next(&reader, &argv, &capacity, &argc)) == 0) {
        keys->db = reader.context.db;
        us += argv[0].count > 1 ? kv_command_expected_us(keys, argv, argc) : 0;
    }
    mem_free(argv);
    return us;
}

uint64_t
kv_command_expected_us(struct keyspace *keys, const struct kv_arg *argv, uint32_t argc)
{
    /* Skip the lookup for three-letter commands such as GET and SET, except for LCS. */
    if (argv[0].count == 3 && (argv[0].data[0] | 0x20) != 'l' && argc < MANY_ARGUMENTS)
        return 0;
    const struct kv_command *command = kv_data_command_find(argv[0]);
    if (!command || !kv_command_arity_ok(command, argc))
        return 0;
    if (command->special == KV_SPECIAL_EFFECTS)
        return argv[1].count == KV_EFFECTS_HEAD_BYTES
                   ? wire_load(argv[1].data + 4, 4) / COMMAND_US_MIN * COMMAND_US_MIN
                   : 0;
    if (command->special == KV_SPECIAL_INSTALL)
        return argc > 5 ? argv[5].count / INSTALLED_BYTES_PER_US / COMMAND_US_MIN * COMMAND_US_MIN
                        : 0;
    if (command->special == KV_SPECIAL_WEIGH)
        return weighed_us(keys, argv[1]);
    if (command->special == KV_SPECIAL_RESTORE)
        return argv[3].count / COMMAND_US_MIN * COMMAND_US_MIN; /* a microsecond for each byte */
    uint64_t count = argc < MANY_ARGUMENTS ? 0 : argc;
    bool visits_few = command->reach == KV_REACH_FEW ||
                      (command->reach == KV_REACH_NUMBER && argc == 2) ||
                      (command->reach == KV_REACH_EDIT && !keys->table->ops->disk);
    if (!visits_few)
        count += elements_of(keys, command, command->reach, argv, argc);
    uint64_t us = count * (command->kind == KV_WRITE ? WRITE_US : READ_US);
    return us < COMMAND_US_MIN ? 0 : us;
}

/* ---- batches that are timed ---- */

static bool
takes_few(const struct kv_command *command, const struct kv_arg *argv, uint32_t argc)
{
    uint64_t count =
        kv_take_count(command, argv, argc) * kv_key_count(kv_command_keys(command, argv, argc));
    return count > 0 && count < COMMAND_US_MIN / WRITE_US;
}

/* Whether a batch can make the command visit the same elements again and again. The other
 * commands remove what they visit, or are stopped by the size limit of the replies. */
static bool
can_repeat_work(const struct kv_command *command, const struct kv_arg *argv, uint32_t argc)
{
    switch (command->reach) {
    case KV_REACH_WHOLE:
    case KV_REACH_STRING:
    case KV_REACH_CURSOR:
    case KV_REACH_KEYSPACE:
    case KV_REACH_PRODUCT:
    case KV_REACH_SKETCHES:
    case KV_REACH_SORTED:
    case KV_REACH_PENDING:
        return true;
    case KV_REACH_UNREAD:
        return !takes_few(command, argv, argc);
    case KV_REACH_COUNTED:
        return command->growth == KV_GROWS_UNKNOWN;
    default:
        return false;
    }
}

/* The padding that SETRANGE, SETBIT or BITFIELD writes if the batch has just deleted its key. */
static uint64_t
filled_steps(const struct kv_command *command, const struct kv_arg *argv, uint32_t argc,
             const struct kv_limits *limits)
{
    uint64_t bytes = 0;
    if (command->reach == KV_REACH_OFFSET)
        bytes = magnitude(argv[2]) / (command->growth == KV_GROWS_TO_BIT ? 8 : 1);
    for (uint32_t i = 4; i < argc && command->special == KV_SPECIAL_BITFIELD; i++) {
        bool is_index = argv[i].count > 0 && argv[i].data[0] == '#';
        uint64_t offset =
            magnitude((struct kv_arg){argv[i].data + is_index, argv[i].count - is_index});
        if (kv_exec_is(argv[i - 2], "set") || kv_exec_is(argv[i - 2], "incrby"))
            bytes += smaller(offset, UINT32_MAX) * (is_index ? 64 : 1) / 8;
    }
    return smaller(bytes, limits->value_bytes_max) / STRING_STEP_BYTES;
}

bool
kv_command_may_take_long(const struct kv_command *command, const struct kv_arg *argv, uint32_t argc)
{
    return command->reach == KV_REACH_OFFSET || command->special == KV_SPECIAL_BITFIELD ||
           can_repeat_work(command, argv, argc);
}

/* An estimate of a batch's work, measured in elements. */
struct batch_work {
    uint32_t costly_count; /* the number of commands that can repeat work */
    uint32_t move_count;   /* the costly commands that only move a value to another key */
    /* The elements visited, if no command sees an earlier command's writes. */
    uint64_t visited;
    uint64_t made; /* an upper bound of the elements that the writes add to any key */
};

static void
add_work(struct batch_work *work, struct keyspace *keys, const struct kv_command *command,
         const struct kv_arg *argv, uint32_t argc)
{
    uint64_t visited = 0;
    if (command->reach == KV_REACH_PRODUCT)
        visited = KV_LCS_CELLS_MAX / LCS_CELLS_PER_US;
    else if (command->reach == KV_REACH_STRING) /* RENAME also moves a collection */
        visited = size_of(keys, argv[1]);
    else if (can_repeat_work(command, argv, argc))
        visited = elements_of(keys, command, command->reach, argv, argc);
    if (command->reach != KV_REACH_STRING)
        work->visited += visited;
    if (command->kind != KV_WRITE)
        return;
    if (command->script || command->special == KV_SPECIAL_SWAPDB ||
        command->special == KV_SPECIAL_RESTORE)
        work->made += UNTIMED_ELEMENTS_MAX;
    else if (command->growth == KV_GROWS_UNKNOWN || command->reach == KV_REACH_STRING)
        work->made += visited;
    work->made += argc + argv[argc - 1].count / STRING_STEP_BYTES;
}

/* If @keys is NULL, this looks nothing up, and only counts the costly commands and the padding.
 * It stops once the batch is known to visit too many elements. */
static struct batch_work
survey_work(struct keyspace *keys, struct kv_batch_reader reader)
{
    struct batch_work work = {0};
    struct kv_arg *argv = NULL;
    size_t capacity = 0;
    uint32_t argc;
    while (work.visited <= UNTIMED_ELEMENTS_MAX &&
           (keys ? kv_batch_next : kv_batch_next_costly)(&reader, &argv, &capacity, &argc) == 0) {
        const struct kv_command *command = kv_data_command_find(argv[0]);
        if (!command || (!keys && command->reach == KV_REACH_FEW) ||
            !kv_command_arity_ok(command, argc))
            continue;
        uint64_t filled = filled_steps(command, argv, argc, &reader.limits);
        work.costly_count += can_repeat_work(command, argv, argc);
        work.move_count += command->renames;
        work.visited += filled;
        work.made += filled;
        if (!keys)
            continue;
        keys->db = reader.context.db;
        add_work(&work, keys, command, argv, argc);
    }
    mem_free(argv);
    return work;
}

bool
kv_batch_may_take_long(struct keyspace *keys, struct bytes batch)
{
    struct kv_batch_reader reader;
    if (kv_batch_open(&reader, batch) < 0 || reader.left <= UNTIMED_COMMANDS_MAX)
        return false;
    struct batch_work work = survey_work(NULL, reader);
    if (work.visited > UNTIMED_ELEMENTS_MAX)
        return true;
    if (work.costly_count <= UNTIMED_COMMANDS_MAX)
        return false;
    if (!keys)
        return true;
    /* Skip the trial run if nearly all costly commands are RENAME or MOVE on a table in memory.
     * That table moves a string at no cost, whereas a trial run would copy it. */
    if (work.costly_count - work.move_count <= UNTIMED_COMMANDS_MAX && !keys->table->ops->disk &&
        !keys->table->ops->preserve && !kv_trial_is_needed(keys, batch))
        return false;
    uint8_t selected = keys->db;
    work = survey_work(keys, reader);
    keys->db = selected;
    return work.visited + work.costly_count * smaller(work.made, UNTIMED_ELEMENTS_MAX) >
           UNTIMED_ELEMENTS_MAX;
}

/* ---- machines ---- */

/* Returns whether the command must run on the machine itself, in the driver's fiber. Scripts and
 * most internal commands do, because they use state that a copy of the keyspace lacks. */
static bool
needs_the_driver(struct kv_arg name)
{
    struct kv_arg head = {name.data, name.count < 4 ? name.count : 4};
    return kv_exec_is(head, "eval") || kv_exec_is(head, "fcal") ||
           (name.count == 1 && name.data[0] != KV_INTERNAL_GUARD &&
            name.data[0] != KV_INTERNAL_FETCH && name.data[0] != KV_INTERNAL_SINCE);
}

static uint64_t
batch_us(struct machine *machine, struct bytes batch, bool for_snapshot)
{
    struct kv_batch_reader reader;
    uint64_t us = 0;
    uint32_t argc;
    if (kv_batch_is_one_cheap(batch) || kv_batch_open(&reader, batch) < 0)
        return 0;
    if (reader.left > MANY_ARGUMENTS) /* only a transaction has so many commands */
        us = (uint64_t)reader.left * WRITE_US;
    while (kv_batch_next_costly(&reader, &machine->argv, &machine->argv_capacity, &argc) == 0) {
        if (for_snapshot && needs_the_driver(machine->argv[0])) {
            us = 0;
            break;
        }
        machine->keys.db = reader.context.db;
        us += kv_command_expected_us(&machine->keys, machine->argv, argc);
        /* RANDOMKEY may visit every key, because the user's rules may hide nearly all of them. */
        if (reader.context.rules.count > 0 && kv_exec_is(machine->argv[0], "randomkey"))
            us += machine->keys.dbs[machine->keys.db].key_count / LONG_READ_US * LONG_READ_US;
    }
    machine->keys.db = 0;
    return machine->keys.table->ops->disk ? us * ON_DISK_FACTOR : us;
}

uint64_t
kv_machine_expected_ms(void *opaque, const struct bytes *batches, size_t count)
{
    struct machine *machine = kv_machine_of(opaque);
    bool are_quick = batches == machine->quick_batches;
    uint64_t us = 0;
    machine->quick_batches = NULL;
    if (are_quick && !audit_is_on())
        return 0;
    for (size_t i = 0; i < count; i++)
        us += batch_us(machine, batches[i], false);
    skein_assert(!are_quick || us == 0); /* the simulator checks the shortcut */
    return (us + 999) / 1000;
}

/* Whether @batch consists only of plain reads from a client. */
static __attribute__((cold)) bool
has_only_reads(struct machine *machine, struct bytes batch)
{
    struct kv_batch_reader reader;
    uint32_t argc;
    bool is_so = kv_batch_open(&reader, batch) == 0 && reader.left > 0;
    while (is_so && kv_batch_next(&reader, &machine->argv, &machine->argv_capacity, &argc) == 0) {
        const struct kv_command *command = kv_data_command_find(machine->argv[0]);
        is_so = command && command->kind == KV_READ && !needs_the_driver(machine->argv[0]) &&
                (!command->internal || machine->argv[0].data[0] == KV_INTERNAL_SINCE);
    }
    return is_so;
}

static bool
has_driver_command(struct machine *machine, struct bytes batch)
{
    struct kv_batch_reader reader;
    uint32_t argc;
    bool is_so = kv_batch_open(&reader, batch) < 0;
    while (!is_so && kv_batch_next(&reader, &machine->argv, &machine->argv_capacity, &argc) == 0)
        is_so = needs_the_driver(machine->argv[0]);
    return is_so;
}

/* On a table whose data is not all in memory, any batch with a nonzero estimate counts as long,
 * because even a few hundred elements can mean as many disk reads. */
static bool
is_long_when_cold(struct machine *machine, struct bytes batch)
{
    return batch_us(machine, batch, true) > 0;
}

bool
kv_machine_warm_read(void *opaque, struct bytes batch, uint64_t now_ms)
{
    struct machine *machine = kv_machine_of(opaque);
    if (!table_is_cold(machine->keys.table))
        return false;
    kv_warm_named_keys(machine, &batch, 1);
    kv_dry_run_aside(machine, batch, now_ms);
    return !machine->keys.loading && !kv_ask_or_assume(machine, is_long_when_cold, batch);
}

bool
kv_machine_is_long_read(void *opaque, struct bytes batch)
{
    if (buggify("long_read.is_short") && has_only_reads(kv_machine_of(opaque), batch))
        return true;
    struct machine *machine = kv_machine_of(opaque);
    if (!table_is_cold(machine->keys.table))
        return batch_us(machine, batch, true) >= LONG_READ_US;
    return kv_ask_or_assume(machine, is_long_when_cold, batch) &&
           !has_driver_command(machine, batch);
}

int
kv_machine_query_snapshot(void *opaque, struct bytes batch, uint64_t now_ms,
                          struct wire_writer *reply)
{
    struct machine *machine = kv_machine_of(opaque);
    struct machine *copy = mem_alloc(sizeof *copy);
    *copy = *machine;
    copy->keys.table = table_view_open(machine->keys.table);
    copy->keys.scratch = mem_alloc(TABLE_KEY_BYTES_MAX);
    copy->keys.usage = NULL;
    copy->keys.may_yield = true;
    machine->keys.drawn += UINT32_MAX; /* skip the random numbers that the copy may use */
    copy->scripting = NULL;
    copy->argv = NULL;
    copy->argv_capacity = 0;
    kv_machine_query(copy, &(struct replica_command){.data = batch, .now_ms = now_ms}, reply);
    int rc = copy->keys.failure;
    kv_keyspace_learn(&machine->keys, &copy->keys, false);
    copy->keys.table->ops->close(copy->keys.table);
    mem_free(copy->keys.scratch);
    mem_free(copy->argv);
    mem_free(copy);
    return rc;
}
