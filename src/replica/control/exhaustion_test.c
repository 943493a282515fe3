/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Goal: a replica that cannot store a committed change of its own tables ends its process. If it
 * went on without the change, it would differ from the other members.
 */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <sys/wait.h>
#include <unistd.h>
#include <cmocka.h>

#include "base/mem.h"
#include "replica/control.h"
#include "replica/control/internal.h"
#include "replica/registry.h"
#include "replica/session/sessions_internal.h"
#include "replica/state/replica.h"
#include "skein/error.h"

#define EXHAUSTED_STATUS 42

static struct replica replica;

static void
on_exhausted(void *owner)
{
    _exit(EXHAUSTED_STATUS);
}

static int
refuse_put(struct table *table, const void *key, size_t key_bytes, struct bytes value)
{
    return -SKEIN_ENOMEM;
}

static void
expect_exhausted(int (*change)(void))
{
    int status;
    pid_t child = fork();
    if (child == 0) {
        skein_assert(sessions_open(&replica.sessions) == 0);
        struct table_ops ops = *replica.sessions->table->ops;
        ops.put = refuse_put;
        replica.sessions->table->ops = &ops;
        mem_on_exhausted(on_exhausted, NULL);
        _exit(change() < 0);
    }
    assert_int_equal(waitpid(child, &status, 0), child);
    assert_true(WIFEXITED(status));
    assert_int_equal(WEXITSTATUS(status), EXHAUSTED_STATUS);
}

static int
open_session(void)
{
    uint8_t ttl[8];
    struct bytes command, kept;
    wire_store(ttl, SESSIONS_TTL_MS_MIN, sizeof ttl);
    return sessions_take(replica.sessions, sessions_encode(1, SESSIONS_OPEN, ttl, sizeof ttl), 1,
                         &command, &kept);
}

static int
update_registry(void)
{
    const struct registry_update update = {REGISTRY_PUT, bytes_borrow("k", 1)};
    struct wire_writer out = {0};
    skein_assert(registry_encode(&out, &update));
    return registry_apply(replica.sessions->table, bytes_borrow(out.data, out.count), 1);
}

static int
raise_fence(void)
{
    return fence_take(&replica, CONTROL_FENCE, bytes_borrow("\1\0\0", 4));
}

static int
write_nothing(struct replica_sink *sink, const void *data, size_t count)
{
    return 0;
}

static int
save_nothing(void *machine, struct replica_sink *sink)
{
    return 0;
}

static int
save_transactions(void)
{
    const struct replica_machine_ops ops = {.snapshot_save = save_nothing};
    replica.sessions->locks.last_record_number = 1;
    return sessions_save(replica.sessions, &ops, NULL, &(struct replica_sink){write_nothing});
}

static void
test_changes_are_not_left_out(void **state)
{
    expect_exhausted(open_session);
    expect_exhausted(update_registry);
    expect_exhausted(raise_fence);
    expect_exhausted(save_transactions);
}

int
main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(test_changes_are_not_left_out)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
