/* SPDX-License-Identifier: Apache-2.0 */
/* Spans: sampling, each fiber's current span, attributes, and the queue of finished spans. */
#include "base/text/utf8.h"
#include "base/wire.h"
#include "core/sched/internal.h"
#include "core/trace/trace.h"

/* Says that the trace id is random, and stays as it came (W3C Trace Context, level 2). */
#define FLAG_RANDOM 2u
#define NAME_BYTES_MAX 128
#define VALUE_BYTES_MAX 256

__thread unsigned trace_installed_count;

const char *const trace_stage_names[TRACE_STAGE_COUNT] = {"queue", "sync", "replicate", "apply",
                                                          "forward"};

bool
trace_install(struct tracer *tracer)
{
    if (tracer && shard_current->tracer)
        return false;
    trace_installed_count += (tracer != NULL) - (shard_current->tracer != NULL);
    shard_current->tracer = tracer;
    return true;
}

static struct skein_fiber *
running_fiber(void)
{
    return shard_current ? shard_current->running : NULL;
}

struct skein_span *
trace_current_span(void)
{
    return running_fiber() ? running_fiber()->span : NULL;
}

const struct skein_trace_context *
skein_trace_current(void)
{
    const struct skein_span *span = trace_current_span();
    return span ? &span->context : NULL;
}

void
trace_watch_stages(struct trace_stages *stages)
{
    fiber_self()->stages = stages;
}

struct trace_stages *
trace_watched_stages(void)
{
    return fiber_self()->stages;
}

/*
 * Copies @text into the record, or returns NULL if it does not fit. Invalid UTF-8 becomes '?',
 * because a collector refuses a whole batch for one invalid string.
 */
static const char *
keep_text(struct skein_span_record *record, const char *text, size_t bytes_max)
{
    size_t count = strnlen(text, bytes_max);
    if (count >= TRACE_TEXT_BYTES - record->text_bytes)
        return NULL;
    char *copy = memcpy(record->text + record->text_bytes, text, count);
    copy[count] = '\0';
    record->text_bytes += count + 1;
    for (size_t i = 0; i < count; i++) {
        unsigned char lead = (unsigned char)copy[i];
        size_t bytes = lead < 0xe0 ? 2 : lead < 0xf0 ? 3 : 4;
        if (lead >= 0x80 && bytes <= count - i && utf8_valid(copy + i, bytes))
            i += bytes - 1;
        else if (lead >= 0x80)
            copy[i] = '?';
    }
    return copy;
}

static bool
is_sampled(const struct tracer *tracer, const struct skein_trace_context *context, bool has_parent)
{
    if (has_parent && tracer->follow_parent)
        return context->flags & SKEIN_TRACE_SAMPLED;
    return __builtin_bswap64(wire_load(context->trace_id + 8, 8)) << 8 >> 8 < tracer->threshold;
}

static void
begin_record(struct skein_span *span, const char *name, enum skein_span_kind kind,
             const struct skein_trace_context *parent)
{
    struct skein_span_record *record = mem_alloc(sizeof(*record));
    record->text_bytes = 0;
    record->begun_ns = skein_now_ns();
    record->data = (struct skein_span_data){.context = span->context,
                                            .name = keep_text(record, name, NAME_BYTES_MAX),
                                            .kind = kind,
                                            .attributes = record->attributes};
    if (parent)
        memcpy(record->data.parent_id, parent->span_id, sizeof(parent->span_id));
    span->record = record;
}

bool
trace_begin_detached(struct skein_span *span, const char *name, enum skein_span_kind kind,
                     const struct skein_trace_context *parent)
{
    struct tracer *tracer = shard_current ? shard_current->tracer : NULL;
    *span = (struct skein_span){0};
    if (!tracer)
        return false;
    const struct skein_span *outer = trace_current_span();
    if (parent && !trace_is_valid(parent))
        parent = NULL;
    if (!parent && outer) {
        parent = &outer->context;
        span->state = outer->state;
    }
    if (parent) {
        span->context = *parent;
    } else {
        wire_store(span->context.trace_id, prng_next(&tracer->ids) | 1, 8);
        wire_store(span->context.trace_id + 8, prng_next(&tracer->ids), 8);
    }
    wire_store(span->context.span_id, prng_next(&tracer->ids) | 1, 8);
    bool is_recorded = is_sampled(tracer, &span->context, parent);
    span->context.flags &= FLAG_RANDOM;
    if (is_recorded) {
        span->context.flags |= SKEIN_TRACE_SAMPLED;
        begin_record(span, name, kind, parent);
    }
    return true;
}

static void
make_current(struct skein_span *span)
{
    struct skein_fiber *fiber = running_fiber();
    if (!fiber)
        return;
    span->is_current = true;
    span->outer = fiber->span;
    fiber->span = span;
}

void
skein_span_begin(struct skein_span *span, const char *name, enum skein_span_kind kind,
                 const struct skein_trace_context *parent)
{
    USAGE_NOT_NULL(span);
    if (trace_begin_detached(span, name, kind, parent))
        make_current(span);
}

void
trace_adopt(struct skein_span *span, const struct skein_trace_context *context)
{
    *span = (struct skein_span){0};
    if (!context)
        return;
    span->context = *context;
    make_current(span);
}

