/* SPDX-License-Identifier: Apache-2.0 */
/* Health checks and logs. */
#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/mem.h"
#include "base/usage.h"
#include "testkit/rig/rig.h"
#include "testkit/system.h"

#define PROBE_NS (1000 * MS_NS)
#define READ_BYTES 65536

char *
rig_read_log(const struct service *service, off_t offset, size_t bytes_max, size_t *out_count)
{
    struct stat status;
    int fd = open(service->log, O_RDONLY | O_CLOEXEC);
    off_t end = fd >= 0 && fstat(fd, &status) == 0 ? status.st_size : 0;
    size_t count = end > offset ? (size_t)(end - offset) : 0;
    count = count < bytes_max ? count : bytes_max;
    char *text = mem_zalloc(count + 1);
    ssize_t n = count > 0 ? pread(fd, text, count, end - (off_t)count) : 0;
    *out_count = n > 0 ? (size_t)n : 0;
    system_close(&fd);
    return text;
}

void
skein_rig_attach_logs(struct skein_rig *rig, struct skein_report *report)
{
    OBJECT_CHECK(rig);
    OBJECT_CHECK(report);
    for (size_t i = 0; i < rig->service_count; i++) {
        size_t count;
        char *text = rig_read_log(&rig->services[i], 0, 64 << 10, &count);
        skein_report_attach(report, rig->services[i].options.name, text, count);
        mem_free(text);
    }
}

/* A socket in the network namespace at @arg, or in this one for -1. */
static int
open_socket(void *arg)
{
    int namespace = *(int *)arg;
    if (namespace >= 0 && setns(namespace, CLONE_NEWNET) < 0)
        return -1;
    return socket(AF_INET, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
}

static bool
await_event(int fd, short event, uint64_t deadline_ns)
{
    struct pollfd polled = {fd, event};
    while (poll(&polled, 1, 0) <= 0)
        if (system_now_ns() > deadline_ns || system_sleep(MS_NS) < 0)
            return false;
    return !(polled.revents & POLLERR);
}

static bool
answers(int fd, const struct skein_rig_service *options, uint64_t deadline_ns)
{
    if (options->probe && send(fd, options->probe, strlen(options->probe), MSG_NOSIGNAL) < 0)
        return false;
    const char *expect = options->expect ? options->expect : "";
    if (!options->probe && !*expect)
        return true;
    /* The end of each read is kept, because the text may continue in the next one. */
    size_t expect_bytes = strlen(expect), count = 0;
    char *reply = mem_alloc(expect_bytes + READ_BYTES);
    bool found = false;
    while (!found && await_event(fd, POLLIN, deadline_ns)) {
        ssize_t n = recv(fd, reply + count, READ_BYTES, 0);
        if (n <= 0)
            break;
        count += (size_t)n;
        found = memmem(reply, count, expect, expect_bytes) != NULL;
        if (count > expect_bytes) {
            memmove(reply, reply + count - expect_bytes, expect_bytes);
            count = expect_bytes;
        }
        if (system_now_ns() > deadline_ns) /* a reply may be endless */
            break;
    }
    mem_free(reply);
    return found;
}

/* The first attempts are short, because a starting service may never answer one. Later attempts
 * last longer, so that a slow answer is seen too, but not long beyond the rig's timeout. */
static uint64_t
probe_deadline_ns(const struct skein_rig *rig, const struct service *service)
{
    uint64_t now_ns = system_now_ns(), age_ns = now_ns - service->started_ns;
    uint64_t left_ns = rig->options.timeout_ns > age_ns ? rig->options.timeout_ns - age_ns : 0;
    return now_ns + PROBE_NS + (age_ns < left_ns ? age_ns : left_ns);
}

/* From inside the service's own host, so that neither delays nor partitions matter. */
static bool
port_is_ready(struct skein_rig *rig, const struct service *service)
{
    const char *host = service->options.host;
    int namespace = host ? skein_netem_namespace(rig->options.netem, host) : -1;
    int fd = host ? system_call_apart(open_socket, &namespace) : open_socket(&namespace);
    struct skein_addr addr = skein_rig_addr(rig, service->options.name);
    struct sockaddr_storage to;
    socklen_t bytes = system_sockaddr(&addr, &to);
    uint64_t deadline_ns = probe_deadline_ns(rig, service);
    bool ready =
        fd >= 0 && (connect(fd, (struct sockaddr *)&to, bytes) == 0 || errno == EINPROGRESS) &&
        await_event(fd, POLLOUT, deadline_ns) && answers(fd, &service->options, deadline_ns);
    system_close(&fd);
    return ready;
}

bool
rig_is_ready(struct skein_rig *rig, const struct service *service)
{
    const struct skein_rig_service *options = &service->options;
    if (options->ready != SKEIN_RIG_READY_LOG)
        return options->ready == SKEIN_RIG_READY_STARTED || port_is_ready(rig, service);
    size_t count;
    char *text = rig_read_log(service, service->log_offset, 16 << 20, &count);
    bool found = memmem(text, count, options->expect, strlen(options->expect));
    mem_free(text);
    return found;
}
