/* SPDX-License-Identifier: Apache-2.0 */
#ifndef TESTS_HTTP_FIXTURE_H
#define TESTS_HTTP_FIXTURE_H

#include <errno.h>
#include <string.h>

#include "base/assert.h"
#include "base/mem.h"
#include "base/units.h"
#include "skein/fiber.h"
#include "skein/http_client.h"
#include "skein/http_middleware.h"
#include "tests/support/check.h"

/* A server with a router and a client of it, on one shard of the kernel or of the simulator. */

enum transport { TCP, UNIX, PIPE, TLS };

struct rig {
    struct check check;
    bool simulated;
    enum transport transport;
    int version; /* 11 or 20 */
    /* A case may change these before rig_start. */
    struct skein_http_server_options server_options;
    struct skein_http_client_options client_options;
    struct skein_http_router *router;
    struct skein_http_server *server;
    struct skein_http_client *client;
    struct skein_endpoint endpoint;
    struct skein_scope fibers;
    char url[512];
    /* For handlers and their cases to signal with. */
    unsigned count, done_count;
    int result;
};

extern struct rig rig;

#define EXPECT(condition) CHECK(&rig.check, condition)
#define REQUIRE(condition) skein_assert(EXPECT(condition))
#define EXPECT_TEXT(text, expected) rig_expect_text(text, expected, __FILE__, __LINE__)
#define WAIT_UNTIL(condition)                                     \
    do {                                                          \
        uint64_t until_ns = soon();                               \
        while (!(condition) && EXPECT(skein_now_ns() < until_ns)) \
            (void)skein_sleep(skein_deadline_in(MS_NS));          \
    } while (0)

/* Where a case runs. */
enum {
    IN_SIMULATOR = 1, /* only there, because it waits for timeouts */
    ON_KERNEL = 2,    /* only there */
    ONLY_H1 = 4,
    ONLY_H2 = 8,
    ALL_TRANSPORTS = 16, /* otherwise TCP */
    NEEDS_TLS = 32,
    NEEDS_DISK = 64,
};

struct rig_case {
    const char *name;
    void (*body)(void);
    unsigned flags;
    void (*second_host)(void); /* may be NULL; runs on 10.0.0.2, for a case IN_SIMULATOR */
};

/* rig_main - run @cases, or only the one that argv names. Returns the exit status. */
int rig_main(const struct rig_case *cases, size_t count, int argc, char **argv);

uint64_t soon(void);
void rig_expect_text(const char *text, const char *expected, const char *file, int line);
void rig_route(const char *method, const char *pattern, skein_http_handler *handler);
/* rig_start - start with the routes "GET /" (hello) and "/echo" besides the case's own. */
void rig_start(void);
void rig_spawn(void (*fn)(void *arg), void *arg);
const char *rig_url(const char *target);

/* rig_fetch - @headers is NULL, or names and values that end with NULL. */
struct skein_http_exchange *rig_fetch(const char *method, const char *target,
                                      const char *const *headers, const char *body);
#define HEADERS(...) ((const char *const[]){__VA_ARGS__, NULL})
struct skein_http_exchange *rig_begin(const char *method, const char *target);
/* rig_finish - check the status and, unless @body is NULL, the body; then close. */
#define FINISH(x, status, body) rig_finish(x, status, body, __FILE__, __LINE__)
void rig_finish(struct skein_http_exchange *x, int status, const char *body, const char *file,
                int line);

/* rig_connect - a plain connection, on which @text is sent. */
struct skein_stream *rig_connect(const char *text);
/* rig_read_all - what arrives until the connection ends, valid until the next call; closes it. */
const char *rig_read_all(struct skein_stream *stream);

#endif
