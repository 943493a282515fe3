/* SPDX-License-Identifier: Apache-2.0 */
/* The results that commands had in releases 0.2.0 to 0.4.0, where those have changed since. */
#include "kv/compat/machine/revisions.h"

#include "kv/command/command.h"
#include "kv/compat/commands.h"
#include "kv/machine/types/collection.h"
#include "kv/machine/exec/steps.h"
#include "kv/machine/keyspace/scan_cursor.h"

void
kv_compat_exec_masked(struct kv_exec *exec, const struct kv_arg *argv, uint32_t argc, uint32_t at,
                      const char *word)
{
    skein_assert(at > 0 && at < argc);
    struct kv_arg *masked = mem_alloc(argc * sizeof(*masked));
    memcpy(masked, argv, argc * sizeof(*masked));
    masked[at] = (struct kv_arg){(const uint8_t *)word, strlen(word)};
    exec->command->exec(exec, masked, argc);
    mem_free(masked);
}

/* ---- 0.2.0 ---- */

unsigned
kv_compat_scan_bits(uint8_t edition)
{
    return edition >= KV_EDITION_FIELDS ? SCAN_DROPPED_BITS : 0;
}

/* 0.2.0 wants an end after the start, but only if there is a string to count. */
static bool
bitcount_needs_end(struct kv_exec *exec, const struct kv_arg *argv, uint32_t argc)
{
    if (argc != 3)
        return false;
    const struct kv_arg too_many[] = {argv[0], argv[1], argv[2], argv[2], argv[2], argv[2]};
    kv_compat_exec(exec, too_many, BASE_COUNT_OF(too_many));
    return true;
}

/* 0.2.0 refuses a decimal sum of more than 21 digits, and reports the first wrong operand. */
static bool
add_in_fixed_point(struct kv_exec *exec, const struct kv_arg *old, struct kv_arg by,
                   const char *invalid, uint8_t text[KV_DECIMAL_BYTES_MAX], struct kv_arg *out_sum)
{
    enum kv_sum sum = KV_SUM_TOO_LARGE;
    if (!old || !kv_decimal_is_large(*old))
        sum = kv_exec_add_exact(exec, old, by, invalid, text, out_sum);
    if (sum == KV_SUM_TOO_LARGE)
        kv_exec_error(exec, "ERR value has more than 21 digits before the point");
    return sum == KV_SUM_EXACT;
}

static bool
incrbyfloat_in_fixed_point(struct kv_exec *exec, const struct kv_arg *argv, uint32_t argc)
{
    kv_exec_incrbyfloat(exec, argv, add_in_fixed_point);
    return true;
}

static bool
hincrbyfloat_in_fixed_point(struct kv_exec *exec, const struct kv_arg *argv, uint32_t argc)
{
    kv_exec_hincrbyfloat(exec, argv, add_in_fixed_point);
    return true;
}

/* 0.2.0 finds a range by name only among the elements with the lowest score. */
static bool
zrange_in_lowest_score(struct kv_exec *exec, const struct kv_arg *argv, uint32_t argc)
{
    kv_exec_get_range(exec, argv, argc, KV_BY_UNSET, false, kv_zset_rank);
    return true;
}

static bool
zrangebylex_in_lowest_score(struct kv_exec *exec, const struct kv_arg *argv, uint32_t argc)
{
    kv_exec_get_range(exec, argv, argc, KV_BY_NAME, false, kv_zset_rank);
    return true;
}

static bool
zrevrangebylex_in_lowest_score(struct kv_exec *exec, const struct kv_arg *argv, uint32_t argc)
{
    kv_exec_get_range(exec, argv, argc, KV_BY_NAME, true, kv_zset_rank);
    return true;
}

static bool
zlexcount_in_lowest_score(struct kv_exec *exec, const struct kv_arg *argv, uint32_t argc)
{
    kv_exec_count_range(exec, argv, KV_BY_NAME, kv_zset_rank);
    return true;
}

/* 0.2.0 refuses a payload of a later version with the same error as an empty one. */
static bool
restore_early_payload(struct kv_exec *exec, const struct kv_arg *argv, uint32_t argc)
{
    if (kv_compat_payload_is_recent(argv[3]))
        kv_compat_exec_masked(exec, argv, argc, 3, "");
    else
        kv_exec_restore(exec, argv, argc, kv_compat_read_value);
    return true;
}

static bool
function_restores_early_payload(struct kv_exec *exec, const struct kv_arg *argv, uint32_t argc)
{
    if (argc < 3 || !kv_exec_is(argv[1], "restore") || !kv_compat_payload_is_recent(argv[2]))
        return false;
    kv_compat_exec_masked(exec, argv, argc, 2, "");
    return true;
}

/* ---- 0.3.0 ---- */

/* 0.3.0 ignores the range of BITCOUNT for a missing key, and the unit of a reversed range. The
 * frozen interpreter pays for the string even if the range is wrong. */
static bool
bitcount_finds_key_first(struct kv_exec *exec, const struct kv_arg *argv, uint32_t argc)
{
    struct keyspace_entry entry;
    int64_t start, end;
    if (argc == 2)
        return false;
    if (!kv_exec_get_string(exec, argv[1], &entry))
        return true;
    bool is_reversed = argc == 5 && kv_exec_parse_integer(argv[2], &start) &&
                       kv_exec_parse_integer(argv[3], &end) && start < 0 && start > end;
    uint64_t worked_bytes = exec->keys->worked_bytes + entry.value_bytes;
    exec->keys->reading = false; /* the lookup has been counted */
    if (entry.type == KV_NONE || is_reversed)
        kv_exec_integer(exec, 0);
    else
        kv_exec_cmd_bitcount(exec, argv, argc);
    exec->keys->worked_bytes = worked_bytes;
    kv_keyspace_entry_deinit(&entry);
    return true;
}

