/* SPDX-License-Identifier: Apache-2.0 */
/* Puts the backend's ops into words. */
#include <arpa/inet.h>
#include <stdarg.h>

#include "core/sched/internal.h"
#include "sim/world/net/net_internal.h"
#include "sim/world/story.h"

static const char *const names[] = {[BACKEND_OPEN] = "open",
                                    [BACKEND_CLOSE] = "close",
                                    [BACKEND_READ] = "read",
                                    [BACKEND_WRITE] = "write",
                                    [BACKEND_SYNC] = "sync",
                                    [BACKEND_ALLOCATE] = "allocate",
                                    [BACKEND_TRUNCATE] = "truncate",
                                    [BACKEND_STAT] = "stat",
                                    [BACKEND_RENAME] = "rename",
                                    [BACKEND_UNLINK] = "unlink",
                                    [BACKEND_MKDIR] = "mkdir",
                                    [BACKEND_LIST] = "list",
                                    [BACKEND_LOCK] = "lock",
                                    [BACKEND_LISTEN] = "listen",
                                    [BACKEND_LOCAL] = "local_addr",
                                    [BACKEND_ACCEPT] = "accept",
                                    [BACKEND_CONNECT] = "connect",
                                    [BACKEND_RECV] = "recv",
                                    [BACKEND_SEND] = "send",
                                    [BACKEND_SHUTDOWN] = "shutdown",
                                    [BACKEND_RELEASE] = "release",
                                    [BACKEND_SPLICE] = "splice",
                                    [BACKEND_SET_OPTIONS] = "set_options",
                                    [BACKEND_GET_OPTION] = "get_option",
                                    [BACKEND_PEER] = "peer_addr",
                                    [BACKEND_CREDENTIALS] = "credentials",
                                    [BACKEND_DATAGRAM] = "datagram_open",
                                    [BACKEND_JOIN] = "join",
                                    [BACKEND_LEAVE] = "leave",
                                    [BACKEND_SEND_MESSAGES] = "datagram_send",
                                    [BACKEND_RECV_MESSAGES] = "datagram_recv",
                                    [BACKEND_WORK] = "work",
                                    [BACKEND_POLL] = "wait",
                                    [BACKEND_ALIGNMENT] = "alignment",
                                    [BACKEND_SEND_FILE] = "send_file",
                                    [BACKEND_MAP] = "map",
                                    [BACKEND_SPACE] = "space",
                                    [BACKEND_LINK] = "link",
                                    [BACKEND_WATCH_OPEN] = "watch_open",
                                    [BACKEND_WATCH_ADD] = "watch_add",
                                    [BACKEND_WATCH_REMOVE] = "watch_remove",
                                    [BACKEND_WATCH_READ] = "watch_read"};

struct words {
    char text[400];
};

__attribute__((format(printf, 2, 3))) static void
say(struct words *words, const char *format, ...)
{
    size_t at = strlen(words->text);
    va_list args;
    va_start(args, format);
    vsnprintf(words->text + at, sizeof(words->text) - at, format, args);
    va_end(args);
}

static const char *
name_of(const struct backend_op *op)
{
    skein_assert((size_t)op->kind < BASE_COUNT_OF(names) && names[op->kind]);
    return op->kind == BACKEND_MAP && op->bytes == 0 ? "unmap" : names[op->kind];
}

static void
say_handle(struct words *words, struct sim_host *host, int handle)
{
    const struct sim_handle *found = sim_handle_find(&host->backend, handle);
    if (found && found->inode)
        say(words, "%s", sim_story_path(sim_disk_name_of(host->disk, found->inode)));
    else if (found && found->end)
        say(words, "socket %d with %s", handle,
            sim_trace_name(&host->world->trace, found->end->peer->host->number));
    else if (found && found->listener && !found->listener->is_unix)
        say(words, "port %u", found->listener->addr.port);
    else
        say(words, "handle %d", handle);
}

static void
say_address(struct words *words, struct sim_host *host, const struct backend_op *op)
{
    char ip[INET6_ADDRSTRLEN];
    const struct sim_host *other = net_host_of(host->world->net, host, &op->addr);
    if (op->unix_addr)
        say(words, "unix:%.108s", op->unix_addr->path);
    else if (other)
        say(words, "%s:%u", sim_trace_name(&host->world->trace, other->number), op->addr.port);
    else
        say(words, "[%s]:%u", inet_ntop(AF_INET6, op->addr.ip, ip, sizeof(ip)), op->addr.port);
}

