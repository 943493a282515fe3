/* SPDX-License-Identifier: Apache-2.0 */
/*
 * `skein-etcd import`: copy the leases, roles and users of a running etcd, and its keys as of one
 * revision. It only reads the source. The target refuses clients until the last load, which is made
 * only after the source has shown that no client wrote to it meanwhile. Every step may be repeated.
 */
#include "etcd/program/commands.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <sysexits.h>

#include "etcd/program/remote.h"
#include "etcd/proto/import.pb-c.h"
#include "etcd/proto/kv.pb-c.h"
#include "etcd/proto/lease.pb-c.h"
#include "etcd/proto/watch.pb-c.h"
#include "etcd/state/keys.h"
#include "skein/config.h"
#include "skein/runtime.h"

/* The target takes this much whatever its --max-request-bytes. A larger pair goes alone. */
#define BATCH_BYTES_MIN ((size_t)60 << 10)
/* Each batch costs a round trip and a commit, so this is tried first. The default limit allows it.
 */
#define BATCH_BYTES_MAX ((size_t)1 << 20)
#define LEASE_BATCH_COUNT 64
/* etcd counts all remaining keys for each page, so pages grow until they have about this size. */
#define PAGE_BYTES ((size_t)4 << 20)
#define PAGE_COUNT_FIRST 16
#define PAGE_COUNT_MAX 4096
#define KEY_SHOWN_BYTES_MAX 200
#define RANGE_PATH "/etcdserverpb.KV/Range"

struct settings {
    struct etcd_remote_options from, to;
    uint64_t revision;
    bool allows_changes;
};

struct import {
    struct settings settings;
    struct etcd_remote from, to;
    int64_t revision;
    int64_t target_revision;       /* at which the target begins: `revision`, or the next */
    struct etcd_buffer lease_ids;  /* int64_t, sorted: the leases that the source has listed */
    struct etcd_buffer copied_ids; /* int64_t, with repeats: the leases sent to the target */
    int64_t key_count;
    struct etcd_buffer users; /* the users and roles that were copied */
    bool needs_small_batches; /* the target has refused a larger one */
};

#define TEXT(member) skein_option_text, SKEIN_OPTION_FIELD(struct settings, member)

static const struct skein_option rows[] = {
    {"from", "ADDRESS", NULL, "A member of the etcd cluster, as HOST:PORT or a URL.",
     TEXT(from.address), .required = true},
    {"from-ca", "FILE", NULL, "Use TLS, and trust these authorities.", TEXT(from.ca_file)},
    {"from-cert", "FILE", NULL, "A client certificate for etcd.", TEXT(from.cert_file)},
    {"from-key", "FILE", NULL, "The private key of --from-cert.", TEXT(from.key_file)},
    {"from-user", "NAME", NULL, "Log in as this user, who needs the role root.", TEXT(from.user)},
    {"from-password-file", "FILE", NULL, "The password of --from-user.", TEXT(from.password_file)},
    {"to", "ADDRESS", NULL, "A node of a new skein-etcd cluster.", TEXT(to.address),
     .required = true},
    {"to-ca", "FILE", NULL, "Use TLS, and trust these authorities.", TEXT(to.ca_file)},
    {"to-cert", "FILE", NULL, "A client certificate for skein-etcd.", TEXT(to.cert_file)},
    {"to-key", "FILE", NULL, "The private key of --to-cert.", TEXT(to.key_file)},
    {"revision", "N", NULL,
     "Copy this revision instead of the newest, to finish an interrupted import.",
     skein_option_number, SKEIN_OPTION_FIELD(struct settings, revision), 1, INT64_MAX / 2},
    {"allow-changes", NULL, NULL,
     "Finish even if clients write to etcd meanwhile, as for a rehearsal. Their changes are not "
     "copied.",
     skein_option_switch, SKEIN_OPTION_FIELD(struct settings, allows_changes)},
};

