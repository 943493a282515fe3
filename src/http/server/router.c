/* SPDX-License-Identifier: Apache-2.0 */
/* The router: a tree of path segments, and the chain of middleware. */
#include "base/assert.h"
#include "base/hash/table.h"
#include "base/mem.h"
#include "base/usage.h"
#include "http/server/media_type.h"
#include "http/server/server.h"
#include "http/url.h"
#include "skein/http_middleware.h"

struct http_route {
    struct http_route *next; /* with the same pattern */
    char *method;            /* NULL: any */
    char *pattern;
    skein_http_handler *handler;
    void *arg;
};

struct node {
    struct skein_list link; /* in the parent's `literals` */
    uint64_t key;
    struct hash_table literals; /* the children, by kind */
    struct node *parameter, *wildcard;
    struct node *next_made; /* all nodes, for closing */
    struct http_route *routes;
    size_t bytes;
    char segment[];
};

struct middleware {
    char *prefix; /* without a trailing slash */
    size_t prefix_bytes;
    skein_http_handler *handler;
    void *arg;
};

struct skein_http_router {
    uint64_t magic; /* base/usage.h */
    struct node *root, *made;
    struct middleware *chain;
    size_t chain_count, chain_capacity;
    struct http_media_type *media_types;
};

static struct node *
make_node(struct skein_http_router *router, const char *segment, size_t bytes)
{
    struct node *node = mem_zalloc(sizeof(*node) + bytes);
    memcpy(node->segment, segment, bytes);
    node->bytes = bytes;
    /* The seeds are no secret, because a client cannot add routes. */
    node->key = hash_bytes(0, segment, bytes);
    node->literals = HASH_TABLE_OF(struct node, link, key, 0);
    node->next_made = router->made;
    router->made = node;
    return node;
}

struct skein_http_router *
skein_http_router_open(void)
{
    struct skein_http_router *router = mem_zalloc(sizeof(*router));
    OBJECT_OPEN(router);
    router->root = make_node(router, "", 0);
    return router;
}

void
skein_http_router_close(struct skein_http_router *router)
{
    OBJECT_CHECK_OR_NULL(router);
    if (!router)
        return;
    while (router->made) {
        struct node *node = router->made;
        router->made = node->next_made;
        while (node->routes) {
            struct http_route *route = node->routes;
            node->routes = route->next;
            mem_free(route->method);
            mem_free(route->pattern);
            mem_free(route);
        }
        hash_table_deinit(&node->literals);
        mem_free(node);
    }
    for (size_t i = 0; i < router->chain_count; i++)
        mem_free(router->chain[i].prefix);
    mem_free(router->chain);
    http_media_types_free(router->media_types);
    OBJECT_CLOSE(router);
    mem_free(router);
}

int
skein_http_set_media_type(struct skein_http_router *router, const char *extension, const char *type)
{
    OBJECT_CHECK(router);
    return http_media_types_add(&router->media_types, extension, type);
}

const struct http_media_type *
http_router_media_types(const struct skein_http_router *router)
{
    return router ? router->media_types : NULL;
}

/* The length of the segment after the slash at @at. */
static size_t
segment_bytes(const char *at)
{
    return (size_t)(strchrnul(at + 1, '/') - (at + 1));
}

static struct node *
find_literal(const struct node *parent, const char *segment, size_t bytes)
{
    uint64_t key = hash_bytes(0, segment, bytes);
    struct node *node = NULL;
    do
        node = hash_table_find(&parent->literals, key, node);
    while (node && (node->bytes != bytes || memcmp(node->segment, segment, bytes) != 0));
    return node;
}

static struct node *
child_for(struct skein_http_router *router, struct node *parent, const char *segment, size_t bytes)
{
    if (segment[0] == ':' || segment[0] == '*') {
        struct node **child = segment[0] == ':' ? &parent->parameter : &parent->wildcard;
        return *child ? *child : (*child = make_node(router, "", 0));
    }
    struct node *node = find_literal(parent, segment, bytes);
    if (!node) {
        node = make_node(router, segment, bytes);
        hash_table_add(&parent->literals, node);
    }
    return node;
}

static bool
pattern_holds(const char *pattern)
{
    if (pattern[0] != '/')
        return false;
    for (const char *at = pattern; *at; at += 1 + segment_bytes(at)) {
        size_t bytes = segment_bytes(at);
        bool last = !at[1 + bytes];
        if (((bytes == 0 || at[1] == '*') && !last) || (at[1] == ':' && bytes == 1))
            return false;
    }
    return true;
}

int
skein_http_route(struct skein_http_router *router, const char *method, const char *pattern,
                 skein_http_handler *handler, void *arg)
{
    OBJECT_CHECK(router);
    if (!handler || !pattern_holds(pattern) || (method && http_token_bytes(method) == 0))
        return -SKEIN_EINVALID;
    struct node *node = router->root;
    for (const char *at = pattern; *at; at += 1 + segment_bytes(at))
        node = child_for(router, node, at + 1, segment_bytes(at));
    struct http_route **end = &node->routes;
    for (; *end; end = &(*end)->next)
        if (method && (*end)->method ? strcmp(method, (*end)->method) == 0
                                     : method == (*end)->method)
            return -SKEIN_EEXIST;
    *end = mem_alloc(sizeof(**end));
    **end = (struct http_route){NULL, method ? mem_strdup(method) : NULL, mem_strdup(pattern),
                                handler, arg};
    return 0;
}

