/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Goal: every kind of command shares commits. A hundred clients send one write of the command table
 * at the same moment, each in a form that the generator has drawn, and the log may grow by only a
 * few entries. That is done alone, in MULTI, in a script, in a session, in a script in a session,
 * and for a retry in a session. Blocked clients must also be served together.
 *
 * The node has a memory limit, so that commands get their trials, and a slow disk.
 *
 * With --contended, three nodes have eight partitions and very slow disks, and all clients send a
 * transaction on one key. They must share commits too, and none may get an error.
 *
 *     sim_commits_test [NAME | --contended]
 */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "db/redis/client.h"
#include "kv/command/command.h"
#include "kv/daemon/daemon.h"
#include "kv/sim/commands/generate.h"
#include "sim/world/disk.h"
#include "sim/world/net/net.h"
#include "sim/world/world.h"

#define CLIENT_COUNT 100u
#define ENTRY_COUNT_MAX 8u
#define FILL_COUNT 40u
#define LINE_BYTES 512u
#define PORT 7000
#define SYNC_NS (2 * MS_NS)
/* By then, each client of a blocking command has been answered or waits. */
#define BLOCKED_NS SECOND_NS
#define CONTENDED_NODE_COUNT 3u
#define CONTENDED_SYNC_NS (100 * MS_NS)
/* The first conflicts, which show that the key is contended, take most of these commits. */
#define CONTENDED_COMMIT_COUNT_MAX 32u
#define MEMORY_BYTES (UINT64_C(1) << 30)

enum way { ALONE, IN_MULTI, IN_SCRIPT, IN_SESSION, SCRIPT_IN_SESSION, RETRIED, WAY_COUNT };
static const char *const way_names[WAY_COUNT] = {
    "alone", "in MULTI", "in a script", "in a session", "in a script in a session", "retried"};

/* How clients wait, and what serves one of them. A "?" is the client's number. Each blocking write
 * needs a row. */
static const struct waiting {
    const char *command, *feed;
} waitings[] = {
    {"blmove l? to? left right 0", "rpush l? job"},
    {"blmpop 0 1 l? left", "rpush l? job"},
    {"blpop l? 0", "rpush l? job"},
    {"blpop shared 0", "rpush shared job"},
    {"brpop l? 0", "rpush l? job"},
    {"brpoplpush l? to? 0", "rpush l? job"},
    {"bzmpop 0 1 z? min", "zadd z? 1 job"},
    {"bzpopmax z? 0", "zadd z? 1 job"},
    {"bzpopmin z? 0", "zadd z? 1 job"},
    {"xreadgroup group g me block 0 streams s? >", "xadd s? * job 1"},
    {"xreadgroup group g me block 0 count 10 streams s? >", "xadd s? * job 1"},
    {"xreadgroup group g me count 10 block 0 noack streams s? >", "xadd s? * job 1"},
    {"xreadgroup group g me count 20000 block 0 streams s? >", "xadd s? * job 1"},
    {"xreadgroup group g me claim 60000 block 0 streams s? >", "xadd s? * job 1"},
    {"xreadgroup group g c? block 0 count 1 streams s0 >", "xadd s0 * job 1"},
};

static struct {
    struct sim_world world;
    struct sim_generator generator;
    struct kv_client *admin;
    struct client {
        struct kv_client *connection;
        int64_t id;
        char session[24];
        struct sim_request request; /* the last one, for a retry */
    } clients[CLIENT_COUNT];
    uint64_t sequence;
    const char *only;
    uint32_t node_count;
    struct sim_host *hosts[CONTENDED_NODE_COUNT + 1];
    bool has_failed;
} t;

/* ---- the node ---- */

static void
find_resources(struct kv_node_options *options)
{
    options->resources.is_watched = true;
    options->resources.process_bytes_max = MEMORY_BYTES;
}