static void
check_settings(struct skein_config *config, void *arg)
{
    const struct settings *settings = arg;
    if (!settings->from.cert_file != !settings->from.key_file)
        skein_config_complain(config, "--from-cert and --from-key must be given together");
    if (!settings->to.cert_file != !settings->to.key_file)
        skein_config_complain(config, "--to-cert and --to-key must be given together");
    if (!settings->from.user != !settings->from.password_file)
        skein_config_complain(config,
                              "--from-user and --from-password-file must be given together");
}

static const struct skein_config_schema schema = {.options = rows,
                                                  .option_count = ETCD_COUNT_OF(rows),
                                                  .settings_bytes = sizeof(struct settings),
                                                  .check = check_settings};

/* As a key it is the first of all, and as the end of a range it means no end. */
static const ProtobufCBinaryData zero_byte = {1, (uint8_t *)""};

static bool
call(struct etcd_remote *remote, const char *path, const ProtobufCMessage *request)
{
    return etcd_remote_call(remote, path, request) == SKEIN_RPC_OK || etcd_remote_fail_call(remote);
}

static int64_t
number_in(struct etcd_span message, uint32_t field)
{
    return (int64_t)etcd_find_field(message, field).value;
}

static int
shown_bytes(size_t key_bytes)
{
    return key_bytes < KEY_SHOWN_BYTES_MAX ? (int)key_bytes : KEY_SHOWN_BYTES_MAX;
}

/* Counts the source's keys at @revision, which is 0 for the newest. */
static bool
count_keys(struct import *import, int64_t revision, int64_t *out_count, int64_t *out_newest)
{
    enum { HEADER = 1, HEADER_REVISION = 3, COUNT = 4 };
    Etcdserverpb__RangeRequest request = ETCDSERVERPB__RANGE_REQUEST__INIT;
    request.key = request.range_end = zero_byte;
    request.revision = revision;
    request.count_only = true;
    if (!call(&import->from, RANGE_PATH, &request.base))
        return false;
    *out_count = number_in(import->from.response, COUNT);
    *out_newest = number_in(etcd_find_field(import->from.response, HEADER).bytes, HEADER_REVISION);
    return true;
}

/* Whether the imported revision, at which the source has @key_count keys, is known to have deleted
 * none. That cannot be known if the revision before it is compacted. */
static bool
has_only_puts(struct import *import, int64_t key_count)
{
    enum { PAIRS = 2, COUNT = 4 };
    Etcdserverpb__RangeRequest request = ETCDSERVERPB__RANGE_REQUEST__INIT;
    struct etcd_field field;
    if (import->revision <= 1)
        return true;
    request.key = request.range_end = zero_byte;
    request.revision = import->revision - 1;
    request.count_only = true;
    if (etcd_remote_call(&import->from, RANGE_PATH, &request.base) != SKEIN_RPC_OK)
        return false;
    int64_t expected_count = number_in(import->from.response, COUNT);
    request.revision = request.min_create_revision = import->revision;
    request.count_only = false;
    request.keys_only = true;
    if (etcd_remote_call(&import->from, RANGE_PATH, &request.base) != SKEIN_RPC_OK)
        return false;
    for (struct etcd_span rest = import->from.response; etcd_take_field(&rest, &field);)
        expected_count += field.number == PAIRS;
    return key_count == expected_count;
}

static bool
try_load(struct import *import, Skeinetcd__LoadRequest request)
{
    request.base.descriptor = &skeinetcd__load_request__descriptor;
    request.revision = import->target_revision;
    return etcd_remote_call(&import->to, "/skeinetcd.Import/Load", &request.base) == SKEIN_RPC_OK;
}

static bool
load(struct import *import, Skeinetcd__LoadRequest request)
{
    return try_load(import, request) || etcd_remote_fail_call(&import->to);
}

/* ---- leases ---- */

