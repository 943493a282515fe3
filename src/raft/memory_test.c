/* SPDX-License-Identifier: Apache-2.0 */
/* Goal: the core frees what it refuses, and what it still holds when it is closed. */
#include <sys/mman.h>

#include <skein/raft.h>

#include "base/arena.h"
#include "tests/support/raft_solo.h"

static struct mem_arena *arena;

static void
expect_all_freed(void)
{
    solo_close(NULL);
    assert_int_equal(arena_used_bytes(arena), 0);
}

static struct raft_message
append_of(uint64_t from, size_t count)
{
    return (struct raft_message){
        RAFT_APPEND, from, 1, 1, .entries = entries_of(count, 1, 1), .entry_count = count};
}

static void
test_unsent_messages(void **state)
{
    struct raft_options options = solo_options("vvv");
    options.eager_sends = true;
    solo_lead(options);
    struct raft_message proposal = append_of(2, 2);
    proposal.type = RAFT_PROPOSE;
    proposal.term = 0;
    solo.raft->options.forward_proposals = true;
    assert_int_equal(raft_step(solo.raft, &proposal), 0);
    assert_true(solo_last() == 3 && solo.raft->messages.count > 0);
    expect_all_freed();
}

/* It empties @message, and leaves out its last @cut_bytes. */
static int
receive(struct skein_raft *raft, uint64_t from, struct raft_message message, size_t cut_bytes)
{
    struct wire_writer out = {0};
    raft_encode_message(&out, &message);
    raft_message_deinit(&message);
    int rc = skein_raft_receive(raft, from, out.data, out.count - cut_bytes);
    wire_writer_deinit(&out);
    return rc;
}

static void
test_refused_and_held_messages(void **state)
{
    const struct skein_raft_options options = {
        .id = 1, .snapshot.members = {{1, 2}, {SKEIN_RAFT_VOTER, SKEIN_RAFT_VOTER}, 2}};
    struct skein_raft_ready ready;
    struct skein_raft *raft;
    assert_int_equal(skein_raft_open_why(&raft, &options, NULL), 0);
    assert_int_equal(receive(raft, 3, append_of(2, 2), 0), -SKEIN_EPROTO);
    assert_int_equal(receive(raft, 2, append_of(2, 2), 1), -SKEIN_EPROTO);
    const struct raft_snapshot snapshot = {5, 1, solo_options("vv").snapshot.config};
    const struct raft_message cut = {RAFT_SNAPSHOT, 2, 1, 1,
                                     .snapshot = raft_snapshot_copy(&snapshot)};
    assert_int_equal(receive(raft, 2, cut, 1), -SKEIN_EPROTO);
    assert_int_equal(receive(raft, 2, append_of(2, 2), 0), 0);
    skein_raft_take(raft, &ready);
    skein_raft_written(raft, ready.write);
    skein_raft_release(&ready);
    assert_true(skein_raft_has_ready(raft)); /* the acknowledgement */
    skein_raft_close(raft);
    expect_all_freed();
}

int
main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_unsent_messages),
        cmocka_unit_test(test_refused_and_held_messages),
    };
    uint8_t *map = mmap(NULL, 2 * ARENA_REGION_BYTES, PROT_READ | PROT_WRITE,
                        MAP_PRIVATE | MAP_ANONYMOUS | MAP_NORESERVE, -1, 0);
    if (map == MAP_FAILED)
        return 77;
    arena = arena_init(map + -(uintptr_t)map % ARENA_REGION_BYTES, (size_t)1 << 24);
    mem_arena_set_current(arena);
    return cmocka_run_group_tests_name("raft memory", tests, NULL, NULL);
}
