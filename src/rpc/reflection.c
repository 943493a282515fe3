/* SPDX-License-Identifier: Apache-2.0 */
/* The service ServerReflection, whose versions v1 and v1alpha have the same messages. */
#include "base/mem.h"
#include "rpc/server.h"

enum request_field { HOST = 1, BY_FILE_NAME = 3, BY_SYMBOL = 4, LIST_SERVICES = 7 };
enum response_field { VALID_HOST = 1, REQUEST = 2, FILES = 4, SERVICES = 6, FAILURE = 7 };

static const struct skein_rpc_method methods[] = {
    {"/grpc.reflection.v1.ServerReflection/ServerReflectionInfo", &skein_rpc_bytes_codec,
     .client_streams = true, .server_streams = true},
    {"/grpc.reflection.v1alpha.ServerReflection/ServerReflectionInfo", &skein_rpc_bytes_codec,
     .client_streams = true, .server_streams = true},
};

/* If @symbol is @scope or lies inside it, @scope and its dot are removed. */
static bool
enter(struct pb_bytes *symbol, struct pb_bytes scope)
{
    if (scope.count == 0 || symbol->count < scope.count ||
        memcmp(symbol->data, scope.data, scope.count) != 0 ||
        (symbol->count > scope.count && symbol->data[scope.count] != '.'))
        return false;
    size_t taken = scope.count + (symbol->count > scope.count);
    *symbol = (struct pb_bytes){symbol->data + taken, symbol->count - taken};
    return true;
}

/* The top-level name decides; the client looks up what is nested in it. */
static bool
defines(struct pb_bytes file, struct pb_bytes symbol)
{
    struct pb_bytes package = pb_get(file, PB_FILE_PACKAGE).bytes;
    struct pb_field field;
    if (package.count > 0 && !enter(&symbol, package))
        return false;
    while (pb_next(&file, &field))
        if (field.number >= PB_FILE_MESSAGE && field.number <= PB_FILE_EXTENSION &&
            enter(&symbol, pb_get(field.bytes, PB_NAME).bytes))
            return true;
    return false;
}

static void
put_failure(struct wire_writer *out, int code, const char *text)
{
    struct wire_writer failure = {0};
    pb_put_varint(&failure, 1, (uint64_t)code);
    pb_put_bytes(&failure, 2, pb_text(text));
    pb_put_message(out, FAILURE, &failure);
}

static void
put_files(const struct skein_rpc_server *server, const struct pb_field *question,
          struct wire_writer *out)
{
    for (size_t i = 0; i < server->file_count; i++) {
        struct pb_bytes file = server->files[i];
        if (question->number == BY_SYMBOL ? !defines(file, question->bytes)
                                          : !pb_equal(pb_get(file, PB_NAME).bytes, question->bytes))
            continue;
        struct wire_writer files = {0};
        bool *marks = mem_zalloc(server->file_count * sizeof(*marks));
        pb_mark_imports(server->files, server->file_count, i, marks);
        pb_put_bytes(&files, 1, file);
        for (size_t other = 0; other < server->file_count; other++)
            if (marks[other] && other != i)
                pb_put_bytes(&files, 1, server->files[other]);
        mem_free(marks);
        pb_put_message(out, FILES, &files);
        return;
    }
    put_failure(out, SKEIN_RPC_NOT_FOUND, "the server has no descriptor for this name");
}

/* Reflection does not list itself, because it has no descriptor to show. */
static void
put_services(const struct skein_rpc_server *server, struct wire_writer *out)
{
    struct wire_writer list = {0};
    for (size_t i = 0; i < server->service_count; i++) {
        struct pb_bytes name = server->services[i].name;
        struct wire_writer service = {0};
        if (name.count == 0 || enter(&name, pb_text("grpc.reflection")))
            continue;
        pb_put_bytes(&service, PB_NAME, name);
        pb_put_message(&list, 1, &service);
    }
    pb_put_message(out, SERVICES, &list);
}

bool
rpc_reflection_answer(const struct skein_rpc_server *server, struct pb_bytes request,
                      struct wire_writer *out)
{
    struct pb_field field, question = {0};
    struct pb_bytes rest = request;
    while (pb_next(&rest, &field))
        if (field.number >= BY_FILE_NAME && field.number <= LIST_SERVICES)
            question = field;
    if (rest.count > 0)
        return false;
    pb_put_bytes(out, VALID_HOST, pb_get(request, HOST).bytes);
    pb_put_bytes(out, REQUEST, request);
    if (question.number == LIST_SERVICES)
        put_services(server, out);
    else if (question.number == BY_FILE_NAME || question.number == BY_SYMBOL)
        put_files(server, &question, out);
    else
        put_failure(out, SKEIN_RPC_UNIMPLEMENTED,
                    "only files, symbols and services can be looked up");
    return true;
}

static int
reflect(struct skein_rpc_call *call, void *unused, void *server)
{
    void *message;
    int rc;
    while ((rc = skein_rpc_recv(call, &message)) == 1) {
        const struct skein_rpc_bytes *request = message;
        struct wire_writer response = {0};
        if (!rpc_reflection_answer(server, (struct pb_bytes){request->data, request->count},
                                   &response))
            return skein_rpc_fail(call, SKEIN_RPC_INVALID_ARGUMENT, "malformed reflection request");
        rc = skein_rpc_send(call, &(struct skein_rpc_bytes){response.data, response.count});
        wire_writer_deinit(&response);
        if (rc < 0)
            break;
    }
    return rc;
}

void
rpc_reflection_add(struct skein_rpc_server *server)
{
    for (size_t i = 0; i < BASE_COUNT_OF(methods); i++) {
        int rc = skein_rpc_server_add(server, &methods[i], reflect, server);
        skein_assert(rc == 0);
    }
}
