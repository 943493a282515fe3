/* SPDX-License-Identifier: Apache-2.0 */
#include "kv/server/rulebook.h"

#include <errno.h>
#include <string.h>

#include "base/crc32c.h"
#include "cluster/partition/node.h"
#include "disk/smallfile.h"
#include "kv/command/edition.h"
#include "kv/command/service.h"
#include "kv/server/face.h"
#include "obs/log.h"
#include "skein/shard.h"
#include "store/table.h"

#define FILE_NAME "users"
#define FILE_MAGIC "SKEINUSR"
#define FILE_VERSION 1
#define FILE_BYTES_MAX (2 * (size_t)REGISTRY_RECORD_COUNT_MAX * REGISTRY_SWAP_BYTES_MAX)
#define SECOND_NS UINT64_C(1000000000)
#define LOOK_NS UINT64_C(250000000)
#define RETRY_NS UINT64_C(20000000)
#define NO_VERSION UINT64_MAX

struct book {
    struct kv_rulebook base;
    struct replica *root;
    struct kv_face *face;
    const char *data_dir;
    bool is_current; /* it has caught up since it started */
    /* On a member there is no copy until there are users. */
    struct store_table *copy;
    uint64_t copy_count;     /* how often it has been replaced */
    uint64_t copied_version; /* of the registry that it is a copy of */
    uint64_t fetch_count, last_fetch;
    enum skein_role old_role; /* the anonymous role, from a root that serves no records */
    bool has_file;
    uint32_t file_checksum;
};

static struct book *
book_of(struct kv_rulebook *base)
{
    return BASE_CONTAINER_OF(base, struct book, base);
}

static struct access_view
view(struct kv_rulebook *base)
{
    struct book *book = book_of(base);
    struct access_view own = book->root ? access_view_of(book->root) : (struct access_view){0};
    if (book->copy && (!own.registry || !book->is_current))
        own.registry = book->copy;
    return own;
}

static uint64_t
version(struct kv_rulebook *base)
{
    const struct book *book = book_of(base);
    struct store_table *registry = view(base).registry;
    if (!registry)
        return 0;
    return registry == book->copy ? 2 * book->copy_count + 1
                                  : 2 * registry_positions(registry).last + 2;
}

/* A member without a registry has not formed its cluster yet. */
static enum skein_role
anonymous_role(struct kv_rulebook *base)
{
    const struct book *book = book_of(base);
    struct access_view now = view(base);
    return now.registry ? access_view_anonymous_role(now)
           : book->root ? SKEIN_ROLE_ADMIN
                        : book->old_role;
}

/* ---- the copy and its file ---- */

static bool
take_copy(struct book *book, struct bytes records)
{
    struct store_table *table;
    if (store_memtable_open(&table) < 0)
        return false;
    if (registry_import(table, records) < 0) {
        table->ops->close(table);
        return false;
    }
    if (book->copy)
        book->copy->ops->close(book->copy);
    book->copy = table;
    book->copy_count++;
    return true;
}

static void
note_user(void *found, struct bytes value)
{
    *(bool *)found = true;
}

/* Only the fiber calls this, so two writes of the file never overlap. */
static void
save(struct book *book, struct store_table *registry)
{
    struct wire_writer records = {0};
    bool is_needed = book->has_file;
    registry_each(registry, ACCESS_USERS, note_user, &is_needed);
    if (!is_needed)
        return;
    registry_export(registry, &records);
    uint32_t checksum = crc32c(0, records.data, records.count);
    if (!book->has_file || checksum != book->file_checksum) {
        if (book->root)
            take_copy(book, bytes_borrow(records.data, records.count));
        int rc = smallfile_write(book->data_dir, FILE_NAME, FILE_MAGIC, FILE_VERSION, records.data,
                                 records.count);
        if (rc < 0 && rc != -SKEIN_ECANCELED)
            obs_log(OBS_WARN, "kv", "cannot save the copy of the users", "error=%s",
                    skein_error_name(rc));
        book->has_file |= rc == 0;
        book->file_checksum = rc == 0 ? checksum : book->file_checksum;
    }
    wire_writer_deinit(&records);
}

/* ---- a data node's requests, and the root's answers ---- */

