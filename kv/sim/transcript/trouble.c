/* SPDX-License-Identifier: Apache-2.0 */
/* Faults of a machine's network, clock and disk, and what the machine has used. */
#include <errno.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "core/sched/internal.h"
#include "kv/sim/transcript/transcript.h"
#include "sim/world/disk.h"
#include "sim/world/disk_audit.h"
#include "sim/world/net/nat.h"
#include "sim/world/net/net_line.h"
#include "skein/file.h"

#define PATH_BYTES 256

static struct sim_host *
host_of(struct transcript *transcript, const struct transcript_words *words, uint32_t at)
{
    return transcript->world
        ->hosts[transcript_number(transcript, words, at, TRANSCRIPT_MACHINE_COUNT) - 1];
}

static void
block(const struct sim_host *host, uint32_t other)
{
    sim_net_block(host->world->net, host->number, other, other != host->number);
    sim_net_block(host->world->net, other, host->number, other != host->number);
}

static void
isolate(struct transcript *transcript, const struct transcript_words *words)
{
    for (uint32_t other = 1; other <= TRANSCRIPT_MACHINE_COUNT; other++)
        block(host_of(transcript, words, 1), other);
}

static void
cut(struct transcript *transcript, const struct transcript_words *words)
{
    block(host_of(transcript, words, 1), host_of(transcript, words, 2)->number);
}

static void
cut_one_way(struct transcript *transcript, const struct transcript_words *words)
{
    sim_net_block(transcript->world->net, host_of(transcript, words, 1)->number,
                  host_of(transcript, words, 2)->number, true);
}

static void
reset(struct transcript *transcript, const struct transcript_words *words)
{
    sim_net_reset(transcript->world->net, host_of(transcript, words, 1)->number,
                  host_of(transcript, words, 2)->number);
}

/* The arguments are NODE NODE, and `tcp` or `udp`. */
static void
filter(struct transcript *transcript, const struct transcript_words *words)
{
    bool is_tcp = strcmp(words->at[3], "tcp") == 0;
    if (!is_tcp && strcmp(words->at[3], "udp") != 0)
        transcript_fail(transcript, "filter drops tcp or udp, and not %s", words->at[3]);
    sim_net_filter(transcript->world->net, host_of(transcript, words, 1)->number,
                   host_of(transcript, words, 2)->number, is_tcp);
}

static void
forget(struct transcript *transcript, const struct transcript_words *words)
{
    sim_net_forget(transcript->world->net, host_of(transcript, words, 1)->number,
                   host_of(transcript, words, 2)->number);
}

static void
firewall(struct transcript *transcript, const struct transcript_words *words)
{
    sim_net_refuse(transcript->world->net, host_of(transcript, words, 1)->number,
                   (uint16_t)transcript_number(transcript, words, 2, UINT16_MAX));
}

/* The machine gets a router of its own, which from now on `passes` or `blocks` UDP. */
static void
set_router(struct transcript *transcript, const struct transcript_words *words)
{
    static const struct sim_router_options options = {.idle_ns = 30 * SECOND_NS};
    struct sim_net *net = transcript->world->net;
    uint32_t number = host_of(transcript, words, 1)->number;
    struct mem_arena *previous = mem_arena_set_current(NULL); /* the world frees its routers */
    if (sim_nat_router_of(net, number) == 0)
        sim_nat_place(net, number, sim_nat_add_router(net, &options));
    mem_arena_set_current(previous);
    sim_nat_block_udp(net, sim_nat_router_of(net, number), strcmp(words->at[2], "blocks") == 0);
}

/* Limits the bandwidth of a node's uplink. The arguments are NODE KBIT_PER_SECOND. The reply is the
 * longest wait in the uplink's queue since the last such statement. */
static void
set_line(struct transcript *transcript, const struct transcript_words *words)
{
    struct sim_net *net = transcript->world->net;
    uint32_t number = host_of(transcript, words, 1)->number;
    const struct sim_line_options line = {
        .up_bits_per_second = 1000 * transcript_number(transcript, words, 2, UINT32_MAX),
        .queue_ns = 2 * SECOND_NS};
    struct mem_arena *previous = mem_arena_set_current(NULL); /* the world frees its lines */
    sim_line_set(net, number, &line);
    mem_arena_set_current(previous);
    struct sim_line_stats *stats = sim_line_stats(net, number);
    transcript_print(transcript, "queue_ms=%" PRIu64, (uint64_t)(stats->wait_ns_max / MS_NS));
    *stats = (struct sim_line_stats){0};
}

