/* SPDX-License-Identifier: Apache-2.0 */
/* Encryption with the program age. A private key is read once, and reaches age through a pipe. */
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>

#include "app/backup/bucket/bucket.h"
#include "app/flags.h"
#include "core/io/text_file.h"

#define IDENTITY_BYTES_MAX ((size_t)1 << 20)

static int
run_with_recipients(struct bucket *bucket, struct tool tool)
{
    char *list = lines_join(&bucket->recipients);
    tool.input = bytes_borrow(list, strlen(list));
    int status = tool_run(&tool);
    mem_free(list);
    return status == 0 ? 0 : -EIO;
}

int
bucket_check_recipients(struct bucket *bucket)
{
    /* The message of age could put a private key into the log. */
    struct wire_writer errors = {0};
    if (bucket->recipients.count == 0)
        return 0;
    if (!tool_find("age", &(struct bucket_text){""}))
        return tool_error(FLAGS_EXIT_USAGE, "BACKUP_RECIPIENTS needs the program age; install it");
    int rc = run_with_recipients(
        bucket, (struct tool){{"age", "--recipients-file", "-", "/dev/null"}, .errors = &errors});
    wire_writer_deinit(&errors);
    if (rc == 0)
        return 0;
    return tool_error(FLAGS_EXIT_USAGE, "BACKUP_RECIPIENTS must be public keys, as age-keygen -y "
                                        "prints them, and this machine's age must support them");
}

int
bucket_encrypt(struct bucket *bucket, const char *from, const char *to)
{
    return run_with_recipients(
        bucket, (struct tool){{"age", "--recipients-file", "-", "--output", to, from}});
}

void
bucket_say_stored(struct bucket *bucket, const char *what)
{
    if (bucket->recipients.count == 0)
        place_say(&bucket->place, PLACE_INFO,
                  "stored %s, NOT encrypted, because BACKUP_RECIPIENTS is not set", what);
    else
        place_say(&bucket->place, PLACE_INFO, "stored %s, encrypted for %zu age key(s): %s", what,
                  bucket->recipients.count, bucket->settings.key);
}

/* It may be a pipe, which skein_file_load cannot read. */
static bool
read_identity(const char *path, struct wire_writer *out)
{
    FILE *file = strcmp(path, "-") == 0 ? stdin : fopen(path, "re");
    if (!file)
        return false;
    struct text_file text; /* binary if it has a passphrase */
    int rc = text_file_read(&text, file, IDENTITY_BYTES_MAX, TEXT_FILE_OPAQUE);
    if (file != stdin)
        fclose(file);
    if (rc < 0)
        fprintf(stderr, "skein backup: BACKUP_IDENTITY: %s\n", text.why);
    else
        wire_put_raw(out, text.text, text.bytes);
    text_file_deinit(&text);
    return out->count > 0;
}

/* age asks for the passphrase on the terminal. */
static bool
unlock_identity(struct bucket *bucket)
{
    struct wire_writer locked = bucket->identity;
    bucket->identity = (struct wire_writer){0};
    const struct tool tool = {
        {"age", "--decrypt"}, bytes_borrow(locked.data, locked.count), &bucket->identity};
    int status = tool_run(&tool);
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
    if (!tool_find("age", &(struct bucket_text){""})) {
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
                  strstr(path, "AGE-SECRET-KEY")
                      ? "which must be the name of a file, and not the key itself"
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
    return tool_run(&tool) == 0;
}