/* Frees @request. */
static int
ask_root(struct book *book, struct wire_writer *request, uint64_t deadline_ns,
         struct bytes *out_reply)
{
    struct partition_call call = {
        PARTITION_SERVE,
        0,
        0,
        {.kind = REPLICA_READ, .command = bytes_borrow(request->data, request->count)}};
    partition_call_all(book->face->partitions, &call, 1, deadline_ns);
    wire_writer_deinit(request);
    *out_reply = call.call.reply;
    return call.call.status;
}

/* Version 0.2.0 has no users, and serves only the anonymous role. */
static int
fetch_role(struct book *book, uint64_t deadline_ns)
{
    struct wire_writer request = {0};
    struct bytes reply;
    wire_put_u8(&request, KV_SERVE_ROLE);
    int rc = ask_root(book, &request, deadline_ns, &reply);
    if (reply.count == 1 && reply.data[0] <= SKEIN_ROLE_ADMIN)
        book->old_role = reply.data[0];
    bytes_unref(&reply);
    return rc;
}

/* The request is the u64 version of the copy. The reply is the root's, followed by the records if
 * the two differ. */
static int
fetch(struct book *book, uint64_t deadline_ns)
{
    struct wire_writer request = {0};
    struct bytes reply;
    uint64_t known = book->copied_version, number = ++book->fetch_count;
    wire_put_u8(&request, KV_SERVE_RECORDS);
    wire_put_u64(&request, known);
    int rc = ask_root(book, &request, deadline_ns, &reply);
    if (rc == -SKEIN_EPROTO)
        return fetch_role(book, deadline_ns);
    if (rc == 0 && reply.count < 8)
        rc = -SKEIN_EPROTO;
    /* The answer to a later request may have come first. */
    if (rc == 0 && number > book->last_fetch && wire_load(reply.data, 8) != known) {
        if (take_copy(book, bytes_borrow(reply.data + 8, reply.count - 8))) {
            book->copied_version = wire_load(reply.data, 8);
            book->last_fetch = number;
        } else {
            rc = -SKEIN_EPROTO;
        }
    }
    bytes_unref(&reply);
    return rc;
}

int
kv_rulebook_serve_records(struct replica *root, struct wire_reader *in, struct wire_writer *reply,
                          uint64_t deadline_ns)
{
    uint64_t known = wire_get_u64(in);
    int rc = wire_done(in) ? control_catch_up(root, deadline_ns) : -SKEIN_EPROTO;
    struct store_table *registry = rc == 0 ? control_registry(root) : NULL;
    if (!registry)
        return rc < 0 ? rc : -SKEIN_ENOTLEADER;
    uint64_t last = registry_positions(registry).last;
    wire_put_u64(reply, last);
    if (last != known)
        registry_export(registry, reply);
    return 0;
}

/* The request is a REGISTRY_SWAP, so one that is sent again changes nothing. The reply is the u32
 * code of its failure, or 0. */
int
kv_rulebook_serve_update(struct replica *root, struct wire_reader *in, struct wire_writer *reply,
                         uint64_t deadline_ns)
{
    struct registry_update update;
    if (!registry_decode(bytes_borrow(in->at, wire_left(in)), &update) ||
        update.action != REGISTRY_SWAP)
        return -SKEIN_EPROTO;
    int rc = replica_edition(root).machine < KV_EDITION_USERS
                 ? -SKEIN_EFORMAT
                 : control_update(root, &update, deadline_ns);
    wire_put_u32(reply, (uint32_t)-rc);
    return 0;
}

static int
update(struct kv_rulebook *base, const struct registry_update *change, uint64_t deadline_ns)
{
    struct book *book = book_of(base);
    struct wire_writer request = {0};
    struct bytes reply;
    if (book->root)
        return control_update(book->root, change, deadline_ns);
    wire_put_u8(&request, KV_SERVE_UPDATE);
    bool fits = registry_encode(&request, change);
    skein_assert(fits);
    int rc = ask_root(book, &request, deadline_ns, &reply);
    if (rc == -SKEIN_EPROTO)
        rc = -SKEIN_EFORMAT;
    else
        rc = rc == 0 && reply.count == 4 ? -(int)(wire_load(reply.data, 4) & INT32_MAX)
                                         : -SKEIN_EUNKNOWN;
    bytes_unref(&reply);
    return rc;
}