static int
node_main(void *arg)
{
    uint32_t number = ((const struct sim_host *)arg)->number;
    char *line = mem_alloc(LINE_BYTES);
    snprintf(line, LINE_BYTES,
             "--node %u --data /data --listen 10.0.0.%u:7000 --allow-plaintext "
             "--allow-unauthenticated --segment-bytes 4M --peers 1=10.0.0.1:7100%s",
             number, number,
             t.node_count == 1 ? ""
                               : ",2=10.0.0.2:7100,3=10.0.0.3:7100 --partitions 8 --tick-ms 100 "
                                 "--election-ticks 10");
    char *flags[24], *rest = line;
    int count = 0;
    while (rest)
        flags[count++] = strsep(&rest, " ");
    char why[512] = "";
    struct kv_daemon *daemon = mem_alloc(sizeof *daemon);
    const struct skein_config_schema schema =
        kv_settings_schema(mem_alloc(KV_ROW_COUNT_MAX * sizeof(struct skein_option)));
    kv_daemon_init(daemon, find_resources);
    struct skein_config *config = daemon->settings.node.config = skein_config_open(&schema);
    int rc = skein_config_load(config, count, flags, &daemon->settings, NULL);
    skein_assert(rc >= 0);
    node_init(&daemon->node);
    if (node_find_place(&daemon->node, NULL, why) == 0 && node_start(&daemon->node, why) == 0)
        (void)!node_wait(&daemon->node, why);
    printf("FAILED: the node has ended: %s\n", why);
    exit(1);
}

/* ---- talking ---- */

/* Appends the words of @line, with @number for each "?", and the next client's for each "+".
 * The word "$" is the session of that client, and "%" one that it shares with a neighbour. */
static void
add_words(struct sim_request *request, const char *line, int64_t number)
{
    for (size_t bytes; (bytes = strcspn(line, " ")); line += bytes + (line[bytes] != '\0')) {
        char word[64];
        if (bytes == 1 && (*line == '$' || *line == '%')) {
            sim_request_word(request, t.clients[*line == '$' ? number : number / 2 * 2].session);
            continue;
        }
        if (line[bytes - 1] != '?' && line[bytes - 1] != '+') {
            sim_request_add(request, line, bytes);
            continue;
        }
        snprintf(word, sizeof word, "%.*s%" PRId64, (int)bytes - 1, line,
                 line[bytes - 1] == '?' ? number : (number + 1) % CLIENT_COUNT);
        sim_request_word(request, word);
    }
}

static void
send_line(struct kv_client *client, const char *line, int64_t number)
{
    struct sim_request request = {0};
    add_words(&request, line, number);
    kv_client_send(client, request.argv, request.argc);
    sim_request_deinit(&request);
}

static void
flush(struct kv_client *client)
{
    int rc = kv_client_flush(client, SKEIN_NEVER);
    skein_assert(rc == 0);
}

static struct kv_reply
receive(struct kv_client *client)
{
    struct kv_reply reply;
    int rc = kv_client_receive(client, &reply, skein_deadline_in(60 * SECOND_NS));
    skein_assert(rc == 0);
    return reply;
}

/* **Returns** how many of the next @count replies are errors. */
static uint32_t
skip_replies(struct kv_client *client, uint32_t count)
{
    uint32_t error_count = 0;
    while (count-- > 0) {
        struct kv_reply reply = receive(client);
        error_count += reply.type == KV_REPLY_ERROR;
        kv_reply_deinit(&reply);
    }
    return error_count;
}

static uint64_t
last_index(void)
{
    static const char field[] = "\nlog_last:";
    send_line(t.admin, "info skein", 0);
    struct kv_reply reply = receive(t.admin);
    const char *at = memmem(reply.text.data, reply.text.count, field, strlen(field));
    skein_assert(at);
    uint64_t index = strtoull(at + strlen(field), NULL, 10);
    kv_reply_deinit(&reply);
    return index;
}

static void
judge(const char *name, const char *way, uint64_t entry_count)
{
    if (entry_count > ENTRY_COUNT_MAX || t.only)
        printf("%s%s, %s: %" PRIu64 " log entries for %u clients\n",
               entry_count > ENTRY_COUNT_MAX ? "FAILED: " : "", name, way, entry_count,
               CLIENT_COUNT);
    t.has_failed |= entry_count > ENTRY_COUNT_MAX;
}

static struct kv_client *
connect_to_node(uint32_t number)
{
    struct skein_addr addr = sim_host_addr(number, PORT);
    struct kv_client *client;
    while (kv_client_connect(&client, &addr, SKEIN_NEVER) < 0)
        (void)!skein_sleep(skein_deadline_in(SECOND_NS));
    return client;
}

