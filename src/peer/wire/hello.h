/* SPDX-License-Identifier: Apache-2.0 */
#ifndef PEER_WIRE_HELLO_H
#define PEER_WIRE_HELLO_H

#include "peer/link_frame.h"

#define LINK_VERSIONS ((struct link_versions){LINK_VERSION_MIN, LINK_VERSION_MAX})

/*
 * The hello is the first frame that a dialler sends:
 *   u64 magic | u16 highest version | u32 from | u32 to | u8 name bytes | name |
 *   u16 lowest version | a claim | any fields of later versions
 */
#define LINK_HELLO_BYTES_MAX 128u
struct link_hello {
    uint32_t from;
    uint32_t to;
    char name[65];
    struct link_versions versions;
    struct link_claim claim;
};
void link_hello_encode(struct wire_writer *out, const struct link_hello *hello);
/* link_hello_decode - **Returns** 0; -SKEIN_EPROTO if @payload is not a hello; -SKEIN_EFORMAT if
 * its version is below LINK_VERSION_MIN. */
int link_hello_decode(struct bytes payload, struct link_hello *out_hello) SKEIN_MUST_CHECK;

/*
 * The channels between two nodes. Members use a single one in plaintext. With keys,
 * each kind of traffic has a stream of its own, so that no kind waits behind another.
 */
enum link_channel {
    LINK_PLAIN,
    LINK_CONTROL, /* votes, heartbeats, acknowledgements and other short messages */
    LINK_APPENDS,
    LINK_SNAPSHOTS,
    LINK_FORWARDS,
    /* The channels above connect two members. Those below are opened with a preface. */
    LINK_SHARD,
    LINK_PINGS,
    LINK_HISTORY, /* the acceptor sends its key history (peer/rotation.h), and hangs up */
    LINK_CHANNEL_END
};

#define LINK_MEMBER_END LINK_SHARD

/* A preface: u64 magic | u8 version | u8 channel | u16 shard | the keyed hello, unless TLS follows
 */
#define LINK_PREFACE_MAGIC UINT64_C(0x545345554745494b)
#define LINK_PREFACE_VERSION 2

/* The hello on an authenticated stream, and after a preface.
 * u8 channel | u8 bytes | the hello above | a credential, possibly empty, up to the end */
#define LINK_KEYED_HELLO_BYTES_MAX 4096u
/* link_keyed_hello_encode - encode everything except the credential, which the caller appends. */
void link_keyed_hello_encode(struct wire_writer *out, const struct link_hello *hello,
                             enum link_channel channel);
/* link_keyed_hello_decode - like link_hello_decode, for an authenticated stream. @out_credential is
 * borrowed from @payload. */
int link_keyed_hello_decode(struct bytes payload, struct link_hello *out_hello,
                            enum link_channel *out_channel,
                            struct bytes *out_credential) SKEIN_MUST_CHECK;

#endif
