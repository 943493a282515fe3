/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The nodes' reports, and the message PEER_REPORT:
 *
 *   u8 section | u32 process | u48 sequence | u32 valid for so many ms | the figures (figures.c)
 *
 * 1. A message replaces its whole section, so any message can be lost.
 * 2. A section never goes back to an earlier message of the same process.
 * 3. A node that may have missed a message, because a connection broke or because it has
 *    restarted, is sent every section again without waiting for the repeat.
 * 4. An empty section is sent only while its receiver may still believe in earlier figures.
 */
#include "base/amount.h"
#include "peer/durations.h"
#include "peer/liveness/peer_table.h"
#include "peer/node.h"
#include "peer/profile.h"
#include "peer/report/internal.h"
#include "peer/table/entry.h"
#include "skein/shard.h"

#define SEQUENCE_BYTES 6u

/* ---- the table ---- */

static struct report_entry *
find_entry(const struct reports *reports, uint32_t node)
{
    const struct peer_entry *peer = peer_table_entry(reports->node->table, node);
    return peer ? atomic_load(&peer->report) : NULL;
}

/* Frees the figures of the nodes that have left the cluster long ago. */
static void
forget_former_nodes(struct reports *reports)
{
    struct peer_table *table = reports->node->table;
    for (struct peer_entry *peer = peer_table_first(table); peer; peer = peer_entry_next(peer)) {
        struct report_entry *entry = atomic_load(&peer->report);
        if (!entry || entry == reports->own || skein_now_ns() < entry->used_ns + PEER_MEMORY_NS ||
            peer_table_listing(table, PEER_CLUSTER, peer->node, NULL) ||
            peer_table_listing(table, PEER_MEMBERS, peer->node, NULL))
            continue;
        report_deinit(&entry->report);
        memset(entry->heard, 0, sizeof entry->heard);
    }
}

static struct report_entry *
use_entry(struct reports *reports, uint32_t node)
{
    struct report_entry *entry = find_entry(reports, node);
    if (!entry) {
        forget_former_nodes(reports);
        entry = mem_zalloc(sizeof *entry);
        atomic_store(&peer_table_make(reports->node->table, node)->report, entry);
    }
    entry->used_ns = skein_now_ns();
    return entry;
}

bool
reports_keep(struct reports *reports, enum report_section section, uint32_t node,
             struct node_report *figures, uint64_t valid_ns)
{
    struct report_entry *entry = use_entry(reports, node);
    struct section_heard *heard = &entry->heard[section];
    bool has_changed = report_replace(&entry->report, figures, section);
    heard->at_ns = amount_max(skein_now_ns(), 1);
    heard->until_ns = skein_deadline_in(valid_ns);
    if (section == REPORT_STATUS) {
        entry->uptime_ns = skein_now_ns();
        entry->clock_ahead_ms =
            report_number(&entry->report, FIGURE_WALL_MS) - (int64_t)(skein_wall_ns() / MS_NS);
    } else if (section == REPORT_SHORTAGE) {
        const struct shortage_report shortage = shortage_of_report(&entry->report);
        entry->shortage.reasons = shortage.reasons;
        entry->shortage.room_bytes = shortage.room_bytes;
        entry->shortage.until_ns = heard->until_ns;
    }
    return has_changed;
}

/* A node does not report merely because time has passed, so its readers count the seconds. */
static void
advance_uptime(struct report_entry *entry)
{
    int64_t seconds = report_number_or(&entry->report, FIGURE_UPTIME_SECONDS, -1);
    int64_t passed = (int64_t)((skein_now_ns() - entry->uptime_ns) / SECOND_NS);
    if (seconds < 0 || seconds > INT64_MAX - passed)
        return;
    report_put_number(&entry->report, FIGURE_UPTIME_SECONDS, seconds + passed);
    entry->uptime_ns += (uint64_t)passed * SECOND_NS;
}

const struct node_report *
reports_last(struct reports *reports, enum report_section section, uint32_t node)
{
    struct report_entry *entry = find_entry(reports, node);
    if (!entry || entry->heard[section].at_ns == 0)
        return NULL;
    advance_uptime(entry);
    return &entry->report;
}

const struct node_report *
reports_current(struct reports *reports, enum report_section section, uint32_t node)
{
    const struct report_entry *entry = find_entry(reports, node);
    if (!entry || skein_now_ns() >= entry->heard[section].until_ns)
        return NULL;
    return reports_last(reports, section, node);
}

