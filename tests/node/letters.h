/* SPDX-License-Identifier: Apache-2.0 */
#ifndef TESTS_NODE_LETTERS_H
#define TESTS_NODE_LETTERS_H

/*
 * A service that sends every kind of message, and counts them. Each key has a counter for each
 * action and each other key. An action in capitals sends a message, whose arrival at the other key
 * is the same action in lower case, so both counters are equal once everything has drained.
 *
 * tests/node/letters_sample.tar.xz has these commands in its log, so their meaning must not change.
 */
#include <ctype.h>
#include <string.h>

#include "skein/handler.h"
#include "skein/node.h"
#include "skein/outbox.h"
#include "skein/table.h"

enum action {
    WRITE = 'W',  /* a numbered message, whose receiver counts a MISTAKE unless it is the next */
    LATER = 'L',  /* in `number` ms */
    CHARGE = 'C', /* through a handler, whose result is the arrival */
    EXPORT = 'E', /* the same through an export */
    REFUSE = 'R', /* it never arrives, but fails */
    HOLD = 'H',   /* replace the key's named message to itself, which is due in `number` ms */
    CANCEL = 'X', /* that message */
    MISTAKE = '!'
};

struct letter {
    char action, key, other, unused;
    uint32_t number;
};

static size_t
second_byte(const void *bytes, size_t count, const void **out_key)
{
    *out_key = count > 1 ? (const char *)bytes + 1 : NULL;
    return 1;
}

static uint32_t
count_up(void *table, struct letter counter, uint32_t amount)
{
    uint32_t number = 0;
    skein_table_read(table, &counter, 3, &number, sizeof number);
    number += amount;
    if (amount)
        skein_table_write(table, &counter, 3, &number, sizeof number);
    return number;
}

/* A hold that is replaced or cancelled counts as having arrived. */
static void
end_hold(void *table, char key)
{
    uint32_t count = count_up(table, (struct letter){HOLD, key, key}, 0);
    skein_table_write(table, &(struct letter){'h', key, key}, 3, &count, sizeof count);
}

static void
receive_letter(void *table, struct letter letter)
{
    uint32_t count = count_up(table, letter, 1);
    if ((letter.action == 'w' || letter.action == 'h') && count != letter.number)
        count_up(table, (struct letter){MISTAKE, letter.key, letter.key}, 1);
    if (letter.action == 'r')
        (void)!skein_command_undo();
}

static void
send_letter(void *table, struct letter letter, uint64_t time_ms)
{
    const struct skein_bytes hold = skein_bytes_static("hold", 4);
    if (letter.action == HOLD || letter.action == CANCEL) {
        letter.other = letter.key;
        end_hold(table, letter.key);
    }
    if (letter.action == CANCEL) {
        skein_outbox_cancel((struct skein_bytes){0}, hold);
        return;
    }
    const struct letter arrival = {(char)tolower(letter.action), letter.other, letter.key, 0,
                                   count_up(table, letter, 1)};
    struct skein_outbox_message message = {skein_bytes_static(&arrival, sizeof arrival)};
    if (letter.action == CHARGE || letter.action == EXPORT)
        message.handler = letter.action == CHARGE ? "charge" : "export";
    if (letter.action == LATER || letter.action == HOLD)
        message.due_ms = time_ms + letter.number;
    if (letter.action == HOLD)
        message.name = hold;
    skein_outbox_send(&message);
}

static uint16_t letters_outbox_edition = 1;

static void
apply_letter(void *table, const struct skein_command *command, struct skein_reply *reply)
{
    struct letter letter;
    if (command->count != sizeof letter || skein_command_edition() < letters_outbox_edition)
        return;
    memcpy(&letter, command->data, sizeof letter);
    if (islower(letter.action))
        receive_letter(table, letter);
    else
        send_letter(table, letter, command->time_ms);
}

/* The reply lists the partition's counters, each as a letter. */
static void
list_counters(void *table, const struct skein_command *command, struct skein_reply *reply)
{
    struct skein_table_cursor *cursor = skein_table_cursor_open(table, "", 0);
    for (struct skein_bytes key, value; skein_table_cursor_next(cursor, &key, &value) == 0;) {
        struct letter counter = {0};
        memcpy(&counter, key.data, 3);
        memcpy(&counter.number, value.data, sizeof counter.number);
        skein_reply_put(reply, &counter, sizeof counter);
    }
    skein_table_cursor_close(cursor);
}

/* A handler's success. */
static int
return_letters(const struct skein_delivery *messages, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        skein_reply_put(messages[i].result, messages[i].data.data, messages[i].data.count);
        *messages[i].result_edition = 0;
    }
    return 0;
}

#endif
