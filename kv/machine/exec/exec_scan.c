/* SPDX-License-Identifier: Apache-2.0 */
/* Walks over the keyspace. Why SCAN's cursor is a hash: kv/machine/keyspace/keyspace.h. */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "kv/command/reply.h"
#include "kv/compat/commands.h"
#include "kv/machine/exec.h"
#include "kv/machine/keyspace/names.h"
#include "kv/machine/keyspace/scan_cursor.h"
#include "kv/command/glob.h"

/* Around a key in a reply, and what the heads of the arrays need. */
#define BULK_FRAME_BYTES 32
#define HEAD_BYTES 96
#define SCAN_COUNT 10
/* A query costs a round trip between nodes. Without COUNT it therefore takes up to this many steps
 * of SCAN_COUNT, while its reply is short. */
#define QUERY_STEPS_MAX 10
#define SHORT_REPLY_BYTES ((size_t)8 << 10)
/* Longer patterns are refused: the bound on the work one key costs. */
#define PATTERN_BYTES_MAX 4096

static bool
pattern_ok(struct kv_exec *exec, struct kv_arg pattern)
{
    if (pattern.count <= PATTERN_BYTES_MAX)
        return true;
    if (exec->out)
        kv_reply_errorf(exec->out, "ERR pattern is larger than %d bytes", PATTERN_BYTES_MAX);
    return false;
}

static bool
is_all(struct kv_arg pattern)
{
    return pattern.count == 1 && pattern.data[0] == '*';
}

static bool
matches(struct kv_exec *exec, struct kv_arg pattern, struct kv_arg key)
{
    kv_keyspace_pause(exec->keys, pattern.count * key.count);
    return kv_glob_match(pattern.data, pattern.count, key.data, key.count);
}

/* Without special bytes a pattern matches only itself. */
static bool
is_literal(struct kv_arg pattern)
{
    for (size_t i = 0; i < pattern.count; i++) {
        if (strchr("*?[\\", pattern.data[i]) && pattern.data[i])
            return false;
    }
    return true;
}

/* What a walk has found: bulk strings, ready to be put behind an array's head. */
struct found {
    struct wire_writer keys;
    size_t bytes_max;
    uint64_t count;
};

static bool
found_add(struct found *found, struct kv_arg key)
{
    if (found->keys.count + key.count + BULK_FRAME_BYTES > found->bytes_max)
        return false;
    kv_reply_bulk(&found->keys, key.data, key.count);
    found->count++;
    return true;
}

static struct found
found_begin(const struct kv_exec *exec)
{
    size_t room = kv_exec_room(exec);
    return (struct found){.bytes_max = room > HEAD_BYTES ? room - HEAD_BYTES : 0};
}

static void
found_reply(struct kv_exec *exec, struct found *found)
{
    if (exec->out && !exec->too_large) {
        kv_reply_array(exec->out, found->count);
        wire_put_raw(exec->out, found->keys.data, found->keys.count);
    }
    wire_writer_deinit(&found->keys);
}

void
kv_exec_cmd_keys(struct kv_exec *exec, const struct kv_arg *argv, uint32_t argc)
{
    struct keyspace_cursor cursor;
    struct keyspace_item item;
    struct kv_arg pattern = argv[1];
    struct found found = found_begin(exec);
    if (!pattern_ok(exec, pattern))
        return;
    if (is_literal(pattern)) {
        if (kv_exec_may_list(exec, pattern) && kv_keyspace_has(exec->keys, pattern))
            exec->too_large = !found_add(&found, pattern);
        found_reply(exec, &found);
        return;
    }
    bool all = is_all(pattern);
    kv_keyspace_cursor_open(exec->keys, &cursor, 0);
    kv_keyspace_cursor_names_only(&cursor);
    while (!exec->too_large && kv_keyspace_cursor_next(&cursor, &item)) {
        if ((all || matches(exec, pattern, item.key)) && kv_exec_may_list(exec, item.key))
            exec->too_large = !found_add(&found, item.key);
    }
    kv_keyspace_cursor_close(&cursor);
    found_reply(exec, &found);
}