static void
heal(struct transcript *transcript, const struct transcript_words *words)
{
    sim_net_heal(transcript->world->net);
    for (size_t i = 0; i < TRANSCRIPT_MACHINE_COUNT; i++) {
        struct sim_disk_faults *faults = sim_disk_faults(transcript->world->hosts[i]->disk);
        faults->intercept = NULL;
        faults->slow_factor = 1;
        faults->sync_delay_ns = faults->copy_bytes_per_second = 0;
        faults->is_hung = false;
        faults->capacity_bytes = 0;
    }
}

static void
freeze(struct transcript *transcript, const struct transcript_words *words)
{
    sim_host_pause(host_of(transcript, words, 1),
                   transcript_number(transcript, words, 2, 600000) * MS_NS);
}

/* Gives every message the same latency from now on, so that a reply's time shows how many round
 * trips it took. */
static void
set_distance(struct transcript *transcript, const struct transcript_words *words)
{
    struct sim_net_options *net = sim_net_options(transcript->world->net);
    net->latency_ns_min = net->latency_ns_max =
        transcript_number(transcript, words, 1, 1000) * MS_NS;
}

static void
set_window(struct transcript *transcript, const struct transcript_words *words)
{
    sim_net_options(transcript->world->net)->window_bytes =
        transcript_number(transcript, words, 1, 64) << 20;
}

static void
move_clock(struct transcript *transcript, const struct transcript_words *words)
{
    host_of(transcript, words, 1)->wall_offset_ns +=
        strtoll(words->at[2], NULL, 10) * (int64_t)MS_NS;
}

static void
slow_disk(struct transcript *transcript, const struct transcript_words *words)
{
    sim_disk_faults(host_of(transcript, words, 1)->disk)->slow_factor =
        (uint32_t)transcript_number(transcript, words, 2, 100000);
}

static void
lag_syncs(struct transcript *transcript, const struct transcript_words *words)
{
    sim_disk_faults(host_of(transcript, words, 1)->disk)->sync_delay_ns =
        transcript_number(transcript, words, 2, 5000) * MS_NS;
}

static void
slow_checkpoints(struct transcript *transcript, const struct transcript_words *words)
{
    sim_disk_faults(host_of(transcript, words, 1)->disk)->copy_bytes_per_second =
        transcript_number(transcript, words, 2, UINT32_MAX);
}

static void
hang_disk(struct transcript *transcript, const struct transcript_words *words)
{
    sim_disk_faults(host_of(transcript, words, 1)->disk)->is_hung = true;
}

/* Fills the disk, so that only the given number of bytes stay free, plus whatever is deleted
 * later. */
static void
fill_disk(struct transcript *transcript, const struct transcript_words *words)
{
    struct sim_disk *disk = host_of(transcript, words, 1)->disk;
    sim_disk_faults(disk)->capacity_bytes = sim_disk_used_bytes(disk) -
                                            sim_disk_deleted_bytes(disk) +
                                            transcript_number(transcript, words, 2, UINT32_MAX);
}

static void
size_disk(struct transcript *transcript, const struct transcript_words *words)
{
    sim_disk_faults(host_of(transcript, words, 1)->disk)->size_bytes =
        transcript_number(transcript, words, 2, UINT32_MAX);
}

static int
fail_at_path(void *owner, const struct backend_op *op)
{
    const struct transcript_machine *machine = owner;
    if (!machine->failing_path[0])
        return op->kind == BACKEND_WRITE ? -EIO : 0;
    return op->path && strstr(op->path, machine->failing_path) ? -EIO : 0;
}

/* Makes operations fail on paths that contain the given word. Without a word, all writes fail. */
static void
break_disk(struct transcript *transcript, const struct transcript_words *words)
{
    const struct sim_host *host = host_of(transcript, words, 1);
    struct transcript_machine *machine = &transcript->machines[host->number - 1];
    snprintf(machine->failing_path, sizeof machine->failing_path, "%s",
             words->count > 2 ? words->at[2] : "");
    sim_disk_faults(host->disk)->intercept = fail_at_path;
    sim_disk_faults(host->disk)->owner = machine;
}

