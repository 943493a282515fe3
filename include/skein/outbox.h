/* SPDX-License-Identifier: Apache-2.0 */
#ifndef SKEIN_OUTBOX_H
#define SKEIN_OUTBOX_H

#include "skein/bytes.h"
#include "skein/error.h"

#ifdef __cplusplus
extern "C" {
#endif

/*
 * Send messages that are never lost, from the `apply` of a service whose machine is a table. A
 * message is stored with the command's other changes, and is undone with them.
 *
 *     extras.outbox_edition = 1;
 *
 *     skein_outbox_send(&(struct skein_outbox_message){.data = grant});
 *     skein_outbox_send(&(struct skein_outbox_message){.data = expire, .due_ms = at, .name = id});
 *     skein_outbox_send(&(struct skein_outbox_message){.data = order, .handler = "charge"});
 *
 * **To a key.** A message without a handler is a command. The partition that owns its `key_of`
 * applies it exactly once, after any transaction that has locked that key. Messages without a due
 * time from one routing key to another are applied in order. If the command is undone, the message
 * has failed. It is then kept for an operator, with the command's reply as the reason, and holds up
 * no later message.
 *
 * **For later.** A message with a due time is sent when log time reaches it. Until then, a command
 * can replace or cancel it by its name. If it goes to its own routing key, that is possible until
 * the moment at which it is applied.
 *
 * **To the outside.** A message with a handler is given to that function of skein/handler.h, beside
 * the partition's leader, either singly or in the ordered batches of an export.
 *
 * Each message belongs to a routing key, and follows it through splits, moves and backups. It waits
 * until its receiver has the edition under which it was sent. While the waiting messages exceed
 * --outbox-bytes, a client's command that sends another is undone and fails with -SKEIN_ENOMEM.
 *
 * The messages are rows of the table that no callback sees, so a machine with an `outbox_edition`
 * cannot use keys that begin with the eight bytes "\xff\xfeoutbox".
 */

#define SKEIN_OUTBOX_DATA_BYTES_MAX (1u << 20)
/* The limit on a routing key, a name and an idempotency key. */
#define SKEIN_OUTBOX_KEY_BYTES_MAX 4096u
#define SKEIN_OUTBOX_HANDLER_BYTES_MAX 64u

/* Only `data` is required. Everything is borrowed for the call. */
struct skein_outbox_message {
    struct skein_bytes data;
    const char *handler; /* NULL: `data` is a command */
    /* The routing key that the message belongs to. It defaults to the command's key, and must share
     * its hash slot. In a machine with a routing_key, a timer, a migration and any other command
     * without a key must name one, and with partitions that of a row which it has read. */
    struct skein_bytes from;
    uint64_t due_ms; /* log time; 0: at once */
    /* Replaces the waiting message that has this name and the same `from`. It needs a due time. */
    struct skein_bytes name;
    /* What the handler gets in place of the message's id, to pass on to a provider. A command that
     * a client repeats after a restore sends a new message, so use the id of an order or the like.
     */
    struct skein_bytes idempotency_key;
    uint64_t reserved[4];
};

/*
 * skein_outbox_send - in `apply` or `migrate`, send @message if the command is kept. It never fails
 * for a limit or a shortage. A failure undoes the command, as a failed change of the table does.
 * **Returns** 0; -SKEIN_EFORMAT while skein_command_edition is below `outbox_edition`;
 * -SKEIN_ETOOBIG if a field exceeds its limit, or the command's messages 32 MiB; -SKEIN_EINVALID
 * anywhere else, in a machine without an `outbox_edition`, or if a field breaks a rule above.
 */
int skein_outbox_send(const struct skein_outbox_message *message);

/*
 * skein_outbox_cancel - in `apply` or `migrate`, drop the message with @name, if one is waiting.
 * @from is as in skein_outbox_message, and may be empty.
 * **Returns** as skein_outbox_send.
 */
int skein_outbox_cancel(struct skein_bytes from, struct skein_bytes name);

#ifdef __cplusplus
}
#endif

#endif
