/* SPDX-License-Identifier: Apache-2.0 */
#include "rpc/server.h"

#include "base/mem.h"
#include "base/options.h"
#include "base/usage.h"

static void
add_service(struct skein_rpc_server *server, struct pb_bytes name)
{
    if (rpc_service_find(server, name))
        return;
    mem_grow(&server->services, &server->service_capacity, server->service_count,
             sizeof(*server->services));
    server->services[server->service_count++] = (struct rpc_service){.name = name};
}

static struct skein_rpc_server_options
rpc_server_options_complete(const struct skein_rpc_server_options *options)
{
    static const struct skein_rpc_server_options usual = SKEIN_RPC_SERVER_OPTIONS_INIT;
    struct skein_rpc_server_options own = options ? *options : usual;
    OPTION_DEFAULT(message_bytes_max);
    return own;
}

struct skein_rpc_server *
skein_rpc_server_open(const struct skein_rpc_server_options *options)
{
    OPTIONS_REQUIRE(rpc_server_options, options);
    const struct skein_rpc_server_options own = rpc_server_options_complete(options);
    options = &own;
    struct skein_rpc_server *server = mem_zalloc(sizeof(*server));
    OBJECT_OPEN(server);
    server->options = *options;
    add_service(server, pb_text(""));
    if (server->options.health)
        rpc_health_add(server);
    if (server->options.reflection)
        rpc_reflection_add(server);
    return server;
}

void
skein_rpc_server_close(struct skein_rpc_server *server)
{
    OBJECT_CHECK_OR_NULL(server);
    if (!server)
        return;
    wire_writer_deinit(&server->health_file);
    mem_free(server->files);
    mem_free(server->interceptors);
    mem_free(server->services);
    mem_free(server->routes);
    OBJECT_CLOSE(server);
    mem_free(server);
}

/* The index of the first route whose path is not less than @path. */
static size_t
place_of(const struct skein_rpc_server *server, const char *path)
{
    size_t low = 0, high = server->route_count;
    while (low < high) {
        size_t middle = (low + high) / 2;
        if (strcmp(server->routes[middle].method->path, path) < 0)
            low = middle + 1;
        else
            high = middle;
    }
    return low;
}

const struct rpc_route *
rpc_route_find(const struct skein_rpc_server *server, const char *path)
{
    size_t at = place_of(server, path);
    bool found = at < server->route_count && strcmp(server->routes[at].method->path, path) == 0;
    return found ? &server->routes[at] : NULL;
}

struct rpc_service *
rpc_service_find(const struct skein_rpc_server *server, struct pb_bytes name)
{
    for (size_t i = 0; i < server->service_count; i++)
        if (pb_equal(server->services[i].name, name))
            return &server->services[i];
    return NULL;
}

int
skein_rpc_server_add(struct skein_rpc_server *server, const struct skein_rpc_method *method,
                     skein_rpc_handler *handler, void *arg)
{
    OBJECT_CHECK(server);
    const char *path = method->path;
    const char *slash = path && path[0] == '/' ? strchr(path + 1, '/') : NULL;
    if (!slash || slash == path + 1 || !slash[1] || strchr(slash + 1, '/') || !method->codec ||
        !handler)
        return -SKEIN_EINVALID;
    if (rpc_route_find(server, path))
        return -SKEIN_EEXIST;
    size_t at = place_of(server, path);
    mem_grow(&server->routes, &server->route_capacity, server->route_count,
             sizeof(*server->routes));
    memmove(&server->routes[at + 1], &server->routes[at],
            (server->route_count++ - at) * sizeof(*server->routes));
    server->routes[at] = (struct rpc_route){method, handler, arg};
    add_service(server, (struct pb_bytes){(const uint8_t *)path + 1, (size_t)(slash - path) - 1});
    return 0;
}

int
skein_rpc_server_describe(struct skein_rpc_server *server, const void *descriptor, size_t count)
{
    OBJECT_CHECK(server);
    struct pb_bytes file = {descriptor, count}, name = pb_get(file, PB_NAME).bytes;
    if (!pb_valid(file) || name.count == 0)
        return -SKEIN_EINVALID;
    for (size_t i = 0; i < server->file_count; i++)
        if (pb_equal(pb_get(server->files[i], PB_NAME).bytes, name))
            return 0;
    mem_grow(&server->files, &server->file_capacity, server->file_count, sizeof(*server->files));
    server->files[server->file_count++] = file;
    return 0;
}

void
skein_rpc_server_intercept(struct skein_rpc_server *server,
                           int (*interceptor)(struct skein_rpc_call *call, void *arg), void *arg)
{
    OBJECT_CHECK(server);
    mem_grow(&server->interceptors, &server->interceptor_capacity, server->interceptor_count,
             sizeof(*server->interceptors));
    server->interceptors[server->interceptor_count++] = (struct rpc_interceptor){interceptor, arg};
}

int
skein_rpc_server_set_serving(struct skein_rpc_server *server, const char *service, bool serving)
{
    OBJECT_CHECK(server);
    struct rpc_service *found = rpc_service_find(server, pb_text(service));
    if (!found)
        return -SKEIN_ENOTFOUND;
    atomic_store(&found->stopped, !serving);
    return 0;
}
