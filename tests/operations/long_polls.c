/* SPDX-License-Identifier: Apache-2.0 */
/* long_polls ADDRESS: an HTTP server with four shards and default limits, as on a kernel
 * before 6.13. A request for /poll waits until the file "release" exists. For overload_test.py. */
#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "skein/core.h"
#include "skein/http.h"
#include "skein/log.h"
#include "skein/runtime.h"

#define MADVISE_GUARD_INSTALL 102

static _Atomic bool is_released;

/* It takes the place of the C library's function. */
int
madvise(void *at, size_t bytes, int advice)
{
    if (advice != MADVISE_GUARD_INSTALL)
        return (int)syscall(SYS_madvise, at, bytes, advice);
    errno = EINVAL;
    return -1;
}

static int
handle(struct skein_http_exchange *x, void *arg)
{
    int rc = 0;
    while (rc == 0 && !is_released && strcmp(skein_http_path(x), "/poll") == 0)
        rc = skein_sleep(skein_deadline_in(2000000000));
    return rc < 0 ? rc : skein_http_reply_text(x, 200, "hello\n");
}

static int
serve(void *address)
{
    struct skein_http_server *server;
    struct skein_http_server_options options = SKEIN_HTTP_SERVER_OPTIONS_INIT;
    options.listen = address;
    options.handler = handle;
    int rc = skein_http_server_start(&server, &options, NULL);
    while (rc == 0) {
        is_released = access("release", F_OK) == 0;
        rc = skein_sleep(skein_deadline_in(100000000));
    }
    return rc;
}

int
main(int argc, char **argv)
{
    struct skein_runtime_options options = SKEIN_RUNTIME_OPTIONS_INIT;
    struct skein_log_sink sink = skein_log_stderr(SKEIN_LOG_WARN);
    char why[SKEIN_WHY_BYTES_MAX] = "usage: long_polls ADDRESS";
    int status = 0;
    options.shard_count = 4;
    options.pin = false;
    options.stall_ns = SKEIN_NEVER;
    skein_log_set_sink(&sink);
    bool has_run = argc == 2 && skein_runtime_run(&options, serve, argv[1], &status, why) == 0;
    fprintf(stderr, "%s\n", has_run ? skein_error_text(status) : why);
    return 1;
}
