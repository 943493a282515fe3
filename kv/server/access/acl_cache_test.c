/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Goal: a node waits for the users only as long as it must, writes its copy of them only when they
 * change, and follows the anonymous role of older members. The root and the disk are fakes.
 */
#include <errno.h>
#include <string.h>

#include "cluster/partition/node.h"
#include "disk/smallfile.h"
#include "kv/command/edition.h"
#include "kv/server/server.h"
#include "kv/server/access/acl_cache.h"
#include "replica/control.h"
#include "tests/support/clock_cases.h"
#include "tests/support/lan_timeouts.h"

static struct {
    struct kv_server server;
    struct root_access root;
    struct kv_acl_cache *cache;
    char records, file, copy; /* one byte stands for all records; 0: there are none */
    uint64_t version;
    int sync_status; /* -SKEIN_ETIMEDOUT comes at the deadline, and any other at once */
    uint32_t export_count, write_count;
} fake;

struct access_view
root_access_view(const struct root_access *root)
{
    return (struct access_view){fake.records ? (struct table *)&fake : NULL};
}

uint64_t
root_access_version(const struct root_access *root)
{
    return fake.version;
}

bool
root_access_set_copy(struct root_access *root, struct bytes records)
{
    fake.copy = (char)records.data[0];
    return true;
}

int
root_access_sync(struct root_access *root, uint64_t deadline_ns)
{
    if (fake.sync_status == -SKEIN_ETIMEDOUT)
        (void)!skein_sleep(deadline_ns);
    return fake.sync_status;
}

int
root_access_update(struct root_access *root, const struct registry_update *update,
                   uint64_t deadline_ns)
{
    skein_unreachable();
}

enum skein_role
access_view_anonymous_role(struct access_view view)
{
    skein_unreachable();
}

int
access_token_check(struct access_view view, const char *token, size_t count,
                   struct access_record *out_record)
{
    skein_unreachable();
}

enum skein_role
access_token_role(struct access_view view, uint64_t id)
{
    skein_unreachable();
}

void
registry_each(struct table *table, const char *prefix, void (*visit)(void *arg, struct bytes value),
              void *arg)
{
    visit(arg, (struct bytes){0});
}

void
registry_export(struct table *table, struct wire_writer *out)
{
    fake.export_count++;
    wire_put_raw(out, &fake.records, 1);
}

int
smallfile_read(const char *dir, const char *name, const char magic[8], uint32_t version,
               size_t count_max, struct bytes *out_data, char out_why[512])
{
    *out_data = bytes_borrow(&fake.file, 1);
    return fake.file ? 0 : -ENOENT;
}

int
smallfile_write(const char *dir, const char *name, const char magic[8], uint32_t version,
                const void *data, size_t count)
{
    fake.write_count++;
    fake.file = *(const char *)data;
    return 0;
}

bool
control_is_witness(const struct replica *replica)
{
    return false;
}

struct control_figures
control_figures(const struct replica *replica)
{
    return (struct control_figures){0};
}

void
kv_access_follow(struct kv_server *server, bool checks_tokens)
{
}

static void
start(void)
{
    fake.cache = kv_acl_cache_open(&fake.root, "data");
    EXPECT(kv_acl_cache_start(fake.cache, &fake.server) == 0);
    EXPECT(fake.root.swap_edition == KV_EDITION_USERS);
}

static void
change_records(char records)
{
    fake.records = records;
    fake.version++;
    sleep_ms(1000);
}

static void
member_keeps_copy(void)
{
    fake.root.replica = (struct replica *)&fake;
    fake.file = 'a';
    start();
    EXPECT(fake.cache->is_settled && fake.copy == 'a');
    change_records('a');
    EXPECT(fake.export_count == 1 && fake.write_count == 0);
    change_records('b');
    EXPECT(fake.write_count == 1 && fake.file == 'b' && fake.copy == 'b');
}

/* Its copy in memory is the one that the long poll keeps current. */
static void
data_node_keeps_file(void)
{
    start();
    change_records('a');
    EXPECT(fake.file == 'a' && fake.copy == 0 && !fake.cache->is_settled);
    fake.root.is_current = true;
    sleep_ms(1000);
    EXPECT(fake.cache->is_settled);
}

/* A data node that has a map could serve, so it waits for a second at most. */
static void
settling(void)
{
    static const struct {
        uint32_t epoch;
        int sync_status;
        uint64_t timeout_ms, took_ms;
        int status;
    } rows[] = {{0, 0, 5000, 0, 0},
                {0, -SKEIN_ETIMEDOUT, 5000, 5000, -SKEIN_ENOLEADER},
                {0, -SKEIN_ENOLEADER, 5000, 5000, -SKEIN_ENOLEADER},
                {1, -SKEIN_ETIMEDOUT, 5000, 1000, 0},
                {1, -SKEIN_ETIMEDOUT, 500, 500, 0},
                {1, -SKEIN_ENOLEADER, 5000, 1000, 0}};
    start();
    for (size_t i = 0; i < BASE_COUNT_OF(rows); i++) {
        uint64_t deadline_ns = skein_deadline_in(rows[i].timeout_ms * MS_NS);
        fake.server.layout->epoch = rows[i].epoch;
        fake.sync_status = rows[i].sync_status;
        fake.cache->is_settled = false;
        EXPECT(fake.cache->settle(fake.cache, deadline_ns) == rows[i].status);
        EXPECT(lap_ms() == rows[i].took_ms && fake.cache->is_settled == (rows[i].status == 0));
    }
}

static void
with_root(clock_case_fn *body)
{
    struct kv_layout layout = {0};
    memset(&fake, 0, sizeof(fake));
    fake.server.layout = &layout;
    skein_scope_init(&fake.server.scope);
    skein_waitq_init(&fake.root.changed);
    body();
    skein_scope_cancel(&fake.server.scope);
    skein_scope_join(&fake.server.scope);
    kv_acl_cache_close(fake.cache);
    fake.server.layout = NULL;
}

int
main(void)
{
    static clock_case_fn *cases[] = {member_keeps_copy, data_node_keeps_file, settling};
    return CLOCK_CASES_RUN(cases, with_root);
}
