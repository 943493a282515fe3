/* SPDX-License-Identifier: Apache-2.0 */
/* Keys and metrics, by way of the management API. */
#include <stdio.h>

#include "app/manage/call.h"
#include "skein/shard.h"

#define EXIT_ABSENT 2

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
