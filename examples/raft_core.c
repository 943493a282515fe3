/* SPDX-License-Identifier: Apache-2.0 */
/*
 * skein/raft.h with a storage, a transport and an event loop of our own: a file, Unix datagrams and
 * poll. Three processes in one folder replicate a single value. docs/library/raft.md explains it.
 *
 *   cc -o raft_core raft_core.c $(pkg-config --cflags --libs skein)
 *   ./raft_core 1 & ./raft_core 2 & ./raft_core 3 &
 *   ./raft_core set blue
 *   ./raft_core get
 */
#include <fcntl.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/un.h>
#include <time.h>
#include <unistd.h>

#include "skein/raft.h"

#define MEMBER_COUNT 3
#define VALUE_BYTES 64
#define LOG_COUNT_MAX 100000 /* there are no snapshots, so the log only grows */
#define TICK_MS 50

/* After a failed write, only a restart can tell what is durable. */
static void
require(bool holds, const char *action)
{
    if (holds)
        return;
    fprintf(stderr, "raft_core: cannot %s\n", action);
    exit(1);
}

/* ---- storage: one record with a checksum for each write, so that it counts whole or not at all
 * ---- */

struct stored_entry {
    uint64_t term, index;
    uint32_t type, bytes;
    char data[VALUE_BYTES];
};

static struct record {
    uint64_t checksum, entry_count;
    struct skein_raft_hard_state hard_state;
    struct stored_entry entries[LOG_COUNT_MAX];
} record;

static size_t
record_bytes(void)
{
    return offsetof(struct record, entries) + record.entry_count * sizeof *record.entries;
}

static uint64_t
record_checksum(void)
{
    uint64_t sum = 0xcbf29ce484222325; /* FNV-1a */
    for (size_t i = sizeof record.checksum; i < record_bytes(); i++)
        sum = (sum ^ ((const uint8_t *)&record)[i]) * 0x100000001b3;
    return sum;
}

/* `record` keeps the latest hard state between calls. */
static void
store(int file, const struct skein_raft_ready *ready)
{
    if (ready->hard_state_changed)
        record.hard_state = ready->hard_state;
    if (ready->write == 0)
        return;
    record.entry_count = ready->entry_count;
    for (size_t i = 0; i < ready->entry_count; i++) {
        const struct skein_raft_entry *entry = &ready->entries[i];
        require(entry->index <= LOG_COUNT_MAX && entry->bytes < VALUE_BYTES, "store so much");
        record.entries[i] = (struct stored_entry){entry->term, entry->index, entry->type,
                                                  (uint32_t)entry->bytes, ""};
        if (entry->bytes > 0)
            memcpy(record.entries[i].data, entry->data, entry->bytes);
    }
    record.checksum = record_checksum();
    require(write(file, &record, record_bytes()) == (ssize_t)record_bytes() && fsync(file) == 0,
            "write the log");
}

static bool
read_fully(int file, size_t bytes, off_t offset)
{
    ssize_t count = pread(file, &record, bytes, offset);
    require(count >= 0, "read the log");
    return (size_t)count == bytes;
}

/* Fills in the stored state of @options, and cuts off a write that a crash has interrupted. */
static void
load(int file, struct skein_raft_options *options)
{
    static struct stored_entry stored[LOG_COUNT_MAX];
    static struct skein_raft_entry entries[LOG_COUNT_MAX];
    off_t end = 0;
    while (read_fully(file, offsetof(struct record, entries), end) &&
           record.entry_count <= LOG_COUNT_MAX && read_fully(file, record_bytes(), end) &&
           record.checksum == record_checksum()) {
        for (size_t i = 0; i < record.entry_count; i++) {
            size_t at = record.entries[i].index - 1;
            stored[at] = record.entries[i];
            entries[at] = (struct skein_raft_entry){stored[at].term, stored[at].index,
                                                    (uint8_t)stored[at].type, stored[at].data,
                                                    stored[at].bytes};
            options->entry_count = at + 1; /* an entry replaces all from its index on */
        }
        options->hard_state = record.hard_state;
        end += (off_t)record_bytes();
    }
    require(ftruncate(file, end) == 0 && fsync(file) == 0, "repair the log");
    options->entries = entries;
    record.hard_state = options->hard_state;
}

/* ---- transport: a socket's name is its owner's id, and only this user can send to it ---- */

