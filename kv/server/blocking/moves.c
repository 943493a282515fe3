/* SPDX-License-Identifier: Apache-2.0 */
#include "kv/server/blocking/moves.h"

#include "kv/machine/exec.h"
#include "kv/server/conn.h"
#include "kv/server/turn/submit.h"
#include "skein/timer.h"

#define BUCKET_COUNT 4096u
#define LISTS_MAX 16u
#define AWAIT_NS UINT64_C(1000000000)
#define POLL_NS UINT64_C(1000000)

struct kv_moves {
    struct skein_list all;
    uint32_t counts[BUCKET_COUNT]; /* of their lists, by hash */
};

/* The lists that a command names, and those from which elements may reach them. The names are
 * copies, because a move may leave at any time. */
struct chain {
    struct kv_server *server;
    uint8_t db;
    struct bytes lists[LISTS_MAX];
    uint32_t count;
};

static uint32_t *
bucket_of(struct kv_moves *moves, struct kv_arg key)
{
    return &moves->counts[kv_keyspace_hash(key) % BUCKET_COUNT];
}

void
kv_move_enter(struct kv_conn *conn, struct kv_move *move)
{
    struct kv_blocked *blocked = &conn->server->blocked;
    if (!blocked->moves) {
        blocked->moves = mem_zalloc(sizeof(*blocked->moves));
        list_init(&blocked->moves->all);
    }
    *move = (struct kv_move){.number = ++blocked->move_count,
                             .db = conn->db,
                             .source = conn->parser.argv[1],
                             .destination = conn->parser.argv[2]};
    list_push_back(&blocked->moves->all, &move->link);
    ++*bucket_of(blocked->moves, move->source);
    ++*bucket_of(blocked->moves, move->destination);
}

void
kv_move_leave(struct kv_server *server, struct kv_move *move)
{
    struct kv_moves *moves = server->blocked.moves;
    if (move->number == 0)
        return;
    list_remove(&move->link);
    --*bucket_of(moves, move->source);
    --*bucket_of(moves, move->destination);
    if (list_is_empty(&moves->all)) {
        mem_free(moves);
        server->blocked.moves = NULL;
    }
}

bool
kv_moves_concern(const struct kv_server *server, const struct kv_arg *args, uint32_t count)
{
    for (uint32_t i = 0; i < count && server->blocked.moves; i++)
        if (args[i].count <= KV_KEY_BYTES_MAX && *bucket_of(server->blocked.moves, args[i]) > 0)
            return true;
    return false;
}

static struct kv_arg
list_at(const struct chain *chain, uint32_t i)
{
    return (struct kv_arg){chain->lists[i].data, chain->lists[i].count};
}

static void
add_lists(struct chain *chain, const struct kv_arg *args, uint32_t count)
{
    for (uint32_t i = 0; i < count && chain->count < LISTS_MAX; i++) {
        bool is_new = kv_moves_concern(chain->server, &args[i], 1);
        for (uint32_t j = 0; j < chain->count && is_new; j++)
            is_new = !kv_exec_same(list_at(chain, j), args[i]);
        if (is_new)
            chain->lists[chain->count++] = bytes_copy(args[i].data, args[i].count);
    }
}

/* The number of the last of the first @count moves from @source; 0 if none waits. */
static uint64_t
last_of_first(const struct chain *chain, struct kv_arg source, int64_t count)
{
    uint64_t number = 0;
    if (!chain->server->blocked.moves)
        return 0;
    list_for_each (link, &chain->server->blocked.moves->all) {
        const struct kv_move *move = LIST_ENTRY(link, struct kv_move, link);
        if (move->db != chain->db || !kv_exec_same(move->source, source))
            continue;
        if (count-- <= 0)
            break;
        number = move->number;
    }
    return number;
}

/* 0 after any error. */
static int64_t
length_of(const struct chain *chain, struct kv_arg list, uint64_t deadline_ns)
{
    const struct kv_arg argv[] = {{(const uint8_t *)"llen", 4}, list};
    struct wire_writer batch = {0};
    int64_t length = 0;
    kv_batch_begin(&batch, &chain->server->options.limits);
    kv_batch_add_in(&batch, &(struct kv_context){chain->db}, argv, 2);
    struct replica_call call = {.kind = REPLICA_READ,
                                .command = bytes_copy(batch.data, batch.count)};
    wire_writer_deinit(&batch);
    if (kv_submit(chain->server, kv_slots_of(list), &call, deadline_ns) < 0 ||
        call.reply.count < 4 ||
        !kv_resp_integer(call.reply.data + 1, call.reply.count - 3, &length))
        length = 0;
    bytes_unref(&call.command);
    bytes_unref(&call.reply);
    return length;
}

/* Only the elements that are there now count, so steady traffic does not prolong the wait. The
 * length is read again because a client of another node may take them. */
static void
await_source(const struct chain *chain, struct kv_arg source, uint64_t deadline_ns)
{
    uint64_t last = UINT64_MAX, first;
    while ((first = last_of_first(chain, source, 1)) != 0 && first <= last &&
           skein_now_ns() < deadline_ns) {
        uint64_t due = last_of_first(chain, source, length_of(chain, source, deadline_ns));
        last = due < last ? due : last;
        if (due == 0 || skein_sleep(skein_deadline_in(POLL_NS)) < 0)
            return;
    }
}

/* Each round lets every element advance by at least one list. */
static void
await_chain(struct chain *chain)
{
    uint64_t deadline_ns = skein_deadline_in(AWAIT_NS);
    uint32_t round_count = 1;
    for (uint32_t i = 0; i < chain->count; i++) {
        bool is_destination = false;
        list_for_each (link, &chain->server->blocked.moves->all) {
            const struct kv_move *move = LIST_ENTRY(link, struct kv_move, link);
            if (move->db == chain->db && kv_exec_same(move->destination, list_at(chain, i))) {
                is_destination = true;
                add_lists(chain, &move->source, 1);
            }
        }
        round_count += is_destination && last_of_first(chain, list_at(chain, i), 1);
    }
    while (round_count-- > 0)
        for (uint32_t i = chain->count; i-- > 0;)
            await_source(chain, list_at(chain, i), deadline_ns);
    for (uint32_t i = 0; i < chain->count; i++)
        bytes_unref(&chain->lists[i]);
}

void
kv_moves_await(struct kv_conn *conn, const struct kv_arg *args, uint32_t count)
{
    struct chain chain = {conn->server, conn->db};
    if (conn->reads.level > REPLICA_FOLLOWER) /* a stale read must not wait for a leader */
        return;
    add_lists(&chain, args, count);
    await_chain(&chain);
}

void
kv_moves_await_batch(struct kv_conn *conn, struct bytes batch)
{
    struct chain chain = {conn->server, conn->db};
    struct kv_batch_reader reader;
    struct kv_arg *argv = NULL;
    size_t capacity = 0;
    uint32_t argc;
    if (!conn->server->blocked.moves || kv_batch_open(&reader, batch) < 0)
        return;
    while (kv_batch_next(&reader, &argv, &capacity, &argc) == 0)
        add_lists(&chain, argv + 1, argc - 1);
    mem_free(argv);
    await_chain(&chain);
}