struct scan {
    uint64_t cursor;
    int64_t count;
    struct kv_arg pattern;     /* data NULL: every key */
    const struct kv_arg *type; /* NULL: any */
    const char *bare_option;   /* that leaves out values or scores; NULL: there is none */
    bool is_bare, has_count;
};

static bool
parse_cursor(struct kv_exec *exec, struct kv_arg arg, uint64_t *out_cursor)
{
    uint64_t value = 0;
    bool valid = arg.count > 0;
    for (size_t i = 0; i < arg.count && valid; i++) {
        uint8_t digit = (uint8_t)(arg.data[i] - '0');
        valid = digit <= 9 && value <= (UINT64_MAX - digit) / 10;
        value = value * 10 + digit;
    }
    if (valid)
        *out_cursor = kv_scan_hash_of(kv_compat_scan_bits(exec->edition), value);
    else
        kv_exec_error(exec, "ERR invalid cursor");
    return valid;
}

/* The options, from argument @first on. */
static bool
parse_scan(struct kv_exec *exec, const struct kv_arg *argv, uint32_t argc, uint32_t first,
           struct scan *scan)
{
    for (uint32_t i = first; i < argc; i += 2) {
        bool has_value = i + 1 < argc;
        if (has_value && kv_exec_is(argv[i], "count")) {
            scan->has_count = true;
            if (!kv_exec_integer_arg(exec, argv[i + 1], &scan->count))
                return false;
            if (scan->count < 1) {
                kv_exec_syntax_error(exec);
                return false;
            }
        } else if (has_value && kv_exec_is(argv[i], "match")) {
            scan->pattern = argv[i + 1];
            if (!pattern_ok(exec, scan->pattern))
                return false;
        } else if (scan->bare_option && kv_exec_is(argv[i], scan->bare_option)) {
            scan->is_bare = true;
            i--; /* it has no value */
        } else if (has_value && first == 2 && kv_exec_is(argv[i], "type")) {
            scan->type = &argv[i + 1];
        } else {
            kv_exec_syntax_error(exec);
            return false;
        }
    }
    return true;
}

/*
 * Look at scan->count keys, and at the rest of those with the last one's hash. Returns the next
 * cursor, 0 at the end. When the reply is full before that, the keys of the last hash are left for
 * the next step.
 */
static uint64_t
scan_step(struct kv_exec *exec, const struct scan *scan, struct found *found)
{
    unsigned dropped_bits = kv_compat_scan_bits(exec->edition);
    struct keyspace_cursor cursor;
    struct keyspace_item item;
    uint64_t hash = 0, next = 0;
    size_t group_bytes = 0;
    uint64_t group_count = 0;
    int64_t seen = 0;
    bool all = !scan->pattern.data || is_all(scan->pattern);
    kv_keyspace_cursor_open(exec->keys, &cursor, scan->cursor);
    if (!scan->type)
        kv_keyspace_cursor_names_only(&cursor);
    /* A session may keep the reply of a batch in the log, so all releases must agree on that. */
    cursor.is_bounded = exec->keys->query_ms != 0 || exec->edition >= KV_EDITION_BOUNDED;
    while (kv_keyspace_cursor_next(&cursor, &item)) {
        if (seen == 0 || (item.hash ^ hash) >> dropped_bits) {
            if (seen >= scan->count) {
                next = item.hash;
                break;
            }
            hash = item.hash;
            group_bytes = found->keys.count;
            group_count = found->count;
        }
        seen++;
        bool wanted = item.type != KV_NONE &&
                      (!scan->type || kv_exec_is(*scan->type, kv_type_name(item.type))) &&
                      (all || matches(exec, scan->pattern, item.key)) &&
                      kv_exec_may_list(exec, item.key);
        if (!wanted || found_add(found, item.key))
            continue;
        exec->too_large = group_count == 0;
        found->keys.count = group_bytes;
        found->count = group_count;
        next = hash;
        break;
    }
    kv_keyspace_cursor_close(&cursor);
    return next;
}

static void
reply_step(struct kv_exec *exec, uint64_t next, struct found *found)
{
    char text[24];
    int count = snprintf(text, sizeof(text), "%" PRIu64,
                         kv_scan_cursor_of(kv_compat_scan_bits(exec->edition), next));
    if (!exec->too_large) {
        kv_exec_array(exec, 2);
        kv_exec_bulk(exec, text, (size_t)count);
    }
    found_reply(exec, found);
}

