/* SPDX-License-Identifier: Apache-2.0 */
/* Generators: how choices become values, and how values are printed. */
#include <inttypes.h>
#include <string.h>

#include "base/usage.h"
#include "base/wire.h"
#include "testkit/prop/prop.h"

#define FILTER_TRY_COUNT 20

struct skein_gen {
    struct skein_value (*generate)(struct skein_prop *t, const struct skein_gen *gen);
    int64_t min, max;
    size_t count_min, count_max;
    const char *alphabet;
    void (*put_element)(struct skein_prop *t, const struct skein_gen *gen, struct wire_writer *out);
    const struct skein_gen *inner;
    struct skein_gen_field *fields; /* count_max of them */
    bool (*keep)(const struct skein_value *value, void *arg);
    struct skein_value (*build)(struct skein_prop *t, void *arg);
    void *arg;
};

static struct skein_gen *
gen_new(struct skein_prop *t, struct skein_gen gen)
{
    skein_assert(gen.min <= gen.max && gen.count_min <= gen.count_max);
    return memcpy(skein_prop_alloc(t, sizeof(gen)), &gen, sizeof(gen));
}

static struct skein_value
generate(struct skein_prop *t, const struct skein_gen *gen)
{
    uint32_t span = prop_span_begin(t);
    struct skein_value value = gen->generate(t, gen);
    prop_span_end(t, span);
    return value;
}

static void
release_buffer(void *buffer)
{
    wire_writer_deinit(buffer);
}

static struct wire_writer *
buffer_new(struct skein_prop *t)
{
    struct wire_writer *buffer = skein_prop_alloc(t, sizeof(*buffer));
    skein_prop_defer(t, release_buffer, buffer);
    return buffer;
}

/* An integer is a direction and a distance from the value nearest to 0. */
static struct skein_value
generate_int(struct skein_prop *t, const struct skein_gen *gen)
{
    uint64_t origin = (uint64_t)(gen->min > 0 ? gen->min : gen->max < 0 ? gen->max : 0);
    bool down = gen->max <= 0;
    if (gen->min < 0 && gen->max > 0 && prop_choose(t, 1, prng_below(&t->prng, 2))) {
        down = true;
        origin--; /* so that 0 has only one encoding */
    }
    uint64_t number = down ? origin - prop_choose_number(t, origin - (uint64_t)gen->min)
                           : origin + prop_choose_number(t, (uint64_t)gen->max - origin);
    return (struct skein_value){.kind = SKEIN_VALUE_INTEGER, .integer = (int64_t)number};
}

const struct skein_gen *
skein_gen_int(struct skein_prop *t, int64_t min, int64_t max)
{
    OBJECT_CHECK_LENT(t);
    return gen_new(t, (struct skein_gen){generate_int, .min = min, .max = max});
}

static void
put_byte(struct skein_prop *t, const struct skein_gen *gen, struct wire_writer *out)
{
    wire_put_u8(out, (uint8_t)prop_choose_number(t, UINT8_MAX));
}

static void
put_letter(struct skein_prop *t, const struct skein_gen *gen, struct wire_writer *out)
{
    size_t count = strlen(gen->alphabet);
    wire_put_u8(out,
                (uint8_t)gen->alphabet[prop_choose(t, count - 1, prng_below(&t->prng, count))]);
}

static void
put_unicode(struct skein_prop *t, const struct skein_gen *gen, struct wire_writer *out)
{
    /* ASCII is rotated so that 'a' is simplest. NUL and the 2048 surrogates are left out. */
    uint32_t choice = (uint32_t)prop_choose_number(t, 0x10ffff - 0x800 - 1);
    uint32_t c = choice < 127 ? (choice + 'a' - 1) % 127 + 1 : choice + 1;
    c += c >= 0xd800 ? 0x800 : 0;
    int tail_count = (c >= 0x80) + (c >= 0x800) + (c >= 0x10000);
    static const uint8_t leads[] = {0, 0xc0, 0xe0, 0xf0};
    wire_put_u8(out, (uint8_t)(leads[tail_count] | c >> 6 * tail_count));
    while (tail_count-- > 0)
        wire_put_u8(out, (uint8_t)(0x80 | (c >> 6 * tail_count & 0x3f)));
}