/* 0.3.0 ignores the range of BITPOS unless the key holds a string. */
static bool
bitpos_finds_key_first(struct kv_exec *exec, const struct kv_arg *argv, uint32_t argc)
{
    struct keyspace_entry entry = {0};
    bool has_string = kv_keyspace_get(exec->keys, argv[1], &entry) && entry.type == KV_STRING;
    kv_keyspace_entry_deinit(&entry);
    exec->keys->reading = false; /* the lookup has been counted */
    kv_exec_cmd_bitpos(exec, argv, has_string ? argc : 3);
    return true;
}

/* 0.3.0 gives a string a new version even if SETBIT or BITFIELD changes no bit. */
static bool
setbit_always_writes(struct kv_exec *exec, const struct kv_arg *argv, uint32_t argc)
{
    struct keyspace_entry old;
    int64_t offset, value;
    if (!kv_exec_parse_integer(argv[2], &offset) || offset < 0 || offset > KV_BIT_OFFSET_MAX ||
        !kv_exec_parse_integer(argv[3], &value) || (value != 0 && value != 1))
        return false;
    if (!kv_exec_get_string(exec, argv[1], &old))
        return true;
    if (kv_exec_sizes_ok(exec, argv[1], (uint64_t)(offset >> 3) + 1)) {
        unsigned before = kv_bit_at(&old, offset);
        kv_bit_put(exec, argv[1], &old, offset, value != 0);
        kv_exec_integer(exec, before);
    }
    kv_keyspace_entry_deinit(&old);
    return true;
}

static bool
bitfield_always_writes(struct kv_exec *exec, const struct kv_arg *argv, uint32_t argc)
{
    kv_exec_bitfield(exec, argv, argc, KV_WRITES_ALWAYS);
    return true;
}

/* 0.3.0 reads a whole collection for SORT BY nosort, and so refuses one above 1 GiB. */
static bool
sort_reads_all(struct kv_exec *exec, const struct kv_arg *argv, uint32_t argc)
{
    kv_exec_sort(exec, argv, argc, KV_READS_ALL);
    return true;
}

/* ---- 0.4.0 ---- */

static bool
restore_plain_stream(struct kv_exec *exec, const struct kv_arg *argv, uint32_t argc)
{
    kv_exec_restore(exec, argv, argc, kv_compat_read_plain_stream);
    return true;
}

/* 0.4.0 lets a group have read more entries than were ever added. */
static bool
xgroup_takes_any_count(struct kv_exec *exec, const struct kv_arg *argv, uint32_t argc)
{
    if (argc < 5 || (!kv_exec_is(argv[1], "create") && !kv_exec_is(argv[1], "setid")))
        return false;
    kv_exec_place_group(exec, argv, argc, KV_ENTRIES_READ_AS_GIVEN);
    return true;
}

/* The oldest comes first. */
static const struct {
    kv_compat_exec_fn *exec;
    uint8_t edition; /* that changed it */
    /* Returns false if the change does not concern this call, which it has then not executed. */
    bool (*exec_earlier)(struct kv_exec *exec, const struct kv_arg *argv, uint32_t argc);
} revisions[] = {
    {kv_exec_cmd_bitcount, KV_EDITION_FIELDS, bitcount_needs_end},
    {kv_exec_cmd_incrbyfloat, KV_EDITION_FIELDS, incrbyfloat_in_fixed_point},
    {kv_exec_cmd_hincrbyfloat, KV_EDITION_FIELDS, hincrbyfloat_in_fixed_point},
    {kv_exec_cmd_zrange, KV_EDITION_FIELDS, zrange_in_lowest_score},
    {kv_exec_cmd_zrangebylex, KV_EDITION_FIELDS, zrangebylex_in_lowest_score},
    {kv_exec_cmd_zrevrangebylex, KV_EDITION_FIELDS, zrevrangebylex_in_lowest_score},
    {kv_exec_cmd_zlexcount, KV_EDITION_FIELDS, zlexcount_in_lowest_score},
    {kv_exec_cmd_restore, KV_EDITION_FIELDS, restore_early_payload},
    {kv_exec_cmd_function, KV_EDITION_FIELDS, function_restores_early_payload},
    {kv_exec_cmd_bitcount, KV_EDITION_REDIS_8, bitcount_finds_key_first},
    {kv_exec_cmd_bitpos, KV_EDITION_REDIS_8, bitpos_finds_key_first},
    {kv_exec_cmd_setbit, KV_EDITION_REDIS_8, setbit_always_writes},
    {kv_exec_cmd_bitfield, KV_EDITION_REDIS_8, bitfield_always_writes},
    {kv_exec_cmd_sort, KV_EDITION_REDIS_8, sort_reads_all},
    {kv_exec_cmd_restore, KV_EDITION_RETRIES, restore_plain_stream},
    {kv_exec_cmd_xgroup, KV_EDITION_RETRIES, xgroup_takes_any_count},
};

void
kv_compat_exec_revised(struct kv_exec *exec, const struct kv_arg *argv, uint32_t argc)
{
    for (size_t i = 0; i < BASE_COUNT_OF(revisions); i++)
        if (revisions[i].exec == exec->command->exec && exec->edition < revisions[i].edition &&
            revisions[i].exec_earlier(exec, argv, argc))
            return;
    exec->command->exec(exec, argv, argc);
}