int
skein_http_use(struct skein_http_router *router, const char *prefix, skein_http_handler *middleware,
               void *arg)
{
    OBJECT_CHECK(router);
    /* A pattern here would match nothing, and leave the paths that it means unguarded. */
    if (!middleware || !pattern_holds(prefix) || strstr(prefix, "/:") || strstr(prefix, "/*"))
        return -SKEIN_EINVALID;
    size_t bytes = strlen(prefix);
    mem_grow(&router->chain, &router->chain_capacity, router->chain_count, sizeof(*router->chain));
    router->chain[router->chain_count++] = (struct middleware){
        mem_strdup(prefix), bytes - (prefix[bytes - 1] == '/'), middleware, arg};
    return 0;
}

static const struct http_route *
pick_method(struct skein_http_exchange *x, const struct node *node)
{
    const struct http_route *fallback = NULL;
    for (const struct http_route *route = node->routes; route; route = route->next) {
        if (route->method && strcmp(route->method, x->method) == 0)
            return route;
        if (route->method ? x->is_head && strcmp(route->method, "GET") == 0 : !fallback)
            fallback = route;
    }
    if (!x->routing.other_methods)
        x->routing.other_methods = node->routes;
    return fallback;
}

/* The recursion is no deeper than the longest pattern. */
static const struct http_route *
match(struct skein_http_exchange *x, const struct node *node, const char *at)
{
    if (!*at)
        return pick_method(x, node);
    size_t bytes = segment_bytes(at);
    const struct node *literal = find_literal(node, at + 1, bytes);
    const struct http_route *route = literal ? match(x, literal, at + 1 + bytes) : NULL;
    if (!route && node->parameter && bytes > 0)
        route = match(x, node->parameter, at + 1 + bytes);
    return route || !node->wildcard ? route : pick_method(x, node->wildcard);
}

static int
refuse_method(struct skein_http_exchange *x)
{
    size_t bytes = sizeof(", HEAD");
    bool get = false, head = false;
    for (const struct http_route *route = x->routing.other_methods; route; route = route->next) {
        bytes += strlen(route->method) + 2;
        get |= strcmp(route->method, "GET") == 0;
        head |= strcmp(route->method, "HEAD") == 0;
    }
    char *allow = skein_http_alloc(x, bytes), *at = allow;
    if (!allow)
        return -SKEIN_ENOMEM;
    for (const struct http_route *route = x->routing.other_methods; route; route = route->next)
        at = stpcpy(at > allow ? stpcpy(at, ", ") : at, route->method);
    if (get && !head)
        stpcpy(at, ", HEAD");
    skein_http_set_header(x, "Allow", allow);
    return skein_http_reply_error(x, 405);
}

int
skein_http_next(struct skein_http_exchange *x)
{
    OBJECT_CHECK(x);
    struct http_routing *routing = &x->routing;
    /* Each handler reads the body from its start, or fails to. */
    x->in.replayed_bytes = 0;
    x->in.is_lost = x->in.is_streamed;
    while (routing->router && routing->next < routing->router->chain_count) {
        const struct middleware *step = &routing->router->chain[routing->next++];
        size_t bytes = step->prefix_bytes;
        /* Here %2F counts as a slash, because a handler may use its parameter as a path. */
        if (bytes == 0 || (strncmp(x->path, step->prefix, bytes) == 0 &&
                           (x->path[bytes] == '/' || x->path[bytes] == '\0')))
            return step->handler(x, step->arg);
    }
    if (routing->route)
        return routing->route->handler(x, routing->route->arg);
    return routing->other_methods ? refuse_method(x) : skein_http_reply_error(x, 404);
}

int
skein_http_dispatch(struct skein_http_exchange *x, void *router)
{
    OBJECT_CHECK(x);
    x->routing = (struct http_routing){.router = router};
    OBJECT_CHECK(x->routing.router);
    if (x->path[0] == '/')
        x->routing.route = match(x, x->routing.router->root, x->route_path);
    return skein_http_next(x);
}

const char *
http_route_pattern(const struct skein_http_exchange *x)
{
    return x->routing.route ? x->routing.route->pattern : NULL;
}

static const char *
copy_param(struct skein_http_exchange *x, const char *text, size_t bytes)
{
    char *copy = http_copy(x, text, bytes);
    for (char *at = copy; at && (at = strchr(at, HTTP_ENCODED_SLASH));)
        *at = '/';
    return copy;
}

const char *
skein_http_param(struct skein_http_exchange *x, const char *name)
{
    OBJECT_CHECK(x);
    const char *path = x->route_path;
    size_t name_bytes = strlen(name);
    for (const char *at = http_route_pattern(x); at && *at; at += 1 + segment_bytes(at)) {
        size_t bytes = segment_bytes(at);
        bool named = bytes == 1 + name_bytes && memcmp(at + 2, name, name_bytes) == 0;
        if (at[1] == '*' && (named || strcmp(name, "*") == 0))
            return x->route_path == x->path ? path + 1 : copy_param(x, path + 1, strlen(path + 1));
        if (at[1] == ':' && named)
            return copy_param(x, path + 1, segment_bytes(path));
        path += 1 + segment_bytes(path);
    }
    return NULL;
}
