/* SPDX-License-Identifier: Apache-2.0 */
/* Comparing keys while the source takes writes. A page of suspects is cleared and read on both
 * sides, and then the stream is applied up to the source's offset. A key that the stream has
 * touched is a suspect again, and its verdict is void. For any other key, the source's value was
 * the one that the target must have, so a difference is real and the source's copy repairs it. */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "app/follow/follow.h"
#include "skein/shard.h"

#define PAGE_KEYS 256u
/* Redis 6 replicates expiries as durations, and the two sides have different clocks. */
#define EXPIRY_SLACK_MS 2000

struct facts {
    struct kv_reply type, ttl;
};

struct entry {
    struct bytes name; /* the database's number, and the key */
    struct facts source, target;
    bool asked, differs;
};

struct page {
    struct entry entries[PAGE_KEYS];
    uint32_t count, db;
    int source_failure;
};

static struct kv_arg
key_of(const struct entry *entry)
{
    return (struct kv_arg){entry->name.data + 1, entry->name.count - 1};
}

void
follow_suspect(struct follow *follow, uint32_t db, struct kv_arg key)
{
    struct wire_writer name = {0};
    if (db == 0 && key.count == strlen(FOLLOW_MARKER) &&
        memcmp(key.data, FOLLOW_MARKER, key.count) == 0)
        return;
    wire_put_u8(&name, (uint8_t)db);
    /* Skein refuses a longer key when it is written, which ends the run. */
    wire_put_raw(&name, key.data, key.count < STORE_KEY_BYTES_MAX ? key.count : 0);
    if (follow->suspects->ops->put(follow->suspects, name.data, name.count, bytes_borrow("", 0)) <
        0)
        mem_exhausted("no memory for the keys that must be compared");
    wire_writer_deinit(&name);
}

static bool
is_suspect(struct follow *follow, const struct entry *entry)
{
    struct bytes value = {0};
    int rc =
        follow->suspects->ops->get(follow->suspects, entry->name.data, entry->name.count, &value);
    bytes_unref(&value);
    return rc == 0;
}

static void
take_page(struct follow *follow, struct store_table *todo, struct page *page)
{
    struct store_cursor *cursor = todo->ops->cursor_open(todo, NULL, "", 0);
    struct bytes name, value;
    while (page->count < PAGE_KEYS && todo->ops->cursor_next(cursor, &name, &value) == 0 &&
           (page->count == 0 || name.data[0] == page->db)) {
        page->db = name.data[0];
        page->entries[page->count++].name = bytes_copy(name.data, name.count);
    }
    todo->ops->cursor_close(cursor);
    for (uint32_t i = 0; i < page->count; i++) {
        name = page->entries[i].name;
        /* Without snapshots, removing fails only if the key is absent. */
        (void)todo->ops->remove(todo, name.data, name.count);
        (void)follow->suspects->ops->remove(follow->suspects, name.data, name.count);
    }
}

static void
send_for_key(struct kv_client *client, const char *command, struct kv_arg key)
{
    kv_client_send(client, (struct kv_arg[]){follow_word(command), key}, 2);
}

static int
read_facts(struct follow *follow, struct page *page, bool of_source)
{
    struct kv_client *client = of_source ? follow->source : follow->target.client;
    int (*receive)(struct follow *, struct kv_reply *) =
        of_source ? follow_source_receive : follow_target_receive;
    struct kv_reply selected;
    char quoted[256];
    follow_send_select(client, page->db);
    for (uint32_t i = 0; i < page->count; i++) {
        send_for_key(client, "TYPE", key_of(&page->entries[i]));
        send_for_key(client, "PTTL", key_of(&page->entries[i]));
    }
    int rc = receive(follow, &selected);
    /* A source with fewer databases: MOVE and COPY make their keys suspects in all. */
    int exists = rc == 0 ? follow_selected(follow, &selected) : rc;
    rc = exists < 0 ? exists : 0;
    kv_reply_deinit(&selected);
    for (uint32_t i = 0; rc == 0 && i < page->count; i++) {
        struct facts *facts = of_source ? &page->entries[i].source : &page->entries[i].target;
        kv_reply_deinit(&facts->type);
        kv_reply_deinit(&facts->ttl);
        if ((rc = receive(follow, &facts->type)) == 0)
            rc = receive(follow, &facts->ttl);
        const struct kv_reply *last =
            facts->type.type == KV_REPLY_ERROR ? &facts->type : &facts->ttl;
        if (rc == 0 && last->type == KV_REPLY_ERROR)
            rc = follow_fail(follow, -SKEIN_EREFUSED, "the source refuses TYPE or PTTL: %s",
                             follow_quote(follow_text_of(last), quoted));
    }
    page->count = exists ? page->count : 0;
    return rc;
}

static bool
same_facts(const struct entry *entry, int64_t elapsed_ms)
{
    const struct bytes a = entry->source.type.text, b = entry->target.type.text;
    int64_t left = entry->source.ttl.integer, right = entry->target.ttl.integer;
    if (a.count != b.count || (a.count > 0 && memcmp(a.data, b.data, a.count) != 0))
        return false;
    return left < 0 || right < 0 ? left == right
                                 : llabs(left - right) <= elapsed_ms + EXPIRY_SLACK_MS;
}

/* The replies are taken in pairs, so that only one value of each side is in memory. The source's
 * are read to the end even if the target fails, because its connection is used again. */