static int
compare_ids(const void *a, const void *b)
{
    int64_t first = *(const int64_t *)a, second = *(const int64_t *)b;
    return (first > second) - (first < second);
}

static size_t
id_count(const struct etcd_buffer *ids)
{
    return ids->count / sizeof(int64_t);
}

static bool
has_id(const struct etcd_buffer *ids, int64_t id)
{
    return ids->count > 0 && bsearch(&id, ids->data, id_count(ids), sizeof(id), compare_ids);
}

static bool
list_leases(struct import *import)
{
    enum { LEASES = 2, ID = 1 };
    Etcdserverpb__LeaseLeasesRequest request = ETCDSERVERPB__LEASE_LEASES_REQUEST__INIT;
    struct etcd_buffer *ids = &import->lease_ids;
    struct etcd_field field;
    if (!call(&import->from, "/etcdserverpb.Lease/LeaseLeases", &request.base))
        return false;
    etcd_buffer_clear(ids);
    for (struct etcd_span rest = import->from.response; etcd_take_field(&rest, &field);)
        if (field.number == LEASES)
            etcd_put_raw(ids, &(int64_t){number_in(field.bytes, ID)}, sizeof(int64_t));
    if (ids->failed)
        return etcd_remote_fail(&import->from, "out of memory for its leases");
    if (ids->count > 0)
        qsort(ids->data, id_count(ids), sizeof(int64_t), compare_ids);
    return true;
}

/* A lease that has ended since the revision gets no time, so that it ends in the target too. */
static bool
read_lease(struct import *import, int64_t id, Skeinetcd__ImportedLease *out_lease)
{
    enum { TTL = 3, GRANTED_TTL = 4 };
    Etcdserverpb__LeaseTimeToLiveRequest request = ETCDSERVERPB__LEASE_TIME_TO_LIVE_REQUEST__INIT;
    request.id = id;
    if (!call(&import->from, "/etcdserverpb.Lease/LeaseTimeToLive", &request.base))
        return false;
    int64_t ttl_s = number_in(import->from.response, TTL);
    int64_t granted_s = number_in(import->from.response, GRANTED_TTL);
    skeinetcd__imported_lease__init(out_lease);
    out_lease->id = id;
    out_lease->granted_s = granted_s > 0 ? granted_s : 1;
    if (ttl_s >= 0) /* etcd rounds down, and a lease must not end early */
        out_lease->remaining_s = ttl_s < granted_s ? ttl_s + 1 : granted_s;
    return true;
}

static bool
copy_leases(struct import *import, const int64_t *ids, size_t count)
{
    Skeinetcd__ImportedLease leases[LEASE_BATCH_COUNT], *pointers[LEASE_BATCH_COUNT];
    etcd_put_raw(&import->copied_ids, ids, count * sizeof(*ids));
    if (import->copied_ids.failed)
        return etcd_remote_fail(&import->from, "out of memory for its leases");
    for (size_t done = 0; done < count;) {
        size_t n = 0;
        for (; n < LEASE_BATCH_COUNT && done < count; n++) {
            pointers[n] = &leases[n];
            if (!read_lease(import, ids[done++], &leases[n]))
                return false;
        }
        if (!load(import, (Skeinetcd__LoadRequest){.n_leases = n, .leases = pointers}))
            return false;
    }
    return true;
}

/* Revokes the copies of the leases that the source no longer lists. The target never changes a
 * lease that it has already imported, and takes a revocation only once the import is finished. */
