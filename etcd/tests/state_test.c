/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Goal: stored commands keep their replies and rows; old reads are right at every stage of a sweep,
 * which leaves nothing behind; a change wakes exactly those who wait for its key; the index gives
 * watches exactly the events of the history; permissions and duplicate keys are judged as by
 * comparing everything with everything, but without that cost.
 *
 *   etcd_state_test SAMPLE...
 */
#include <stdio.h>
#include <stdlib.h>
#include <time.h>

#include "etcd/api/candidates.h"
#include "etcd/api/slices.h"
#include "etcd/api/validate.h"
#include "etcd/proto/auth.pb-c.h"
#include "etcd/state/commands.h"
#include "etcd/state/history.h"
#include "etcd/state/machine.h"
#include "skein/runtime.h"

#define REVISION_COUNT 6000
#define KEY_COUNT 3
#define SUBSCRIBER_COUNT 60

#define REQUIRE(condition) require((condition), #condition, __LINE__)

static void
require(bool holds, const char *text, int line)
{
    if (holds)
        return;
    fprintf(stderr, "state_test.c:%d: %s\n", line, text);
    exit(1);
}

static unsigned
below(unsigned count)
{
    static uint64_t state = 1;
    state = state * UINT64_C(6364136223846793005) + 1;
    return (unsigned)(state >> 33) % count;
}

static struct etcd_store *
open_store(void)
{
    void *store = NULL;
    REQUIRE(etcd_machine_ops.open(&store, &(struct etcd_machine_config){0}) == 0);
    return store;
}

/* ---- the stored sample ---- */

static void
print_hex(FILE *to, const char *label, struct etcd_span bytes)
{
    fputs(label, to);
    for (size_t i = 0; i < bytes.count; i++)
        fprintf(to, "%s%02x", i == 0 ? " " : "", bytes.data[i]);
    fputc('\n', to);
}

static void
replay(struct etcd_store *store, const char *hex, FILE *to)
{
    struct etcd_buffer command = {0}, out = {0};
    for (; hex[0] && hex[1]; hex += 2)
        etcd_put_raw(&command, &(uint8_t){strtoul((char[]){hex[0], hex[1], 0}, NULL, 16)}, 1);
    enum etcd_error error =
        etcd_command_apply(store, etcd_buffer_span(&command), store->meta.time_ms + 1, &out);
    fprintf(to, "  error %d, revision %lld", error, (long long)store->meta.revision);
    print_hex(to, "", etcd_buffer_span(&out));
    etcd_buffer_deinit(&command);
    etcd_buffer_deinit(&out);
}

static void
print_rows(struct etcd_store *store, FILE *to)
{
    struct etcd_rows rows;
    etcd_store_write_meta(store);
    etcd_rows_open(&rows, store, (struct etcd_row){0});
    while (etcd_rows_next(&rows)) {
        print_hex(to, "  key", rows.key);
        print_hex(to, "    value", rows.value);
    }
    etcd_rows_close(&rows);
}

/* The sample's indented lines are what the others must give. */
static void
test_sample(const char *path)
{
    struct etcd_store *store = open_store();
    struct etcd_buffer expected = {0};
    char line[1024], *actual;
    size_t actual_bytes;
    FILE *from = fopen(path, "r"), *to = open_memstream(&actual, &actual_bytes);
    REQUIRE(from && to);
    store->is_before_key_ranges = true; /* until the sample names a later edition */
    while (fgets(line, sizeof(line), from)) {
        etcd_put_raw(&expected, line, strlen(line));
        if (line[0] != ' ')
            fputs(line, to);
        if (strncmp(line, "apply ", 6) == 0)
            replay(store, line + 6, to);
        else if (strncmp(line, "edition ", 8) == 0)
            store->is_before_key_ranges = strtoul(line + 8, NULL, 10) < ETCD_EDITION_KEY_RANGES;
        else if (strcmp(line, "rows\n") == 0)
            print_rows(store, to);
    }
    fclose(from);
    fclose(to);
    bool is_same = etcd_compare(etcd_buffer_span(&expected), etcd_text(actual)) == 0;
    if (!is_same)
        fputs(actual, stdout);
    REQUIRE(is_same && store->meta.revision > 1 && store->failure == 0);
    free(actual);
    etcd_buffer_deinit(&expected);
    etcd_machine_ops.close(store);
}