static void
open_client(struct client *client, uint32_t node)
{
    client->connection = connect_to_node(node);
    send_line(client->connection, "client id", 0);
    send_line(client->connection, "skein session open 86400000", 0);
    struct kv_reply id = receive(client->connection), session = receive(client->connection);
    skein_assert(id.type == KV_REPLY_INTEGER && session.type == KV_REPLY_BULK);
    client->id = id.integer;
    snprintf(client->session, sizeof client->session, "%.*s", (int)session.text.count,
             (const char *)session.text.data);
    kv_reply_deinit(&id);
    kv_reply_deinit(&session);
}

/* ---- the generated commands ---- */

static void
refill(void)
{
    send_line(t.admin, "flushall", 0);
    for (uint32_t i = 0; i < FILL_COUNT; i++) {
        struct sim_request request = {0};
        sim_generate_fill(&t.generator, SIM_SMALL_FILL_COUNT, &request);
        kv_client_send(t.admin, request.argv, request.argc);
        sim_request_deinit(&request);
    }
    skip_replies(t.admin, 1 + FILL_COUNT);
}

static void
draw_request(struct client *client, const struct kv_command *command, enum way way)
{
    struct sim_request own = {0}, *request = &client->request;
    sim_request_deinit(request);
    *request = (struct sim_request){0};
    if (way == IN_SESSION || way == SCRIPT_IN_SESSION) {
        add_words(request, "skein once", 0);
        sim_request_word(request, client->session);
        add_words(request, "?", (int64_t)t.sequence);
    }
    if (way == IN_SCRIPT || way == SCRIPT_IN_SESSION)
        add_words(request, "eval return(redis.pcall(unpack(ARGV))) 0", 0);
    sim_generate(&t.generator, command, &own);
    for (uint32_t i = 0; i < own.argc; i++)
        sim_request_add(request, own.argv[i].data, own.argv[i].count);
    sim_request_deinit(&own);
}

static void
check_command(const struct kv_command *command, enum way way)
{
    uint64_t before = last_index();
    t.sequence++;
    t.generator.wall_ms = skein_wall_ns() / MS_NS;
    for (struct client *client = t.clients; client < t.clients + CLIENT_COUNT; client++) {
        if (way != RETRIED)
            draw_request(client, command, way);
        if (way == IN_MULTI)
            send_line(client->connection, "multi", 0);
        kv_client_send(client->connection, client->request.argv, client->request.argc);
        if (way == IN_MULTI)
            send_line(client->connection, "exec", 0);
        flush(client->connection);
    }
    if (command->blocks && way == ALONE) {
        (void)!skein_sleep(skein_deadline_in(BLOCKED_NS));
        judge(command->name, "until it blocks", last_index() - before);
        before = last_index();
        for (uint32_t i = 0; i < CLIENT_COUNT; i++)
            send_line(t.admin, "client unblock ?", t.clients[i].id);
        skip_replies(t.admin, CLIENT_COUNT);
    }
    for (uint32_t i = 0; i < CLIENT_COUNT; i++)
        skip_replies(t.clients[i].connection, way == IN_MULTI ? 3 : 1);
    judge(command->name, way_names[way], last_index() - before);
}

/* ---- blocked clients ---- */

static void
check_waiting(const struct waiting *waiting)
{
    send_line(t.admin, "flushall", 0);
    for (uint32_t i = 0; i < CLIENT_COUNT; i++)
        send_line(t.admin, "xgroup create s? g 0 mkstream", i);
    uint32_t error_count = skip_replies(t.admin, 1 + CLIENT_COUNT);
    uint64_t before = last_index();
    for (uint32_t i = 0; i < CLIENT_COUNT; i++) {
        send_line(t.clients[i].connection, waiting->command, i);
        flush(t.clients[i].connection);
    }
    (void)!skein_sleep(skein_deadline_in(BLOCKED_NS));
    judge(waiting->command, "until it blocks", last_index() - before);
    before = last_index();
    for (uint32_t i = 0; i < CLIENT_COUNT; i++)
        send_line(t.admin, waiting->feed, i);
    error_count += skip_replies(t.admin, CLIENT_COUNT);
    for (uint32_t i = 0; i < CLIENT_COUNT; i++)
        error_count += skip_replies(t.clients[i].connection, 1);
    judge(waiting->command, "when it is served", last_index() - before);
    if (error_count > 0)
        printf("FAILED: %s: %u errors\n", waiting->command, error_count);
    t.has_failed |= error_count > 0;
}

