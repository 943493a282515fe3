/* SPDX-License-Identifier: Apache-2.0 */
#include "kv/command/batch.h"

#include "base/copy.h"
#include "base/hash/crc32c.h"
#include "kv/command/command.h"
#include "kv/command/edition.h"
#include "skein/error.h"

/* Where the count stands; the commands follow. */
#define COUNT_OFFSET KV_BATCH_LIMITS_BYTES
#define HEADER_BYTES 17
#define CONTEXT_SHIFT 24
#define CONTEXT_RESP3 0x10u
#define CONTEXT_ADMIN 0x20u
#define CONTEXT_RULES 0x40u
#define CONTEXT_IN_MULTI 0x80u
#define LACK_SHIFT 22
#define JOINED 3u /* in place of an enum kv_lack */
#define SHORT_ARGC_MAX 16u
#define TRACED (1u << 21)
#define ARGC_MASK (TRACED - 1)
#define REFERENCE (1u << 31)
/* A transaction looks for a text among so many that came before it. */
#define SHARED_TEXTS_MAX 256u

bool
kv_limits_ok(const struct kv_limits *limits)
{
    return limits->key_bytes_max <= KV_KEY_BYTES_MAX &&
           limits->value_bytes_max <= KV_VALUE_BYTES_MAX &&
           limits->reply_bytes_max <= KV_REPLY_BYTES_MAX;
}

void
kv_batch_begin(struct wire_writer *out, const struct kv_limits *limits)
{
    skein_assert(kv_limits_ok(limits));
    out->count = 0;
    uint8_t *head = wire_put_space(out, HEADER_BYTES);
    head[0] = 1;
    wire_store(head + 1, limits->key_bytes_max, 4);
    wire_store(head + 5, limits->value_bytes_max, 4);
    wire_store(head + 9, limits->reply_bytes_max, 4);
    wire_store(head + COUNT_OFFSET, 0, 4);
}

void
kv_batch_require(struct wire_writer *out, uint8_t edition)
{
    if (edition > out->data[0])
        out->data[0] = edition;
}

void
kv_batch_set_edition(struct wire_writer *out, uint8_t edition)
{
    out->data[0] = edition;
}

void
kv_batch_add(struct wire_writer *out, const struct kv_arg *argv, uint32_t argc)
{
    kv_batch_add_in(out, &(struct kv_context){0}, argv, argc);
}

/* The server has judged the arguments, which name all that any other command touches. */
static bool
needs_rules(struct kv_arg name)
{
    const struct kv_command *command = kv_data_command_find(name);
    return command && (command->counts_keys || command->lists_keys);
}

/* Returns the end of the argument. */
static inline uint8_t *
put_argument(uint8_t *to, struct kv_arg argument)
{
    wire_store(to, argument.count, 4);
    mem_copy(to + 4, argument.data, argument.count);
    return to + 4 + argument.count;
}

/* Raises the edition as @context needs, and returns its bits in the count of arguments. */
static uint32_t
put_context(struct wire_writer *out, const struct kv_context *context, bool has_rules)
{
    if (context->db)
        kv_batch_require(out, KV_EDITION_TYPES);
    if (has_rules)
        kv_batch_require(out, KV_EDITION_USERS);
    /* Older commands reply alike in both protocols, and older nodes must be able to read them. */
    bool resp3 = context->resp3 && out->data[0] >= KV_EDITION_TYPES;
    bool admin = context->admin && out->data[0] >= KV_EDITION_FIELDS;
    uint32_t bits = context->db | (resp3 ? CONTEXT_RESP3 : 0) | (admin ? CONTEXT_ADMIN : 0) |
                    (has_rules ? CONTEXT_RULES : 0);
    uint32_t word = bits << CONTEXT_SHIFT;
    if (out->data[0] >= KV_EDITION_REDIS_8)
        word |= (context->in_multi ? CONTEXT_IN_MULTI << CONTEXT_SHIFT : 0) |
                (uint32_t)context->lack << LACK_SHIFT;
    if (context->is_joined && !context->lack && out->data[0] >= KV_EDITION_JOINED)
        word |= JOINED << LACK_SHIFT;
    if (context->is_traced && out->data[0] >= KV_EDITION_TRACE)
        word |= TRACED;
    return word;
}

