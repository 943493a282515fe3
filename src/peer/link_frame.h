/* SPDX-License-Identifier: Apache-2.0 */
#ifndef PEER_LINK_FRAME_H
#define PEER_LINK_FRAME_H

#include <stddef.h>
#include <stdint.h>

#include "base/bytes.h"

/*
 * Frames on a byte stream between two nodes. This code does no I/O, and serves link_tcp and its
 * fuzzer.
 *
 *   u32 bytes | u32 crc32c of the payload | payload
 *
 * A frame has 1 to `limit_bytes` bytes. Beyond the size of an ordinary message, memory grows with
 * the bytes that have arrived, not with what a header claims. Each payload gets a buffer of its
 * own, so that a retained log entry pins no other frames.
 */

#define LINK_FRAME_HEADER_BYTES 8u

/* To initialize a parser for a new stream, zero it and set limit_bytes. */
struct link_frame_parser {
    uint32_t limit_bytes;
    /* The sender is authenticated, so a frame's buffer is allocated at its full size at once. */
    bool trusted;
    uint8_t header[LINK_FRAME_HEADER_BYTES];
    uint32_t header_count;
    struct skein_bytes_buf *buf;
    size_t count;
};

/*
 * link_frame_feed - take bytes off the front of (*data, *count) up to the end of one frame.
 * **Ownership**: bytes_unref @out_payload if the result is 1.
 * **Returns** 1: a frame; 0: all bytes are taken, more have to follow; -SKEIN_ETOOBIG: an empty or
 * too large frame; -SKEIN_ECORRUPT: its checksum is wrong; -SKEIN_ENOMEM. After a failure the
 * stream is unusable.
 */
int link_frame_feed(struct link_frame_parser *parser, const uint8_t **data, size_t *count,
                    struct bytes *out_payload) SKEIN_MUST_CHECK;
/* link_frame_space - how many bytes of the current frame can be received straight into *@out_space.
 * Feeding them from there saves a copy. */
size_t link_frame_space(const struct link_frame_parser *parser, uint8_t **out_space);
void link_frame_parser_deinit(struct link_frame_parser *parser);
void link_frame_header(uint8_t out_header[LINK_FRAME_HEADER_BYTES], const void *payload,
                       size_t count);

/*
 * The protocol has versions, so that a cluster can be upgraded node by node. Each side announces
 * the range that it speaks, and the two use the highest version that is in both:
 *
 *   dialler [5, 6] -- hello 6, from 5 ---> [5, 5]   welcome: 5
 *   dialler [5, 6] -- hello 6, from 5 ---> [7, 8]   another version: 7 to 8
 *
 * Every later hello begins like that of version 5, which release 0.10.0 speaks. Version 6 adds
 * the messages of peer/message.h.
 */
#define LINK_VERSION_MIN 5u
#define LINK_VERSION_MAX 6u

struct link_versions {
    uint16_t min, max; /* versions start at 1; both are 0 if none were announced */
};
/* link_versions_choose - the highest version in both ranges, or 0 if there is none. */
uint16_t link_versions_choose(struct link_versions ours, struct link_versions theirs);

/*
 * A *claim* is what a node reports about its cluster (replica/peer/foreign_cluster.h).
 * Format: 16 bytes id | u8 flags (1 serves, 2 yields, 4 has members, 8 is replaced,
 *                                 16 is contested)
 */
struct link_claim {
    uint8_t cluster[16]; /* all zero if the node has no cluster yet, or does not report it */
    bool serves;         /* the cluster has a leader */
    bool yields;         /* The cluster gives way to another, so all its nodes must stop. */
    bool has_members;    /* it has more than one node */
    bool is_replaced;    /* it yields to its successor */
    bool is_contested;   /* it has kept its majority beside a recovered cluster that it meets now */
};
struct wire_reader;
struct wire_writer;
void link_claim_encode(struct wire_writer *out, const struct link_claim *claim);
/* link_claim_decode - read a claim. If it is truncated, this sets the `failed` flag of @in. */
void link_claim_decode(struct wire_reader *in, struct link_claim *out_claim);

/*
 * The answer to a hello: u8 verdict | u16 lowest version | u16 highest version
 *
 * With LINK_WELCOME, both versions are the chosen version. Otherwise they give the range that the
 * answering side speaks. A hello below LINK_VERSION_MIN gets only the verdict.
 */
#define LINK_ANSWER_BYTES_MAX 5u
enum link_verdict {
    LINK_WELCOME,
    LINK_WRONG_VERSION,
    LINK_WRONG_CLUSTER,
    LINK_WRONG_NODE,
    /* Only nodes with keys give the following answers. */
    LINK_WRONG_KEY,
    LINK_NEEDS_KEY,
    /* Try again later: the node is loading (link_loading), or cannot redeem the ticket now. Only
     * the leader redeems tickets, one at a time. */
    LINK_NOT_YET,
    LINK_TICKET_INVALID,
    LINK_TICKET_EXPIRED,
    LINK_TICKET_USED,
    LINK_TICKET_CONFLICT,
    LINK_OTHER_CLUSTER, /* with or without keys, but only to a hello that has a claim */
    LINK_REPLACED,      /* likewise; the answering node's cluster has replaced the dialler's */
    LINK_VERDICT_END
};
const char *link_verdict_text(enum link_verdict verdict);
struct link_answer {
    enum link_verdict verdict;
    struct link_versions versions; /* {0, 0}: the answer is one byte */
};
/* link_answer_encode - **Returns** the number of bytes written to @out. */
size_t link_answer_encode(uint8_t out[LINK_ANSWER_BYTES_MAX], const struct link_answer *answer);
/* link_answer_decode - **Returns** 0, or -SKEIN_EPROTO if @payload is not an answer. A verdict that
 * this build does not know is decoded as LINK_VERDICT_END. */
int link_answer_decode(struct bytes payload, struct link_answer *out_answer) SKEIN_MUST_CHECK;

/* A node that is loading answers every hello with LINK_NOT_YET, and then with this frame.
 * u64 count | u64 done bytes | u64 total bytes | i32 seconds left | u32 seconds elapsed */
#define LINK_LOADING_BYTES 32u
struct link_loading {
    uint64_t count; /* a counter that grows while the load makes progress */
    uint64_t done_bytes, total_bytes;
    int32_t left_s; /* negative if that is unknown */
    uint32_t elapsed_s;
};
void link_loading_encode(uint8_t out[LINK_LOADING_BYTES], const struct link_loading *loading);
struct link_loading link_loading_decode(const uint8_t data[LINK_LOADING_BYTES]);

#endif