/* ---- history ---- */

static struct etcd_span
key_of(size_t index)
{
    return (struct etcd_span){(const uint8_t *)"abc" + index, 1};
}

static void
check_read(struct etcd_store *store, int64_t revision, const int64_t expected[KEY_COUNT])
{
    int64_t found[KEY_COUNT] = {0};
    struct etcd_scan scan;
    etcd_scan_open(&scan, store, (struct etcd_keys){etcd_text("a"), etcd_text("z")}, revision);
    while (etcd_scan_next(&scan)) {
        struct etcd_record record = etcd_record_get(store, scan.change.at);
        found[scan.key.data[0] - 'a'] = record.change.at.revision;
        etcd_record_release(&record);
    }
    etcd_scan_close(&scan);
    REQUIRE(memcmp(found, expected, sizeof(found)) == 0);
}

static void
test_history(void)
{
    static int64_t modified[REVISION_COUNT + 1][KEY_COUNT];
    struct etcd_store *store = open_store();
    struct etcd_change old;
    int64_t floor = 1;
    for (int64_t revision = 2; revision <= REVISION_COUNT; revision++) {
        memcpy(modified[revision], modified[revision - 1], sizeof(modified[0]));
        /* One revision may change a key twice. */
        for (unsigned count = 1 + below(2); count > 0; count--) {
            unsigned key = below(KEY_COUNT);
            bool deletes = etcd_key_get(store, key_of(key), &old) && below(3) < key;
            if (deletes)
                etcd_key_delete(store, key_of(key), &old);
            else
                etcd_key_put(store, key_of(key), &old, etcd_text("value"), below(3));
            modified[revision][key] = deletes ? 0 : revision;
        }
        etcd_revision_end(store);
        if (revision > REVISION_COUNT / 3 && below(20) == 0)
            etcd_history_raise_floor(store, floor += below(revision - floor + 1));
        etcd_history_sweep(store, below(8));
        int64_t read = floor + below(revision - floor + 1);
        check_read(store, read, modified[read]);
    }
    for (size_t key = 0; key < KEY_COUNT; key++)
        if (etcd_key_get(store, key_of(key), &old))
            etcd_key_delete(store, key_of(key), &old);
    etcd_revision_end(store);
    etcd_history_raise_floor(store, ++store->meta.revision);
    etcd_history_sweep(store, SIZE_MAX);
    struct skein_table_stats stats;
    skein_table_stats(store->table, &stats);
    REQUIRE(stats.key_count == 0 && store->failure == 0);
    REQUIRE(store->meta.live_bytes == 0 && store->meta.history_bytes == 0);
    etcd_machine_ops.close(store);
}

/* ---- interests ---- */

static struct etcd_span
any_key(void)
{
    return (struct etcd_span){(const uint8_t *)"\0aabacadbbcbdccdd\0e" + below(18), 1 + below(2)};
}

static void
ignore(struct etcd_subscriber *subscriber, int64_t revision)
{
}

static void
test_interests(void)
{
    struct etcd_interests interests;
    struct etcd_subscriber all[SUBSCRIBER_COUNT] = {0};
    etcd_interests_init(&interests, UINT64_MAX);
    struct etcd_observer observer = etcd_interests_observer(&interests);
    for (int64_t revision = 1; revision < 20000; revision++) {
        struct etcd_subscriber *replaced = &all[below(SUBSCRIBER_COUNT)];
        struct etcd_keys keys = {.key = any_key()};
        if (below(2))
            keys.end = any_key();
        etcd_unsubscribe(&interests, replaced);
        replaced->wake = ignore;
        REQUIRE(etcd_keys_is_empty(keys) || etcd_subscribe(&interests, replaced, keys));
        for (size_t i = 0; i < SUBSCRIBER_COUNT; i++)
            if (all[i].interest && !all[i].sleeps)
                etcd_subscriber_sleep(&all[i]);
        struct etcd_span key = any_key();
        observer.on_change(observer.arg, key, revision);
        for (size_t i = 0; i < SUBSCRIBER_COUNT; i++)
            REQUIRE(!all[i].interest ||
                    all[i].sleeps != etcd_keys_contain(all[i].interest->keys, key));
    }
    for (size_t i = 0; i < SUBSCRIBER_COUNT; i++)
        etcd_unsubscribe(&interests, &all[i]);
    REQUIRE(interests.budget.used_bytes == 0);
}