/* ---- following the root ---- */

static int
catch_up(struct kv_rulebook *base, uint64_t deadline_ns)
{
    struct book *book = book_of(base);
    if (book->root && control_is_witness(book->root))
        return -SKEIN_ENOTFOUND;
    int rc = book->root ? control_catch_up(book->root, deadline_ns) : fetch(book, deadline_ns);
    if (rc == 0)
        base->is_settled = book->is_current = true;
    return rc;
}

/* A node that stays behind a known leader, or whose partitions work without the root, must still
 * serve a cluster that has no users. So it waits only once, and for a second. */
static int
settle(struct kv_rulebook *base, uint64_t deadline_ns)
{
    struct book *book = book_of(base);
    uint64_t could_serve_since_ns = SKEIN_NEVER;
    while (!base->is_settled) {
        uint64_t now_ns = skein_now_ns();
        uint64_t until_ns = now_ns + SECOND_NS < deadline_ns ? now_ns + SECOND_NS : deadline_ns;
        if (now_ns >= deadline_ns)
            return -SKEIN_ENOLEADER;
        if (could_serve_since_ns == SKEIN_NEVER &&
            (book->face->layout->epoch || (book->root && control_figures(book->root).leader)))
            could_serve_since_ns = now_ns;
        int rc = catch_up(base, until_ns);
        if (rc == -SKEIN_ECANCELED || book->face->stopping)
            return -SKEIN_ECLOSED;
        /* A member that fails at once will fail the command too, which then says why. */
        if (rc < 0 && skein_now_ns() < until_ns && book->root)
            return 0;
        if (rc < 0 && skein_now_ns() < until_ns && skein_sleep(skein_deadline_in(RETRY_NS)) < 0)
            return -SKEIN_ECLOSED;
        now_ns = skein_now_ns();
        if (could_serve_since_ns != SKEIN_NEVER &&
            (now_ns - could_serve_since_ns >= SECOND_NS || now_ns >= deadline_ns))
            base->is_settled = true;
    }
    return 0;
}

static void
follow(void *arg)
{
    struct book *book = arg;
    uint64_t saved_version = 0, ticks = 0;
    do {
        if (!book->root || (book->copy && !book->is_current))
            (void)catch_up(&book->base, skein_deadline_in(SECOND_NS));
        /* A token expires without a change, and its subscriber sends no command. */
        kv_access_follow(book->face, !book->root || ++ticks % (SECOND_NS / LOOK_NS) == 0);
        struct store_table *registry = view(&book->base).registry;
        if (registry && version(&book->base) != saved_version) {
            saved_version = version(&book->base);
            save(book, registry);
        }
    } while (skein_sleep(skein_deadline_in(book->root ? LOOK_NS : SECOND_NS)) == 0);
}

struct kv_rulebook *
kv_rulebook_open(struct replica *root, const char *data_dir)
{
    struct book *book = mem_alloc(sizeof(*book));
    struct bytes records = {0};
    char why[512];
    *book = (struct book){.base = {view, version, access_view_check_token, access_view_token_role,
                                   anonymous_role, catch_up, update, settle},
                          .root = root,
                          .data_dir = data_dir,
                          .copied_version = NO_VERSION};
    int rc = smallfile_read(data_dir, FILE_NAME, FILE_MAGIC, FILE_VERSION, FILE_BYTES_MAX, &records,
                            why);
    if (rc == 0 && take_copy(book, records)) {
        book->base.is_settled = book->has_file = true;
        book->file_checksum = crc32c(0, records.data, records.count);
    } else if (rc != -ENOENT) {
        obs_log(OBS_WARN, "kv", "ignoring an unreadable copy of the users", "file=%s", FILE_NAME);
    }
    bytes_unref(&records);
    return &book->base;
}

int
kv_rulebook_start(struct kv_rulebook *base, struct kv_face *face)
{
    struct book *book = book_of(base);
    book->face = face;
    return skein_spawn(&face->scope, "rulebook", follow, book, SKEIN_STACK_LARGE);
}

void
kv_rulebook_close(struct kv_rulebook *base)
{
    struct book *book = base ? book_of(base) : NULL;
    if (book && book->copy)
        book->copy->ops->close(book->copy);
    mem_free(book);
}