void
kv_batch_add_in(struct wire_writer *out, const struct kv_context *context,
                const struct kv_arg *argv, uint32_t argc)
{
    skein_assert(out->count >= HEADER_BYTES);
    skein_assert(argc > 0 && argc <= KV_ARGC_MAX);
    skein_assert(context->db < KV_DB_COUNT);
    kv_batch_require(out, kv_edition_of(argv, argc));
    bool has_rules = context->rules.count > 0 && needs_rules(argv[0]);
    uint32_t word = argc + has_rules;
    if (has_rules | context->db | context->resp3 | context->admin | context->in_multi |
        context->lack | context->is_joined | context->is_traced)
        word |= put_context(out, context, has_rules);
    size_t bytes = 4 + 4 * (size_t)argc + (has_rules ? 4 + context->rules.count : 0);
    for (const struct kv_arg *arg = argv; arg < argv + argc; arg++)
        bytes += arg->count;
    skein_assert(bytes <= UINT32_MAX);
    uint8_t *to = wire_put_space(out, bytes);
    wire_store(to, word, 4);
    to += 4;
    for (const struct kv_arg *arg = argv; arg < argv + argc; arg++)
        to = put_argument(to, *arg);
    if (has_rules)
        (void)put_argument(to, context->rules);
    wire_store(out->data + COUNT_OFFSET, wire_load(out->data + COUNT_OFFSET, 4) + 1, 4);
}

/* Returns how many bytes the argument at @at takes afterwards. */
static size_t
share_text(struct wire_writer *out, size_t at, struct wire_writer *texts)
{
    size_t bytes = 4 + wire_load(out->data + at, 4);
    skein_assert(at < REFERENCE);
    for (size_t n = 1; n <= texts->count / 4 && n <= SHARED_TEXTS_MAX; n++) {
        size_t earlier = wire_load(texts->data + texts->count - 4 * n, 4);
        if (memcmp(out->data + earlier, out->data + at, bytes) != 0)
            continue;
        wire_store(out->data + at, REFERENCE | (at - earlier), 4);
        memmove(out->data + at + 4, out->data + at + bytes, out->count - at - bytes);
        out->count -= bytes - 4;
        return 4;
    }
    wire_put_u32(texts, (uint32_t)at);
    return bytes;
}

void
kv_batch_share_texts(struct wire_writer *out, size_t command_at, struct wire_writer *texts)
{
    uint32_t word = (uint32_t)wire_load(out->data + command_at, 4), argc = word & ARGC_MASK;
    /* Or the first write, whose key is then shared to no harm. */
    bool is_script = word >> CONTEXT_SHIFT & CONTEXT_IN_MULTI;
    bool has_rules = word >> CONTEXT_SHIFT & CONTEXT_RULES;
    if (out->data[0] < KV_EDITION_REDIS_8 || (!is_script && !has_rules))
        return;
    for (size_t i = 0, at = command_at + 4; i < argc; i++) {
        if ((is_script && i == 1) || (has_rules && i + 1 == argc))
            at += share_text(out, at, texts);
        else
            at += 4 + wire_load(out->data + at, 4);
    }
}

void
kv_batch_append(struct wire_writer *out, struct bytes batch)
{
    skein_assert(out->count >= HEADER_BYTES && batch.count >= HEADER_BYTES);
    kv_batch_require(out, batch.data[0]);
    wire_put_raw(out, batch.data + HEADER_BYTES, batch.count - HEADER_BYTES);
    wire_store(out->data + COUNT_OFFSET, kv_batch_count(out) + kv_batch_count_of(batch), 4);
}