bool
skein_span_is_recording(const struct skein_span *span)
{
    USAGE_NOT_NULL(span);
    return span->record != NULL;
}

static void
move_down(const char **text, const char *gap, size_t gap_bytes, const char *end)
{
    if ((uintptr_t)*text > (uintptr_t)gap && (uintptr_t)*text < (uintptr_t)end)
        *text -= gap_bytes;
}

/* Removes the attribute @key, if there is one, and makes its share of the text available again. */
static void
remove_attribute(struct skein_span_record *record, const char *key)
{
    struct skein_span_data *data = &record->data;
    struct skein_attribute *old = record->attributes, *end = old + data->attribute_count;
    while (old < end && strncmp(old->key, key, NAME_BYTES_MAX) != 0)
        old++;
    if (old == end)
        return;
    /* The text of a value directly follows its key. */
    char *gap = record->text + (old->key - record->text);
    const char *text_end = record->text + record->text_bytes;
    size_t gap_bytes = strlen(old->key) + 1 + (old->text ? strlen(old->text) + 1 : 0);
    memmove(gap, gap + gap_bytes, (size_t)(text_end - gap) - gap_bytes);
    record->text_bytes -= gap_bytes;
    for (; old + 1 < end; old++) {
        *old = old[1];
        move_down(&old->key, gap, gap_bytes, text_end);
        move_down(&old->text, gap, gap_bytes, text_end);
    }
    data->attribute_count--;
    move_down(&data->name, gap, gap_bytes, text_end);
    move_down(&data->error, gap, gap_bytes, text_end);
}

/* OTLP requires unique keys, so a later value replaces an earlier one. */
static void
set_attribute(struct skein_span_record *record, const char *key, const char *text, int64_t number)
{
    struct skein_span_data *data = &record->data;
    remove_attribute(record, key);
    size_t text_bytes = record->text_bytes;
    struct skein_attribute attribute = {keep_text(record, key, NAME_BYTES_MAX),
                                        text ? keep_text(record, text, VALUE_BYTES_MAX) : NULL,
                                        number};
    if (data->attribute_count < TRACE_ATTRIBUTES_MAX && attribute.key &&
        (attribute.text || !text)) {
        record->attributes[data->attribute_count++] = attribute;
        return;
    }
    record->text_bytes = text_bytes;
    data->dropped_attribute_count++;
}

void
skein_span_set_text(struct skein_span *span, const char *key, const char *value)
{
    USAGE_NOT_NULL(span);
    if (span->record && value)
        set_attribute(span->record, key, value, 0);
}

void
skein_span_set_number(struct skein_span *span, const char *key, int64_t value)
{
    USAGE_NOT_NULL(span);
    if (span->record)
        set_attribute(span->record, key, NULL, value);
}

void
trace_rename(struct skein_span *span, const char *name)
{
    const char *kept = span->record ? keep_text(span->record, name, NAME_BYTES_MAX) : NULL;
    if (kept)
        span->record->data.name = kept;
}

void
trace_fail(struct skein_span *span, const char *why)
{
    if (!span->record || span->record->data.error)
        return;
    const char *kept = keep_text(span->record, why, NAME_BYTES_MAX);
    span->record->data.error = kept ? kept : "";
}

static void
enqueue(struct skein_span_record *record)
{
    struct tracer *tracer = shard_current->tracer;
    if (!tracer || tracer->count == tracer->count_max) {
        if (tracer)
            tracer->overflow_count++;
        mem_free(record);
        return;
    }
    record->next = NULL;
    *(tracer->first ? &tracer->last->next : &tracer->first) = record;
    tracer->last = record;
    if (++tracer->count == tracer->wake_count)
        skein_wake_all(&tracer->filled);
}

void
trace_end_at(struct skein_span *span, int64_t status, uint64_t begun_ns, uint64_t ended_ns)
{
    struct skein_span_record *record = span->record;
    if (!record)
        return;
    if (status < 0)
        trace_fail(span, skein_error_name((int)status));
    /*
     * Convert the span's times to wall-clock time with a cached offset, so that a child span stays
     * within its parent to the nanosecond. Update the offset only if it has changed by more than 1
     * ms, because smaller changes can come from the delay between the two clock readings.
     */
    struct tracer *tracer = shard_current->tracer;
    uint64_t offset_ns = skein_wall_ns() - skein_now_ns();
    if (tracer && offset_ns - tracer->wall_offset_ns + 1000000 > 2000000)
        tracer->wall_offset_ns = offset_ns;
    offset_ns = tracer ? tracer->wall_offset_ns : offset_ns;
    record->data.start_wall_ns = begun_ns + offset_ns;
    record->data.end_wall_ns = ended_ns + offset_ns;
    span->record = NULL;
    enqueue(record);
}

void
skein_span_end(struct skein_span *span, int64_t status)
{
    USAGE_NOT_NULL(span);
    if (span->is_current) {
        USAGE_REQUIRE(trace_current_span() == span,
                      "that span is not the innermost one of this fiber; end spans in the reverse "
                      "order of skein_span_begin"); /* spans end in reverse order */
        running_fiber()->span = span->outer;
        span->is_current = false;
    }
    if (span->record)
        trace_end_at(span, status, span->record->begun_ns, skein_now_ns());
}
