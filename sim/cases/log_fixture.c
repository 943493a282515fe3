/* SPDX-License-Identifier: Apache-2.0 */
#include "sim/cases/log_fixture.h"

struct log_case log_case;

static struct raft_entry
entry_of(uint64_t index, uint64_t term)
{
    static uint8_t pattern[1 << 21];
    uint64_t hash = (index * 977 + term) * UINT64_C(0x9e3779b97f4a7c15) >> 40;
    size_t bytes = hash % 41 == 0 ? hash % 90000 : hash % 3 == 0 ? hash % 5000 : hash % 50;
    for (size_t i = pattern[1] ? sizeof pattern : 0; i < sizeof pattern; i++)
        pattern[i] = (uint8_t)(i % 251);
    return (struct raft_entry){.index = index,
                               .term = term,
                               .type = (enum raft_entry_type)(hash % RAFT_ENTRY_TYPE_END),
                               .data = bytes_borrow(pattern + hash % 251, log_case.entry_bytes
                                                                              ? log_case.entry_bytes
                                                                              : bytes)};
}

void
log_expect_entries(const struct log_model *model, const struct wal_group_recovery *found,
                   uint64_t after)
{
    for (size_t i = 0; i < found->entry_count; i++) {
        const struct raft_entry *entry = &found->entries[i];
        if (entry->index <= after)
            continue;
        skein_assert(entry->index == ++after && after <= model->last);
        struct raft_entry wanted = entry_of(after, model->terms[after]);
        skein_assert(entry->term == wanted.term && entry->type == wanted.type &&
                     entry->data.count == wanted.data.count);
        skein_assert(!entry->data.count ||
                     !memcmp(entry->data.data, wanted.data.data, entry->data.count));
    }
}

void
log_expect_group(const struct log_model *model, struct wal_recovery *recovery, uint32_t group)
{
    struct wal_group_recovery found = wal_recovery_take(recovery, group);
    skein_assert(memcmp(&found.hard_state, &model->hard_state, sizeof found.hard_state) == 0);
    skein_assert(found.start_index == model->start &&
                 found.start_term == model->terms[model->start]);
    log_expect_entries(model, &found, model->start);
    skein_assert(model->last == model->start ||
                 found.entries[found.entry_count - 1].index == model->last);
    wal_group_recovery_deinit(&found);
    skein_assert(found.entry_count == 0);
}

uint32_t
log_known_count(void)
{
    uint32_t count = 0;
    for (uint32_t i = 0; i < LOG_GROUP_COUNT; i++)
        count += log_case.groups[i].is_known;
    return count;
}

void
log_expect_all(struct wal_recovery *recovery)
{
    skein_assert(recovery->group_count == log_known_count() && recovery->torn_bytes == 0);
    for (uint32_t i = 0; i < LOG_GROUP_COUNT; i++)
        log_expect_group(&log_case.groups[i], recovery, i);
}

static void
on_rot(void *owner, uint32_t group)
{
    skein_assert(owner == &log_case);
    log_case.rot_counts[group]++;
}

void
log_begin(size_t entry_bytes)
{
    log_case = (struct log_case){.options = {.dir = LOG_DIR,
                                             .identity = {{7}, 9},
                                             .segment_bytes = LOG_SEGMENT_BYTES,
                                             .queue_bytes_max = 1 << 20,
                                             .on_rot = on_rot,
                                             .owner = &log_case},
                                 .entry_bytes = entry_bytes};
}

int
log_recover(struct wal_recovery *out_recovery)
{
    skein_scope_init(&log_case.scope);
    log_case.submit_count = 0;
    return wal_open(&log_case.wal, &log_case.options, &log_case.scope, out_recovery, case_why);
}

int
log_try_open(void)
{
    struct wal_recovery recovery;
    int rc = log_recover(&recovery);
    if (rc < 0)
        return rc;
    log_expect_all(&recovery);
    wal_recovery_deinit(&recovery);
    skein_assert(recovery.group_count == 0);
    return 0;
}

void
log_open(void)
{
    skein_assert(log_try_open() == 0);
}

void
log_start(size_t entry_bytes)
{
    log_begin(entry_bytes);
    log_open();
}

