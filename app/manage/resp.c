/* SPDX-License-Identifier: Apache-2.0 */
/* Sends an operation of the management API through a node's RESP port. */
#include <errno.h>
#include <stdio.h>

#include "app/manage/call.h"
#include "cluster/admin/transport/command.h"

static void
send_request(struct kv_client *client, const struct admin_request *request, bool as_api)
{
    json_t *words = admin_command_write(request->operation, request->args, as_api);
    struct kv_arg argv[1 + ADMIN_WORD_COUNT_MAX] = {{(const uint8_t *)"SKEIN", 5}};
    uint32_t argc = 1;
    skein_assert(json_array_size(words) < ADMIN_WORD_COUNT_MAX);
    for (size_t i = 0; i < json_array_size(words); i++) {
        const char *word = json_string_value(json_array_get(words, i));
        argv[argc++] = (struct kv_arg){(const uint8_t *)word, strlen(word)};
    }
    if (request->operation->flags & ADMIN_TAKES_BYTES)
        argv[argc++] = (struct kv_arg){request->value.data, request->value.count};
    kv_client_send(client, argv, argc);
    json_decref(words);
}

int
manage_send_resp(struct nodes *nodes, uint32_t node, const struct admin_request *request,
                 struct admin_response **out_response, char out_why[512], uint64_t deadline_ns)
{
    bool as_api = !request->own_syntax || !request->operation->syntax.words;
    struct kv_reply reply = {.type = KV_REPLY_NULL};
    struct skein_stream *stream;
    int rc = nodes_open_stream(&stream, &nodes->list[node], deadline_ns);
    if (rc < 0) {
        snprintf(out_why, 512, "%s", nodes_error_text(rc));
        return rc;
    }
    struct kv_client *client = kv_client_open(stream);
    send_request(client, request, as_api);
    rc = kv_client_receive(client, &reply, deadline_ns);
    kv_client_close(client);
    if (rc < 0) {
        snprintf(out_why, 512, "no answer: %s", skein_error_text(rc));
        return rc == -SKEIN_ECANCELED ? rc : -SKEIN_EUNKNOWN;
    }
    bool is_error = reply.type == KV_REPLY_ERROR;
    rc = nodes_check_reply(&nodes->list[node], &reply);
    snprintf(out_why, 512, "%s", nodes_error_text(rc < 0 ? rc : -EACCES));
    if (rc == 0)
        rc = admin_command_response(request->operation, as_api, is_error, reply.text, out_response);
    kv_reply_deinit(&reply);
    return rc;
}
