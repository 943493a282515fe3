/* SPDX-License-Identifier: Apache-2.0 */
/* What WATCH stands on: digests of keys, and a command that ends a batch when one has changed
 * (docs/design/store.md, "Transactions"). Clients cannot name it. */
#include <string.h>

#include "base/mutation.h"
#include "kv/command/edition.h"
#include "kv/compat/plain_layout.h"
#include "kv/machine/exec.h"
#include "kv/machine/keyspace/watched.h"

/* The digest of an absent key says nothing about a mark. */
static void
digest(struct keyspace *keys, struct kv_arg key, uint8_t out[KV_DIGEST_BYTES])
{
    struct keyspace_entry entry = {0};
    bool found = kv_keyspace_get(keys, key, &entry);
    /* A version stands for the value. It is unique within a space, which SWAPDB may replace and
     * bring back. */
    if (!kv_plain_digest(keys, &entry, out)) {
        uint64_t first = KV_DIGEST_ABSENT;
        if (found)
            first = keys->dbs[keys->db].space ^ kv_keyspace_mix(kv_watched_last_swap(keys));
        wire_store(out, first, 8);
        wire_store(out + 8, found ? entry.version : keys->command_count, 8);
    }
    kv_keyspace_entry_deinit(&entry);
}

static bool
digests_agree(struct keyspace *keys, struct kv_arg key, struct kv_arg seen,
              const uint8_t now[KV_DIGEST_BYTES])
{
    bool is_absent = wire_load(now, 8) == KV_DIGEST_ABSENT, same;
    uint64_t seen_as = wire_load(seen.data, 8), seen_at = wire_load(seen.data + 8, 8);
    if (kv_plain_compare(keys, seen, now, is_absent, &same))
        return same;
    if (is_absent && seen_as == KV_DIGEST_MARKED)
        return kv_watched_stayed_absent(keys, key, seen_at);
    /* Release 0.9.0 has no marks, and relies on the few deletions that the keyspace remembers. */
    if (is_absent && seen_as == KV_DIGEST_ABSENT)
        return !kv_keyspace_deleted_since(keys, key, seen_at);
    return memcmp(seen.data, now, KV_DIGEST_BYTES) == 0;
}

static void
reply_digest(struct kv_exec *exec, struct kv_arg key, bool marks)
{
    struct keyspace *keys = exec->keys;
    uint8_t now[KV_DIGEST_BYTES];
    digest(keys, key, now);
    bool is_absent = wire_load(now, 8) == KV_DIGEST_ABSENT;
    if (is_absent && marks) {
        kv_watched_mark(keys, key);
        wire_store(now + 8, keys->command_count + 1, 8); /* a mark counts from the next command */
    }
    if (is_absent && (marks || kv_watched_is_marked(keys, key)))
        wire_store(now, KV_DIGEST_MARKED, 8);
    kv_exec_bulk(exec, now, sizeof(now));
}

/* A further byte after the digest names the key's database. */
static bool
is_unchanged(struct keyspace *keys, struct kv_arg key, struct kv_arg seen)
{
    uint8_t now[KV_DIGEST_BYTES], selected = keys->db;
    if (seen.count < KV_DIGEST_BYTES || seen.count > KV_DIGEST_BYTES + 1)
        return false;
    keys->db = seen.count > KV_DIGEST_BYTES ? seen.data[KV_DIGEST_BYTES] % KV_DB_COUNT : 0;
    digest(keys, key, now);
    bool same = digests_agree(keys, key, seen, now);
    keys->db = selected;
    return same;
}

/* <mode> then keys, or keys each with its digest. */
void
kv_exec_cmd_guard(struct kv_exec *exec, const struct kv_arg *argv, uint32_t argc)
{
    uint8_t mode = argv[1].count ? argv[1].data[0] : 0;
    bool marks = mode == KV_GUARD_MARK && exec->edition >= KV_EDITION_MARKS, same = true;
    if (mode == KV_GUARD_DIGEST || marks) {
        kv_exec_array(exec, argc - 2);
        for (uint32_t i = 2; i < argc; i++)
            reply_digest(exec, argv[i], marks && exec->is_logged);
        return;
    }
    for (uint32_t i = 2; i + 1 < argc && same; i += 2)
        same = is_unchanged(exec->keys, argv[i], argv[i + 1]);
    same = same || mutation_on(MUTATION_WATCH_UNCHECKED);
    kv_exec_integer(exec, same);
    exec->stopped = !same && mode == KV_GUARD_STOP;
}
