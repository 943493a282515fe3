/* SPDX-License-Identifier: Apache-2.0 */
#include "disk/foreign.h"

#include <stdbool.h>
#include <string.h>

#include "base/assert.h"

#define MAGIC(at, literal) at, literal, sizeof(literal) - 1

static const struct {
    size_t at;
    const char *magic;
    size_t bytes;
    const char *kind;
} kinds[] = {
    {MAGIC(0, "REDIS0"), "a Redis RDB file"},
    {MAGIC(0, "VALKEY0"), "a Valkey RDB file"},
    {MAGIC(16, "\xed\xda\x0c\xed"), "an etcd snapshot or another bbolt database"},
    {MAGIC(16, "\xde\xc0\xef\xbe"), "an LMDB database; make a backup with skein snapshot save"},
    {MAGIC(0, "SQLite format 3"), "an SQLite database"},
    {MAGIC(0, "\x1f\x8b\x08"), "compressed with gzip; decompress it first"},
    {MAGIC(0, "\x28\xb5\x2f\xfd"), "compressed with zstd; decompress it first"},
    {MAGIC(0, "\xfd"
              "7zXZ"),
     "compressed with xz; decompress it first"},
    {MAGIC(0, "BZh"), "compressed with bzip2; decompress it first"},
    {MAGIC(0, "PK\x03\x04"), "a zip archive; unpack it first"},
    {MAGIC(257, "ustar"), "a tar archive; unpack it first"},
};

static bool
is_text(const uint8_t *head, size_t count)
{
    for (size_t i = 0; i < count; i++)
        if (head[i] < ' ' && !memchr("\t\r\n", head[i], 3))
            return false;
    return true;
}

const char *
foreign_file_kind(const uint8_t *head, size_t count)
{
    if (count >= 12 && memcmp(head + 4, "SKEINCKP", 8) == 0)
        return NULL;
    for (size_t i = 0; i < BASE_COUNT_OF(kinds); i++)
        if (count >= kinds[i].at + kinds[i].bytes &&
            memcmp(head + kinds[i].at, kinds[i].magic, kinds[i].bytes) == 0)
            return kinds[i].kind;
    if (memmem(head, count < 16 ? count : 16, "SKEIN", 5))
        return "another file of a data directory; use a checkpoint-* file, or skein snapshot save";
    return count >= 16 && is_text(head, count) ? "a text file" : NULL;
}