static int
fail_after_rename(void *owner, const struct backend_op *op)
{
    struct transcript_machine *machine = owner;
    if (!machine->failing_path[0])
        return fail_at_path(owner, op);
    const char *found = op->kind == BACKEND_RENAME ? strrchr(op->path2, '.') : NULL;
    if (found && strcmp(found, machine->failing_path) == 0)
        machine->failing_path[0] = '\0';
    return 0;
}

/* All writes fail once a file has been renamed to a path with the given extension. */
static void
break_disk_later(struct transcript *transcript, const struct transcript_words *words)
{
    break_disk(transcript, words);
    sim_disk_faults(host_of(transcript, words, 1)->disk)->intercept = fail_after_rename;
}

static int
fail_reads(void *owner, const struct backend_op *op)
{
    return op->kind == BACKEND_READ ? -EIO : 0;
}

static void
break_reads(struct transcript *transcript, const struct transcript_words *words)
{
    sim_disk_faults(host_of(transcript, words, 1)->disk)->intercept = fail_reads;
}

static int
copy_file(struct sim_disk *from, const char *path, struct sim_disk *to)
{
    struct sim_inode *source, *copy;
    char folder[PATH_BYTES];
    for (const char *slash = path; (slash = strchr(slash + 1, '/'));) {
        snprintf(folder, sizeof folder, "%.*s", (int)(slash - path), path);
        (void)sim_disk_mkdir(to, folder);
    }
    int rc = sim_disk_lookup(from, path, SKEIN_FILE_RDONLY, &source);
    if (rc < 0)
        return rc;
    const struct iovec all = {mem_alloc(sim_inode_bytes(source)), sim_inode_bytes(source)};
    rc = sim_disk_lookup(to, path, SKEIN_FILE_RDWR | SKEIN_FILE_CREATE | SKEIN_FILE_TRUNC, &copy);
    if (rc == 0) {
        if (sim_disk_read(from, source, &all, 1, 0) < 0 ||
            sim_disk_write(to, copy, &all, 1, 0, SKEIN_FILE_DSYNC, 1000) < 0)
            rc = -EIO;
        sim_disk_release(to, copy, false);
    }
    sim_disk_release(from, source, false);
    mem_free(all.iov_base);
    return rc;
}

/* Copies a file, or a folder with all its contents, from one node's disk to another's. The
 * arguments are FROM_NODE PATH TO_NODE. */
static void
copy(struct transcript *transcript, const struct transcript_words *words)
{
    struct sim_disk *from = host_of(transcript, words, 1)->disk;
    struct sim_disk *to = host_of(transcript, words, 3)->disk;
    struct wire_writer files = {0};
    struct mem_arena *arena = mem_arena_set_current(NULL);
    sim_disk_list_below(from, words->at[2], &files);
    transcript->is_error = files.count == 0;
    wire_put_u8(&files, 0);
    for (char *rest = (char *)files.data, *path; (path = strsep(&rest, " ")) && *path;)
        transcript->is_error |= copy_file(from, path, to) < 0;
    wire_writer_deinit(&files);
    mem_arena_set_current(arena);
}

/* Corrupts an LMDB file by flipping a bit in each occurrence of a text. The arguments are NODE PATH
 * TEXT. */
static void
rot(struct transcript *transcript, const struct transcript_words *words)
{
    struct sim_disk *disk = host_of(transcript, words, 1)->disk;
    struct mem_arena *arena = mem_arena_set_current(NULL);
    struct sim_inode *inode;
    transcript->is_error = true;
    if (sim_disk_lookup(disk, words->at[2], SKEIN_FILE_RDWR, &inode) == 0) {
        int file = sim_inode_memory_file(inode);
        off_t end = lseek(file, 0, SEEK_END);
        size_t count = end > 0 ? (size_t)end : 0;
        uint8_t *data = mem_alloc(count + 1), *at = data;
        if (pread(file, data, count, 0) != end)
            count = 0;
        while ((at = memmem(at, count - (size_t)(at - data), words->at[3], words->bytes[3]))) {
            *at ^= 1;
            transcript->is_error = pwrite(file, at, 1, at - data) != 1;
        }
        mem_free(data);
        sim_disk_release(disk, inode, false);
    }
    mem_arena_set_current(arena);
}

/* Reports the bytes of the IP packets that a machine has sent and received since the last such
 * statement, or since any `line`. The first one in a run starts the count. */
