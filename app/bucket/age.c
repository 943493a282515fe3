/* SPDX-License-Identifier: Apache-2.0 */
/* Encryption with the program age. A private key is read once, and reaches age through a pipe. */
#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "app/bucket/bucket.h"
#include "app/flags.h"
#include "base/crc32c.h"

#define IDENTITY_BYTES_MAX ((size_t)1 << 20)
#define NAMED_COUNT_MAX 3u
#define CHECKSUM_DIGITS 6u /* with which a public key ends */

static int
compare_texts(const void *left, const void *right)
{
    return strcmp(*(char *const *)left, *(char *const *)right);
}

/* The name depends only on the set of keys, and a person can match it with age-keygen -y. */
void
bucket_set_recipients(struct bucket *bucket, const char *list)
{
    char *copy = mem_strdup(list), *rest;
    char **keys = (char **)mem_alloc((strlen(list) + 1) * sizeof *keys);
    size_t count = 0, at = 0;
    for (char *key = strtok_r(copy, " ", &rest); key; key = strtok_r(NULL, " ", &rest))
        keys[count++] = key;
    qsort((void *)keys, count, sizeof *keys, compare_texts);
    snprintf(bucket->key, sizeof bucket->key, SHIP_KEY_NONE);
    for (size_t i = 0; i < count; i++) {
        size_t bytes = strlen(keys[i]);
        if (i > 0 && strcmp(keys[i], keys[i - 1]) == 0)
            continue;
        wire_put_raw(&bucket->recipients, keys[i], bytes);
        wire_put_u8(&bucket->recipients, '\n');
        if (++bucket->recipient_count <= NAMED_COUNT_MAX)
            at += (size_t)snprintf(
                bucket->key + at, sizeof bucket->key - at, "%s%.12s..%s", at > 0 ? "/" : "",
                keys[i], keys[i] + (bytes > CHECKSUM_DIGITS ? bytes - CHECKSUM_DIGITS : 0));
    }
    if (bucket->recipient_count > NAMED_COUNT_MAX)
        snprintf(bucket->key + at, sizeof bucket->key - at, "/others-%08" PRIx32,
                 crc32c(0, bucket->recipients.data, bucket->recipients.count));
    mem_free((void *)keys);
    mem_free(copy);
}

int
bucket_encrypt(struct bucket *bucket, const char *from, const char *to)
{
    const struct tool tool = {{"age", "--recipients-file", "-", "--output", to, from},
                              bytes_borrow(bucket->recipients.data, bucket->recipients.count)};
    return tool_run(bucket, &tool) == 0 ? 0 : -EIO;
}

void
bucket_say_stored(struct bucket *bucket, const char *what)
{
    if (bucket->recipient_count == 0)
        place_say(&bucket->place, PLACE_INFO,
                  "stored %s, NOT encrypted, because BACKUP_RECIPIENTS is not set", what);
    else
        place_say(&bucket->place, PLACE_INFO, "stored %s, encrypted for %zu of age's keys: %s",
                  what, bucket->recipient_count, bucket->key);
}

/* It may be a pipe, which skein_file_load cannot read. */
static bool
read_identity(const char *path, struct wire_writer *out)
{
    FILE *file = strcmp(path, "-") == 0 ? stdin : fopen(path, "re");
    if (!file)
        return false;
    void *space = wire_put_space(out, IDENTITY_BYTES_MAX);
    out->count = fread(space, 1, IDENTITY_BYTES_MAX, file);
    if (file != stdin)
        fclose(file);
    return out->count > 0 && out->count < IDENTITY_BYTES_MAX;
}

/* age asks for the passphrase on the terminal. */
static bool
unlock_identity(struct bucket *bucket)
{
    struct wire_writer locked = bucket->identity;
    bucket->identity = (struct wire_writer){0};
    const struct tool tool = {
        {"age", "--decrypt"}, bytes_borrow(locked.data, locked.count), &bucket->identity};
    int status = tool_run(bucket, &tool);
    wire_writer_deinit(&locked);
    return status == 0;
}

int
bucket_need_identity(struct bucket *bucket, const char *name)
{
    const char *path = getenv("BACKUP_IDENTITY");
    struct place *place = &bucket->place;
    if (bucket->identity.count > 0)
        return 0;
    if (tool_run(bucket, &(struct tool){{"age", "--version"}}) != 0) {
        place_say(place, PLACE_ERROR, "%s needs the program age; install it", name);
        return FLAGS_EXIT_USAGE;
    }
    if (!path || !path[0]) {
        place_say(place, PLACE_ERROR, "%s is encrypted; set BACKUP_IDENTITY to the key's file",
                  name);
        return FLAGS_EXIT_USAGE;
    }
    if (!read_identity(path, &bucket->identity)) {
        place_say(place, PLACE_ERROR, "cannot read BACKUP_IDENTITY, %s",
                  strstr(path, "AGE-SECRET-KEY") ? "which must name a file, and not be the key"
                                                 : path);
        return FLAGS_EXIT_USAGE;
    }
    const char *text = tool_text(&bucket->identity);
    bool is_locked = strstr(text, "age-encryption.org/") == text || strstr(text, "-----BEGIN AGE");
    if (is_locked && !unlock_identity(bucket)) {
        place_say(place, PLACE_ERROR, "cannot unlock BACKUP_IDENTITY, %s; it needs its passphrase",
                  path);
        return FLAGS_EXIT_USAGE;
    }
    return 0;
}

bool
bucket_decrypt(struct bucket *bucket, const char *from, const char *to)
{
    const struct tool tool = {
        {"age", "--decrypt", "--identity", "-", "--output", to ? to : "-", from},
        bytes_borrow(bucket->identity.data, bucket->identity.count),
        .shares_output = !to};
    return tool_run(bucket, &tool) == 0;
}
