/* SPDX-License-Identifier: Apache-2.0 */
/* Verifying that NAME.gz is a compressed copy of NAME. In a directory of uploads it may be another
 * user's file, and the checksum in its trailer is easy to forge, so every byte is compared. */
#include "http/files/copy.h"

#include <string.h>

#include "compress/flate.h"
#include "http/exchange.h"
#include "http/front/front.h"

#define PIECE_BYTES ((size_t)32 << 10)
/* A compressed copy is ignored if it exceeds its source by more than this, because it saves nothing
 * and could take long to read. */
#define GROWTH_BYTES_MAX 1024u

struct pieces {
    uint8_t packed[PIECE_BYTES], unpacked[PIECE_BYTES], expected[PIECE_BYTES];
};

/* Returns 1 if the contents are equal, 0 if they differ, or an error. */
static int
compare(struct flate *flate, struct pieces *pieces, int source, int copy, uint64_t source_bytes,
        uint64_t copy_bytes)
{
    uint64_t source_at = 0, copy_at = 0;
    for (int step = 0; step != FLATE_END;) {
        if (flate->in_bytes == 0) {
            ssize_t n = skein_file_pread(copy, pieces->packed, PIECE_BYTES, copy_at);
            if (n < 0)
                return (int)n;
            flate->in = pieces->packed;
            flate->in_bytes = (size_t)n;
            copy_at += (uint64_t)n;
        }
        size_t offered_bytes = flate->in_bytes;
        flate->out = pieces->unpacked;
        flate->out_bytes = PIECE_BYTES;
        step = flate_step(flate, FLATE_MORE);
        if (step < 0)
            return step == -SKEIN_ECORRUPT ? 0 : step;
        size_t bytes = PIECE_BYTES - flate->out_bytes;
        if (step != FLATE_END && bytes == 0 && flate->in_bytes == offered_bytes)
            return 0; /* the copy is truncated */
        ssize_t n = bytes > 0 ? skein_file_pread(source, pieces->expected, bytes, source_at) : 0;
        if (n < 0)
            return (int)n;
        if ((size_t)n != bytes || memcmp(pieces->unpacked, pieces->expected, bytes) != 0)
            return 0;
        source_at += bytes;
    }
    /* Trailing bytes make the copy inexact, because some clients would decode them too. */
    return source_at == source_bytes && copy_at - flate->in_bytes == copy_bytes;
}

static int
verify(struct skein_http_exchange *x, const char *path, int copy, uint64_t source_bytes,
       uint64_t copy_bytes)
{
    struct flate flate = {0};
    struct pieces *pieces = skein_http_alloc(x, sizeof(*pieces));
    if (!pieces)
        return -SKEIN_ENOMEM;
    int source = skein_file_open(path, SKEIN_FILE_RDONLY, 0);
    if (source < 0)
        return source;
    int rc = flate_decoder_init(&flate, FLATE_GZIP);
    if (rc == 0) {
        rc = compare(&flate, pieces, source, copy, source_bytes, copy_bytes);
        flate_deinit(&flate);
    }
    skein_close(source);
    return rc;
}

/* The time of the change also shows a new content with the old size and time of modification. */
static uint64_t
stamp_of(const struct storage_version *version)
{
    const uint64_t parts[] = {version->stat.modified_ns, version->stat.size_bytes, version->device,
                              version->changed_ns};
    return hash_bytes(0, parts, sizeof(parts));
}

static bool
is_changing(const struct storage_version *version)
{
    return version->inode != 0 && !file_version_has_settled(version);
}

bool
http_copy_is_exact(struct skein_http_exchange *x, const char *path,
                   const struct storage_version *source, int handle,
                   const struct storage_version *copy)
{
    const struct http_fact_key key = {
        HTTP_FACT_EXACT_COPY, path, {stamp_of(source), source->inode, stamp_of(copy), copy->inode}};
    uint64_t source_bytes = source->stat.size_bytes, copy_bytes = copy->stat.size_bytes;
    if (!x->front || copy_bytes > source_bytes + GROWTH_BYTES_MAX)
        return false;
    uint32_t is_exact;
    if (http_facts_find(&x->front->file_facts, &key, &is_exact))
        return is_exact;
    bool remembers = !is_changing(source) && !is_changing(copy);
    int rc = verify(x, path, handle, source_bytes, copy_bytes);
    if (rc >= 0 && remembers)
        http_facts_add(&x->front->file_facts, &key, rc == 1, &x->front->budget);
    return rc == 1;
}