static int
read_values(struct follow *follow, struct page *page)
{
    char quoted[256];
    int rc = 0;
    for (uint32_t i = 0; i < page->count && page->source_failure == 0; i++) {
        struct entry *entry = &page->entries[i];
        struct kv_reply left, right = {0};
        if (!entry->asked)
            continue;
        page->source_failure = follow_source_receive(follow, &left);
        if (rc == 0 && page->source_failure == 0) {
            rc = follow_target_receive(follow, &right);
            entry->differs =
                !follow_value_equal(follow_text_of(&entry->source.type), &left, &right);
            if (rc == -SKEIN_EREFUSED && strstr(follow->why, "no such key"))
                rc = 0; /* a stream that has just expired */
            if (rc == -SKEIN_EREFUSED)
                follow_fail(follow, rc, "the key \"%s\" cannot be compared; %s",
                            follow_quote(key_of(entry), quoted), follow->why);
        }
        kv_reply_deinit(&left);
        kv_reply_deinit(&right);
    }
    return page->source_failure ? -SKEIN_ECLOSED : rc;
}

static int
read_attempt(struct follow *follow, void *arg)
{
    struct page *page = arg;
    uint64_t begin_ns = skein_now_ns();
    if ((page->source_failure = read_facts(follow, page, true)) < 0)
        return -SKEIN_ECLOSED;
    int rc = read_facts(follow, page, false);
    int64_t elapsed_ms = (int64_t)((skein_now_ns() - begin_ns) / 1000000);
    for (uint32_t i = 0; rc == 0 && i < page->count; i++) {
        struct entry *entry = &page->entries[i];
        struct kv_arg type = follow_text_of(&entry->source.type);
        entry->differs = !same_facts(entry, elapsed_ms);
        entry->asked = !entry->differs && follow_value_ask(follow->source, type, key_of(entry)) &&
                       follow_value_ask(follow->target.client, type, key_of(entry));
    }
    return rc < 0 ? rc : read_values(follow, page);
}

static int
restore(struct follow *follow, const struct entry *entry, uint32_t db, const struct kv_reply *dump,
        int64_t ttl_ms)
{
    char ttl[24], quoted[256];
    uint64_t error_count = follow->target.error_count;
    snprintf(ttl, sizeof ttl, "%" PRId64, ttl_ms < 0 ? 0 : ttl_ms);
    const struct kv_arg copy[] = {follow_word("RESTORE"), key_of(entry), follow_word(ttl),
                                  follow_text_of(dump), follow_word("REPLACE")};
    follow_target_select(&follow->target, db);
    if (dump->type == KV_REPLY_NULL || ttl_ms == -2 || ttl_ms == 0)
        follow_target_add(&follow->target, (struct kv_arg[]){follow_word("DEL"), key_of(entry)}, 2);
    else
        follow_target_add(&follow->target, copy, 5);
    int rc = follow_target_advance(follow);
    if (rc == 0 && follow->target.error_count > error_count)
        rc = follow_fail(follow, -SKEIN_EREFUSED, "the key \"%s\" differs and cannot be copied",
                         follow_quote(key_of(entry), quoted));
    return rc;
}

static int
repair(struct follow *follow, const struct entry *entry, uint32_t db, struct follow_tally *tally)
{
    struct kv_reply dump, ttl = {0};
    char quoted[256];
    send_for_key(follow->source, "DUMP", key_of(entry));
    send_for_key(follow->source, "PTTL", key_of(entry));
    int rc = follow_source_receive(follow, &dump);
    if (rc == 0)
        rc = follow_source_receive(follow, &ttl);
    if (rc == 0 && (dump.type == KV_REPLY_ERROR || ttl.type == KV_REPLY_ERROR))
        rc = follow_fail(
            follow, -SKEIN_EREFUSED, "the source refuses DUMP or PTTL: %s",
            follow_quote(follow_text_of(dump.type == KV_REPLY_ERROR ? &dump : &ttl), quoted));
    if (rc == 0)
        rc = follow_catch_up(follow);
    if (rc == 0 && !is_suspect(follow, entry) && !follow->keyspace_changed) {
        rc = restore(follow, entry, db, &dump, ttl.integer);
        tally->repaired_count++;
        follow_quote(key_of(entry), tally->last_repaired);
    }
    /* The copy is checked like any other value. */
    follow_suspect(follow, db, key_of(entry));
    kv_reply_deinit(&dump);
    kv_reply_deinit(&ttl);
    return rc;
}

int
follow_compare_page(struct follow *follow, struct store_table *todo, struct follow_tally *tally)
{
    struct page *page = mem_zalloc(sizeof *page);
    take_page(follow, todo, page);
    uint32_t taken_count = page->count;
    int rc = taken_count ? follow_target_retry(follow, read_attempt, page) : 0;
    rc = page->source_failure ? page->source_failure : rc;
    if (rc == 0)
        rc = follow_catch_up(follow);
    for (uint32_t i = 0; i < taken_count; i++) {
        struct entry *entry = &page->entries[i];
        if (rc == 0 && i < page->count && entry->differs && !is_suspect(follow, entry))
            rc = repair(follow, entry, page->db, tally);
        bytes_unref(&entry->name);
        kv_reply_deinit(&entry->source.type);
        kv_reply_deinit(&entry->source.ttl);
        kv_reply_deinit(&entry->target.type);
        kv_reply_deinit(&entry->target.ttl);
    }
    tally->compared_count += page->count;
    mem_free(page);
    return rc < 0 ? rc : taken_count > 0;
}
