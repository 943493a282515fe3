/* SPDX-License-Identifier: Apache-2.0 */
/* What WATCH stands on: digests of keys, and a command that ends a batch when one has changed
 * (docs/design/0006-kv-commands.md, "Transactions"). Clients cannot name it. */
#include <string.h>

#include "base/mutation.h"
#include "kv/compat/plain_layout.h"
#include "kv/machine/exec.h"

/* The first half of the digest of an absent key. The second half is the
 * command count at which it was seen absent. */
#define ABSENT UINT64_C(0x746e65736261ffff)

static void
digest(struct keyspace *keys, struct kv_arg key, uint8_t out[KV_DIGEST_BYTES])
{
    struct keyspace_entry entry = {0};
    bool found = kv_keyspace_get(keys, key, &entry);
    /* A version stands for the value. It is unique within a space, which SWAPDB may replace. */
    if (!kv_plain_digest(keys, &entry, out)) {
        wire_store(out, found ? keys->dbs[keys->db].space : ABSENT, 8);
        wire_store(out + 8, found ? entry.version : keys->command_count, 8);
    }
    kv_keyspace_entry_deinit(&entry);
}

static bool
digests_agree(const struct keyspace *keys, struct kv_arg key, struct kv_arg seen,
              const uint8_t now[KV_DIGEST_BYTES])
{
    bool is_absent = wire_load(now, 8) == ABSENT, same;
    if (kv_plain_compare(keys, seen, now, is_absent, &same))
        return same;
    if (is_absent && wire_load(seen.data, 8) == ABSENT)
        return !kv_keyspace_deleted_since(keys, key, wire_load(seen.data + 8, 8));
    return memcmp(seen.data, now, KV_DIGEST_BYTES) == 0;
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
    uint8_t now[KV_DIGEST_BYTES], mode = argv[1].count ? argv[1].data[0] : 0;
    bool same = true;
    if (mode == KV_GUARD_DIGEST) {
        kv_exec_array(exec, argc - 2);
        for (uint32_t i = 2; i < argc; i++) {
            digest(exec->keys, argv[i], now);
            kv_exec_bulk(exec, now, sizeof(now));
        }
        return;
    }
    for (uint32_t i = 2; i + 1 < argc && same; i += 2)
        same = is_unchanged(exec->keys, argv[i], argv[i + 1]);
    same = same || mutation_on(MUTATION_WATCH_UNCHECKED);
    kv_exec_integer(exec, same);
    exec->stopped = !same && mode == KV_GUARD_STOP;
}
