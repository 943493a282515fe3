/* SPDX-License-Identifier: Apache-2.0 */
/* Finding the file that a request or a handler names. */
#include <errno.h>
#include <stdio.h>

#include "base/options.h"
#include "core/failure.h"
#include "core/owner.h"
#include "http/exchange.h"
#include "http/files/send.h"
#include "skein/log.h"

/* Whether any segment of @name, other than .well-known, begins with a dot. That includes "..", so a
 * name that is not hidden stays below its root. */
static bool
is_hidden(const char *name)
{
    for (const char *at = name; at; at = strchr(at, '/')) {
        at += *at == '/';
        if (*at == '.' && strncmp(at, ".well-known/", 12) != 0)
            return true;
    }
    return false;
}

static bool
is_missing(int rc)
{
    return rc == -ENOENT || rc == -ENOTDIR || rc == -ENAMETOOLONG || rc == -ELOOP;
}

static void
log_missing(enum skein_log_level level, const char *event, const char *path, int rc)
{
    skein_log(level, "http", event, "file=\"%s\" error=\"%s\"", path, skein_error_text(rc));
}

/* Answers 404. It also logs a warning if @root itself is missing, because the program then probably
 * runs in the wrong directory. */
static int
reply_not_found(struct skein_http_exchange *x, const char *root)
{
    struct skein_stat stat;
    int rc = root ? skein_file_stat(root, &stat) : 0;
    if (is_missing(rc))
        log_missing(SKEIN_LOG_WARN, "the directory `root` does not exist", root, rc);
    return skein_http_reply_error(x, 404);
}

static const char *
join(struct skein_http_exchange *x, const char *root, const char *name, const char *index)
{
    char *path = skein_http_alloc(x, strlen(root) + strlen(name) + strlen(index) + 2);
    if (path)
        stpcpy(stpcpy(stpcpy(stpcpy(path, root), "/"), name), index);
    return path;
}

/* Redirects to the directory's name with a trailing slash, which the relative links in an index
 * page need. The Location is relative too, because a target that begins with "//" would name
 * another host. */
static int
redirect_to_directory(struct skein_http_exchange *x)
{
    size_t path_bytes = strcspn(x->target, "?");
    const char *last = (const char *)memrchr(x->target, '/', path_bytes) + 1;
    size_t bytes = strlen(last) + sizeof(".//");
    char *location = skein_http_alloc(x, bytes);
    if (!location)
        return -SKEIN_ENOMEM;
    snprintf(location, bytes, "./%.*s/%s", (int)(x->target + path_bytes - last), last,
             x->target + path_bytes);
    skein_http_set_header(x, "Location", location);
    return skein_http_reply_text(x, 301, "Moved Permanently\n");
}

static int
serve(struct skein_http_exchange *x, const struct skein_http_files_options *options,
      enum http_copies copies)
{
    if (!x->is_head && strcmp(x->method, "GET") != 0) {
        skein_http_set_header(x, "Allow", "GET, HEAD");
        return skein_http_reply_error(x, 405);
    }
    const char *name = skein_http_param(x, "*");
    name = name ? name : x->path + 1;
    if (is_hidden(name) || !options->root || !options->root[0])
        return skein_http_reply_error(x, 404);
    bool directory = x->path[strlen(x->path) - 1] == '/';
    const char *index = !directory ? "" : options->index ? options->index : "index.html";
    const char *path = join(x, options->root, name, index);
    if (!path)
        return -SKEIN_ENOMEM;
    const struct skein_http_send_file_options how = {.cache_control = options->cache_control};
    skein_http_set_status(x, 200);
    int rc = http_file_send(x, path, &how, copies);
    if (rc == -EISDIR)
        return directory ? skein_http_reply_error(x, 404) : redirect_to_directory(x);
    if (is_missing(rc))
        return reply_not_found(x, options->root);
    return rc == -EACCES ? skein_http_reply_error(x, 403) : rc;
}

int
skein_http_serve_files(struct skein_http_exchange *x, void *files_options)
{
    OBJECT_CHECK(x);
    OPTIONS_REQUIRE(http_files_options, files_options);
    return serve(x, files_options, HTTP_COPIES_VERIFIED);
}

int
skein_http_serve_precompressed(struct skein_http_exchange *x, void *files_options)
{
    OBJECT_CHECK(x);
    return serve(x, files_options, HTTP_COPIES_TRUSTED);
}

int
skein_http_send_file(struct skein_http_exchange *x, const char *path,
                     const struct skein_http_send_file_options *options)
{
    OBJECT_CHECK(x);
    OWNER_CHECK(x->shard);
    static const struct skein_http_send_file_options defaults = SKEIN_HTTP_SEND_FILE_OPTIONS_INIT;
    OPTIONS_CHECK(http_send_file_options, options, NULL);
    if (!options)
        options = &defaults;
    if (x->out.head_sent)
        return -SKEIN_ECLOSED;
    if (!path || (options->root && (!options->root[0] || is_hidden(path))))
        return reply_not_found(x, options->root);
    if (options->root && !(path = join(x, options->root, path, "")))
        return -SKEIN_ENOMEM;
    enum http_copies copies = options->precompressed ? HTTP_COPIES_TRUSTED : HTTP_COPIES_NONE;
    int rc = http_file_send(x, path, options, copies);
    if (rc == 0 || x->out.head_sent)
        return rc;
    if (!is_missing(rc) && rc != -EISDIR)
        return failure_of(rc, 0, path);
    /* Log no warning if there is a root, because the name then usually comes from a client. */
    log_missing(options->root ? SKEIN_LOG_INFO : SKEIN_LOG_WARN, "cannot send a file", path, rc);
    return x->failing ? skein_http_reply_error(x, x->status) : reply_not_found(x, options->root);
}
