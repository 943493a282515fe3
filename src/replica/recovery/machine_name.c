/* SPDX-License-Identifier: Apache-2.0 */
#include "replica/recovery/machine_name.h"

#include <stdio.h>
#include <string.h>

#include "disk/smallfile.h"
#include "obs/log.h"
#include "obs/log_fields.h"

#define FILE_NAME "machine"
#define FILE_VERSION 1
#define FILE_BYTES_MAX 4096
/* Longer names are compared by this many bytes. */
#define NAME_BYTES_MAX 64

static const char magic[8] = {'S', 'K', 'E', 'I', 'N', 'M', 'C', 'H'};

int
machine_name_check(const char *dir, const char *name, bool *out_missing, char out_why[512])
{
    struct bytes stored = {0};
    char why[512];
    name = name ? name : "";
    size_t count = strnlen(name, NAME_BYTES_MAX);
    bool missing =
        smallfile_read(dir, FILE_NAME, magic, FILE_VERSION, FILE_BYTES_MAX, &stored, why) < 0;
    bool same = missing || (stored.count == count && (!count || !memcmp(stored.data, name, count)));
    if (out_missing)
        *out_missing = missing;
    if (!same) {
        struct log_text theirs = {0}, ours = {0};
        log_put_fields(&theirs, "\"%.*s\"", (int)stored.count,
                       stored.count ? (const char *)stored.data : "");
        log_put_fields(&ours, "\"%.*s\"", (int)count, name);
        snprintf(out_why, 512,
                 "%.160s: was written by the state machine %.80s, and this program's is %.80s; use "
                 "another data directory, or remove the file \"" FILE_NAME
                 "\" in it if the state machine was only renamed",
                 dir, theirs.text, ours.text);
    }
    bytes_unref(&stored);
    return same ? 0 : -SKEIN_EIDENTITY;
}

bool
machine_name_read(const char *dir, char out_name[MACHINE_NAME_BYTES])
{
    struct bytes stored = {0};
    char why[512];
    if (smallfile_read(dir, FILE_NAME, magic, FILE_VERSION, FILE_BYTES_MAX, &stored, why) < 0)
        return false;
    snprintf(out_name, MACHINE_NAME_BYTES, "%.*s", (int)stored.count,
             stored.count ? (const char *)stored.data : "");
    bytes_unref(&stored);
    return true;
}

void
machine_name_write(const char *dir, const char *name)
{
    name = name ? name : "";
    int rc =
        smallfile_write(dir, FILE_NAME, magic, FILE_VERSION, name, strnlen(name, NAME_BYTES_MAX));
    if (rc < 0)
        obs_log(OBS_WARN, "replica", "cannot record the name of the state machine",
                "error=%s dir=%s", skein_error_name(rc), dir);
}