void
log_close(void)
{
    int refusal = log_stats().latched ? -SKEIN_ELATCHED : -SKEIN_ECLOSED;
    wal_close(log_case.wal);
    skein_assert(wal_submit(log_case.wal, &(struct wal_write){0}) == refusal);
    skein_scope_join(&log_case.scope);
    wal_free(log_case.wal);
}

void
log_close_and_verify(void)
{
    log_close();
    log_open();
    log_close();
}

struct wal_stats
log_stats(void)
{
    struct wal_stats found;
    wal_stats(log_case.wal, &found);
    return found;
}

int
log_append_after(struct wal *wal, uint32_t group, struct log_model *model, uint64_t after,
                 size_t count)
{
    struct raft_entry entries[LOG_ENTRY_COUNT_MAX];
    model->hard_state.term += after < model->last || !model->is_known;
    model->hard_state.vote = 1 + skein_random() % 9;
    model->is_known = true;
    for (size_t i = 0; i < count; i++) {
        entries[i] = entry_of(model->last = after + 1 + i, model->hard_state.term);
        model->terms[model->last] = (uint16_t)model->hard_state.term;
    }
    log_case.submit_count++;
    return wal_write_now(wal, (struct wal_write){.group = group,
                                                 .hard_state = &model->hard_state,
                                                 .entries = entries,
                                                 .entry_count = count});
}

void
log_append(uint32_t group, uint32_t times)
{
    for (struct log_model *model = &log_case.groups[group]; times > 0; times--)
        skein_assert(log_append_after(log_case.wal, group, model, model->last, 1) == 0);
}

void
log_compact(uint32_t group, uint64_t index)
{
    struct log_model *model = &log_case.groups[group];
    wal_compact(log_case.wal, group, index, model->terms[index]);
    wal_compact(log_case.wal, group, index / 2,
                model->terms[index / 2]); /* an older one is ignored */
    model->start = index;
    case_sleep(2);
}

const char *
log_path(uint32_t number)
{
    static char path[64];
    snprintf(path, sizeof path, LOG_DIR "/%08u.wal", number);
    return path;
}

void
log_read_block(struct wal_position at, uint8_t out_raw[WAL_BLOCK_BYTES])
{
    int handle = skein_file_open(log_path(at.segment), SKEIN_FILE_RDONLY, 0);
    uint64_t offset = (uint64_t)at.block * WAL_BLOCK_BYTES;
    skein_assert(skein_file_pread(handle, out_raw, WAL_BLOCK_BYTES, offset) == WAL_BLOCK_BYTES);
    skein_close(handle);
}

void
log_write_block(struct wal_position at, const uint8_t raw[WAL_BLOCK_BYTES])
{
    int handle = skein_file_open(log_path(at.segment), SKEIN_FILE_RDWR | SKEIN_FILE_CREATE, 0600);
    uint64_t offset = (uint64_t)at.block * WAL_BLOCK_BYTES;
    skein_assert(skein_file_pwrite(handle, raw, WAL_BLOCK_BYTES, offset, SKEIN_FILE_DSYNC) == 0);
    skein_close(handle);
}

struct wal_block
log_unseal(struct wal_position at, uint8_t out_raw[WAL_BLOCK_BYTES])
{
    uint8_t payload[WAL_BLOCK_BYTES];
    struct wal_header header;
    uint32_t version;
    log_read_block((struct wal_position){at.segment, 0}, out_raw);
    skein_assert(wal_header_decode(out_raw, &header, &version) == 0);
    log_read_block(at, out_raw);
    struct wal_judged judged = wal_block_judge(out_raw, at, header.generation, true);
    skein_assert(judged.verdict == WAL_VERDICT_GOOD);
    size_t count = wal_block_payload(out_raw, &judged.block, payload);
    memcpy(out_raw + WAL_BLOCK_HEAD_BYTES, payload, count);
    return judged.block;
}

void
log_seal(const struct wal_block *block, uint8_t raw[WAL_BLOCK_BYTES])
{
    wal_block_seal(raw, block);
    log_write_block(block->at, raw);
}

void
log_spawn(void (*fn)(void *arg), void *arg)
{
    skein_scope_init(&log_case.helper);
    skein_assert(skein_spawn(&log_case.helper, "helper", fn, arg, SKEIN_STACK_LARGE) == 0);
}

void
log_join(void)
{
    skein_scope_join(&log_case.helper);
}
