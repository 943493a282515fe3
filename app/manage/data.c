/* SPDX-License-Identifier: Apache-2.0 */
/* Keys, metrics and backups, by way of the management API. */
#include <stdio.h>

#include "app/manage/call.h"
#include "base/mem.h"
#include "disk/explain.h"
#include "skein/file.h"
#include "skein/shard.h"

#define EXIT_ABSENT 2
#define PIECE_BYTES ((size_t)256 << 10)

/* ---- skein get, set, del and metrics ---- */

static bool
send_key(const char *operation, const char *key, const char *value,
         struct manage_result *out_result, uint64_t deadline_ns)
{
    const struct admin_request request = {admin_operation_find(operation),
                                          json_pack("{s:s}", "key", key),
                                          bytes_borrow(value, strlen(value))};
    char why[512] = "the key is not UTF-8";
    bool done = false;
    *out_result = (struct manage_result){.status = 400};
    if (request.args && admin_arguments_check(request.operation, request.args, why))
        done = manage_send(&request, out_result, deadline_ns);
    else
        snprintf(out_result->why, sizeof(out_result->why), "%s; use the RESP port for it", why);
    json_decref(request.args);
    return done;
}

int
manage_keys(uint32_t argc, const char *const *argv, uint64_t deadline_ns)
{
    struct manage_result result;
    uint32_t deleted = 0;
    if (strcmp(argv[0], "get") == 0) {
        if (send_key("get-key", argv[1], "", &result, deadline_ns)) {
            int status = manage_copy_body(&result, deadline_ns - skein_now_ns());
            putchar('\n');
            return status;
        }
        if (strcmp(result.code, "not_found") != 0)
            return manage_complain(&result);
        fprintf(stderr, "(nil)\n");
        return EXIT_ABSENT;
    }
    if (strcmp(argv[0], "set") == 0) {
        if (!send_key("put-key", argv[1], argv[2], &result, deadline_ns))
            return manage_complain(&result);
        manage_result_deinit(&result);
        puts("OK");
        return 0;
    }
    for (uint32_t i = 1; i < argc; i++) {
        if (send_key("delete-key", argv[i], "", &result, deadline_ns))
            deleted++;
        else if (strcmp(result.code, "not_found") != 0)
            return manage_complain(&result);
        manage_result_deinit(&result);
    }
    printf("%u\n", deleted);
    return 0;
}

int
manage_metrics(const char *format, uint64_t deadline_ns)
{
    const struct admin_request request = {admin_operation_find("get-metrics"),
                                          json_pack("{s:s}", "format", format)};
    uint64_t timeout_ns = deadline_ns - skein_now_ns();
    struct manage_result result;
    bool done = manage_send(&request, &result, deadline_ns);
    json_decref(request.args);
    return done ? manage_copy_body(&result, timeout_ns) : manage_complain(&result);
}

/* ---- skein snapshot save ---- */

static int
receive(struct admin_response *response, const char *path, uint64_t timeout_ns, char out_why[512])
{
    int file = skein_file_open(path, SKEIN_FILE_RDWR | SKEIN_FILE_CREATE | SKEIN_FILE_TRUNC, 0600);
    if (file < 0)
        return disk_explain(file, "cannot create", path, out_why);
    uint8_t *piece = mem_alloc(PIECE_BYTES);
    ssize_t count = 0;
    int rc = 0;
    for (uint64_t at = 0; rc == 0; at += (uint64_t)count) {
        count = admin_response_read(response, piece, PIECE_BYTES, skein_deadline_in(timeout_ns));
        if (count <= 0)
            break;
        rc = skein_file_pwrite(file, piece, (size_t)count, at, 0);
    }
    if (rc == 0 && count == 0)
        rc = skein_file_sync(file, 0);
    mem_free(piece);
    skein_close(file);
    if (count < 0)
        snprintf(out_why, 512, "the node stopped sending (%s); nothing was saved: save again",
                 skein_error_text((int)count));
    return rc < 0 ? disk_explain(rc, "cannot write", path, out_why) : count < 0 ? (int)count : 0;
}

int
manage_fetch_backup(const char *path, uint64_t timeout_ns, char out_why[512])
{
    struct manage_result result, deleted;
    json_t *backup = manage_get("create-backup", NULL, &result, skein_deadline_in(timeout_ns));
    struct admin_request request = {admin_operation_find("download-backup"),
                                    json_pack("{s:s}", "name", admin_text(backup, "name"))};
    int rc = -SKEIN_EREFUSED;
    if (backup && manage_send_to(result.node, &request, &result, skein_deadline_in(timeout_ns)))
        rc = receive(result.response, path, timeout_ns, out_why);
    else
        snprintf(out_why, 512, "%.500s", result.why);
    manage_result_deinit(&result);
    request.operation = admin_operation_find("delete-backup");
    if (backup && manage_send_to(result.node, &request, &deleted, skein_deadline_in(timeout_ns)))
        manage_result_deinit(&deleted);
    else if (backup)
        fprintf(stderr, "skein snapshot: the node keeps its copy, %s: %s\n",
                admin_text(backup, "name"), deleted.why);
    json_decref(request.args);
    json_decref(backup);
    return rc;
}