/* ---- the index ---- */

#define BUSY_REVISION_COUNT 600

static struct etcd_span
numbered_key(unsigned number, char out[8])
{
    snprintf(out, 8, "%03u", number);
    return etcd_text(out);
}

/* Most changes are of one key, and one revision is too large for the index. */
static void
add_revision(struct etcd_store *store)
{
    for (unsigned count = store->meta.revision == 300 ? 3000 : 1 + below(20); count > 0; count--) {
        char text[8];
        struct etcd_change old;
        struct etcd_span key = numbered_key(below(4) ? 500 : below(1000), text);
        if (etcd_key_get(store, key, &old) && below(3) == 0)
            etcd_key_delete(store, key, &old);
        else
            etcd_key_put(store, key, &old, etcd_text("value"), 0);
    }
    etcd_revision_end(store);
}

/* Compares the slices from @first on with a plain walk. */
static void
check_events(struct etcd_slices *slices, struct etcd_store *store,
             const struct etcd_interest *interest, int64_t first, int64_t last)
{
    enum { KV = 2 };
    struct etcd_buffer found = {0}, expected = {0};
    struct etcd_rows rows;
    struct etcd_record record;
    struct etcd_field event;
    etcd_history_open(&rows, store, (struct etcd_position){first, 0});
    while (etcd_history_next(&rows, &record) && record.change.at.revision <= last)
        if (etcd_keys_contain(interest->keys, etcd_record_key(&record)))
            etcd_put_bytes(&expected, KV, record.pair);
    etcd_rows_close(&rows);
    while (first <= last) {
        const struct etcd_slice *slice = etcd_slice_get(slices, store, interest, 0, first, last);
        REQUIRE(slice->last >= first && slice->last <= last);
        for (struct etcd_span rest = etcd_buffer_span(&slice->events);
             etcd_take_field(&rest, &event);)
            etcd_put_bytes(&found, KV, etcd_find_field(event.bytes, KV).bytes);
        first = slice->last + 1;
    }
    REQUIRE(etcd_compare(etcd_buffer_span(&found), etcd_buffer_span(&expected)) == 0);
    etcd_buffer_deinit(&found);
    etcd_buffer_deinit(&expected);
}

static void
test_index(size_t bytes_max)
{
    static struct etcd_slices slices;
    struct etcd_store *store = open_store();
    struct etcd_pool pool = {0};
    const struct etcd_interests interests = {0};
    etcd_slices_init(&slices, &pool, &interests, bytes_max);
    for (uint64_t id = 1; store->meta.revision < BUSY_REVISION_COUNT; id++) {
        char key[8], end[8];
        unsigned number = below(4) ? below(950) : 490;
        struct etcd_interest interest = {.keys.key = numbered_key(number, key), .id = id};
        if (below(2))
            interest.keys.end = numbered_key(number + 1 + below(40), end);
        for (unsigned i = 0; i < 6; i++)
            add_revision(store);
        if (below(25) == 0)
            etcd_history_raise_floor(store, store->meta.revision / 2);
        etcd_history_sweep(store, SIZE_MAX);
        int64_t oldest = store->meta.floor > 0 ? store->meta.floor : 1;
        int64_t first = oldest + below(store->meta.revision - oldest + 1);
        check_events(&slices, store, &interest, first,
                     store->meta.revision - below((store->meta.revision - first) / 4 + 1));
        REQUIRE(slices.index.pool.used_bytes <= bytes_max);
    }
    REQUIRE(slices.index.read_count > 0 && store->failure == 0);
    etcd_slices_clear(&slices);
    etcd_index_clear(&slices.index);
    REQUIRE(slices.index.pool.used_bytes == 0);
    etcd_machine_ops.close(store);
}

