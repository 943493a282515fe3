/* SPDX-License-Identifier: Apache-2.0 */
/* The service grpc.health.v1.Health. */
#include "http/server/main.h"
#include "rpc/server.h"
#include "skein/fiber.h"

/* The state is shared by all shards, so a watcher polls it instead of being woken. */
#define WATCH_NS UINT64_C(100000000)
#define PACKAGE "grpc.health.v1"

enum health { HEALTH_UNKNOWN, SERVING, NOT_SERVING, SERVICE_UNKNOWN };

static const struct skein_rpc_method check_method = {.path = "/" PACKAGE ".Health/Check",
                                                     .codec = &skein_rpc_bytes_codec};
static const struct skein_rpc_method watch_method = {
    .path = "/" PACKAGE ".Health/Watch", .codec = &skein_rpc_bytes_codec, .server_streams = true};

static enum health
health_of(const struct skein_rpc_server *server, struct skein_rpc_call *call,
          const struct skein_rpc_bytes *request)
{
    const struct rpc_service *service =
        rpc_service_find(server, pb_get((struct pb_bytes){request->data, request->count}, 1).bytes);
    if (!service)
        return SERVICE_UNKNOWN;
    bool stopped = atomic_load(&service->stopped) || !http_is_serving(skein_rpc_exchange(call));
    return stopped ? NOT_SERVING : SERVING;
}

static int
report(struct skein_rpc_call *call, enum health health)
{
    const uint8_t response[] = {1 << 3, (uint8_t)health};
    return skein_rpc_send(call, &(struct skein_rpc_bytes){response, sizeof(response)});
}

static int
check(struct skein_rpc_call *call, void *request, void *server)
{
    enum health health = health_of(server, call, request);
    return health == SERVICE_UNKNOWN ? skein_rpc_fail(call, SKEIN_RPC_NOT_FOUND, "unknown service")
                                     : report(call, health);
}

static int
watch(struct skein_rpc_call *call, void *request, void *server)
{
    enum health reported = HEALTH_UNKNOWN;
    int rc = 0;
    while (rc == 0) {
        bool draining = skein_http_draining(skein_rpc_exchange(call));
        enum health health = health_of(server, call, request);
        if (health != reported)
            rc = report(call, health);
        reported = health;
        if (draining)
            return skein_rpc_fail(call, SKEIN_RPC_UNAVAILABLE, "the server is stopping");
        if (rc == 0)
            rc = skein_sleep(skein_deadline_in(WATCH_NS));
    }
    return rc;
}

static struct wire_writer
named(const char *name)
{
    struct wire_writer descriptor = {0};
    pb_put_bytes(&descriptor, PB_NAME, pb_text(name));
    return descriptor;
}

/* A message with one field: a string, or the enum @type_name. */
static struct wire_writer
describe_message(const char *name, const char *field_name, const char *type_name)
{
    enum { LABEL_OPTIONAL = 1, TYPE_STRING = 9, TYPE_ENUM = 14 };
    struct wire_writer message = named(name), field = named(field_name);
    pb_put_varint(&field, PB_FIELD_NUMBER, 1);
    pb_put_varint(&field, PB_FIELD_LABEL, LABEL_OPTIONAL);
    pb_put_varint(&field, PB_FIELD_TYPE, type_name ? TYPE_ENUM : TYPE_STRING);
    if (type_name)
        pb_put_bytes(&field, PB_FIELD_TYPE_NAME, pb_text(type_name));
    pb_put_bytes(&field, PB_FIELD_JSON_NAME, pb_text(field_name));
    pb_put_message(&message, PB_MESSAGE_FIELD, &field);
    return message;
}

/* The descriptor that lets tools call this service through reflection. */
static struct wire_writer
describe_file(void)
{
    static const char *const states[] = {"UNKNOWN", "SERVING", "NOT_SERVING", "SERVICE_UNKNOWN"};
    struct wire_writer file = named("grpc/health/v1/health.proto"), service = named("Health");
    struct wire_writer request = describe_message("HealthCheckRequest", "service", NULL);
    struct wire_writer response = describe_message(
        "HealthCheckResponse", "status", "." PACKAGE ".HealthCheckResponse.ServingStatus");
    struct wire_writer status = named("ServingStatus");
    for (size_t i = 0; i < BASE_COUNT_OF(states); i++) {
        struct wire_writer value = named(states[i]);
        pb_put_varint(&value, PB_VALUE_NUMBER, i);
        pb_put_message(&status, PB_ENUM_VALUE, &value);
    }
    pb_put_message(&response, PB_MESSAGE_ENUM, &status);
    for (int streams = 0; streams < 2; streams++) {
        struct wire_writer method = named(streams ? "Watch" : "Check");
        pb_put_bytes(&method, PB_METHOD_INPUT, pb_text("." PACKAGE ".HealthCheckRequest"));
        pb_put_bytes(&method, PB_METHOD_OUTPUT, pb_text("." PACKAGE ".HealthCheckResponse"));
        if (streams)
            pb_put_varint(&method, PB_METHOD_SERVER_STREAMS, 1);
        pb_put_message(&service, PB_SERVICE_METHOD, &method);
    }
    pb_put_bytes(&file, PB_FILE_PACKAGE, pb_text(PACKAGE));
    pb_put_message(&file, PB_FILE_MESSAGE, &request);
    pb_put_message(&file, PB_FILE_MESSAGE, &response);
    pb_put_message(&file, PB_FILE_SERVICE, &service);
    pb_put_bytes(&file, PB_FILE_SYNTAX, pb_text("proto3"));
    return file;
}

void
rpc_health_add(struct skein_rpc_server *server)
{
    server->health_file = describe_file();
    bool added =
        skein_rpc_server_add(server, &check_method, check, server) == 0 &&
        skein_rpc_server_add(server, &watch_method, watch, server) == 0 &&
        skein_rpc_server_describe(server, server->health_file.data, server->health_file.count) == 0;
    skein_assert(added);
}
