/* SPDX-License-Identifier: Apache-2.0 */
/* Maintenance.Snapshot: a backup of the node, and then its SHA-256, which etcd's clients expect. */
#include <errno.h>
#include <gnutls/crypto.h>
#include <limits.h>
#include <stdio.h>

#include "etcd/api/handlers.h"
#include "skein/file.h"
#include "skein/log.h"

#define BLOB_BYTES ((size_t)60 << 10)
#define DIGEST_BYTES 32

enum response_field { REMAINING_BYTES = 2, BLOB, VERSION };

/* Returns the handle of a file that has no name any more. */
static int
open_backup(struct etcd_server *server)
{
    char path[PATH_MAX], why[SKEIN_WHY_BYTES_MAX];
    snprintf(path, sizeof(path), "%s/outgoing-backup", skein_node_data_dir(server->node));
    int rc = skein_mutex_lock(&server->saving, SKEIN_NEVER);
    if (rc < 0)
        return rc;
    if ((rc = skein_node_backup(server->node, path, why)) == 0)
        rc = skein_file_open(path, SKEIN_FILE_RDONLY, 0);
    else
        skein_log(SKEIN_LOG_WARN, "etcd", "cannot make a snapshot for a client", "why=\"%s\"", why);
    skein_shield(true);
    (void)!skein_file_unlink(path, 0);
    skein_shield(false);
    skein_mutex_unlock(&server->saving);
    return rc;
}

static uint8_t *
begin_blob(struct etcd_call *call, int64_t revision, size_t count, uint64_t remaining_bytes)
{
    struct etcd_buffer *out = etcd_call_begin(call, revision);
    etcd_put_number(out, REMAINING_BYTES, (int64_t)remaining_bytes);
    etcd_put_bytes(out, VERSION, etcd_text(ETCD_VERSION));
    etcd_put_length(out, BLOB, count);
    return etcd_buffer_extend(out, count);
}

static enum etcd_error
send_file(struct etcd_call *call, int64_t revision, int handle, gnutls_hash_hd_t hash)
{
    uint64_t size_bytes;
    uint8_t *blob;
    if (skein_file_size(handle, &size_bytes) < 0)
        return ETCD_STORAGE;
    call->holdings.file_bytes = size_bytes;
    for (uint64_t at = 0; at < size_bytes; at += BLOB_BYTES) {
        size_t count = size_bytes - at < BLOB_BYTES ? size_bytes - at : BLOB_BYTES;
        if (!(blob = begin_blob(call, revision, count, size_bytes - at - count)))
            return ETCD_NO_MEMORY;
        if (skein_file_pread(handle, blob, count, at) != (ssize_t)count ||
            gnutls_hash(hash, blob, count) < 0)
            return ETCD_STORAGE;
        enum etcd_error error = etcd_call_send(call, 0);
        if (error)
            return error;
    }
    if (!(blob = begin_blob(call, revision, DIGEST_BYTES, 0)))
        return ETCD_NO_MEMORY;
    gnutls_hash_output(hash, blob);
    return etcd_call_send(call, 0);
}

enum etcd_error
etcd_handle_snapshot(struct etcd_call *call, void *message)
{
    struct etcd_store *store;
    gnutls_hash_hd_t hash;
    enum etcd_error error = etcd_call_as_admin(call, ETCD_LINEARIZABLE, &store);
    if (error)
        return error;
    int64_t revision = store->meta.revision;
    int handle = open_backup(call->server);
    if (handle == -ENOSPC || handle == -EDQUOT)
        return ETCD_NO_SPACE_FOR_SNAPSHOT;
    if (handle == -SKEIN_ENOMEM)
        return ETCD_NO_MEMORY;
    if (handle < 0)
        return handle > -SKEIN_ECANCELED ? ETCD_STORAGE
                                         : etcd_error_of(handle); /* -errno, or Skein's */
    error = ETCD_NO_MEMORY;
    if (gnutls_hash_init(&hash, GNUTLS_DIG_SHA256) == 0) {
        error = send_file(call, revision, handle, hash);
        gnutls_hash_deinit(hash, NULL);
    }
    skein_close(handle);
    return error;
}