static void
show_traffic(struct transcript *transcript, const struct transcript_words *words)
{
    struct mem_arena *previous = mem_arena_set_current(NULL); /* the world frees its lines */
    struct sim_line_stats *stats =
        sim_line_stats(transcript->world->net, host_of(transcript, words, 1)->number);
    mem_arena_set_current(previous);
    transcript_print(transcript, "bytes=%" PRIu64, stats->sent_bytes + stats->received_bytes);
    stats->sent_bytes = stats->received_bytes = 0;
}

/* Reports the machine's use of resources. The memory is the current amount, and all other figures
 * cover the time since the previous "usage" statement. */
static void
show_usage(struct transcript *transcript, const struct transcript_words *words)
{
    const struct sim_host *host = host_of(transcript, words, 1);
    const struct sim_disk_stats *disk = sim_disk_stats(host->disk);
    struct transcript_machine *last = &transcript->machines[host->number - 1];
    transcript_print(transcript,
                     "ms=%" PRIu64 " turns=%" PRIu64 " sent=%" PRIu64 " writes=%" PRIu64
                     " syncs=%" PRIu64 " memory=%zu datagrams=%" PRIu64,
                     (uint64_t)((host->world->now_ns - last->now_ns) / MS_NS),
                     host->turns - last->turns, host->sent_bytes - last->sent_bytes,
                     disk->writes - last->writes, disk->syncs - last->syncs,
                     host->arena ? arena_used_bytes(host->arena) : 0,
                     host->datagram_bytes - last->datagram_bytes);
    last->datagram_bytes = host->datagram_bytes;
    last->now_ns = host->world->now_ns;
    last->turns = host->turns;
    last->sent_bytes = host->sent_bytes;
    last->writes = disk->writes;
    last->syncs = disk->syncs;
}

static void
leave_fibers(struct transcript *transcript, const struct transcript_words *words)
{
    struct skein_shard *shard = host_of(transcript, words, 1)->shard;
    shard->fiber_count_max = shard->fiber_count + (uint32_t)strtoul(words->at[2], NULL, 10);
}

/* Tests how a node copes with running out of fibers. It starts and stops the node repeatedly, with
 * a limit of one more fiber each time, until that succeeds. The arguments are NODE FLAG... */
static void
cramp(struct transcript *transcript, const struct transcript_words *words)
{
    char number[16];
    const struct transcript_words equip = {{"equip", "fibers", number}, .count = 3};
    struct transcript_words node = *words;
    unsigned count = 0;
    do {
        snprintf(number, sizeof number, "%u", ++count);
        transcript_execute(transcript, &equip);
        node.at[0] = "start";
        transcript_execute(transcript, &node);
        (void)!skein_sleep(skein_deadline_in(transcript->within_ns));
        node.at[0] = "stop";
        transcript_execute(transcript, &node);
        if (transcript->output)
            fprintf(transcript->output, "    fibers %u: %.*s\n", count,
                    (int)transcript->reply.count, (const char *)transcript->reply.data);
    } while (transcript->is_error && !transcript->why[0]);
    snprintf(number, sizeof number, "0");
    transcript_execute(transcript, &equip);
}

const struct transcript_verb transcript_trouble_verbs[] = {{"isolate", 2, isolate},
                                                           {"fibers", 3, leave_fibers},
                                                           {"cramp", 2, cramp},
                                                           {"cut", 3, cut},
                                                           {"mute", 3, cut_one_way},
                                                           {"reset", 3, reset},
                                                           {"filter", 4, filter},
                                                           {"forget", 3, forget},
                                                           {"firewall", 3, firewall},
                                                           {"router", 3, set_router},
                                                           {"line", 3, set_line},
                                                           {"heal", 1, heal},
                                                           {"freeze", 3, freeze},
                                                           {"clock", 3, move_clock},
                                                           {"distance", 2, set_distance},
                                                           {"window", 2, set_window},
                                                           {"slow", 3, slow_disk},
                                                           {"lag", 3, lag_syncs},
                                                           {"crawl", 3, slow_checkpoints},
                                                           {"hang", 2, hang_disk},
                                                           {"break", 2, break_disk},
                                                           {"copy", 4, copy},
                                                           {"rot", 4, rot},
                                                           {"usage", 2, show_usage},
                                                           {"traffic", 2, show_traffic},
                                                           {"fill", 3, fill_disk},
                                                           {"disk", 3, size_disk},
                                                           {"break-after", 3, break_disk_later},
                                                           {"break-reads", 2, break_reads},
                                                           {0}};
