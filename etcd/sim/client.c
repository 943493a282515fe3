/* SPDX-License-Identifier: Apache-2.0 */
/* Turns the model's requests into gRPC calls, and the responses into the model's answers. */
#include "etcd/sim/client.h"

#include <assert.h>
#include <inttypes.h>

#include "etcd/api/call.h"
#include "etcd/proto/kv.pb-c.h"
#include "etcd/proto/lease.pb-c.h"
#include "skein/fiber.h"

/* The size of a large value. It is chosen so that a few of them make the server split a range
 * response or a watch's events into several parts. */
#define LARGE_VALUE_BYTES 31000

static int
encode(const void *type, const void *message, struct skein_rpc_buffer *out)
{
    uint8_t *to = skein_rpc_buffer_append(out, protobuf_c_message_get_packed_size(message));
    if (to)
        protobuf_c_message_pack(message, to);
    return to ? 0 : -SKEIN_ENOMEM;
}

static void *
decode(const void *type, const void *data, size_t count)
{
    void *message = protobuf_c_message_unpack(type, NULL, count, data);
    assert(message); /* returning NULL would look like a lost connection */
    return message;
}

static void
release(const void *type, void *message)
{
    protobuf_c_message_free_unpacked(message, NULL);
}

const struct skein_rpc_codec client_codec = {NULL, encode, decode, release};

void
client_pause(int64_t ms_max)
{
    skein_sleep(skein_deadline_in((uint64_t)client_draw(1, ms_max) * MS_NS));
}

void
client_see(struct clients *clients, int64_t revision)
{
    if (revision > RECORD_REVISION_MAX)
        skein_sim_fail(clients->sim, "the revision has leapt to %" PRId64, revision);
    while (clients->seen < revision && clients->seen < RECORD_REVISION_MAX)
        clients->record->seen_ns[++clients->seen] = skein_now_ns();
}

/* ---- keys and values ---- */

#define KEY(text)                                 \
    {                                             \
        (const uint8_t *)(text), sizeof(text) - 1 \
    }
/* The model's keys, in order. Some are prefixes of others, and some contain the lowest or the
 * highest byte. The last entry is the range_end for all keys. */
static const struct etcd_span keys[MODEL_KEY_COUNT + 1] = {KEY("a"),  KEY("a\0"),  KEY("a\0\0"),
                                                           KEY("a/"), KEY("a/b"),  KEY("a\xff"),
                                                           KEY("b"),  KEY("\xff"), KEY("\0")};

void
client_keys(int64_t first, int64_t last, ProtobufCBinaryData *out_key, ProtobufCBinaryData *out_end)
{
    *out_key = etcd_binary_of(keys[first]);
    if (last > first)
        *out_end = etcd_binary_of(keys[last + 1]);
}

static int64_t
key_number(struct clients *clients, ProtobufCBinaryData key)
{
    for (int64_t i = 0; i < MODEL_KEY_COUNT; i++)
        if (etcd_compare(keys[i], etcd_span_of(key)) == 0)
            return i;
    skein_sim_fail(clients->sim, "a key that nobody wrote");
    return 0;
}

/* A value consists of its number, followed by repetitions of that number's low byte. */
static size_t
value_bytes(int64_t value)
{
    return value % 100 < 5 ? LARGE_VALUE_BYTES : sizeof(value) + 1 + (size_t)value % 7;
}

struct model_pair
client_pair(struct clients *clients, const Mvccpb__KeyValue *pair)
{
    int64_t value = 0;
    if (!pair)
        return (struct model_pair){0};
    const uint8_t *data = pair->value.data;
    size_t count = pair->value.len, head = sizeof(value);
    if (count > head)
        memcpy(&value, data, head);
    if (count > 0 && (count != value_bytes(value) || data[head] != (uint8_t)value ||
                      memcmp(data + head, data + head + 1, count - head - 1) != 0))
        skein_sim_fail(clients->sim, "a value that nobody wrote");
    return (struct model_pair){key_number(clients, pair->key),
                               pair->create_revision,
                               pair->mod_revision,
                               pair->version,
                               value,
                               pair->lease};
}

/* ---- calls ---- */

struct exchange {
    struct clients *clients;
    struct request *request;
    uint32_t node;
    struct etcd_arena arena;
    struct skein_rpc_method method;
    struct skein_rpc_call *call;
};

