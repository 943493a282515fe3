/* SPDX-License-Identifier: Apache-2.0 */
/* Goal: clients get the lowest edition of all partitions, and wait for transactions only once. */
#include <string.h>

#include "kv/command/edition.h"
#include "kv/server/turn/submit.h"
#include "replica/replica.h"
#include "tests/support/clock_cases.h"
#include "tests/support/lan_timeouts.h"

static struct {
    struct kv_server server;
    uint16_t root_edition, caught_up_edition, second_edition;
    const char *replies[2]; /* NULL: the partition does not answer */
    uint32_t call_count;
    void (*while_catching_up)(void);
    int catch_up_status;
} fake;

static struct kv_server *const server = &fake.server;

struct replica *
kv_server_group(const struct kv_server *own, uint32_t group)
{
    return group == 0 ? own->options.replica : (struct replica *)&fake.second_edition;
}

struct replica_edition
replica_edition(const struct replica *replica)
{
    bool is_root = replica == server->options.replica;
    return (struct replica_edition){.machine = is_root ? fake.root_edition : fake.second_edition};
}

bool
replica_edition_comes(const struct replica *replica, uint32_t machine)
{
    return true;
}

int
kv_server_catch_up(const struct kv_server *own, uint64_t timeout_ns)
{
    fake.call_count++;
    fake.root_edition = fake.caught_up_edition;
    if (fake.while_catching_up)
        fake.while_catching_up();
    return fake.catch_up_status;
}

void
kv_submit_all(struct kv_server *own, struct kv_call *calls, uint32_t count, uint64_t deadline_ns)
{
    fake.call_count++;
    for (uint32_t i = 0; i < count; i++) {
        const char *reply = fake.replies[i];
        calls[i].call.status = reply ? 0 : -SKEIN_ENOLEADER;
        calls[i].call.reply = bytes_borrow(reply, reply ? strlen(reply) : 0);
    }
}

static void
ask(const char *first, const char *second)
{
    fake.replies[0] = first;
    fake.replies[1] = second;
    server->layout->epoch = 1;
    kv_server_follow_editions(server);
    sleep_ms(2000);
}

static void
answers(void)
{
    static const struct {
        const char *reply;
        uint32_t known;
        bool lacks_txn;
    } rows[] = {{"-ERR unknown\r\n", 3, false}, {NULL, 3, false},    {":1\r\n", 3, false},
                {":256\r\n", 3, false},         {":4\r\n", 4, true}, {NULL, 4, false},
                {":255\r\n", KV_EDITION, false}};
    for (size_t i = 0; i < BASE_COUNT_OF(rows); i++) {
        ask(rows[i].reply, ":255\r\n");
        EXPECT(kv_server_edition(server) == rows[i].known);
        EXPECT(server->edition.lacks_txn == rows[i].lacks_txn);
    }
    fake.call_count = 0;
    sleep_ms(5000);
    EXPECT(fake.call_count == 0);
}

static void
without_map(void)
{
    EXPECT(kv_server_transacts(server) && fake.call_count == 0);

    /* The log of a node that has just started may raise the edition. */
    fake.root_edition = KV_EDITION_TXN_TIME - 1;
    fake.caught_up_edition = KV_EDITION_TXN_TIME;
    EXPECT(kv_server_transacts(server) && fake.call_count == 1 && lap_ms() == 0);

    /* What the root lacked at that time says nothing about the partitions of a later map. */
    server->layout->epoch = 1;
    kv_server_follow_editions(server);
    EXPECT(kv_server_transacts(server) && lap_ms() == 0);
}

static void
bring_map(void)
{
    server->layout->epoch = 1;
    kv_server_follow_editions(server);
}

/* Nobody has asked the partitions of a map that arrives during the catch-up. */
static void
map_meanwhile(void)
{
    fake.root_edition = KV_EDITION_TXN_TIME - 1;
    fake.caught_up_edition = KV_EDITION_TXN_TIME;
    fake.while_catching_up = bring_map;
    EXPECT(kv_server_transacts(server) && lap_ms() == 0);
}

static void
let_another_client_ask(void)
{
    fake.while_catching_up = NULL;
    EXPECT(!kv_server_transacts(server));
    fake.catch_up_status = -SKEIN_ENOLEADER;
}

/* A catch-up that fails does not undo what another one has found. */
static void
failure_meanwhile(void)
{
    fake.root_edition = fake.caught_up_edition = KV_EDITION_TXN_TIME - 1;
    fake.while_catching_up = let_another_client_ask;
    EXPECT(!kv_server_transacts(server));
}

/* The wait begins once more when the root has raised its edition. */
static void
waiting(void)
{
    ask(":5\r\n", ":6\r\n");
    lap_ms();
    for (uint16_t edition = KV_EDITION_TXN_TIME - 1; edition <= KV_EDITION_TXN_TIME; edition++) {
        fake.root_edition = edition;
        EXPECT(!kv_server_transacts(server) && lap_ms() == 2500);
        EXPECT(!kv_server_transacts(server) && lap_ms() == 0);
    }
}

/* A worker could not wait, and would refuse a transaction. */
static void
clients_stay(void)
{
    ask(":5\r\n", ":6\r\n");
    EXPECT(kv_server_awaits_txn(server));
    ask(":6\r\n", ":6\r\n");
    EXPECT(!kv_server_awaits_txn(server));
}

static void
with_server(clock_case_fn *body)
{
    memset(&fake, 0, sizeof(fake));
    fake.root_edition = KV_EDITION;
    server->options.replica = (struct replica *)&fake;
    server->group_count = 1;
    server->edition.known = KV_EDITION_TYPES;
    server->layout = kv_layout_of_groups(2);
    skein_scope_init(&server->scope);
    body();
    skein_scope_cancel(&server->scope);
    skein_scope_join(&server->scope);
    kv_layout_unref(server->layout);
}

int
main(void)
{
    static clock_case_fn *cases[] = {answers,           without_map, map_meanwhile,
                                     failure_meanwhile, waiting,     clients_stay};
    return CLOCK_CASES_RUN(cases, with_server);
}