uint32_t
kv_batch_count(const struct wire_writer *out)
{
    return out->count < HEADER_BYTES ? 0 : (uint32_t)wire_load(out->data + COUNT_OFFSET, 4);
}

uint32_t
kv_batch_count_of(struct bytes batch)
{
    skein_assert(batch.count >= HEADER_BYTES);
    return (uint32_t)wire_load(batch.data + COUNT_OFFSET, 4);
}

int
kv_batch_open(struct kv_batch_reader *reader, struct bytes batch)
{
    if (batch.count < HEADER_BYTES)
        return -SKEIN_EPROTO;
    struct wire_reader in = wire_reader_of(batch.data + HEADER_BYTES, batch.count - HEADER_BYTES);
    uint8_t edition = batch.data[0];
    const struct kv_limits limits = {.key_bytes_max = wire_load(batch.data + 1, 4),
                                     .value_bytes_max = wire_load(batch.data + 5, 4),
                                     .reply_bytes_max = wire_load(batch.data + 9, 4)};
    uint32_t count = kv_batch_count_of(batch);
    /* A command has at least eight bytes: argc and one empty argument. */
    if (edition > KV_EDITION)
        return -SKEIN_EFORMAT;
    if (edition == 0 || !kv_limits_ok(&limits) || count > wire_left(&in) / 8)
        return -SKEIN_EPROTO;
    *reader = (struct kv_batch_reader){
        .in = in, .begin = in.at, .edition = edition, .limits = limits, .left = count};
    return 0;
}

static inline uint32_t
known_bits(uint8_t edition)
{
    if (edition >= KV_EDITION_REDIS_8)
        return edition >= KV_EDITION_TRACE ? UINT32_MAX : ~TRACED;
    uint32_t highest = edition >= KV_EDITION_FIELDS ? CONTEXT_RULES : CONTEXT_RESP3;
    return (2 * highest - 1) << CONTEXT_SHIFT | ARGC_MASK;
}

/* False unless the length at @at refers to bytes that lie before it in the batch. */
static inline bool
follow_reference(const struct kv_batch_reader *reader, const uint8_t *at, struct kv_arg *out_arg)
{
    size_t distance = (uint32_t)wire_load(at, 4) ^ REFERENCE;
    if (reader->edition < KV_EDITION_REDIS_8 || distance < 4 ||
        distance > (size_t)(at - reader->begin))
        return false;
    *out_arg = (struct kv_arg){at - distance + 4, wire_load(at - distance, 4)};
    return out_arg->count <= distance - 4;
}

/* Returns the number of arguments, with the rules, and sets the context. @word is their count as it
 * is stored. */
static inline uint32_t
take_context(struct kv_batch_reader *reader, uint32_t word, bool *out_has_rules)
{
    uint32_t context = word >> CONTEXT_SHIFT;
    *out_has_rules = false;
    if (word <= ARGC_MASK) { /* most commands have the default context */
        reader->context = (struct kv_context){0};
        return word;
    }
    /* With a bit that its edition lacks, the count is too large to be accepted. */
    if (reader->edition < KV_EDITION_TYPES || word & ~known_bits(reader->edition))
        return word;
    reader->context = (struct kv_context){
        context % KV_DB_COUNT,          (context & CONTEXT_RESP3) != 0,
        (context & CONTEXT_ADMIN) != 0, .in_multi = (context & CONTEXT_IN_MULTI) != 0,
        .lack = word >> LACK_SHIFT & 3, .is_traced = (word & TRACED) != 0};
    if (reader->context.lack == JOINED) {
        reader->context.lack = KV_LACKS_NOTHING;
        reader->context.is_joined = true;
    }
    *out_has_rules = context & CONTEXT_RULES;
    return word & ARGC_MASK;
}