/* ---- permissions and duplicate keys ---- */

#define LETTERS "abcdefghijkl"
#define MANY_COUNT 8000

static struct etcd_span
letter(size_t index)
{
    return (struct etcd_span){(const uint8_t *)LETTERS + index, 1};
}

/* One key, or a range that may be empty or endless. */
static struct etcd_keys
random_keys(void)
{
    struct etcd_keys keys = {.key = letter(below(sizeof(LETTERS) - 1))};
    if (below(2))
        keys.end = letter(below(sizeof(LETTERS)));
    return keys;
}

static struct etcd_span
one_of_many(size_t index)
{
    static char keys[MANY_COUNT][8];
    snprintf(keys[index], sizeof(keys[index]), "%04u", (unsigned)index % MANY_COUNT);
    return etcd_text(keys[index]);
}

static void
save_message(struct etcd_store *store, enum etcd_row_kind kind, const ProtobufCMessage *message)
{
    etcd_encode(&store->value, message);
    etcd_row_put_value(store, etcd_row_named(kind, etcd_text("0")));
}

/* Logs in a user who has the roles "0", "1" and so on. */
static void
log_in(struct etcd_context *out_context, struct etcd_store *store, size_t role_count)
{
    Skeinetcd__User user = SKEINETCD__USER__INIT;
    user.roles = (char *[]){(char *)"0", (char *)"1", (char *)"2"};
    user.n_roles = role_count;
    save_message(store, ETCD_ROW_USER, &user.base);
    store->meta.auth_enabled = true;
    etcd_context_init(out_context, store, NULL);
    REQUIRE(etcd_context_login(out_context, (struct etcd_user){etcd_text("0"), 0}) == ETCD_OK);
}

static Authpb__Permission
permission_for(struct etcd_keys keys, Authpb__Permission__Type type)
{
    Authpb__Permission permission = AUTHPB__PERMISSION__INIT;
    permission.permtype = type;
    permission.key = etcd_binary_of(keys.key);
    permission.range_end = etcd_binary_of(keys.end);
    return permission;
}

static void
grant_random(struct etcd_store *store, char *role)
{
    struct etcd_context context;
    Etcdserverpb__AuthRoleAddRequest add = ETCDSERVERPB__AUTH_ROLE_ADD_REQUEST__INIT;
    Etcdserverpb__AuthRoleGrantPermissionRequest grant =
        ETCDSERVERPB__AUTH_ROLE_GRANT_PERMISSION_REQUEST__INIT;
    Authpb__Permission permission = permission_for(random_keys(), below(3));
    add.name = grant.name = role;
    grant.perm = &permission;
    etcd_context_init(&context, store, NULL);
    /* The role may exist, and the range may be empty. */
    (void)etcd_apply_role_add(&context, &add);
    (void)etcd_apply_role_grant(&context, &grant);
    etcd_context_deinit(&context);
}

static bool
model_grants(struct etcd_context *context, enum etcd_right right, struct etcd_span key,
             bool needs_range)
{
    Authpb__Permission__Type other =
        right == ETCD_READ ? AUTHPB__PERMISSION__TYPE__WRITE : AUTHPB__PERMISSION__TYPE__READ;
    for (size_t i = 0; i < context->record->n_roles; i++) {
        const Skeinetcd__Role *role = etcd_role_get(context, etcd_text(context->record->roles[i]));
        for (size_t k = 0; role && k < role->n_permissions; k++) {
            const Authpb__Permission *permission = role->permissions[k];
            if (permission->permtype != other && (!needs_range || permission->range_end.len > 0) &&
                etcd_keys_contain(ETCD_KEYS_OF(permission), key))
                return true;
        }
    }
    return false;
}