static struct sockaddr_un
address_of(uint64_t id)
{
    struct sockaddr_un address = {.sun_family = AF_UNIX};
    snprintf(address.sun_path, sizeof address.sun_path, "%llu.socket", (unsigned long long)id);
    return address;
}

static int
open_socket(uint64_t id)
{
    struct sockaddr_un own = address_of(id);
    int handle = socket(AF_UNIX, SOCK_DGRAM, 0);
    unlink(own.sun_path);
    require(handle >= 0 && bind(handle, (struct sockaddr *)&own, sizeof own) == 0, "open a socket");
    return handle;
}

static bool
send_to(int handle, uint64_t id, const void *data, size_t bytes)
{
    struct sockaddr_un to = address_of(id);
    return sendto(handle, data, bytes, MSG_DONTWAIT, (struct sockaddr *)&to, sizeof to) >= 0;
}

struct datagram {
    uint64_t from;
    size_t bytes;
    char data[65536];
};

static bool
receive(int handle, struct datagram *out, int timeout_ms)
{
    struct sockaddr_un from = {0};
    socklen_t from_bytes = sizeof from - 1;
    if (poll(&(struct pollfd){.fd = handle, .events = POLLIN}, 1, timeout_ms) <= 0)
        return false;
    ssize_t count =
        recvfrom(handle, out->data, sizeof out->data, 0, (struct sockaddr *)&from, &from_bytes);
    out->from = strtoull(from.sun_path, NULL, 10);
    out->bytes = (size_t)count;
    return count > 0;
}

/* ---- a member ---- */

/* A client's request is "?", or "=" and a value. A reply begins with "+", or is "-" for a request
 * that has had no effect. One request is in progress at a time. */
struct request {
    uint64_t client; /* 0: there is none */
    bool is_write;
    uint64_t index; /* the reply is due once this is applied; 0 while a read is not confirmed */
    uint64_t term;  /* of a write's entry */
};

struct member {
    struct skein_raft *raft;
    int file, socket;
    char value[VALUE_BYTES]; /* the state machine */
    uint64_t applied;
    struct request request;
    uint64_t read_count;
};

static void
answer(struct member *member, bool is_done)
{
    char reply[1 + VALUE_BYTES] = "-";
    if (is_done)
        snprintf(reply, sizeof reply, "+%s", member->request.is_write ? "OK" : member->value);
    send_to(member->socket, member->request.client, reply, strlen(reply));
    member->request = (struct request){0};
}

static void
begin_request(struct member *member, const struct datagram *in)
{
    struct request *request = &member->request;
    if (request->is_write || in->bytes > VALUE_BYTES) {
        send_to(member->socket, in->from, "-", 1);
        return;
    }
    if (request->client != 0) /* a read whose message was lost would wait forever */
        answer(member, false);
    *request = (struct request){.client = in->from, .is_write = in->data[0] == '='};
    int rc;
    if (request->is_write)
        rc = skein_raft_propose(member->raft, in->data + 1, in->bytes - 1, &request->index,
                                &request->term);
    else
        rc = skein_raft_read(member->raft, ++member->read_count);
    if (rc < 0)
        answer(member, false);
}

static void
apply(struct member *member, const struct skein_raft_entry *entry)
{
    const struct request *request = &member->request;
    if (entry->type == SKEIN_RAFT_ENTRY_NORMAL && entry->bytes > 0)
        snprintf(member->value, VALUE_BYTES, "%.*s", (int)entry->bytes, (const char *)entry->data);
    member->applied = entry->index;
    skein_raft_applied(member->raft, entry);
    /* A later term at or before the write's index shows that another leader has discarded it. */
    if (request->is_write && (entry->index == request->index || entry->term > request->term))
        answer(member, entry->term == request->term);
}

static void
answer_read(struct member *member, const struct skein_raft_ready *ready)
{
    struct request *request = &member->request;
    if (request->client == 0 || request->is_write)
        return;
    for (size_t i = 0; i < ready->read_count; i++)
        if (ready->reads[i].context == member->read_count)
            request->index = ready->reads[i].index;
    if (request->index != 0 && request->index <= member->applied)
        answer(member, true);
    else if (ready->reads_dropped)
        answer(member, false);
}

