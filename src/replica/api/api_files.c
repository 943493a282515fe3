/* SPDX-License-Identifier: Apache-2.0 */
/* Keys and tickets that the options name by their files. */
#include <stdio.h>
#include <string.h>

#include "base/mem.h"
#include "core/io/text_file.h"
#include "net/identity/key_error.h"
#include "replica/api/api.h"
#include "replica/keys/ticket.h"
#include "skein/file.h"
#include "skein/memory.h"

static int
load_key(const char *path, struct skein_key *key, const struct skein_key **option,
         char out_why[512])
{
    if (!path || *option)
        return 0;
    int rc = skein_key_load_why(key, path, NULL);
    if (rc < 0)
        snprintf(out_why, 512, "the key file %.300s: %s", path, key_error_text(rc));
    else
        *option = key;
    return rc;
}

static int
load_ticket(struct api_files *files, struct skein_replica_options *options, char out_why[512])
{
    struct text_file file;
    int rc = text_file_load(&file, options->ticket_file, 4 * TICKET_TEXT_BYTES, TEXT_FILE_LINES);
    if (rc < 0) {
        snprintf(out_why, 512, "the ticket file %.300s: %s", options->ticket_file, file.why);
        return rc == -SKEIN_EFORMAT ? -SKEIN_EINVALID : rc;
    }
    options->ticket = files->ticket = memcpy(mem_alloc(file.bytes + 1), file.text, file.bytes + 1);
    text_file_deinit(&file);
    return 0;
}

int
api_files_load(struct api_files *files, struct skein_replica_options *options,
               char out_why[SKEIN_WHY_BYTES_MAX])
{
    *files = (struct api_files){0};
    int rc = load_key(options->key_file, &files->key, &options->key, out_why);
    if (rc == 0)
        rc = load_key(options->previous_key_file, &files->previous_key, &options->previous_key,
                      out_why);
    if (rc == 0 && options->ticket_file && !options->ticket)
        rc = load_ticket(files, options, out_why);
    return rc;
}

void
api_files_deinit(struct api_files *files)
{
    skein_key_wipe(&files->key);
    skein_key_wipe(&files->previous_key);
    mem_free(files->ticket);
}