/* Nodes of other releases apply the same commands, so every verdict must stay as it is. */
static void
test_permissions(void)
{
    for (unsigned round = 0; round < 300; round++) {
        struct etcd_store *store = open_store();
        struct etcd_context context;
        for (unsigned i = below(12); i > 0; i--)
            grant_random(store, (char[]){(char)('0' + below(3)), 0});
        log_in(&context, store, below(4));
        store->is_before_key_ranges = round % 2;
        for (unsigned i = 0; i < 30; i++) {
            struct etcd_keys keys = random_keys();
            enum etcd_right right = below(2);
            bool is_one_key = etcd_keys_is_single(keys) ||
                              (etcd_keys_is_empty(keys) && !store->is_before_key_ranges);
            bool may = model_grants(&context, right, keys.key, !is_one_key);
            for (size_t k = 0; may && k < sizeof(LETTERS) - 1; k++)
                if (!etcd_keys_is_single(keys) && etcd_keys_contain(keys, letter(k)))
                    may = model_grants(&context, right, letter(k), true);
            if (etcd_keys_is_endless(keys))
                may = may && model_grants(&context, right, etcd_text("z"), true);
            REQUIRE(etcd_may(&context, right, keys) == may);
            /* Since edition 3, the range of exactly one key needs only the right to that key. */
            keys.end = (struct etcd_span){(const uint8_t[]){keys.key.data[0], 0}, 2};
            REQUIRE(etcd_may(&context, right, keys) ==
                    model_grants(&context, right, keys.key, store->is_before_key_ranges));
        }
        etcd_context_deinit(&context);
        etcd_machine_ops.close(store);
    }
}

static void *
copy_into(struct etcd_arena *arena, const void *object, size_t bytes)
{
    void *copy = etcd_arena_alloc(arena, bytes);
    REQUIRE(copy != NULL);
    return copy ? memcpy(copy, object, bytes) : NULL;
}

static Etcdserverpb__RequestOp *
new_put(struct etcd_arena *arena, struct etcd_span key, int64_t lease)
{
    Etcdserverpb__RequestOp op = ETCDSERVERPB__REQUEST_OP__INIT;
    Etcdserverpb__PutRequest put = ETCDSERVERPB__PUT_REQUEST__INIT;
    put.key = etcd_binary_of(key);
    put.lease = lease;
    op.request_case = ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_PUT;
    op.request_put = copy_into(arena, &put, sizeof(put));
    return copy_into(arena, &op, sizeof(op));
}

struct model {
    struct etcd_arena arena;
    struct {
        struct etcd_keys keys;
        bool is_put;
        unsigned depth;
    } writes[256];
    size_t count;
    bool has_duplicate;
};

static Etcdserverpb__TxnRequest *random_txn(struct model *model, unsigned depth);

static Etcdserverpb__RequestOp *
random_op(struct model *model, unsigned depth)
{
    Etcdserverpb__RequestOp op = ETCDSERVERPB__REQUEST_OP__INIT;
    Etcdserverpb__DeleteRangeRequest deletion = ETCDSERVERPB__DELETE_RANGE_REQUEST__INIT;
    if (depth < 2 && below(2)) {
        op.request_case = ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_TXN;
        op.request_txn = random_txn(model, depth + 1);
        return copy_into(&model->arena, &op, sizeof(op));
    }
    struct etcd_keys keys = random_keys();
    bool is_put = etcd_keys_is_single(keys) && below(4);
    model->writes[model->count].keys = keys;
    model->writes[model->count].is_put = is_put;
    model->writes[model->count++].depth = depth;
    if (is_put)
        return new_put(&model->arena, keys.key, 0);
    deletion.key = etcd_binary_of(keys.key);
    deletion.range_end = etcd_binary_of(keys.end);
    op.request_case = ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_DELETE_RANGE;
    op.request_delete_range = copy_into(&model->arena, &deletion, sizeof(deletion));
    return copy_into(&model->arena, &op, sizeof(op));
}

static bool
model_overwrites(const struct model *model, size_t write, size_t put)
{
    return model->writes[put].is_put && !etcd_keys_is_endless(model->writes[write].keys) &&
           etcd_keys_contain(model->writes[write].keys, model->writes[put].keys.key);
}