static void
check_waitings(const struct kv_command *command)
{
    bool has_row = false;
    for (const struct waiting *one = waitings; one < waitings + BASE_COUNT_OF(waitings); one++) {
        size_t bytes = strcspn(one->command, " ");
        if (bytes != strlen(command->name) || memcmp(one->command, command->name, bytes) != 0)
            continue;
        has_row = true;
        check_waiting(one);
    }
    if (!has_row)
        printf("FAILED: %s has no row in `waitings`\n", command->name);
    t.has_failed |= !has_row;
}

/* ---- contended transactions ---- */

#define PAIR_SCRIPT "eval return({redis.call('incr',KEYS[1]),redis.call('incr',KEYS[2])}) 2"

/* Each client sends `before`, and waits for the replies. Then all send `lines` at once, which
 * increment "total" unless they get null or NOSESSION. A "?" is the client's number. */
static const struct contest {
    const char *name;
    const char *before[3], *lines[5];
    uint32_t applied_count;
    bool has_noloop; /* each client tracks own?, which it writes, and next?, which another does */
    uint32_t repeated_count; /* of the successes, those that are copies of a write in a session */
} contests[] = {
    {"MULTI", {NULL}, {"multi", "incr own?", "incr total", "exec"}, CLIENT_COUNT},
    {"WATCH of a key of its own",
     {"watch own?"},
     {"multi", "incr own?", "incr total", "exec"},
     CLIENT_COUNT},
    {"WATCH of an absent key",
     {"watch absent?"},
     {"multi", "incr own?", "incr total", "exec"},
     CLIENT_COUNT},
    {"WATCH of the contended key",
     {"watch total own?"},
     {"multi", "incr own?", "incr total", "exec"},
     1},
    {"WATCH of a key of each pair",
     {"watch %"},
     {"multi", "incr %", "incr own?", "incr total", "exec"},
     CLIENT_COUNT / 2},
    {"WATCH in another database",
     {"select 1", "watch total", "select 0"},
     {"multi", "incr own?", "incr total", "exec"},
     CLIENT_COUNT},
    {"WATCH of a key that has changed",
     {"watch own?", "incr own?"},
     {"multi", "incr own?", "incr total", "exec"},
     0},
    {"WATCH of a key that a script deletes",
     {"set flag 1", "watch flag"},
     {"multi", "eval return(redis.call('del','flag')) 0", "incr own?", "incr total", "exec"},
     1},
    {"NOLOOP",
     {"mget own? next?"},
     {"multi", "incr own?", "incr next+", "incr total", "exec"},
     CLIENT_COUNT,
     true},
    {"NOLOOP in a script",
     {"mget own? next?"},
     {"eval "
      "return({redis.call('incr',KEYS[1]),redis.call('incr',KEYS[2]),redis.call('incr',KEYS[3])}) "
      "3 own? next+ total"},
     CLIENT_COUNT,
     true},
    {"NOLOOP with a deletion",
     {"mget own? next?"},
     {"multi", "del own?", "incr next+", "incr total", "exec"},
     CLIENT_COUNT,
     true},
    {"OPTIN",
     {"client tracking on optin"},
     {"multi", "incr own?", "incr total", "exec"},
     CLIENT_COUNT},
    {"sessions",
     {"client tracking off"},
     {"skein once $ 1 " PAIR_SCRIPT " own? total"},
     CLIENT_COUNT},
    {"two copies of each write",
     {NULL},
     {"skein once % 2 " PAIR_SCRIPT " own1 total"},
     CLIENT_COUNT,
     .repeated_count = CLIENT_COUNT / 2},
    {"retries among new writes",
     {NULL},
     {"skein once $ 2 " PAIR_SCRIPT " own1 total"},
     CLIENT_COUNT,
     .repeated_count = CLIENT_COUNT / 2},
    {"only retries",
     {NULL},
     {"skein once $ 1 " PAIR_SCRIPT " own? total"},
     CLIENT_COUNT,
     .repeated_count = CLIENT_COUNT},
    {"closed sessions among open ones",
     {"skein session close %"},
     {"skein once $ 3 " PAIR_SCRIPT " own? total"},
     CLIENT_COUNT / 2},
};

