/* SPDX-License-Identifier: Apache-2.0 */
/*
 * LMDB answers MDB_INVALID both for a damaged file and for one of another layout: that of 0.9 under
 * 1.0 and the reverse, or of another word size or byte order. Every layout begins with two meta
 * pages that have the same flags, magic number and version. Damage does not change both alike.
 */
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "base/wire.h"
#include "table/lmdb/lmdb_int.h"

#define MAGIC 0xBEEFC0DEu
#define HEAD_BYTES 64u
/* The page's flags lie within this many bytes before the magic number, and the version after. */
#define AROUND_BYTES ((size_t)8)
#define PAGE_BYTES_MIN 512
#define PAGE_BYTES_MAX 65536

/* **Returns** its offset, or 0. */
static size_t
find_magic(const uint8_t head[HEAD_BYTES])
{
    for (size_t at = AROUND_BYTES; at + AROUND_BYTES <= HEAD_BYTES; at += 4) {
        uint64_t word = wire_load(head + at, 4);
        if (word == MAGIC || word == __builtin_bswap32(MAGIC))
            return at;
    }
    return 0;
}

static bool
has_matching_metas(int file)
{
    uint8_t first[HEAD_BYTES], second[PAGE_BYTES_MIN];
    size_t at = pread(file, first, sizeof first, 0) == sizeof first ? find_magic(first) : 0;
    for (off_t page_bytes = PAGE_BYTES_MIN; at && page_bytes <= PAGE_BYTES_MAX; page_bytes *= 2)
        if (pread(file, second, sizeof second, page_bytes) == sizeof second &&
            memcmp(first + at - AROUND_BYTES, second + at - AROUND_BYTES, 2 * AROUND_BYTES) == 0)
            return true;
    return false;
}

/* Without the lock file, which LMDB would rewrite before it looks at the data. */
static bool
is_rejected(const char *dir)
{
    MDB_env *env;
    if (mdb_env_create(&env) != 0)
        return false;
    int rc = mdb_env_set_mapsize(env, PAGE_BYTES_MAX); /* LMDB raises it to the data's size */
    if (rc == 0)
        rc = mdb_env_open(env, dir, MDB_RDONLY | MDB_NOLOCK | MDB_NOTLS, 0);
    mdb_env_close(env);
    return rc == MDB_INVALID || rc == MDB_VERSION_MISMATCH;
}

bool
lmdb_format_is_foreign(const char *dir)
{
    char path[4200];
    snprintf(path, sizeof path, "%.4000s/data.mdb", dir);
    int file = open(path, O_RDONLY | O_CLOEXEC);
    if (file < 0)
        return false;
    bool is_sound = has_matching_metas(file);
    close(file);
    return is_sound && is_rejected(dir);
}

void
lmdb_format_explain(const char *dir, char out_why[512])
{
    int major, minor, patch;
    (void)mdb_version(&major, &minor, &patch);
    snprintf(out_why, 512,
             "%.200s has the file format of another LMDB version or platform, which LMDB %d.%d.%d "
             "cannot read; nothing was changed; go back to the LMDB that wrote it, and see "
             "\"Moving to LMDB 1.0\" in the manual",
             dir, major, minor, patch);
}