static Etcdserverpb__RequestOp **
random_branch(struct model *model, unsigned depth, size_t *out_count)
{
    Etcdserverpb__RequestOp *ops[3] = {0};
    size_t begin = model->count;
    *out_count = below(4);
    for (size_t n = 0; n < *out_count; n++) {
        size_t middle = model->count;
        ops[n] = random_op(model, depth);
        for (size_t k = middle; k < model->count; k++)
            for (size_t i = begin; i < middle; i++)
                model->has_duplicate |=
                    model_overwrites(model, i, k) ||
                    (model_overwrites(model, k, i) &&
                     (model->writes[i].depth == depth || model->writes[k].depth == depth));
    }
    return copy_into(&model->arena, ops, sizeof(ops));
}

static Etcdserverpb__TxnRequest *
random_txn(struct model *model, unsigned depth)
{
    Etcdserverpb__TxnRequest txn = ETCDSERVERPB__TXN_REQUEST__INIT;
    txn.success = random_branch(model, depth, &txn.n_success);
    txn.failure = random_branch(model, depth, &txn.n_failure);
    return copy_into(&model->arena, &txn, sizeof(txn));
}

static void
test_duplicates(void)
{
    static struct model model;
    struct etcd_txn_traits traits;
    for (unsigned round = 0; round < 20000; round++) {
        etcd_arena_init(&model.arena);
        model.count = 0;
        model.has_duplicate = false;
        enum etcd_error error = etcd_validate_txn(random_txn(&model, 0), 128, &traits);
        REQUIRE(error == (model.has_duplicate ? ETCD_DUPLICATE_KEY : ETCD_OK));
        etcd_arena_deinit(&model.arena);
    }
}

static double
processor_s(void)
{
    struct timespec now;
    clock_gettime(CLOCK_THREAD_CPUTIME_ID, &now);
    return (double)now.tv_sec + (double)now.tv_nsec / 1e9;
}

/* Each key has a permission of its own and the same lease, and one transaction puts them all. The
 * yardstick is the time that storing the keys takes, so the speed of the machine cancels out. */
static void
test_cost_of_checks(void)
{
    static Authpb__Permission permissions[MANY_COUNT], *pointers[MANY_COUNT];
    static Etcdserverpb__RequestOp *ops[MANY_COUNT];
    Skeinetcd__Role role = SKEINETCD__ROLE__INIT;
    Etcdserverpb__TxnRequest txn = ETCDSERVERPB__TXN_REQUEST__INIT;
    struct etcd_store *store = open_store();
    struct etcd_context context;
    struct etcd_txn_traits traits;
    double began_s = processor_s();
    for (size_t i = 0; i < MANY_COUNT; i++) {
        struct etcd_keys keys = {.key = one_of_many(i)};
        etcd_key_put(store, keys.key, &(struct etcd_change){0}, etcd_text(""), 1);
        permissions[i] = permission_for(keys, AUTHPB__PERMISSION__TYPE__WRITE);
        pointers[i] = &permissions[i];
    }
    double allowed_s = 5 * (processor_s() - began_s);
    etcd_key_put(store, etcd_text("foreign"), &(struct etcd_change){0}, etcd_text(""), 2);
    etcd_revision_end(store);
    role.permissions = pointers;
    role.n_permissions = txn.n_success = MANY_COUNT;
    save_message(store, ETCD_ROW_ROLE, &role.base);
    log_in(&context, store, 1);
    for (size_t i = 0; i < MANY_COUNT; i++)
        ops[i] = new_put(&context.arena, one_of_many(i * 7 % MANY_COUNT), 1);
    txn.success = ops;
    const Etcdserverpb__RequestOp op = {
        .request_case = ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_TXN, .request_txn = &txn};

    began_s = processor_s();
    REQUIRE(etcd_validate_txn(&txn, MANY_COUNT, &traits) == ETCD_OK);
    REQUIRE(processor_s() - began_s < allowed_s);
    began_s = processor_s();
    REQUIRE(etcd_may_use_lease(&context, ETCD_WRITE, 1));
    REQUIRE(processor_s() - began_s < allowed_s);
    began_s = processor_s();
    REQUIRE(etcd_op_is_permitted(&context, &op));
    REQUIRE(processor_s() - began_s < 2 * allowed_s);
    ops[1]->request_put->lease = 2;
    REQUIRE(!etcd_op_is_permitted(&context, &op));
    etcd_context_deinit(&context);
    etcd_machine_ops.close(store);
}