static enum request_outcome
outcome_of_error(struct exchange *x)
{
    static const struct {
        const char *text;
        enum request_outcome outcome;
    } known[] = {{"etcdserver: no leader", OUTCOME_NOT_APPLIED},
                 {"etcdserver: too many requests", OUTCOME_NOT_APPLIED},
                 {"etcdserver: server stopped", OUTCOME_NOT_APPLIED},
                 {"etcdserver: mvcc: database space exceeded", OUTCOME_NOT_APPLIED},
                 {"etcdserver: mvcc: required revision has been compacted", OUTCOME_COMPACTED},
                 {"etcdserver: requested lease not found", OUTCOME_NO_LEASE}};
    const char *text = skein_rpc_status_message(x->call);
    for (size_t i = 0; i < ETCD_COUNT_OF(known); i++)
        if (strcmp(text, known[i].text) == 0)
            return known[i].outcome;
    int code = skein_rpc_status(x->call);
    if (code == SKEIN_RPC_INVALID_ARGUMENT || code == SKEIN_RPC_OUT_OF_RANGE ||
        code == SKEIN_RPC_FAILED_PRECONDITION || code == SKEIN_RPC_UNIMPLEMENTED)
        skein_sim_fail(x->clients->sim, "a valid request is refused: %s", text);
    return OUTCOME_UNKNOWN;
}

/* Returns the response, or NULL. */
static void *
ask(struct exchange *x, const char *path, const void *message,
    const ProtobufCMessageDescriptor *type)
{
    void *response = NULL;
    const Etcdserverpb__ResponseHeader *header;
    x->method =
        (struct skein_rpc_method){.path = path, .codec = &client_codec, .response_type = type};
    x->call = skein_rpc_open(
        x->clients->channels[x->node], &x->method,
        skein_deadline_in((uint64_t)client_draw(20, 1000) * MS_NS * x->clients->stretch));
    if (skein_rpc_request(x->call, message, &response) < 0) {
        x->request->outcome = outcome_of_error(x);
        return NULL;
    }
    memcpy(&header, (char *)response + type->fields[0].offset, sizeof(void *));
    x->request->outcome = OUTCOME_DONE;
    x->request->revision = header->revision;
    client_see(x->clients, header->revision);
    return response;
}

#define TYPE(name) (&etcdserverpb__##name##__descriptor)

static void *
new_message(struct exchange *x, const ProtobufCMessageDescriptor *type)
{
    void *message = etcd_arena_alloc(&x->arena, type->sizeof_message);
    protobuf_c_message_init(type, message);
    return message;
}

/* ---- the service KV ---- */

static Etcdserverpb__RequestOp *
encode_op(struct exchange *x, const struct model_op *op)
{
    Etcdserverpb__RequestOp *out = new_message(x, TYPE(request_op));
    if (op->kind == MODEL_GET) {
        Etcdserverpb__RangeRequest *range = out->request_range =
            new_message(x, TYPE(range_request));
        out->request_case = ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_RANGE;
        client_keys(op->first, op->last, &range->key, &range->range_end);
        range->limit = op->limit;
        range->revision = op->revision;
        range->serializable = x->request->is_serializable;
        if (op->descends)
            range->sort_order = ETCDSERVERPB__RANGE_REQUEST__SORT_ORDER__DESCEND;
    } else if (op->kind == MODEL_PUT) {
        Etcdserverpb__PutRequest *put = out->request_put = new_message(x, TYPE(put_request));
        out->request_case = ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_PUT;
        put->key = etcd_binary_of(keys[op->first]);
        put->value.len = value_bytes(op->value);
        put->value.data =
            memset(etcd_arena_alloc(&x->arena, put->value.len), (uint8_t)op->value, put->value.len);
        memcpy(put->value.data, &op->value, sizeof(op->value));
        put->lease = op->lease;
        put->prev_kv = op->wants_previous;
    } else {
        Etcdserverpb__DeleteRangeRequest *range = out->request_delete_range =
            new_message(x, TYPE(delete_range_request));
        out->request_case = ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_DELETE_RANGE;
        client_keys(op->first, op->last, &range->key, &range->range_end);
        range->prev_kv = op->wants_previous;
    }
    return out;
}

