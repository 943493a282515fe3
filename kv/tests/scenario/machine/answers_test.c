/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Plays answers.table and libraries.lua, which spell out replies at the exact limits of commands.
 * A transcript cannot do that, because it sets neither the log time nor what a batch contains.
 *
 *     COMMAND ; COMMAND => REPLY      applies a batch; without "=>" no reply may be an error
 *     COMMAND => REPLY | EVENTS       also compares what the server was told
 *     query COMMAND => REPLY          asks without the log
 *     repeat N COMMAND                applies it N times in one batch, with $i from 1 to N
 *     wait MS, limit BYTES, db N, edition N, fresh
 *
 * A reply is RESP without the lengths of strings, and with spaces for line ends. "..." is any text.
 * Both sides may have \xNN for a byte, $[N] for N times "x", and $[N:C] for N times C.
 */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "tests/scenario/fixture/store.h"
#include "kv/sim/oracle/oracle.h"

#define FOLDER SOURCE_DIR "/kv/tests/scenario/machine/"
#define LINE_BYTES 512

static struct rig rig;
static struct wire_writer events;

static void
put_text(struct wire_writer *out, const char *text)
{
    wire_put_raw(out, text, strlen(text));
}

static void
put_escaped(struct wire_writer *out, const uint8_t *data, size_t count)
{
    char text[8];
    for (size_t i = 0; i < count; i++) {
        snprintf(text, sizeof text, data[i] >= ' ' && data[i] <= '~' ? "%c" : "\\x%02x", data[i]);
        put_text(out, text);
    }
}

static void
on_event(void *owner, char kind, const char *name, uint8_t db, struct kv_arg key)
{
    put_text(&events, " ");
    put_text(&events, name);
    put_text(&events, ":");
    put_escaped(&events, key.data, key.count);
}

static void
on_changed(struct keyspace_observer *observer, uint8_t db, const struct kv_arg *key)
{
}

static void
on_blocked(struct keyspace_observer *observer, const struct keyspace_waiter *waiter)
{
    char name[40];
    snprintf(name, sizeof name, "blocked-%" PRIu64 "ms", waiter->timeout_ms);
    for (uint32_t i = 0; i < waiter->key_count; i++)
        on_event(NULL, 0, name, waiter->db, waiter->keys[i]);
}

static void
on_unblocked(struct keyspace_observer *observer, uint64_t id)
{
    on_event(NULL, 0, "unblocked", 0, (struct kv_arg){(const uint8_t *)&id, sizeof id});
}

static void
open_rig(void)
{
    static struct keyspace_observer observer = {on_changed, on_blocked, on_unblocked};
    rig_open(&rig);
    rig.keys->listener.event = on_event;
    rig.keys->observer = &observer;
}

static void
close_rig(int line_number)
{
    const char *fault = oracle_store_fault(rig.keys);
    EXPECT_THAT(!fault && !rig.keys->failure, "answers.table:%d: %s", line_number,
                fault ? fault : "the keyspace has failed");
    rig_close(&rig);
}

static void
put_reply(struct wire_writer *out)
{
    for (const uint8_t *at = rig.reply.data, *end = at + rig.reply.count; at < end;) {
        const uint8_t *line_end = memmem(at, (size_t)(end - at), "\r\n", 2);
        size_t count = (size_t)((line_end ? line_end : end) - at);
        if (at[0] == '$' && at[1] != '-') {
            count = strtoul((const char *)at + 1, NULL, 10);
            at = line_end + 2;
        }
        put_text(out, out->count ? " " : "");
        put_text(out, count ? "" : "''");
        put_escaped(out, at, count);
        at += count + 2;
    }
}

static void
add_commands(char *text, int number)
{
    for (char *rest; text; text = rest) {
        char command[LINE_BYTES];
        if ((rest = strstr(text, " ; ")))
            *rest = '\0', rest += 3;
        const char *mark = strstr(text, "$i");
        if (mark)
            snprintf(command, sizeof command, "%.*s%d%s", (int)(mark - text), text, number,
                     mark + 2);
        rig_write(&rig, "%s", mark ? command : text);
    }
}

static void
play_batch(char *line, int line_number)
{
    struct wire_writer got = {0};
    char *wanted = strstr(line, " => ");
    bool is_query = strncmp(line, "query ", 6) == 0;
    long count = strncmp(line, "repeat ", 7) == 0 ? strtol(line + 7, &line, 10) : 1;
    if (wanted)
        *wanted = '\0', wanted += 4;
    for (int i = 1; i <= count; i++)
        add_commands(line + (is_query ? 6 : 0), i);
    events.count = 0;
    (void)(is_query ? rig_query : rig_apply)(&rig);
    put_reply(&got);
    if (wanted && strstr(wanted, " |")) {
        put_text(&got, " |");
        wire_put_raw(&got, events.data, events.count);
    }
    wire_put_u8(&got, 0);
    const char *text = (const char *)got.data;
    EXPECT_THAT(wanted ? rig_fits(text, wanted) : text[0] != '-' && !strstr(text, " -ERR"),
                "answers.table:%d: %.2000s", line_number, text);
    wire_writer_deinit(&got);
}

static void
play(char *line, int line_number)
{
    uint64_t number = strtoull(line + strcspn(line, " "), NULL, 10);
    if (rig_fits(line, "wait ...")) {
        rig.time_ms += number;
    } else if (rig_fits(line, "limit ...")) {
        rig.limits.reply_bytes_max = number;
    } else if (rig_fits(line, "db ...")) {
        rig.context.db = (uint8_t)number;
    } else if (rig_fits(line, "edition ...")) {
        rig.edition = (uint8_t)number;
    } else if (rig_fits(line, "fresh")) {
        close_rig(line_number);
        open_rig();
    } else if (line[0] && line[0] != '#') {
        play_batch(line, line_number);
    }
}

/* The text stays valid until the next call. */
static char *
read_file(const char *path)
{
    static char text[1 << 16];
    FILE *file = fopen(path, "re");
    size_t count = file ? fread(text, 1, sizeof text, file) : sizeof text;
    EXPECT_THAT(file && fclose(file) == 0 && count < sizeof text, "cannot read %s", path);
    text[count] = '\0';
    return text;
}

STORE_SCENARIO(answers)
{
    int line_number = 0;
    open_rig();
    for (char *rest = read_file(FOLDER "answers.table"); rest;)
        play(strsep(&rest, "\n"), ++line_number);
    close_rig(line_number);
    wire_writer_deinit(&events);
}

STORE_SCENARIO(libraries)
{
    const struct kv_arg argv[] = {RIG_TEXT("EVAL"), rig_word(read_file(FOLDER "libraries.lua")),
                                  RIG_TEXT("0"), RIG_TEXT("skein")};
    rig_open(&rig);
    rig_add(&rig, argv, BASE_COUNT_OF(argv));
    const char *reply = rig_apply(&rig);
    EXPECT_THAT(strcmp(reply, "$2\r\nok\r\n") == 0, "libraries.lua: %s", reply);
    rig_close(&rig);
}