uint64_t
reports_age_ns(const struct reports *reports, enum report_section section, uint32_t node)
{
    const struct report_entry *entry = find_entry(reports, node);
    if (!entry || entry->heard[section].at_ns == 0)
        return SKEIN_NEVER;
    return amount_less(skein_now_ns(), entry->heard[section].at_ns);
}

int64_t
reports_clock_ahead_ms(const struct reports *reports, uint32_t node)
{
    const struct report_entry *entry = find_entry(reports, node);
    return entry ? entry->clock_ahead_ms : 0;
}

uint32_t
reports_next_node(const struct reports *reports, uint32_t node)
{
    const struct peer_table *table = reports->node->table;
    const struct peer_entry *next =
        node ? peer_entry_next(peer_table_entry(table, node)) : peer_table_first(table);
    return next ? next->node : 0;
}

/* ---- intervals ---- */

static uint64_t
repeat_ns_of(const struct reports *reports, enum report_section section, uint32_t node)
{
    const uint64_t keep_alive_ns = peer_table_profile(reports->node->table, node)->keep_alive_ns;
    if (section == REPORT_SHORTAGE && shortage_published(reports).reasons)
        return PEER_SHORTAGE_NS;
    if (section == REPORT_SHORTAGE)
        return amount_max(PEER_ROOM_NS, keep_alive_ns);
    return keep_alive_ns > PEER_KEEP_ALIVE_NS ? PEER_STATUS_KEEP_ALIVES * keep_alive_ns
                                              : PEER_KEEP_ALIVE_NS;
}

/* A section outlasts a repeat that is late. A shortage gets twice as long, because its expiry lifts
 * the limits that protect its node. */
uint64_t
reports_valid_ns(const struct reports *reports, enum report_section section, uint32_t node,
                 uint64_t repeat_ns)
{
    uint64_t late_ns = peer_table_timeout_ns(reports->node->table, node, TIMEOUT_COMMIT);
    return repeat_ns + (section == REPORT_SHORTAGE ? 2 * late_ns : late_ns);
}

/* ---- sending ---- */

void
reports_publish(struct reports *reports, enum report_section section, struct node_report *figures)
{
    uint64_t valid_ns = reports_valid_ns(reports, section, 0, PEER_KEEP_ALIVE_NS);
    if (reports_keep(reports, section, reports->node->number, figures, valid_ns))
        reports->versions[section]++;
}

static void
put_section(struct reports *reports, enum report_section section, uint64_t valid_ns,
            struct wire_writer *out)
{
    wire_put_u8(out, (uint8_t)section);
    wire_put_u32(out, reports->process);
    wire_store(wire_put_space(out, SEQUENCE_BYTES), ++reports->sequence, SEQUENCE_BYTES);
    wire_put_u32(out, (uint32_t)amount_min(valid_ns / MS_NS, UINT32_MAX));
    report_encode(out, &reports->own->report, section);
}

void
reports_attach(struct reports *reports, enum report_section section, struct wire_writer *out)
{
    put_section(reports, section, reports_valid_ns(reports, section, 0, PEER_KEEP_ALIVE_NS), out);
}

static bool
send_section(struct reports *reports, enum report_section section, uint32_t node, uint64_t valid_ns)
{
    struct peer_shard *shard = peer_shard_here(reports->node);
    const struct peer_head head = {PEER_REPORT, reports->node->number};
    struct wire_writer out = {0};
    enum peer_way way = peer_way_to(shard, node);
    if (way == PEER_WAY_NONE)
        return false;
    if (way == PEER_WAY_PREVIOUS)
        return previous_report_send(reports, section, node);
    put_section(reports, section, valid_ns, &out);
    int rc =
        peer_send(shard, node, &head, bytes_borrow(out.data, out.count), (struct bytes){0}, false);
    wire_writer_deinit(&out);
    return rc == 0;
}

static bool
is_empty(const struct node_report *report, enum report_section section)
{
    for (enum figure figure = 0; figure < FIGURE_COUNT; figure++)
        if (figure_rows[figure].section == section && report_has(report, figure))
            return false;
    return true;
}