/* ---- candidates ---- */

static void
sum_revision(void *sum, const struct etcd_change *change)
{
    *(int64_t *)sum += change->at.revision * change->at.revision + change->create_revision;
}

static void
change_candidate(struct etcd_store *store, const char *prefix, unsigned number, bool puts)
{
    char name[32];
    struct etcd_change old;
    snprintf(name, sizeof(name), "%s%u", prefix, number);
    bool exists = etcd_key_get(store, etcd_text(name), &old);
    if (puts)
        etcd_key_put(store, etcd_text(name), &old, etcd_text(""), 0);
    else if (exists)
        etcd_key_delete(store, etcd_text(name), &old);
    etcd_revision_end(store);
}

/* The cache finds what a scan finds, and a busy lock does not get slower. */
static void
test_candidates(void)
{
    const struct etcd_keys keys = {etcd_text("lock/"), etcd_text("lock0")};
    struct etcd_candidates *cache = calloc(1, sizeof(*cache));
    struct etcd_store *store = open_store();
    for (unsigned i = 0; i < 1500; i++) {
        int64_t expected = 0, found = 0;
        struct etcd_scan scan;
        change_candidate(store, "lock/", i, true);
        change_candidate(store, below(2) ? "lock/" : "lock1", i - below(4), below(2));
        change_candidate(store, "lock/", i - 4, false);
        if (below(300) == 0) {
            etcd_history_raise_floor(store, store->meta.revision - below(3));
            etcd_history_sweep(store, below(2) * 10000);
        }
        if (below(2))
            continue;
        etcd_scan_open(&scan, store, keys, store->meta.revision);
        while (etcd_scan_next(&scan))
            sum_revision(&expected, &scan.change);
        etcd_scan_close(&scan);
        etcd_candidates_each(cache, store, keys, sum_revision, &found);
        REQUIRE(found == expected);
    }
    double began_s = processor_s(), first_s = 0;
    for (unsigned i = 0; i < 20000; i++) {
        change_candidate(store, "lock/x", i, true);
        etcd_candidates_each(cache, store, keys, sum_revision, &(int64_t){0});
        change_candidate(store, "lock/x", i, false);
        if (i == 10000)
            first_s = processor_s() - began_s;
    }
    REQUIRE(processor_s() - began_s < 3 * first_s + 0.1 && store->failure == 0);
    etcd_candidates_deinit(cache);
    free(cache);
    etcd_machine_ops.close(store);
}

/* A reply begins in memory of the store's, and takes from the pool only when it outgrows that. */
static void
test_borrowed_buffer(void)
{
    uint8_t small[8];
    struct etcd_pool pool = {.bytes_max = 64 << 20, .buffer_bytes_max = 32 << 20};
    struct etcd_buffer buffer = {
        .data = small, .capacity = sizeof small, .is_borrowed = true, .pool = &pool};
    etcd_put_raw(&buffer, "12345678", 8);
    REQUIRE(buffer.data == small && pool.used_bytes == 0);
    etcd_put_raw(&buffer, "9", 1);
    REQUIRE(etcd_compare(etcd_buffer_span(&buffer), etcd_text("123456789")) == 0);
    REQUIRE(etcd_buffer_extend(&buffer, 1 << 20) && pool.used_bytes == buffer.capacity);
    etcd_buffer_deinit(&buffer);
    REQUIRE(pool.used_bytes == 0);
}

static int
test_all(void *samples)
{
    for (char **path = samples; *path; path++)
        test_sample(*path);
    test_index(64 << 10);
    test_index(64 << 20);
    test_borrowed_buffer();
    test_history();
    test_interests();
    test_permissions();
    test_duplicates();
    test_cost_of_checks();
    test_candidates();
    return 0;
}

int
main(int argc, char **argv)
{
    const struct skein_runtime_options options = {.shard_count = 1};
    char why[SKEIN_WHY_BYTES_MAX];
    int result = 1;
    REQUIRE(argc > 1 && skein_runtime_run(&options, test_all, argv + 1, &result, why) == 0);
    return result;
}