static bool
revoke_ended_leases(struct import *import)
{
    Etcdserverpb__LeaseRevokeRequest request = ETCDSERVERPB__LEASE_REVOKE_REQUEST__INIT;
    int64_t *ids = (void *)import->copied_ids.data;
    size_t count = id_count(&import->copied_ids);
    if (count > 0)
        qsort(ids, count, sizeof(*ids), compare_ids);
    for (size_t i = 0; i < count; i++) {
        if (ids[i] == request.id || has_id(&import->lease_ids, ids[i]))
            continue;
        request.id = ids[i];
        int status =
            etcd_remote_call(&import->to, "/etcdserverpb.Lease/LeaseRevoke", &request.base);
        if (status == SKEIN_RPC_OK || status == SKEIN_RPC_NOT_FOUND)
            continue;
        etcd_remote_fail_call(&import->to);
        return etcd_remote_fail(&import->to,
                                "it has all data and serves clients, but leases that have ended in "
                                "etcd, such as %016" PRIx64 ", stay until they expire; revoke "
                                "those that `etcdctl lease list` shows only here",
                                (uint64_t)ids[i]);
    }
    return true;
}

/* ---- keys ---- */

static bool
copy_pairs(struct import *import, Mvccpb__KeyValue **pairs, size_t count)
{
    for (size_t i = 0; i < count; i++)
        if (pairs[i]->lease != 0 && !has_id(&import->lease_ids, pairs[i]->lease) &&
            !copy_leases(import, &pairs[i]->lease, 1))
            return false;
    for (size_t first = 0, end = 0; first < count; first = end) {
        size_t bytes_max = import->needs_small_batches ? BATCH_BYTES_MIN : BATCH_BYTES_MAX;
        for (size_t bytes = 0; end < count; end++) {
            bytes += etcd_bytes_size(mvccpb__key_value__get_packed_size(pairs[end]));
            if (bytes > bytes_max && end > first)
                break;
        }
        Skeinetcd__LoadRequest batch = {.n_kvs = end - first, .kvs = pairs + first};
        if (import->needs_small_batches ? load(import, batch) : try_load(import, batch))
            continue;
        if (!import->needs_small_batches) {
            import->needs_small_batches = true;
            end = first;
            continue;
        }
        const Mvccpb__KeyValue *pair = pairs[first];
        if (pair->key.len > ETCD_KEY_BYTES_MAX)
            etcd_remote_fail(&import->to,
                             "the key \"%.*s\" has %zu bytes, but no key may exceed %zu",
                             shown_bytes(pair->key.len), (const char *)pair->key.data,
                             pair->key.len, (size_t)ETCD_KEY_BYTES_MAX);
        else if (pair->key.len + pair->value.len > BATCH_BYTES_MIN)
            etcd_remote_fail(&import->to,
                             "the key \"%.*s\" has %zu bytes and its value %zu; the nodes' "
                             "--max-request-bytes must allow for that",
                             shown_bytes(pair->key.len), (const char *)pair->key.data,
                             pair->key.len, pair->value.len);
        return false;
    }
    import->key_count += (int64_t)count;
    return true;
}

/* Copies the source's latest response. @next becomes the next page's first key, or empty. */
static bool
copy_page(struct import *import, struct etcd_buffer *next)
{
    Etcdserverpb__RangeResponse *page;
    struct etcd_arena arena;
    etcd_arena_init(&arena);
    etcd_buffer_clear(next);
    enum etcd_error error = etcd_decode(&arena, &etcdserverpb__range_response__descriptor,
                                        import->from.response, &page);
    if (error)
        etcd_remote_fail(&import->from, "cannot decode its keys: %s", etcd_error_text(error));
    bool ok = !error && copy_pairs(import, page->kvs, page->n_kvs);
    if (ok && page->more && page->n_kvs > 0) {
        ProtobufCBinaryData last = page->kvs[page->n_kvs - 1]->key;
        etcd_put_raw(next, last.data, last.len);
        etcd_put_raw(next, "", 1);
    }
    etcd_arena_deinit(&arena);
    return ok;
}