/* Not inlined, so that the common path calls nothing and saves no registers. */
static __attribute__((noinline)) int
grow_and_retry(struct kv_batch_reader *reader, struct kv_arg **argv, size_t *argv_capacity,
               uint32_t *out_argc, uint32_t argc)
{
    *argv = mem_realloc(*argv, argc * sizeof(**argv));
    *argv_capacity = argc;
    return kv_batch_next(reader, argv, argv_capacity, out_argc);
}

int
kv_batch_next(struct kv_batch_reader *reader, struct kv_arg **argv, size_t *argv_capacity,
              uint32_t *out_argc)
{
    const uint8_t *at = reader->in.at;
    size_t spare = wire_left(&reader->in);
    bool has_rules;
    if (!reader->left)
        return spare == 0 ? -SKEIN_ENOTFOUND : -SKEIN_EPROTO;
    if (spare < 4)
        return -SKEIN_EPROTO;
    uint32_t argc = take_context(reader, (uint32_t)wire_load(at, 4), &has_rules);
    /* From here on, `spare` is what remains for the contents of the arguments. */
    if (argc - has_rules - 1 >= KV_ARGC_MAX ||
        __builtin_sub_overflow(spare, 4 + 4 * (size_t)argc, &spare))
        return -SKEIN_EPROTO;
    if (argc > *argv_capacity)
        return grow_and_retry(reader, argv, argv_capacity, out_argc, argc);
    struct kv_arg *arg = *argv, *end = arg + argc;
    at += 4;
    do {
        size_t bytes = wire_load(at, 4);
        *arg = (struct kv_arg){.data = at + 4, .count = bytes};
        if (__builtin_expect(bytes > spare, false)) {
            if (!follow_reference(reader, at, arg))
                return -SKEIN_EPROTO;
            bytes = 0;
        }
        spare -= bytes;
        at += 4 + bytes;
    } while (++arg < end);
    reader->in.at = at;
    reader->left--;
    if (has_rules)
        reader->context.rules = end[-1];
    *out_argc = argc - has_rules;
    return 0;
}

bool
kv_batch_next_continues(const struct kv_batch_reader *reader)
{
    return reader->left > 0 && wire_left(&reader->in) >= 4 &&
           (wire_load(reader->in.at, 4) >> LACK_SHIFT & 3) == JOINED;
}

/* Of the names with three letters, only LCS can be costly. */
static bool
has_cheap_name(const uint8_t *command)
{
    return wire_load(command + 4, 4) == 3 && (command[8] | 0x20) != 'l';
}

int
kv_batch_next_costly(struct kv_batch_reader *reader, struct kv_arg **argv, size_t *argv_capacity,
                     uint32_t *out_argc)
{
    const uint8_t *data = reader->in.at;
    size_t begin = 0, end = wire_left(&reader->in);
    while (reader->left > 0 && begin + 11 <= end && has_cheap_name(data + begin)) {
        uint64_t left = (wire_load(data + begin, 4) & ARGC_MASK) - 1, at = begin + 11;
        if (left >= SHORT_ARGC_MAX)
            break;
        for (; left > 0 && at + 4 <= end; left--)
            at += 4 + wire_load(data + at, 4);
        if (left > 0 || at > end) /* also after a reference */
            break;
        /* A replayed batch is not in the cache, and the next commands are mostly equally long. */
        if (at + 16 * (at - begin) < end)
            __builtin_prefetch(data + at + 16 * (at - begin));
        begin = (size_t)at;
        reader->left--;
    }
    reader->in.at += begin;
    return kv_batch_next(reader, argv, argv_capacity, out_argc);
}

int
kv_batch_skim(struct kv_batch_reader *reader, struct kv_arg *out_head, uint32_t head_count,
              uint32_t *out_argc)
{
    struct wire_reader *in = &reader->in;
    bool has_rules;
    if (!reader->left)
        return -SKEIN_ENOTFOUND;
    uint32_t argc = take_context(reader, wire_get_u32(in), &has_rules);
    for (uint32_t i = 0; i < argc && !in->failed; i++) {
        const uint8_t *at = in->at;
        struct kv_arg arg = {.count = wire_get_u32(in)};
        if (!in->failed && !(arg.count & REFERENCE && follow_reference(reader, at, &arg)))
            arg.data = wire_get_raw(in, arg.count);
        if (i < head_count)
            out_head[i] = arg;
    }
    reader->left--;
    *out_argc = argc - has_rules;
    return in->failed || argc <= has_rules ? -SKEIN_EPROTO : 0;
}

