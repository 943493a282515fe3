/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_TEXTS_H
#define REPLICA_TEXTS_H

#include "base/bytes.h"
#include "base/hash/sha1.h"
#include "base/wire.h"

/*
 * Texts that recur in commands, such as scripts, travel between nodes as their digests
 * (docs/design/replication.md). The receiver restores the command byte for byte before
 * anything else sees it, so limits, checksums and the log do not depend on how it has travelled.
 *
 * A sender keeps no record of what each peer has. It sends a text in full when the text is new to
 * its own cache. A receiver that lacks a text refuses the command without effect, and the sender
 * then tries the next enum texts_form.
 *
 *   packed command: u32 bytes of the command | pieces
 *   piece:          u8 0 | u32 bytes | bytes          anything but a text
 *                   u8 1 | SHA-1 | u32 bytes | text   a text, which the receiver keeps
 *                   u8 2 | SHA-1                      a text that the receiver is presumed to have
 */

/* A shorter text is always sent in full, because that costs less than looking it up. */
#define TEXT_BYTES_MIN 256u
#define TEXTS_COUNT_MAX 256u
#define TEXTS_BYTES_MAX ((size_t)4 << 20)

struct replica_machine_ops;

/* A cache of the most recently used texts, for one shard. Zeroed memory is an empty cache. */
struct texts {
    struct text *list;
    size_t count, capacity, bytes;
    uint64_t use_count;
};

enum texts_form {
    TEXTS_BY_DIGEST,
    TEXTS_ONCE,    /* each text is sent in full where it first occurs in the command */
    TEXTS_UNPACKED /* for a receiver that could not cache even the texts sent in full */
};

void texts_deinit(struct texts *texts);
/* texts_keep - cache a copy of @text, replacing any text with the same @digest. */
void texts_keep(struct texts *texts, const uint8_t digest[SHA1_BYTES], struct bytes text);
/* texts_find - the text with @digest, which is valid until the cache changes; empty if it is
 * missing. */
struct bytes texts_find(struct texts *texts, const uint8_t digest[SHA1_BYTES]);

/* texts_measure - how many bytes of the machine's @command are texts. */
size_t texts_measure(const struct replica_machine_ops *ops, struct bytes command);

/* texts_pack - write @command to the empty @out. The machine's part of it begins at @body_at.
 * **Returns** false, and leaves @out empty, if the command is to be sent as it is. */
bool texts_pack(struct texts *texts, const struct replica_machine_ops *ops, struct bytes command,
                size_t body_at, enum texts_form form, struct wire_writer *out) SKEIN_MUST_CHECK;

/* texts_unpack - restore a command from untrusted bytes. **Returns** false if a text is missing,
 * memory is short or the bytes are malformed. **Ownership**: bytes_unref. */
bool texts_unpack(struct texts *texts, struct bytes packed,
                  struct bytes *out_command) SKEIN_MUST_CHECK;

#endif