static void
say_pairs(struct exchange *x, Mvccpb__KeyValue *const *pairs, size_t count)
{
    for (size_t i = 0; i < count; i++)
        model_say_pair(&x->request->answer, client_pair(x->clients, pairs[i]));
}

/* @response is that of any operation, or NULL. */
static void
say_response(struct exchange *x, const void *response)
{
    const ProtobufCMessageDescriptor *type =
        response ? ((const ProtobufCMessage *)response)->descriptor : NULL;
    struct request *request = x->request;
    if (type == TYPE(range_response)) {
        const Etcdserverpb__RangeResponse *range = response;
        say_pairs(x, range->kvs, range->n_kvs);
        model_say(&request->answer, " count %" PRId64 "%s", range->count,
                  range->more ? " more" : "");
    } else if (type == TYPE(put_response)) {
        const Etcdserverpb__PutResponse *put = response;
        say_pairs(x, &put->prev_kv, put->prev_kv != NULL);
        model_say(&request->answer, " put");
        request->has_written = true;
    } else if (type == TYPE(delete_range_response)) {
        const Etcdserverpb__DeleteRangeResponse *range = response;
        say_pairs(x, range->prev_kvs, range->n_prev_kvs);
        model_say(&request->answer, " deleted %" PRId64, range->deleted);
        request->has_written |= range->deleted > 0;
    }
}

static void
send_plain(struct exchange *x, const struct model_op *op)
{
    const Etcdserverpb__RequestOp *message = encode_op(x, op);
    if (op->kind == MODEL_GET)
        say_response(
            x, ask(x, "/etcdserverpb.KV/Range", message->request_range, TYPE(range_response)));
    else if (op->kind == MODEL_PUT)
        say_response(x, ask(x, "/etcdserverpb.KV/Put", message->request_put, TYPE(put_response)));
    else
        say_response(x, ask(x, "/etcdserverpb.KV/DeleteRange", message->request_delete_range,
                            TYPE(delete_range_response)));
}

static void
send_txn(struct exchange *x, const struct model_txn *txn)
{
    Etcdserverpb__TxnRequest *message = new_message(x, TYPE(txn_request));
    Etcdserverpb__Compare *compare = new_message(x, TYPE(compare));
    Etcdserverpb__RequestOp *ops[2][MODEL_BRANCH_COUNT_MAX];
    compare->key = etcd_binary_of(keys[txn->compare.key]);
    compare->target = (int)txn->compare.target;
    compare->result = (int)txn->compare.result;
    /* Set the operand for any compare target. The union's cases are in the same order as the
     * targets, and `version` shares its storage with the other operands. */
    compare->target_union_case =
        ETCDSERVERPB__COMPARE__TARGET_UNION_VERSION + (int)txn->compare.target;
    compare->version = txn->compare.operand;
    for (size_t branch = 0; branch < 2; branch++)
        for (size_t i = 0; i < txn->op_counts[branch]; i++)
            ops[branch][i] = encode_op(x, &txn->ops[branch][i]);
    /* Sometimes flag a branch's first read as serializable. This checks that the server still
     * treats the transaction as linearizable, as the branch's other operations require. */
    for (size_t branch = 0; branch < 2; branch++)
        if (txn->op_counts[branch] > 1 && txn->ops[branch][0].kind == MODEL_GET)
            ops[branch][0]->request_range->serializable = client_one_in(2);
    *message = (Etcdserverpb__TxnRequest){
        message->base, 1, &compare, txn->op_counts[1], ops[1], txn->op_counts[0], ops[0]};
    const Etcdserverpb__TxnResponse *response =
        ask(x, "/etcdserverpb.KV/Txn", message, TYPE(txn_response));
    if (!response)
        return;
    model_say(&x->request->answer, response->succeeded ? " then" : " else");
    for (size_t i = 0; i < response->n_responses; i++)
        say_response(x,
                     /* Stands for any member of the union. */
                     response->responses[i]->response_range);
}

/* ---- the service Lease ---- */

