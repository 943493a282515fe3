/* SPDX-License-Identifier: Apache-2.0 */
#ifndef SKEIN_HTTP_MIDDLEWARE_H
#define SKEIN_HTTP_MIDDLEWARE_H

#include "skein/error.h"
#include "skein/http.h"
#include "skein/http_form.h"

#ifdef __cplusplus
extern "C" {
#endif

/*
 * Ready-made middleware and handlers for the router of skein/http.h.
 *
 *     static struct skein_http_auth_options auth = {.token = "s3cret"};
 *     static struct skein_http_files_options site = {.root = "public"};
 *     rc = skein_http_use(router, "/", skein_http_access_log, NULL);
 *     rc = skein_http_use(router, "/api", skein_http_bearer_auth, &auth);
 *     rc = skein_http_route(router, "GET", "/metrics", skein_http_serve_metrics, NULL);
 *
 * Options are borrowed for as long as the server runs, and all shards read them. Zeroed members
 * have the defaults that their comments give.
 */

/* skein_http_access_log - middleware: log each request at level info, in the module "http". The
 * query is left out. The sink's `lines_per_second` does not apply. A program with its own runtime
 * needs a sink (skein/log.h) before it starts the runtime. */
int skein_http_access_log(struct skein_http_exchange *x, void *unused);

struct skein_http_access_log_options {
    /* If `trusted` is set, the field `client` has the address that skein_http_remote finds, or
     * "unknown". The field `peer` stays that of the connection. */
    struct skein_http_proxies proxies;
    /* The field `trace_id` has the request's trace, or else that of a valid traceparent header. */
    bool trace_id;
    uint64_t reserved[4];
};

#define SKEIN_HTTP_ACCESS_LOG_OPTIONS_INIT              \
    {                                                   \
        {NULL, NULL, SKEIN_ZEROED}, false, SKEIN_ZEROED \
    }

/* skein_http_access_log_with - middleware: skein_http_access_log with further fields. */
int skein_http_access_log_with(struct skein_http_exchange *x, void *access_log_options);

/* skein_http_measure - middleware: count responses and time them by route, in
 * skein_http_route_responses_total and skein_http_route_duration_seconds. */
int skein_http_measure(struct skein_http_exchange *x, void *unused);

/*
 * skein_http_gzip - middleware: compress text of 256 bytes or more for clients that accept it, and
 * decode request bodies in gzip, within `body_bytes_max`. Other request codings get 415. It begins
 * to compress a response only while less than half of `memory_bytes_max` is in use. A compressed
 * response loses its Content-Length, which is then only checked for a stream that ends too early.
 */
int skein_http_gzip(struct skein_http_exchange *x, void *unused);

struct skein_http_cors_options {
    const char *origins;         /* "https://a.example, https://b.example", or "*"; NULL: none */
    const char *methods;         /* "GET, PUT"; NULL: whatever is asked for */
    const char *headers;         /* of requests; NULL: whatever is asked for */
    const char *exposed_headers; /* of responses; NULL: only the standard ones */
    bool credentials;            /* allow cookies; has no effect with "*" */
    uint32_t max_age_s;          /* for which browsers keep a preflight; 0: their default */
    uint64_t reserved[4];
};

#define SKEIN_HTTP_CORS_OPTIONS_INIT SKEIN_ZEROED

/* skein_http_cors - middleware: answer preflight requests and add the CORS headers for allowed
 * origins. Add it before authentication, because preflights carry no credentials. */
int skein_http_cors(struct skein_http_exchange *x, void *cors_options);

struct skein_http_auth_options {
    const char *realm;           /* NULL: "restricted" */
    const char *token;           /* bearer: the token that is accepted */
    const char *user, *password; /* basic: the account that is accepted */
    /* If set, this checks the credentials instead of the fields above. @user is NULL for a bearer
     * token. It may suspend, and may pass what it has found on to the handler with
     * skein_http_set_value. If it returns false after an outage of a database or a back end, the
     * answer is a 5xx instead of 401. A missing file and a refused credential are no outages. */
    bool (*check)(struct skein_http_exchange *x, const char *user, const char *secret, void *arg);
    void *arg;
    uint64_t reserved[4];
};

#define SKEIN_HTTP_AUTH_OPTIONS_INIT SKEIN_ZEROED

/* skein_http_bearer_auth, skein_http_basic_auth - middleware: answer 401 unless the Authorization
 * header has accepted credentials. The comparison takes constant time. */
int skein_http_bearer_auth(struct skein_http_exchange *x, void *auth_options);
int skein_http_basic_auth(struct skein_http_exchange *x, void *auth_options);
/* skein_http_user - the user whom skein_http_basic_auth has accepted for this request, or NULL. */
const char *skein_http_user(const struct skein_http_exchange *x);

/* skein_http_check_accounts - a `check` for basic authentication with several users. Its argument
 * is an array of "NAME:PASSWORD" that ends in NULL, such as the items of a list option. An account
 * without a password accepts nobody. The comparison takes constant time. */
bool skein_http_check_accounts(struct skein_http_exchange *x, const char *user, const char *secret,
                               void *accounts);

struct skein_http_limiter;

struct skein_http_limiter_options {
    double per_second;    /* the sustained rate of requests of one client; 0.0001 to 1e9 */
    uint32_t burst_count; /* how many may come at once; 0: 1 */
    /* Clients are told apart by this header, for example one that a trusted proxy sets. NULL, or a
     * request without it: by their IPv4 address or IPv6 /64 network. Copied. */
    const char *key_header;
    uint64_t reserved[4];
};

#define SKEIN_HTTP_LIMITER_OPTIONS_INIT SKEIN_ZEROED

/*
 * skein_http_limiter_open_why - the state of a rate limit, shared by all shards. It has a fixed
 * size of about 1 MiB. Beyond some 40,000 clients at once, it forgets those that have used least of
 * their burst. Needs no shard.
 * @out_why: NULL, or receives the cause of an error and its fix.
 * **Returns** 0; -SKEIN_EINVALID if an option is out of range.
 */
int skein_http_limiter_open_why(struct skein_http_limiter **out_limiter,
                                const struct skein_http_limiter_options *options,
                                char out_why[SKEIN_WHY_BYTES_MAX]) SKEIN_MUST_CHECK;

/* skein_http_limiter_close - free the limiter, after its servers have stopped. @limiter may be
 * NULL. */
void skein_http_limiter_close(struct skein_http_limiter *limiter);
/* skein_http_rate_limit - middleware: answer 429, with Retry-After, to a client over the limit. */
int skein_http_rate_limit(struct skein_http_exchange *x, void *limiter);

/* skein_http_serve_metrics - a handler for the metrics of all shards. The format is the one that
 * ?format= names, else OpenMetrics if the Accept header asks for it, else Prometheus text. */
int skein_http_serve_metrics(struct skein_http_exchange *x, void *unused);

struct skein_http_files_options {
    const char *root;          /* the directory; symbolic links in it are followed */
    const char *index;         /* the file that a directory stands for; NULL: "index.html" */
    const char *cache_control; /* NULL: no such header */
    uint64_t reserved[4];
};

#define SKEIN_HTTP_FILES_OPTIONS_INIT SKEIN_ZEROED

/*
 * skein_http_serve_files - a handler for static files, with ETags, conditional requests and byte
 * ranges. The file's name is what the route's wildcard matched, or else the whole path. Names that
 * begin with a dot are hidden, except ".well-known". Directories are not listed. A client that
 * accepts gzip gets NAME.gz instead, if that is not older than NAME and has the same contents.
 */
int skein_http_serve_files(struct skein_http_exchange *x, void *files_options);

/*
 * skein_http_serve_precompressed - like skein_http_serve_files, but a client that accepts Brotli or
 * gzip gets NAME.br or NAME.gz instead, unless that file is older than NAME. The contents are not
 * compared, so do not use it for a directory in which users choose the names.
 */
int skein_http_serve_precompressed(struct skein_http_exchange *x, void *files_options);

struct skein_http_send_file_options {
    /* If this directory is set, the path is relative to it and may be a client's text: a path with
     * ".." or a hidden name is not found. HTML, SVG and XML then get the header
     * "Content-Security-Policy: sandbox", unless you set `content_type` or a policy of your own.
     * NULL: the path is used unchecked. */
    const char *root;
    const char *content_type;  /* NULL: chosen by the path's extension */
    const char *download_name; /* any text; browsers save the file under it. NULL: they show it */
    const char *cache_control; /* NULL: no such header */
    bool precompressed;        /* as in skein_http_serve_precompressed */
    uint64_t reserved[4];
};

#define SKEIN_HTTP_SEND_FILE_OPTIONS_INIT SKEIN_ZEROED

/*
 * skein_http_send_file - answer with one file, with ETags, conditional requests and byte ranges. A
 * status that the handler has set stays, as for an error page. If @path is NULL or names no file,
 * the answer is 404. @options may be NULL, and is borrowed only for the call. It suspends.
 * **Returns** as skein_http_end, or an error of opening or reading the file.
 */
int skein_http_send_file(struct skein_http_exchange *x, const char *path,
                         const struct skein_http_send_file_options *options);

/*
 * skein_http_set_media_type - give files with @extension, such as ".glb" in any case, the media
 * type @type when a handler of @router sends them. This replaces a built-in or an earlier type.
 * Call it before the server starts. The strings are copied.
 * **Returns** 0; -SKEIN_EINVALID if @extension or @type is malformed.
 */
int skein_http_set_media_type(struct skein_http_router *router, const char *extension,
                              const char *type) SKEIN_MUST_CHECK;

#ifdef __cplusplus
}
#endif

#endif