static void
say_file_arguments(struct words *words, const struct backend_op *op)
{
    /* By the bits of SKEIN_FILE_RDONLY and those after it. */
    static const char *const flags[] = {"RDONLY",    "RDWR",    "CREATE",    "EXCLUSIVE",
                                        "TRUNC",     "DIRECT",  "DIRECTORY", "DSYNC",
                                        "DATA_ONLY", "RESERVE", "PUNCH",     "ZERO"};
    bool transfers = op->kind == BACKEND_READ || op->kind == BACKEND_WRITE;
    if (op->path2)
        say(words, " to %s", sim_story_path(op->path2));
    if (op->kind == BACKEND_TRUNCATE)
        say(words, " to %" PRIu64 " bytes", op->bytes);
    else if (transfers || (op->bytes && !op->path))
        say(words, ", %" PRIu64 " bytes at %" PRIu64, transfers ? backend_op_bytes(op) : op->bytes,
            op->offset);
    for (size_t i = 0; i < BASE_COUNT_OF(flags) && op->kind != BACKEND_WATCH_ADD; i++)
        if (op->flags >> i & 1)
            say(words, ", %s", flags[i]);
}

static void
say_arguments(struct words *words, const struct sim_op *sop)
{
    const struct backend_op *op = sop->op;
    if (op->kind == BACKEND_WORK)
        say(words, "on a helper thread");
    else if (op->kind == BACKEND_WATCH_OPEN)
        say(words, "without paths");
    else if (op->kind == BACKEND_CLOSE) /* the number may mean something else by now */
        say(words, "handle %d", op->handle);
    else if (op->kind == BACKEND_LISTEN || op->kind == BACKEND_CONNECT ||
             op->kind == BACKEND_DATAGRAM)
        say_address(words, sop->host, op);
    else if (sim_is_file_op(op->kind) && op->path)
        say(words, "%s", sim_story_path(op->path));
    else
        say_handle(words, sop->host, op->handle);
    if (sim_is_file_op(op->kind))
        say_file_arguments(words, op);
}

static void
say_result(struct words *words, const struct backend_op *op)
{
    enum backend_op_kind kind = op->kind;
    if (op->result < 0)
        say(words, ": %s", skein_error_name((int)op->result));
    else if (kind == BACKEND_OPEN || kind == BACKEND_LISTEN || kind == BACKEND_ACCEPT ||
             kind == BACKEND_CONNECT || kind == BACKEND_DATAGRAM || kind == BACKEND_WATCH_OPEN)
        say(words, ": handle %" PRId64, op->result);
    else if (kind == BACKEND_READ || kind == BACKEND_RECV || kind == BACKEND_SEND)
        say(words, ": %" PRId64 " bytes", op->result);
    else if (kind == BACKEND_STAT && !op->stat->is_directory)
        say(words, ": %" PRIu64 " bytes", op->stat->size_bytes);
    else if (kind == BACKEND_LIST)
        say(words, ": %zu names", op->names->count);
    else if (op->result > 0 && kind != BACKEND_WRITE)
        say(words, ": %" PRId64, op->result);
    else
        say(words, ": ok");
}

void
sim_story_begin(struct sim_op *sop)
{
    sop->begun_ns = sop->host->world->now_ns;
    if (sop->host->world->trace.file && shard_current && shard_current->running)
        snprintf(sop->fiber, sizeof(sop->fiber), "%s", skein_fiber_name(shard_current->running));
}

void
sim_story_op(const struct sim_op *sop, const char *event)
{
    const struct backend_op *op = sop->op;
    struct sim_world *world = sop->host->world;
    if (!sim_trace_hash(&world->trace, sop->host->number, event, (uint64_t)op->kind,
                        (uint64_t)op->result, 0))
        return;
    struct words words = {""};
    say_arguments(&words, sop);
    say_result(&words, op);
    if (sop->fiber[0] && sop->begun_ns < world->now_ns)
        say(&words, " [%s, since " SIM_TIME "]", sop->fiber, SIM_TIME_OF(sop->begun_ns));
    else if (sop->fiber[0])
        say(&words, " [%s]", sop->fiber);
    sim_trace_tell(&world->trace, sop->host->number, name_of(op), "%s", words.text);
}

void
sim_story_cut(const struct sim_op *sop, const char *loss)
{
    struct words words = {""};
    say_arguments(&words, sop);
    if (!loss)
        sim_trace_tell(&sop->host->world->trace, sop->host->number, name_of(sop->op),
                       "%s: done, but it never returns", words.text);
    else
        sim_story_loss(sop->host->world, "%s the unfinished call %s %s", loss, name_of(sop->op),
                       words.text);
}