void
reports_offer(struct reports *reports, enum report_section section, uint32_t node)
{
    if (node == reports->node->number || reports->versions[section] == 0)
        return;
    struct section_told *told = &use_entry(reports, node)->told[section];
    uint64_t now_ns = skein_now_ns();
    uint64_t repeat_ns = repeat_ns_of(reports, section, node);
    bool is_repeat = told->version == reports->versions[section];
    /* The last message's validity was based on the interval of that time. */
    if (is_repeat &&
        now_ns + PEER_REPORT_EARLY_NS < told->at_ns + amount_min(repeat_ns, told->repeat_ns))
        return;
    /* A node that is still joining drops messages without notice, so the interval grows slowly. */
    repeat_ns = amount_min(repeat_ns,
                           amount_max(PEER_KEEP_ALIVE_NS, told->repeat_ns * (is_repeat ? 2 : 1)));
    bool has_figures = !is_empty(&reports->own->report, section);
    if (!has_figures && now_ns >= told->until_ns)
        return;
    uint64_t valid_ns = reports_valid_ns(reports, section, node, repeat_ns);
    if (!send_section(reports, section, node, valid_ns))
        return;
    told->version = reports->versions[section];
    told->at_ns = now_ns;
    told->repeat_ns = repeat_ns;
    if (has_figures)
        told->until_ns = amount_max(told->until_ns, now_ns + valid_ns);
}

static void
send_again(struct report_entry *entry)
{
    for (size_t i = 0; i < REPORT_SECTION_COUNT; i++) {
        entry->told[i].version = 0;
        entry->told[i].repeat_ns = 0;
    }
}

static void
on_lost(struct peer_listener *listener, uint32_t node)
{
    struct report_entry *entry =
        find_entry(BASE_CONTAINER_OF(listener, struct reports, listener), node);
    if (entry)
        send_again(entry);
}

/* ---- receiving ---- */

/* Returns whether the message is the latest of its section, and records that it has arrived. */
static bool
is_latest(struct report_entry *entry, enum report_section section, uint32_t process,
          uint64_t sequence)
{
    if (process != entry->process) {
        entry->process = process;
        for (size_t i = 0; i < REPORT_SECTION_COUNT; i++)
            entry->heard[i].sequence = 0;
        send_again(entry);
    }
    if (sequence <= entry->heard[section].sequence)
        return false;
    entry->heard[section].sequence = sequence;
    return true;
}

bool
reports_take(struct reports *reports, uint32_t from, struct wire_reader *in)
{
    struct node_report figures = {0};
    uint8_t section = wire_get_u8(in);
    uint32_t process = wire_get_u32(in);
    uint64_t sequence = wire_get_uint(in, SEQUENCE_BYTES);
    uint64_t valid_ns = wire_get_u32(in) * MS_NS;
    bool is_valid = report_decode(in, &figures);
    /* A later release may have further sections. */
    if (is_valid && section < REPORT_SECTION_COUNT && from != reports->node->number &&
        is_latest(use_entry(reports, from), section, process, sequence))
        (void)reports_keep(reports, section, from, &figures, valid_ns);
    report_deinit(&figures);
    return is_valid;
}

static void
on_message(void *reports, const struct peer_head *head, struct bytes body)
{
    struct wire_reader in = wire_reader_of(body.data, body.count);
    (void)reports_take(reports, head->from, &in);
}

/* ---- opening and closing ---- */

struct reports *
reports_open(struct peer_node *node)
{
    struct reports *reports = mem_zalloc(sizeof *reports);
    reports->node = node;
    reports->process = (uint32_t)skein_random() | 1;
    reports->listener.on_lost = on_lost;
    reports->own = use_entry(reports, node->number);
    peer_handle(peer_shard_here(node), PEER_REPORT, on_message, reports);
    peer_listen(peer_shard_here(node), &reports->listener);
    return reports;
}

struct reports *
reports_of(const struct replica_link *link)
{
    return link && link->node ? link->node->reports : NULL;
}

void
reports_close(struct reports *reports)
{
    peer_unlisten(&reports->listener);
    peer_handle(peer_shard_here(reports->node), PEER_REPORT, NULL, NULL);
    struct peer_table *table = reports->node->table;
    for (struct peer_entry *peer = peer_table_first(table); peer; peer = peer_entry_next(peer)) {
        struct report_entry *entry = atomic_exchange(&peer->report, NULL);
        if (entry)
            report_deinit(&entry->report);
        mem_free(entry);
    }
    mem_free(reports);
}