/* Calls put_element for each element. An element's span includes the choice to have it. */
static void
generate_sequence(struct skein_prop *t, const struct skein_gen *gen, struct wire_writer *out)
{
    bool more = true;
    for (size_t count = 0; more; count++) {
        uint32_t span = prop_span_begin(t);
        if ((more = prop_choose_more(t, count, gen->count_min, gen->count_max)))
            gen->put_element(t, gen, out);
        prop_span_end(t, span);
    }
}

static struct skein_value
generate_text(struct skein_prop *t, const struct skein_gen *gen)
{
    struct wire_writer *out = buffer_new(t);
    generate_sequence(t, gen, out);
    wire_put_u8(out, 0);
    return (struct skein_value){
        .kind = SKEIN_VALUE_BYTES, .data = (const char *)out->data, .count = out->count - 1};
}

const struct skein_gen *
skein_gen_bytes(struct skein_prop *t, size_t count_min, size_t count_max)
{
    OBJECT_CHECK_LENT(t);
    return gen_new(t, (struct skein_gen){generate_text, .count_min = count_min,
                                         .count_max = count_max, .put_element = put_byte});
}

const struct skein_gen *
skein_gen_string(struct skein_prop *t, const char *alphabet, size_t count_min, size_t count_max)
{
    OBJECT_CHECK_LENT(t);
    USAGE_REQUIRE(!alphabet || *alphabet, "the alphabet is empty; pass NULL or some characters");
    return gen_new(t, (struct skein_gen){generate_text, .count_min = count_min,
                                         .count_max = count_max, .alphabet = alphabet,
                                         .put_element = alphabet ? put_letter : put_unicode});
}

static void
put_item(struct skein_prop *t, const struct skein_gen *gen, struct wire_writer *out)
{
    struct skein_value item = generate(t, gen->inner);
    wire_put_raw(out, &item, sizeof(item));
}

static struct skein_value
generate_list(struct skein_prop *t, const struct skein_gen *gen)
{
    struct wire_writer *out = buffer_new(t);
    generate_sequence(t, gen, out);
    return (struct skein_value){.kind = SKEIN_VALUE_LIST,
                                .items = (const void *)out->data,
                                .count = out->count / sizeof(struct skein_value)};
}

const struct skein_gen *
skein_gen_list(struct skein_prop *t, const struct skein_gen *item, size_t count_min,
               size_t count_max)
{
    OBJECT_CHECK_LENT(t);
    OBJECT_CHECK_LENT(item);
    return gen_new(t,
                   (struct skein_gen){generate_list, .count_min = count_min, .count_max = count_max,
                                      .inner = item, .put_element = put_item});
}

static struct skein_value
generate_record(struct skein_prop *t, const struct skein_gen *gen)
{
    struct skein_value *items = skein_prop_alloc(t, gen->count_max * sizeof(*items));
    for (size_t i = 0; i < gen->count_max; i++) {
        items[i] = generate(t, gen->fields[i].gen);
        items[i].name = gen->fields[i].name;
    }
    return (struct skein_value){
        .kind = SKEIN_VALUE_RECORD, .items = items, .count = gen->count_max};
}

const struct skein_gen *
skein_gen_record(struct skein_prop *t, const struct skein_gen_field *fields, size_t count)
{
    OBJECT_CHECK_LENT(t);
    struct skein_gen_field *copy = skein_prop_alloc(t, count * sizeof(*copy));
    for (size_t i = 0; i < count; i++)
        copy[i] = fields[i];
    return gen_new(t, (struct skein_gen){generate_record, .count_max = count, .fields = copy});
}