static bool
takes_script(struct kv_arg name)
{
    const struct kv_command *command =
        name.count >= 4 && (name.data[1] | 0x20) == 'v' ? kv_data_command_find(name) : NULL;
    return command && command->caches_script;
}

void
kv_batch_visit_texts(struct bytes batch, void (*visit)(void *arg, struct bytes text), void *arg)
{
    struct kv_batch_reader reader;
    struct kv_arg *argv = NULL;
    size_t capacity = 0;
    uint32_t argc;
    const uint8_t *visited = batch.data; /* a reference leads back before this */
    if (kv_batch_open(&reader, batch) < 0)
        return;
    while (kv_batch_next_costly(&reader, &argv, &capacity, &argc) == 0) {
        struct kv_arg texts[2] = {{0}, reader.context.rules};
        if (argc > 1 && takes_script(argv[0]))
            texts[0] = argv[1];
        for (size_t i = 0; i < BASE_COUNT_OF(texts); i++) {
            if (texts[i].count == 0 || texts[i].data < visited)
                continue;
            visit(arg, bytes_borrow(texts[i].data, texts[i].count));
            visited = texts[i].data + texts[i].count;
        }
    }
    mem_free(argv);
}

bool
kv_batch_is_one_cheap(struct bytes batch)
{
    const uint8_t *command = batch.data + HEADER_BYTES;
    return batch.count >= HEADER_BYTES + 11 && kv_batch_count_of(batch) == 1 &&
           has_cheap_name(command) && (wire_load(command, 4) & ARGC_MASK) <= SHORT_ARGC_MAX;
}

bool
kv_batch_has_rules(struct bytes batch)
{
    return batch.count >= HEADER_BYTES + 4 &&
           (wire_load(batch.data + HEADER_BYTES, 4) >> CONTEXT_SHIFT & CONTEXT_RULES);
}

/* The checksum of the batch that kv_batch_add_in would have made for a user without rules. */
static bool
checksum_without_rules(struct bytes batch, uint32_t *out_checksum)
{
    struct kv_batch_reader reader;
    struct kv_arg *argv = NULL;
    size_t capacity = 0;
    uint32_t argc;
    bool is_valid = kv_batch_open(&reader, batch) == 0 && reader.left == 1 &&
                    kv_batch_next(&reader, &argv, &capacity, &argc) == 0;
    if (is_valid) {
        const struct kv_context *context = &reader.context;
        bool resp3 =
            context->resp3 && (context->db || kv_edition_of(argv, argc) >= KV_EDITION_TYPES);
        uint8_t head[8];
        wire_store(head, 1, 4);
        wire_store(head + 4, argc | (context->db | (resp3 ? CONTEXT_RESP3 : 0)) << CONTEXT_SHIFT,
                   4);
        *out_checksum = crc32c(0, head, sizeof head);
        for (uint32_t i = 0; i < argc; i++) /* each follows its length */
            *out_checksum = crc32c(*out_checksum, argv[i].data - 4, 4 + argv[i].count);
    }
    mem_free(argv);
    return is_valid;
}

uint32_t
kv_batch_checksum(struct bytes batch)
{
    uint32_t checksum;
    skein_assert(batch.count >= HEADER_BYTES);
    if (batch.data[0] >= KV_EDITION_REDIS_8 && kv_batch_has_rules(batch) &&
        checksum_without_rules(batch, &checksum))
        return checksum;
    return crc32c(0, batch.data + COUNT_OFFSET, batch.count - COUNT_OFFSET);
}
