/* SPDX-License-Identifier: Apache-2.0 */
/* Streaming an upload into a file, which gets its name only when it is complete. */
#include <errno.h>
#include <inttypes.h>
#include <limits.h>
#include <stdio.h>
#include <string.h>

#include "base/usage.h"
#include "skein/fiber.h"
#include "skein/file.h"
#include "skein/http_form.h"
#include "skein/log.h"
#include "skein/memory.h"

#define PIECE_BYTES 65536

struct upload {
    struct skein_http_exchange *x; /* the source, unless `form` is set */
    struct skein_http_multipart *form;
    const char *path;
    uint64_t deadline_ns;
};

static int
check_file_call(const struct upload *upload, int rc)
{
    if (rc < 0 && rc != -SKEIN_ECANCELED)
        skein_log(SKEIN_LOG_WARN, "http", "cannot save an upload", "file=\"%s\" error=\"%s\"",
                  upload->path, skein_error_text(rc));
    return rc;
}

static int64_t
copy_to_file(const struct upload *upload, int file, char piece[PIECE_BYTES])
{
    for (int64_t total = 0;;) {
        ssize_t count;
        if (upload->form)
            count =
                skein_http_multipart_read(upload->form, piece, PIECE_BYTES, upload->deadline_ns);
        else
            count = skein_http_read(upload->x, piece, PIECE_BYTES, upload->deadline_ns);
        if (count < 0)
            return count;
        if (count == 0)
            return total;
        int rc = skein_file_pwrite(file, piece, (size_t)count, (uint64_t)total, 0);
        if (rc < 0)
            return check_file_call(upload, rc);
        total += count;
    }
}

static int64_t
save(const struct upload *upload)
{
    /* The name is random because two uploads may have one path, and its dot hides the file from
     * skein_http_serve_files. */
    char draft[PATH_MAX];
    const char *slash = strrchr(upload->path, '/');
    int folder_bytes = slash ? (int)(slash + 1 - upload->path) : 0;
    if (snprintf(draft, sizeof(draft), "%.*s.upload-%016" PRIx64, folder_bytes, upload->path,
                 skein_random()) >= (int)sizeof(draft))
        return check_file_call(upload, -ENAMETOOLONG);
    int file =
        skein_file_open(draft, SKEIN_FILE_RDWR | SKEIN_FILE_CREATE | SKEIN_FILE_EXCLUSIVE, 0666);
    if (file < 0)
        return check_file_call(upload, file);
    char *piece = skein_alloc(PIECE_BYTES);
    int64_t total = piece ? copy_to_file(upload, file, piece) : -SKEIN_ENOMEM;
    skein_free(piece);

    /* A cancelled handler must still remove the draft, and must not stop within the rename. */
    skein_shield(true);
    int rc = total < 0 ? (int)total : check_file_call(upload, skein_file_sync(file, 0));
    skein_close(file);
    if (rc == 0)
        rc = check_file_call(upload, skein_file_rename_durable(draft, upload->path));
    if (rc < 0)
        (void)!skein_file_unlink(draft, 0);
    skein_shield(false);
    return rc < 0 ? rc : total;
}

int64_t
skein_http_save_body(struct skein_http_exchange *x, const char *path, uint64_t deadline_ns)
{
    OBJECT_CHECK(x);
    return save(&(struct upload){.x = x, .path = path, .deadline_ns = deadline_ns});
}

int64_t
skein_http_multipart_save(struct skein_http_multipart *form, const char *path, uint64_t deadline_ns)
{
    OBJECT_CHECK_LENT(form);
    return save(&(struct upload){.form = form, .path = path, .deadline_ns = deadline_ns});
}