struct walk {
    struct kv_exec *exec;
    struct scan scan;
    struct found found;
    enum kv_type type;
    struct kv_object *object; /* whose elements are scanned; NULL: the keys are */
};

static void
add_element(void *owner, const struct kv_element *element)
{
    struct walk *walk = owner;
    struct kv_arg pattern = walk->scan.pattern, value = element->value;
    char text[KV_DOUBLE_BYTES_MAX];
    if (pattern.data && !is_all(pattern) && !matches(walk->exec, pattern, element->name))
        return;
    if (walk->type == KV_ZSET)
        value = (struct kv_arg){(const uint8_t *)text, kv_exec_format_double(element->score, text)};
    if (!found_add(&walk->found, element->name) ||
        (walk->type != KV_SET && !walk->scan.is_bare && !found_add(&walk->found, value)))
        walk->exec->too_large = true;
}

/* Advances the cursor, which is 0 at the end. */
static void
take_step(struct walk *walk)
{
    struct scan *scan = &walk->scan;
    if (walk->object)
        scan->cursor =
            kv_elements_scan(walk->object, scan->cursor, (uint64_t)scan->count,
                             kv_compat_scan_bits(walk->exec->edition), add_element, walk);
    else if (scan->cursor <= KEYSPACE_HASH_MAX)
        scan->cursor = scan_step(walk->exec, scan, &walk->found);
    else
        scan->cursor = 0;
}

/* A session may keep the reply of a batch in the log, so there every release takes one step.
 * So does a command within a script or a tried batch, which must reply as it would in the log. */
static bool
wants_more(const struct walk *walk)
{
    const struct keyspace *keys = walk->exec->keys;
    /* A long read has no interpreter either, but what runs on a view never reaches the log. */
    bool is_plain_query = keys->query_ms != 0 && (walk->exec->scripting || keys->may_yield);
    if (walk->scan.has_count || !is_plain_query || walk->exec->too_large)
        return false;
    size_t bytes = walk->found.keys.count;
    return walk->scan.cursor != 0 && bytes < SHORT_REPLY_BYTES &&
           bytes < walk->found.bytes_max / QUERY_STEPS_MAX;
}

static void
walk_and_reply(struct walk *walk)
{
    take_step(walk);
    for (int step = 1; step < QUERY_STEPS_MAX && wants_more(walk); step++) {
        const struct walk before = *walk;
        take_step(walk);
        if (walk->exec->too_large) { /* an optional step must not make the call fail */
            walk->exec->too_large = false;
            walk->scan.cursor = before.scan.cursor;
            walk->found.keys.count = before.found.keys.count;
            walk->found.count = before.found.count;
            break;
        }
    }
    reply_step(walk->exec, walk->scan.cursor, &walk->found);
}

KV_EXEC_COMMAND(scan)
{
    struct walk walk = {exec, {.count = SCAN_COUNT}, found_begin(exec)};
    if (parse_cursor(exec, argv[1], &walk.scan.cursor) &&
        parse_scan(exec, argv, argc, 2, &walk.scan))
        walk_and_reply(&walk);
}

static void
scan_elements(struct kv_exec *exec, const struct kv_arg *argv, uint32_t argc, enum kv_type type)
{
    struct kv_object object;
    struct walk walk = {exec, {.count = SCAN_COUNT}, found_begin(exec), type, &object};
    if (type != KV_SET)
        walk.scan.bare_option = type == KV_HASH ? "novalues" : "noscores";
    if (!parse_cursor(exec, argv[2], &walk.scan.cursor) ||
        !kv_exec_open(exec, &object, argv[1], type))
        return;
    if (object.count == 0 || parse_scan(exec, argv, argc, 3, &walk.scan))
        walk_and_reply(&walk);
    kv_object_close(&object);
}

KV_EXEC_COMMAND(hscan)
{
    scan_elements(exec, argv, argc, KV_HASH);
}

KV_EXEC_COMMAND(sscan)
{
    scan_elements(exec, argv, argc, KV_SET);
}

KV_EXEC_COMMAND(zscan)
{
    scan_elements(exec, argv, argc, KV_ZSET);
}