static struct skein_value
generate_choice(struct skein_prop *t, const struct skein_gen *gen)
{
    size_t choice = prop_choose(t, gen->count_max - 1, prng_below(&t->prng, gen->count_max));
    struct skein_value value = generate(t, gen->fields[choice].gen);
    value.choice = choice;
    return value;
}

const struct skein_gen *
skein_gen_choice(struct skein_prop *t, const struct skein_gen *const *alternatives, size_t count)
{
    OBJECT_CHECK_LENT(t);
    USAGE_REQUIRE(count > 0, "`count` is 0; pass at least 1");
    struct skein_gen_field *fields = skein_prop_alloc(t, count * sizeof(*fields));
    for (size_t i = 0; i < count; i++)
        fields[i].gen = alternatives[i];
    return gen_new(t, (struct skein_gen){generate_choice, .count_max = count, .fields = fields});
}

static struct skein_value
generate_filtered(struct skein_prop *t, const struct skein_gen *gen)
{
    for (int try_count = 1;; try_count++) {
        struct skein_value value = generate(t, gen->inner);
        if (gen->keep(&value, gen->arg))
            return value;
        skein_prop_assume(t, try_count < FILTER_TRY_COUNT);
    }
}

const struct skein_gen *
skein_gen_filter(struct skein_prop *t, const struct skein_gen *gen,
                 bool (*keep)(const struct skein_value *value, void *arg), void *arg)
{
    OBJECT_CHECK_LENT(t);
    OBJECT_CHECK_LENT(gen);
    return gen_new(t,
                   (struct skein_gen){generate_filtered, .inner = gen, .keep = keep, .arg = arg});
}

static struct skein_value
generate_custom(struct skein_prop *t, const struct skein_gen *gen)
{
    return gen->build(t, gen->arg);
}

const struct skein_gen *
skein_gen_custom(struct skein_prop *t, struct skein_value (*build)(struct skein_prop *t, void *arg),
                 void *arg)
{
    OBJECT_CHECK_LENT(t);
    return gen_new(t, (struct skein_gen){generate_custom, .build = build, .arg = arg});
}

static void
print_value(const struct skein_value *value, FILE *file)
{
    if (value->kind == SKEIN_VALUE_INTEGER) {
        fprintf(file, "%" PRId64, value->integer);
    } else if (value->kind == SKEIN_VALUE_BYTES) {
        fputc('"', file);
        for (size_t i = 0; i < value->count; i++) {
            unsigned char c = (unsigned char)value->data[i];
            fprintf(file, c == '"' || c == '\\' ? "\\%c" : c < 32 || c > 126 ? "\\x%02x" : "%c", c);
        }
        fputc('"', file);
    } else {
        bool is_list = value->kind == SKEIN_VALUE_LIST;
        fputc(is_list ? '[' : '{', file);
        for (size_t i = 0; i < value->count; i++) {
            fputs(i ? ", " : "", file);
            if (!is_list && value->items[i].name)
                fprintf(file, "%s = ", value->items[i].name);
            print_value(&value->items[i], file);
        }
        fputc(is_list ? ']' : '}', file);
    }
}

const struct skein_value *
skein_prop_draw(struct skein_prop *t, const char *name, const struct skein_gen *gen)
{
    OBJECT_CHECK_LENT(t);
    OBJECT_CHECK_LENT(gen);
    struct skein_value *value = skein_prop_alloc(t, sizeof(*value));
    *value = generate(t, gen);
    if (t->describing && name) {
        FILE *file = t->options.output;
        fprintf(file, "%*s%s = ", t->in_command ? 7 : 2, "", name);
        print_value(value, file);
        fputc('\n', file);
        fflush(file);
    }
    return value;
}

int64_t
skein_prop_int(struct skein_prop *t, const char *name, int64_t min, int64_t max)
{
    OBJECT_CHECK_LENT(t);
    return skein_prop_draw(t, name, skein_gen_int(t, min, max))->integer;
}
