/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Goal: a blocked client asks for the right turn, attempts its command again exactly when that may
 * help, and notices a disconnect at once. The replicas are fakes that follow a script.
 */
#include <string.h>

#include "kv/command/command.h"
#include "kv/machine/exec.h"
#include "kv/server/conn.h"
#include "kv/server/conn/migrate.h"
#include "kv/server/turn/submit.h"
#include "kv/server/blocking/wait.h"
#include "tests/support/clock_cases.h"
#include "tests/support/kv_machine_fixture.h"
#include "tests/support/lan_timeouts.h"

#define NEVER_MS 1000000u

static struct {
    struct kv_conn conn;
    struct skein_stream *client;
    /* A letter for each attempt: w says to wait, r is a reply, and n is a missing leader. */
    const char *script;
    uint64_t timeout_ms, turn_ms;
    uint64_t session; /* the one that was opened last */
    uint32_t session_count, closed_count;
    bool is_table_full, lacks_leader; /* for openings, and for closings */
    bool could_unblock;               /* while the client left the queues */
    struct keyspace_waiter wanted;
    void (*meanwhile)(void); /* it runs 10 ms after the command has begun */
} fake;

static struct kv_conn *const conn = &fake.conn;
static struct kv_server *server;

int
kv_submit_opening(struct kv_server *own, struct kv_slots slots, uint64_t session, struct bytes body,
                  bool *may_exist, uint64_t deadline_ns)
{
    if (fake.is_table_full)
        return -SKEIN_EBUSY;
    fake.session = session;
    fake.session_count++;
    *may_exist = true;
    return 0;
}

int
kv_submit_closings(struct kv_server *own, uint32_t partition, struct kv_slots slots,
                   const uint64_t *sessions, uint32_t count, uint64_t deadline_ns)
{
    if (fake.lacks_leader)
        return -SKEIN_ENOLEADER;
    fake.closed_count += count;
    return 0;
}

int
kv_submit(struct kv_server *own, struct kv_slots slots, struct replica_call *call,
          uint64_t deadline_ns)
{
    uint8_t blocked[KV_BLOCKED_BYTES] = {KV_BLOCKED};
    char step = *fake.script;
    fake.script += EXPECT(step != '\0');
    EXPECT(call->session == fake.session);
    wire_store(blocked + 1, fake.timeout_ms, 8);
    sleep_ms(1);
    if (step == 'n')
        return -SKEIN_ENOLEADER;
    call->reply = step == 'w' ? bytes_copy(blocked, sizeof(blocked)) : bytes_copy("+R\r\n", 4);
    return 0;
}

void
kv_submit_all(struct kv_server *own, struct kv_call *calls, uint32_t count, uint64_t deadline_ns)
{
    fake.could_unblock = kv_conn_unblock(conn, false);
}

bool
kv_wait_for_turn(struct kv_server *own, struct kv_slots slots, const struct keyspace_waiter *wanted,
                 struct bytes batch)
{
    fake.wanted = *wanted;
    return sleep_ms(fake.turn_ms);
}

static void
block_main(void *out_status)
{
    const struct kv_command *command = kv_command_find(conn->parser.argv[0]);
    *(int *)out_status =
        kv_conn_block(conn, kv_route(command, conn->parser.argv, conn->parser.argc), command);
}

/* Whether the attempts use up @script, and the reply then begins with @reply. */
static bool
blocks(const char *line, const char *script, const char *reply)
{
    int status;
    fake.script = script;
    EXPECT(kv_resp_split_line(&conn->parser, (const uint8_t *)line, strlen(line)) == 0);
    lap_ms();
    skein_scope_init(&conn->scope);
    EXPECT(skein_spawn(&conn->scope, "client", block_main, &status, SKEIN_STACK_LARGE) == 0);
    if (fake.meanwhile && sleep_ms(10))
        fake.meanwhile();
    skein_scope_join(&conn->scope);
    const struct wire_writer *out = conn_buffer_out(conn);
    bool is_so = reply ? status == 0 && out->count >= strlen(reply) &&
                             (*reply == '\0' || memcmp(out->data, reply, strlen(reply)) == 0)
                       : status < 0;
    conn->output.joined.count = 0;
    return is_so && *fake.script == '\0';
}

static void
wanted_turns(void)
{
    fake.turn_ms = 5;
    EXPECT(blocks("blmove a b left left 0", "wr", "+R"));
    EXPECT(fake.wanted.key_count == 1 && fake.wanted.timeout_ms == 0);
    fake.timeout_ms = 300;
    EXPECT(blocks("xreadgroup group readers c block 300 streams s >", "wr", "+R"));
    EXPECT(fake.wanted.group.count == strlen("readers"));

    /* The replica must not forget the client before its time is over. */
    EXPECT(fake.wanted.timeout_ms == 300);
    fake.turn_ms = NEVER_MS;
    EXPECT(blocks("blpop a 0.3", "w", "*-1") && lap_ms() == 300);
    EXPECT(server->stats.batches == 5 && server->stats.failed_batches == 0);
}

