/* SPDX-License-Identifier: Apache-2.0 */
#ifndef ETCD_PROGRAM_REMOTE_H
#define ETCD_PROGRAM_REMOTE_H

#include "etcd/wire/message.h"
#include "skein/rpc.h"
#include "skein/tls.h"

/* The importer's connection to one server of the etcd API. It has one call at a time. */

#define ETCD_PASSWORD_BYTES_MAX 4096

struct etcd_remote_options {
    const char *address; /* HOST:PORT, perhaps after http:// or https:// */
    const char *ca_file, *cert_file, *key_file;
    const char *user, *password_file;
};

struct etcd_remote {
    const char *address;
    struct skein_tls_options tls;
    struct skein_rpc_channel *channel;
    struct skein_rpc_method method;
    struct skein_rpc_call *call; /* the latest, which owns `response` */
    struct etcd_span response;
    struct etcd_buffer token;
    const char *user;                           /* NULL without a login */
    char password[ETCD_PASSWORD_BYTES_MAX + 4]; /* with space for a byte order mark */
    bool has_answered;
};

/* etcd_remote_fail - print a message about this server. Returns false. */
bool etcd_remote_fail(const struct etcd_remote *remote, const char *format, ...)
    __attribute__((format(printf, 2, 3)));
/* etcd_remote_fail_call - print why the latest call failed, and the fix. Returns false. */
bool etcd_remote_fail_call(const struct etcd_remote *remote);

/* etcd_remote_init - prepare a zeroed @remote, and log in. Returns false after printing why. It
 * needs etcd_remote_deinit in either case. */
bool etcd_remote_init(struct etcd_remote *remote, const struct etcd_remote_options *options);
void etcd_remote_deinit(struct etcd_remote *remote);

/* etcd_remote_log_in - use this user for the further calls. Returns false after printing why. */
bool etcd_remote_log_in(struct etcd_remote *remote, const char *user, char *password);

/* etcd_remote_call - make a unary call that is safe to repeat. Returns its status. */
int etcd_remote_call(struct etcd_remote *remote, const char *path, const ProtobufCMessage *request);

/* etcd_remote_stream, etcd_remote_next - send the only request of a stream, and get its responses.
 * They return false after printing why. */
bool etcd_remote_stream(struct etcd_remote *remote, const char *path,
                        const ProtobufCMessage *request);
bool etcd_remote_next(struct etcd_remote *remote);

#endif