static int64_t
read_total(void)
{
    send_line(t.admin, "incrby total 0", 0);
    struct kv_reply reply = receive(t.admin);
    skein_assert(reply.type == KV_REPLY_INTEGER);
    int64_t total = reply.integer;
    kv_reply_deinit(&reply);
    return total;
}

/* Has all clients send those of @lines that are not NULL. **Returns** the number of lines. */
static uint32_t
send_to_all(const char *const *lines, size_t count_max)
{
    uint32_t count = 0;
    while (count < count_max && lines[count])
        count++;
    for (uint32_t i = 0; i < CLIENT_COUNT; i++) {
        for (uint32_t line = 0; line < count; line++)
            send_line(t.clients[i].connection, lines[line], i);
        flush(t.clients[i].connection);
    }
    return count;
}

static void
delay_syncs(uint64_t delay_ns)
{
    for (uint32_t i = 0; i < t.node_count; i++)
        sim_disk_faults(t.hosts[i]->disk)->sync_delay_ns = delay_ns;
}

/* Turns NOLOOP on. The invalidations go to one of @out_listeners, on the client's own node. */
static void
begin_tracking(struct client out_listeners[CONTENDED_NODE_COUNT])
{
    for (uint32_t i = 0; i < CONTENDED_NODE_COUNT; i++) {
        open_client(&out_listeners[i], 1 + i);
        send_line(out_listeners[i].connection, "subscribe __redis__:invalidate", 0);
        skip_replies(out_listeners[i].connection, 1);
    }
    for (uint32_t i = 0; i < CLIENT_COUNT; i++) {
        send_line(t.clients[i].connection, "client tracking on noloop redirect ?",
                  out_listeners[i % CONTENDED_NODE_COUNT].id);
        t.has_failed |= skip_replies(t.clients[i].connection, 1) > 0;
    }
}

static void
end_tracking(const struct contest *contest, struct client listeners[CONTENDED_NODE_COUNT])
{
    uint32_t own_count = 0, next_count = 0;
    struct kv_reply reply;
    for (uint32_t i = 0; i < CONTENDED_NODE_COUNT; i++) {
        while (kv_client_receive(listeners[i].connection, &reply, skein_deadline_in(SECOND_NS)) ==
               0) {
            const struct kv_reply *keys = &reply.elements[2];
            for (size_t key = 0; key < keys->element_count; key++) {
                own_count += keys->elements[key].text.data[0] == 'o';
                next_count += keys->elements[key].text.data[0] == 'n';
            }
            kv_reply_deinit(&reply);
        }
        kv_client_close(listeners[i].connection);
    }
    send_to_all((const char *[]){"client tracking off"}, 1);
    for (uint32_t i = 0; i < CLIENT_COUNT; i++)
        skip_replies(t.clients[i].connection, 1);
    if (own_count == 0 && next_count == CLIENT_COUNT)
        return;
    printf("FAILED: %s: %u clients are told of their own write, and %u of another's\n",
           contest->name, own_count, next_count);
    t.has_failed = true;
}

