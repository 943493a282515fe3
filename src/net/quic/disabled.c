/* SPDX-License-Identifier: Apache-2.0 */
/* Stubs for a build without the `quic` feature. Opening an endpoint fails, so the other functions
 * are never called. */
#include <errno.h>

#include "base/assert.h"
#include "base/usage.h"
#include "core/why.h"
#include "net/quic/admission.h"
#include "net/quic/refusal.h"
#include "net/quic/relay.h"
#include "net/quic/unacked.h"
#include "skein/quic.h"

int
skein_quic_open_why(struct skein_quic **out_quic, const struct skein_addr *local,
                    const struct skein_quic_options *options, char out_why[SKEIN_WHY_BYTES_MAX])
{
    return why_fail(out_why, -EOPNOTSUPP, "cannot open a QUIC endpoint on UDP port %u: %s",
                    local->port, skein_error_text(-EOPNOTSUPP));
}

int
skein_quic_close(struct skein_quic *quic, uint64_t deadline_ns)
{
    return 0;
}

void
skein_quic_local(struct skein_quic *quic, struct skein_addr *out_addr)
{
    skein_unreachable();
}

int
skein_quic_rebind(struct skein_quic *quic, const struct skein_addr *local)
{
    skein_unreachable();
}

struct skein_quic_shards *
skein_quic_shards_open(void)
{
    return NULL;
}

void
skein_quic_shards_close(struct skein_quic_shards *shards)
{
}

void
skein_quic_stats_read(struct skein_quic *quic, struct skein_quic_stats *out_stats)
{
    skein_unreachable();
}

int
skein_quic_connect(struct skein_quic *quic, const struct skein_quic_peer *peer,
                   const char *protocol, struct skein_quic_conn **out_conn,
                   struct skein_tls_error *out_error, uint64_t deadline_ns)
{
    skein_unreachable();
}

int
skein_quic_listen(struct skein_quic *quic, const char *protocol)
{
    skein_unreachable();
}

int
skein_quic_accept(struct skein_quic *quic, const char *protocol, struct skein_quic_conn **out_conn,
                  uint64_t deadline_ns)
{
    skein_unreachable();
}

void
skein_quic_conn_close(struct skein_quic_conn *conn)
{
}

void
skein_quic_conn_abort(struct skein_quic_conn *conn, uint64_t code)
{
    skein_unreachable();
}

int
skein_quic_conn_wait(struct skein_quic_conn *conn, uint64_t deadline_ns)
{
    skein_unreachable();
}

void
skein_quic_conn_info(struct skein_quic_conn *conn, struct skein_quic_conn_info *out_info)
{
    skein_unreachable();
}

int
skein_quic_stream_open(struct skein_quic_conn *conn, struct skein_stream **out_stream,
                       uint64_t deadline_ns)
{
    skein_unreachable();
}

int
skein_quic_stream_accept(struct skein_quic_conn *conn, struct skein_stream **out_stream,
                         uint64_t deadline_ns)
{
    skein_unreachable();
}

int64_t
quic_stream_unacked_bytes(struct skein_stream *stream)
{
    return -EOPNOTSUPP;
}

void
skein_quic_stream_set_priority(struct skein_stream *stream, enum skein_quic_priority priority)
{
    skein_unreachable();
}

void
skein_quic_stream_reset(struct skein_stream *stream)
{
    skein_unreachable();
}

int
skein_quic_datagram_send(struct skein_quic_conn *conn, const void *data, size_t count)
{
    skein_unreachable();
}

ssize_t
skein_quic_datagram_recv(struct skein_quic_conn *conn, void *data, size_t count,
                         uint64_t deadline_ns)
{
    skein_unreachable();
}

struct skein_quic_pool *
skein_quic_pool_open(struct skein_quic *quic, const struct skein_quic_pool_options *options)
{
    skein_unreachable();
}

int
skein_quic_pool_stream(struct skein_quic_pool *pool, const struct skein_quic_peer *peer,
                       const char *protocol, struct skein_stream **out_stream,
                       struct skein_tls_error *out_error, uint64_t deadline_ns)
{
    skein_unreachable();
}

void
skein_quic_pool_close(struct skein_quic_pool *pool)
{
}

int
skein_quic_use_relay(struct skein_quic *quic, const struct skein_public_key *key,
                     const struct skein_addr *addr, struct skein_tls_error *out_error,
                     uint64_t deadline_ns)
{
    skein_unreachable();
}

int
skein_quic_relay_open_why(struct skein_quic_relay **out_relay, struct skein_quic *quic,
                          const struct skein_quic_relay_options *options,
                          char out_why[SKEIN_WHY_BYTES_MAX])
{
    skein_unreachable();
}

void
skein_quic_relay_stats_read(struct skein_quic_relay *relay,
                            struct skein_quic_relay_stats *out_stats)
{
    skein_unreachable();
}

void
skein_quic_relay_close(struct skein_quic_relay *relay)
{
}

char *
skein_quic_libraries(char out_text[SKEIN_QUIC_LIBRARIES_BYTES])
{
    out_text[0] = '\0';
    return out_text;
}

void
quic_budget_for_all(struct skein_quic *quic)
{
    skein_unreachable();
}

void
quic_report_rejections(struct skein_quic *quic, struct quic_rejection_handler handler)
{
    skein_unreachable();
}

void
quic_heed_refusals(struct skein_quic *quic)
{
    skein_unreachable();
}

int
quic_relay_add(struct skein_quic *quic, const struct quic_relay_use *use)
{
    skein_unreachable();
}

int
quic_relay_await(struct skein_quic *quic, uint64_t deadline_ns)
{
    skein_unreachable();
}

const char *
quic_relay_trouble(const struct skein_quic *quic, size_t index)
{
    skein_unreachable();
}

void
quic_relay_set_keep_alive(struct skein_quic *quic, uint64_t keep_alive_ns)
{
    skein_unreachable();
}

void
quic_relay_set_silence(struct skein_quic *quic, uint64_t silence_ns)
{
    skein_unreachable();
}

void
quic_relay_only_dial(struct skein_quic *quic)
{
    skein_unreachable();
}

void
quic_reset_by_key(struct skein_quic *quic, const struct skein_key *key)
{
    skein_unreachable();
}

struct quic_paths
quic_paths_to(struct skein_quic *quic, const struct skein_public_key *key, const char *protocol)
{
    skein_unreachable();
}

int
quic_relay_serve(struct skein_quic_relay **out_relay, struct skein_quic *quic,
                 const struct skein_public_key *own_key, quic_relay_judge_fn *judge, void *owner)
{
    skein_unreachable();
}

int
quic_relay_take_hellos(struct skein_quic_relay *relay)
{
    skein_unreachable();
}

bool
quic_relay_is_over_tcp(const struct skein_quic *quic, size_t index)
{
    skein_unreachable();
}

bool
quic_book_knows(const struct skein_quic *quic, const struct skein_public_key *key)
{
    skein_unreachable();
}

void
quic_book_export(const struct skein_quic *quic, struct wire_writer *out)
{
    skein_unreachable();
}

void
quic_book_import(struct skein_quic *quic, struct wire_reader in)
{
    skein_unreachable();
}

int
quic_relay_listen_tcp(struct skein_quic_relay *relay, const struct skein_addr *addr)
{
    skein_unreachable();
}

void
quic_relay_take_tcp(struct skein_quic_relay *relay, int handle)
{
    skein_unreachable();
}

size_t
quic_relay_admit_again(struct skein_quic_relay *relay)
{
    skein_unreachable();
}