static void
send_for_lease(struct exchange *x, struct request *request)
{
    if (request->kind == REQUEST_GRANT) {
        Etcdserverpb__LeaseGrantRequest *grant = new_message(x, TYPE(lease_grant_request));
        grant->id = request->lease;
        grant->ttl = RECORD_LEASE_TTL_S;
        ask(x, "/etcdserverpb.Lease/LeaseGrant", grant, TYPE(lease_grant_response));
    } else if (request->kind == REQUEST_REVOKE) {
        Etcdserverpb__LeaseRevokeRequest *revoke = new_message(x, TYPE(lease_revoke_request));
        revoke->id = request->lease;
        ask(x, "/etcdserverpb.Lease/LeaseRevoke", revoke, TYPE(lease_revoke_response));
    } else if (request->kind == REQUEST_RENEW) {
        Etcdserverpb__LeaseKeepAliveRequest *renew = new_message(x, TYPE(lease_keep_alive_request));
        renew->id = request->lease;
        const Etcdserverpb__LeaseKeepAliveResponse *response =
            ask(x, "/etcdserverpb.Lease/LeaseKeepAlive", renew, TYPE(lease_keep_alive_response));
        if (response && response->ttl != RECORD_LEASE_TTL_S)
            request->outcome = OUTCOME_NO_LEASE;
    } else {
        Etcdserverpb__LeaseTimeToLiveRequest *query =
            new_message(x, TYPE(lease_time_to_live_request));
        query->id = request->lease;
        query->keys = true;
        const Etcdserverpb__LeaseTimeToLiveResponse *response =
            ask(x, "/etcdserverpb.Lease/LeaseTimeToLive", query, TYPE(lease_time_to_live_response));
        if (response && response->ttl < 0)
            request->outcome = OUTCOME_NO_LEASE;
        for (size_t i = 0; response && i < response->n_keys; i++)
            model_say(&request->answer, " k%" PRId64, key_number(x->clients, response->keys[i]));
    }
}

const struct request *
client_send(struct clients *clients, uint32_t node, const struct request *given)
{
    struct record *record = clients->record;
    if (record->request_count == RECORD_REQUEST_COUNT_MAX) {
        skein_sim_fail(clients->sim, "the record of requests is full; shorten the run");
        return given;
    }
    struct request *request = &record->requests[record->request_count++];
    struct exchange x = {.clients = clients, .request = request, .node = node};
    etcd_arena_init(&x.arena);
    *request = *given;
    request->floor = clients->seen;
    request->own_floor = clients->written[node];
    request->begin_ns = skein_now_ns();
    if (request->kind == REQUEST_COMPACT) {
        Etcdserverpb__CompactionRequest *compaction = new_message(&x, TYPE(compaction_request));
        compaction->revision = request->target;
        compaction->physical = client_one_in(2);
        ask(&x, "/etcdserverpb.KV/Compact", compaction, TYPE(compaction_response));
    } else if (request->kind != REQUEST_KV) {
        send_for_lease(&x, request);
    } else if (request->txn.has_compare) {
        send_txn(&x, &request->txn);
    } else {
        send_plain(&x, &request->txn.ops[1][0]);
    }
    request->end_ns = skein_now_ns();
    if (request->has_written && request->revision > clients->written[node])
        clients->written[node] = request->revision;
    skein_rpc_close(x.call);
    etcd_arena_deinit(&x.arena);
    return request;
}

/* ---- calls outside the record ---- */

const struct skein_rpc_method *
client_method(const char *path)
{
    static struct skein_rpc_method methods[64];
    size_t i = 0;
    while (i < etcd_method_count && strcmp(etcd_methods[i].grpc_path, path) != 0)
        i++;
    assert(i < etcd_method_count && i < ETCD_COUNT_OF(methods));
    methods[i] = (struct skein_rpc_method){
        .path = path, .codec = &client_codec, .response_type = etcd_methods[i].response_type};
    return &methods[i];
}

void *
client_demand(struct clients *clients, uint32_t node, const char *path, const void *request,
              struct skein_rpc_call **out_call)
{
    for (;; client_pause(200)) {
        struct skein_rpc_call *call =
            skein_rpc_open(clients->channels[node], client_method(path), SKEIN_NEVER);
        void *response;
        int rc = skein_rpc_request(call, request, &response);
        if (rc >= 0 && out_call) {
            *out_call = call;
            return response;
        }
        if (rc < 0 && skein_rpc_status(call) != SKEIN_RPC_UNAVAILABLE)
            skein_sim_fail(clients->sim, "node %u refuses %s without a fault: %s", node + 1, path,
                           skein_rpc_status_message(call));
        skein_rpc_close(call);
        if (rc >= 0)
            return NULL;
    }
}