static void
sessions(void)
{
    EXPECT(blocks("blpop a 0", "r", "+R") && sleep_ms(5000));
    EXPECT(blocks("blpop a 0", "r", "+R") && fake.session_count == 1 && fake.closed_count == 0);
    fake.lacks_leader = true;
    EXPECT(sleep_ms(15000) && fake.closed_count == 0);
    fake.lacks_leader = false;
    EXPECT(sleep_ms(2000) && fake.closed_count == 1);
    EXPECT(blocks("blpop a 0", "r", "+R") && fake.session_count == 2);
}

static void
free_a_place(void)
{
    fake.is_table_full = false;
}

/* The empty script shows that no attempt is made without a session. */
static void
full_table(void)
{
    server->options.command_timeout_ns = SECOND_NS;
    fake.is_table_full = true;
    EXPECT(blocks("blpop a 0", "", "-BUSY") && lap_ms() >= 1000);
    fake.meanwhile = free_a_place;
    EXPECT(blocks("blpop a 0", "r", "+R"));
}

/* A client that has waited keeps its turn while there is no leader, and tries every 20 ms. */
static void
lost_leader(void)
{
    fake.turn_ms = 1000;
    EXPECT(blocks("blpop a 0", "n", "-NOLEADER"));
    EXPECT(blocks("blpop a 0", "wnnr", "+R") && lap_ms() / 10 == 104);
}

static void
disconnect(void)
{
    EXPECT(skein_stream_shutdown(fake.client, SKEIN_NEVER) == 0);
}

static void
stop(void)
{
    server->stopping = true;
    skein_scope_cancel(&conn->scope);
}

static void
endings(void)
{
    fake.meanwhile = stop;
    EXPECT(blocks("blpop a 0", "w", NULL) && memcmp(conn->output.joined.data, "-STOPPING", 9) == 0);
    server->stopping = false;
    fake.meanwhile = disconnect;
    EXPECT(blocks("blpop a 0", "w", NULL) && lap_ms() == 10 && !fake.could_unblock);
}

static struct kv_part old_part, new_part;

static void
change_map(void)
{
    struct kv_layout *old = kv_layout_of_groups(1);
    old->parts[0].moving = old_part.moving;
    old->parts[0].replica = old_part.replica;
    server->layout->parts[0].moving = new_part.moving;
    server->layout->parts[0].generation = new_part.generation;
    kv_conn_follow_layout(conn, old);
    kv_layout_unref(old);
}

/* Only a split of its partition, or the end of a move, may leave a client at an idle replica. */
static void
new_maps(void)
{
    fake.meanwhile = change_map;
    fake.timeout_ms = 100;
    EXPECT(blocks("blpop a 0.1", "w", "*-1"));
    old_part.moving = true;
    EXPECT(blocks("blpop a 0.1", "wr", "+R"));
    old_part.moving = false;
    new_part.generation = 1;
    EXPECT(blocks("blpop a 0.1", "wr", "+R"));
}

/* A request to the node's own replica would not end by itself. The client keeps its place. */
static void
first_map(void)
{
    fake.meanwhile = change_map;
    old_part = (struct kv_part){.replica = (struct replica *)&fake};
    new_part = (struct kv_part){0};
    fake.timeout_ms = 100;
    EXPECT(blocks("blpop a 0.1", "ww", "*-1") && server->blocked.entered_count == 1);
}

/* A migrated connection returns to wait on shard 0, and is not migrated again right afterwards. */
static void
migrated(void)
{
    struct kv_migration migration = {0};
    conn->migration.current = &migration;
    conn->migration.plain_count = 16;
    server->layout->epoch = 1;
    EXPECT(blocks("blpop a 0", "w", "") && lap_ms() / 10 == KV_MIGRATION_IDLE_NS / MS_NS / 10);
    EXPECT(migration.is_over && conn->migration.plain_count == 0);
    bytes_unref(&conn->migration.block_rest.batch);
    conn->migration.current = NULL;
}

static void
with_conn(clock_case_fn *body)
{
    struct skein_stream *ends[2];
    EXPECT(skein_stream_pipe(ends, 0) == 0);
    server = kv_server_create(&(struct kv_server_options){.limits = bench_limits});
    memset(&fake, 0, sizeof(fake));
    *conn = (struct kv_conn){.server = server, .stream = ends[0]};
    fake.client = ends[1];
    fake.turn_ms = NEVER_MS;
    kv_resp_init(&conn->parser, 1000);
    body();
    kv_resp_deinit(&conn->parser);
    conn_buffer_deinit(conn);
    skein_stream_close(ends[0]);
    skein_stream_close(ends[1]);
    kv_session_pools_close(&server->blocked.pools, SKEIN_NEVER);
    EXPECT(fake.closed_count == fake.session_count);
    kv_server_free(server);
}

int
main(void)
{
    static clock_case_fn *cases[] = {wanted_turns, sessions,  lost_leader, endings,
                                     new_maps,     first_map, migrated,    full_table};
    return CLOCK_CASES_RUN(cases, with_conn);
}