static bool
copy_keys(struct import *import, int64_t expected_count)
{
    Etcdserverpb__RangeRequest request = ETCDSERVERPB__RANGE_REQUEST__INIT;
    struct etcd_buffer next = {0};
    request.key = request.range_end = zero_byte;
    request.revision = import->revision;
    request.limit = PAGE_COUNT_FIRST;
    bool ok = true;
    while (ok && request.key.len > 0 && !next.failed) {
        int status = etcd_remote_call(&import->from, RANGE_PATH, &request.base);
        if (status == SKEIN_RPC_RESOURCE_EXHAUSTED && request.limit > 1) {
            request.limit = 1;
            continue;
        }
        if (import->from.response.count < PAGE_BYTES && request.limit < PAGE_COUNT_MAX)
            request.limit *= 2;
        ok = status == SKEIN_RPC_OK ? copy_page(import, &next)
                                    : etcd_remote_fail_call(&import->from);
        request.key = etcd_binary_of(etcd_buffer_span(&next));
    }
    etcd_buffer_deinit(&next);
    if (ok && import->key_count != expected_count)
        return etcd_remote_fail(&import->from,
                                "it reports %" PRId64 " keys, but %" PRId64 " were read",
                                expected_count, import->key_count);
    return ok;
}

/* ---- finishing ---- */

static bool
refuse_change(struct import *import, struct etcd_span key)
{
    return etcd_remote_fail(&import->from,
                            "a client has changed \"%.*s\" since revision %" PRId64
                            "; stop etcd's clients and import into a new cluster, or accept the "
                            "loss with --allow-changes",
                            shown_bytes(key.count), (const char *)key.data, import->revision);
}

/* Leases end even when all clients have stopped, so a newer revision alone is no lost write. */
static bool
check_unchanged(struct import *import)
{
    enum { CANCELED = 4, FRAGMENT = 7, EVENTS = 11 };
    enum { EVENT_TYPE = 1, EVENT_PAIR, EVENT_PREVIOUS };
    enum { KEY = 1, MOD_REVISION = 3, LEASE = 6 };
    Etcdserverpb__WatchRequest request = ETCDSERVERPB__WATCH_REQUEST__INIT;
    Etcdserverpb__WatchCreateRequest create = ETCDSERVERPB__WATCH_CREATE_REQUEST__INIT;
    struct etcd_remote *from = &import->from;
    int64_t count, newest, seen = import->revision;
    if (!count_keys(import, 0, &count, &newest) || !list_leases(import))
        return false;
    if (newest == seen)
        return true;
    request.request_union_case = ETCDSERVERPB__WATCH_REQUEST__REQUEST_UNION_CREATE_REQUEST;
    request.create_request = &create;
    create.key = create.range_end = zero_byte;
    create.start_revision = seen + 1;
    create.prev_kv = create.fragment = true;
    if (!etcd_remote_stream(from, "/etcdserverpb.Watch/Watch", &request.base))
        return false;
    while (seen < newest || number_in(from->response, FRAGMENT)) {
        struct etcd_field event;
        if (!etcd_remote_next(from))
            return false;
        if (number_in(from->response, CANCELED))
            return etcd_remote_fail(
                from,
                "its data has changed during the import, and it refuses a watch of those changes; "
                "stop its clients and its compaction, and import into a new cluster");
        for (struct etcd_span rest = from->response; etcd_take_field(&rest, &event);) {
            if (event.number != EVENTS)
                continue;
            struct etcd_span pair = etcd_find_field(event.bytes, EVENT_PAIR).bytes;
            int64_t lease = number_in(etcd_find_field(event.bytes, EVENT_PREVIOUS).bytes, LEASE);
            if ((seen = number_in(pair, MOD_REVISION)) > newest)
                return true;
            if (number_in(event.bytes, EVENT_TYPE) != MVCCPB__EVENT__EVENT_TYPE__DELETE ||
                lease == 0 || has_id(&import->lease_ids, lease))
                return refuse_change(import, etcd_find_field(pair, KEY).bytes);
        }
    }
    return true;
}