static void
do_work(struct member *member)
{
    while (skein_raft_has_ready(member->raft)) {
        struct skein_raft_ready ready;
        skein_raft_take(member->raft, &ready);
        for (size_t i = 0; i < ready.send_count; i++) {
            const struct skein_raft_send *message = &ready.sends[i];
            if (!send_to(member->socket, message->to, message->data, message->bytes))
                skein_raft_unreachable(member->raft, message->to);
        }
        store(member->file, &ready);
        if (ready.write != 0)
            skein_raft_written(member->raft, ready.write);
        for (size_t i = 0; i < ready.apply_count; i++)
            apply(member, &ready.apply[i]);
        answer_read(member, &ready);
        skein_raft_release(&ready);
    }
}

static uint64_t
now_ms(void)
{
    struct timespec now;
    clock_gettime(CLOCK_MONOTONIC, &now);
    return (uint64_t)now.tv_sec * 1000 + (uint64_t)now.tv_nsec / 1000000;
}

static void
open_member(struct member *member, uint64_t id)
{
    struct skein_raft_options options = SKEIN_RAFT_OPTIONS_INIT;
    char path[32];
    options.id = id;
    options.append_bytes_max = 1024; /* so that every message fits a datagram */
    options.snapshot.members.count = MEMBER_COUNT;
    for (uint32_t i = 0; i < MEMBER_COUNT; i++) {
        options.snapshot.members.ids[i] = i + 1;
        options.snapshot.members.roles[i] = SKEIN_RAFT_VOTER;
    }
    snprintf(path, sizeof path, "%llu.raft", (unsigned long long)id);
    member->file = open(path, O_RDWR | O_CREAT | O_APPEND, 0600);
    require(member->file >= 0 && flock(member->file, LOCK_EX) == 0, "lock the log");
    int folder = open(".", O_RDONLY);
    require(folder >= 0 && fsync(folder) == 0 && close(folder) == 0, "sync the folder");
    load(member->file, &options);
    char why[SKEIN_WHY_BYTES_MAX];
    if (skein_raft_open_why(&member->raft, &options, why) < 0) {
        fprintf(stderr, "%s: %s\n", path, why);
        exit(1);
    }
    member->socket = open_socket(id);
}

static void
run_member(uint64_t id)
{
    static struct member member;
    static struct datagram in;
    open_member(&member, id);
    for (uint64_t tick_ms = 0;;) {
        uint64_t time_ms = now_ms();
        if (time_ms >= tick_ms) {
            skein_raft_tick(member.raft);
            tick_ms = time_ms + TICK_MS;
        }
        do_work(&member);
        if (!receive(member.socket, &in, (int)(tick_ms - time_ms)))
            continue;
        if (in.from > MEMBER_COUNT)
            begin_request(&member, &in);
        else /* the core drops and counts a message that it cannot use */
            require(skein_raft_receive(member.raft, in.from, in.data, in.bytes) != -SKEIN_ECORRUPT,
                    "follow a leader that lacks committed entries");
    }
}

/* ---- a client ---- */

/* It asks the members in turn. A request that got no reply may have been applied, and so is not
 * sent again. */
static void
run_client(const char *request)
{
    static struct datagram reply = {.data = "-"};
    uint64_t id = MEMBER_COUNT + (uint64_t)getpid();
    const struct sockaddr_un own = address_of(id);
    int handle = open_socket(id);
    for (uint64_t i = 0; i < 200 && reply.data[0] == '-'; i++) {
        poll(NULL, 0, i < MEMBER_COUNT ? 0 : TICK_MS);
        if (send_to(handle, 1 + i % MEMBER_COUNT, request, strlen(request)) &&
            !receive(handle, &reply, 5000))
            break;
    }
    unlink(own.sun_path);
    require(reply.data[0] == '+', "get an answer; check that two members run");
    printf("%.*s\n", (int)reply.bytes - 1, reply.data + 1);
}

int
main(int argc, char **argv)
{
    char request[1 + VALUE_BYTES];
    umask(077);
    if (argc == 2 && strlen(argv[1]) == 1 && strchr("123", argv[1][0])) {
        run_member((uint64_t)(argv[1][0] - '0'));
    } else if (argc == 2 && strcmp(argv[1], "get") == 0) {
        run_client("?");
    } else if (argc == 3 && strcmp(argv[1], "set") == 0 && argv[2][0] &&
               strlen(argv[2]) < VALUE_BYTES) {
        snprintf(request, sizeof request, "=%s", argv[2]);
        run_client(request);
    } else {
        fprintf(stderr,
                "usage: raft_core 1|2|3, raft_core get, or raft_core set VALUE (1 to 63 bytes)\n");
        return 64;
    }
    return 0;
}
