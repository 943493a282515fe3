/* SPDX-License-Identifier: Apache-2.0 */
/* XCFGSET and XIDMPRECORD, which change what a stream remembers for XADD IDMP. */
#include <inttypes.h>

#include "kv/machine/exec_stream.h"
#include "kv/machine/types/stream_idempotence.h"

static bool
open_existing(struct kv_exec *exec, struct kv_stream *stream, struct kv_arg key)
{
    if (!kv_exec_open_stream(exec, stream, key))
        return false;
    if (kv_stream_exists(stream))
        return true;
    kv_stream_close(stream, NULL);
    kv_exec_error(exec, "ERR no such key");
    return false;
}

/* *@value is 0 until the setting is given. */
static bool
parse_setting(struct kv_exec *exec, struct kv_arg arg, const char *name, int64_t max,
              const char *unit, int64_t *value)
{
    if (*value != 0) {
        kv_exec_errorf(exec, "ERR %s specified multiple times", name);
        return false;
    }
    if (!kv_exec_integer_arg(exec, arg, value))
        return false;
    if (*value >= 1 && *value <= max)
        return true;
    kv_exec_errorf(exec, "ERR %s must be between 1 and %" PRId64 " %s", name, max, unit);
    return false;
}

static bool
parse_settings(struct kv_exec *exec, const struct kv_arg *argv, uint32_t argc,
               struct stream_idempotence *state)
{
    int64_t duration_s = 0, count_max = 0;
    bool valid = argc > 2;
    if (!valid)
        kv_exec_error(exec, "ERR At least one parameter must be specified");
    for (uint32_t i = 2; i < argc && valid; i += 2) {
        if (i + 1 < argc && kv_exec_is(argv[i], "idmp-duration")) {
            valid = parse_setting(exec, argv[i + 1], "IDMP-DURATION", STREAM_IDMP_DURATION_S_MAX,
                                  "seconds", &duration_s);
        } else if (i + 1 < argc && kv_exec_is(argv[i], "idmp-maxsize")) {
            valid = parse_setting(exec, argv[i + 1], "IDMP-MAXSIZE", STREAM_IDMP_RECORDS_MAX,
                                  "entries", &count_max);
        } else {
            kv_exec_syntax_error(exec);
            valid = false;
        }
    }
    if (duration_s)
        state->duration_s = (uint64_t)duration_s;
    if (count_max)
        state->record_count_max = (uint64_t)count_max;
    return valid;
}

KV_EXEC_COMMAND(xcfgset)
{
    struct kv_stream stream;
    struct stream_idempotence old;
    if (!open_existing(exec, &stream, argv[1]))
        return;
    (void)kv_stream_idempotence(&stream, &old);
    struct stream_idempotence state = old;
    if (parse_settings(exec, argv, argc, &state)) {
        /* A producer that repeats its settings when it starts must keep its records. */
        if (state.duration_s != old.duration_s || state.record_count_max != old.record_count_max) {
            kv_stream_remove_records(&stream);
            kv_stream_put_idempotence(&stream, &state);
        }
        kv_exec_ok(exec);
    }
    kv_stream_close(&stream, NULL);
}

static void
add_record(struct kv_exec *exec, struct kv_stream *stream, const struct stream_record *record)
{
    struct stream_idempotence state;
    struct stream_record known = *record;
    (void)kv_stream_idempotence(stream, &state);
    if (kv_stream_entries(stream, record->id, record->id).count == 0) {
        kv_exec_error(exec, "ERR No such message in stream");
    } else if (!kv_stream_find_record(stream, &state, &known)) {
        kv_exec_add_record(stream, &state, record);
        kv_exec_ok(exec);
    } else if (kv_stream_id_compare(known.id, record->id) == 0) {
        kv_exec_ok(exec);
    } else {
        kv_exec_error(exec, "ERR IID already exists for this producer with a different stream ID");
    }
}

void
kv_exec_add_record(struct kv_stream *stream, struct stream_idempotence *state,
                   const struct stream_record *record)
{
    kv_stream_expire_producers(stream);
    kv_stream_put_record(stream, state, record);
    state->added_count++;
    kv_stream_put_idempotence(stream, state);
}

KV_EXEC_COMMAND(xidmprecord)
{
    struct stream_record record = {argv[2], argv[3]};
    struct kv_stream stream;
    if (!kv_exec_id_arg(exec, argv[4], &record.id))
        return;
    if (record.producer.count == 0 || record.iid.count == 0) {
        kv_exec_errorf(exec, "ERR %s ID must be non-empty",
                       record.producer.count == 0 ? "producer" : "idempotent");
        return;
    }
    if (!kv_exec_sizes_ok(exec, record.producer, 0) || !kv_exec_sizes_ok(exec, record.iid, 0) ||
        !open_existing(exec, &stream, argv[1]))
        return;
    add_record(exec, &stream, &record);
    kv_stream_close(&stream, NULL);
}