static void
check_contest(const struct contest *contest)
{
    uint32_t error_count = 0, applied_count = 0;
    int64_t before = read_total();
    struct client listeners[CONTENDED_NODE_COUNT];
    if (contest->has_noloop)
        begin_tracking(listeners);
    for (size_t line = 0; line < BASE_COUNT_OF(contest->before); line++) {
        uint32_t count = send_to_all(&contest->before[line], 1);
        for (uint32_t i = 0; i < CLIENT_COUNT; i++)
            error_count += skip_replies(t.clients[i].connection, count);
    }
    (void)!skein_sleep(skein_deadline_in(3 * SECOND_NS)); /* until no key is contended */
    uint64_t begun_ns = skein_now_ns();
    uint32_t count = send_to_all(contest->lines, BASE_COUNT_OF(contest->lines));
    for (uint32_t i = 0; i < CLIENT_COUNT; i++) {
        error_count += skip_replies(t.clients[i].connection, count - 1);
        struct kv_reply reply = receive(t.clients[i].connection);
        error_count += reply.type == KV_REPLY_ERROR &&
                       !memmem(reply.text.data, reply.text.count, "NOSESSION", 9);
        applied_count += reply.type != KV_REPLY_ERROR && reply.type != KV_REPLY_NULL;
        kv_reply_deinit(&reply);
    }
    uint64_t commit_count = (skein_now_ns() - begun_ns) / CONTENDED_SYNC_NS;
    int64_t growth = read_total() - before;
    bool is_right = error_count == 0 && applied_count == contest->applied_count &&
                    growth == applied_count - contest->repeated_count &&
                    commit_count <= CONTENDED_COMMIT_COUNT_MAX;
    printf("%s%s: %u errors and %u successes in the time of %" PRIu64
           " syncs, and the key has grown by %" PRId64 "\n",
           is_right ? "" : "FAILED: ", contest->name, error_count, applied_count, commit_count,
           growth);
    t.has_failed |= !is_right;
    if (contest->has_noloop)
        end_tracking(contest, listeners);
}

static int
contended_main(void *arg)
{
    (void)!skein_sleep(skein_deadline_in(15 * SECOND_NS)); /* until the partitions have settled */
    t.admin = connect_to_node(1);
    for (uint32_t i = 0; i < CLIENT_COUNT; i++) {
        open_client(&t.clients[i], 1 + i % t.node_count);
        send_line(t.admin, "set own? 0", i);
    }
    skip_replies(t.admin, CLIENT_COUNT);
    delay_syncs(CONTENDED_SYNC_NS);
    for (size_t i = 0; i < BASE_COUNT_OF(contests); i++)
        check_contest(&contests[i]);
    sim_world_stop(&t.world);
    return skein_sleep(SKEIN_NEVER);
}

/* ---- the world ---- */

static int
client_main(void *arg)
{
    (void)!skein_sleep(skein_deadline_in(5 * SECOND_NS)); /* until the edition has risen */
    t.admin = connect_to_node(1);
    for (uint32_t i = 0; i < CLIENT_COUNT; i++)
        open_client(&t.clients[i], 1);
    sim_generator_init(&t.generator, 1);
    for (size_t i = 0; i < t.generator.command_count; i++) {
        const struct kv_command *command = t.generator.commands[i];
        if (command->kind != KV_WRITE || command->internal ||
            (t.only && strcmp(t.only, command->name) != 0))
            continue;
        for (enum way way = ALONE; way < WAY_COUNT; way++) {
            if (way != RETRIED)
                refill();
            check_command(command, way);
        }
        if (command->blocks)
            check_waitings(command);
    }
    sim_world_stop(&t.world);
    return skein_sleep(SKEIN_NEVER);
}

int
main(int argc, char **argv)
{
    struct sim_world *world = &t.world;
    bool is_contended = argc > 1 && strcmp(argv[1], "--contended") == 0;
    t.only = argc > 1 ? argv[1] : NULL;
    t.node_count = is_contended ? CONTENDED_NODE_COUNT : 1;
    sim_world_open(world, 1, NULL);
    world->event_count_max = UINT64_MAX;
    struct sim_net_options *net = sim_net_options(world->net);
    net->latency_ns_min = 50000;
    net->latency_ns_max = 100000;
    net->tail_per_mille = 0;
    net->piece_bytes_max = UINT64_C(1) << 40;
    for (uint32_t i = 0; i <= t.node_count; i++) {
        struct sim_host *host = t.hosts[i] = sim_host_add(world, sim_disk_open(world));
        sim_disk_faults(host->disk)->is_steady = true;
        sim_disk_faults(host->disk)->sync_delay_ns = SYNC_NS;
        host->shard_count = i < t.node_count;
        host->main_fn = is_contended ? contended_main : client_main;
        if (i < t.node_count)
            host->main_fn = node_main;
        host->main_arg = host;
        sim_host_start(host);
    }
    bool has_ended = sim_world_run(world, UINT64_MAX);
    skein_assert(has_ended && world->stopped);
    sim_world_close(world);
    return t.has_failed;
}