/* Users and roles have no revision in etcd 3.4, so they are read again. */
static bool
check_users_unchanged(struct import *import)
{
    struct etcd_buffer now = {0};
    bool ok = etcd_import_users(&import->from, NULL, &now);
    bool is_same = ok && now.count == import->users.count &&
                   memcmp(now.data, import->users.data, now.count) == 0;
    etcd_buffer_deinit(&now);
    if (!ok || is_same)
        return ok;
    return etcd_remote_fail(&import->from,
                            "a client has changed its users or roles; stop etcd's clients and "
                            "import into a new cluster, or accept the loss with --allow-changes");
}

static bool
run(struct import *import)
{
    const struct settings *settings = &import->settings;
    int64_t key_count;
    if (!count_keys(import, (int64_t)settings->revision, &key_count, &import->revision) ||
        !list_leases(import))
        return false;
    if (settings->revision > 0)
        import->revision = (int64_t)settings->revision;
    /* A watch may start at the target's first revision, and deletions are not copied. So after a
     * deletion the target begins one revision later, and a watcher that has missed it lists again.
     */
    import->target_revision = import->revision + !has_only_puts(import, key_count);
    if (!load(import, (Skeinetcd__LoadRequest){0}))
        return false;
    size_t lease_count = id_count(&import->lease_ids);
    printf("copying %" PRId64 " keys and %zu leases at revision %" PRId64 "\n", key_count,
           lease_count, import->revision);
    fflush(stdout);
    if (!copy_leases(import, (const void *)import->lease_ids.data, lease_count) ||
        !copy_keys(import, key_count) ||
        !etcd_import_users(&import->from, &import->to, &import->users) ||
        !(settings->allows_changes || (check_unchanged(import) && check_users_unchanged(import))) ||
        !etcd_import_protect(&import->from, &import->to) ||
        !load(import, (Skeinetcd__LoadRequest){.last = true}))
        return etcd_remote_fail(&import->to,
                                "it refuses clients until the import is finished; to continue, "
                                "repeat the command with --revision %" PRId64,
                                import->revision);
    if (!revoke_ended_leases(import))
        return false;
    printf("done: %s serves clients\n", import->to.address);
    return true;
}

static int
import_main(void *arg)
{
    struct import *import = arg;
    bool ok = etcd_remote_init(&import->to, &import->settings.to) &&
              etcd_remote_init(&import->from, &import->settings.from) && run(import);
    etcd_remote_deinit(&import->from);
    etcd_remote_deinit(&import->to);
    etcd_buffer_deinit(&import->lease_ids);
    etcd_buffer_deinit(&import->copied_ids);
    etcd_buffer_deinit(&import->users);
    return ok ? 0 : 1;
}

int
etcd_import_main(int argc, char **argv)
{
    struct import import = {0};
    const struct skein_runtime_options runtime = {.shard_count = 1};
    char why[SKEIN_WHY_BYTES_MAX];
    if (argc > 0 && (strcmp(argv[0], "--help") == 0 || strcmp(argv[0], "-h") == 0)) {
        printf(
            "usage: skein-etcd import --from ADDRESS --to ADDRESS [OPTION...]\n"
            "Copies the keys, leases, roles and users of a running etcd, with the revisions, into\n"
            "a new cluster. Stop etcd's clients first.\n");
        skein_config_print_help(&schema, stdout);
        return 0;
    }
    struct skein_config *config = skein_config_open(&schema);
    int status = EX_USAGE;
    if (skein_config_load(config, argc, argv, &import.settings, NULL) < 0) {
        for (size_t i = 0; skein_config_problem(config, i); i++)
            fprintf(stderr, "skein-etcd import: %s\n", skein_config_problem(config, i));
    } else if (skein_runtime_run(&runtime, import_main, &import, &status, why) < 0) {
        fprintf(stderr, "skein-etcd import: %s\n", why);
        status = 1;
    }
    skein_config_close(config);
    return status;
}
