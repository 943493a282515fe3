/* SPDX-License-Identifier: Apache-2.0 */
#ifndef NODE_CREDENTIALS_H
#define NODE_CREDENTIALS_H

#include "net/identity/digest.h"
#include "net/tls/watch.h"
#include "replica/api/adapter.h"
#include "skein/admin.h"
#include "skein/fiber.h"

/* The files with a service's credentials, which are read again every second: the passwords of its
 * management port, and the certificates of its client port. The store has its own, with users. */

#define NODE_PASSWORD_COUNT_MAX 8

struct node_passwords {
    uint8_t digests[NODE_PASSWORD_COUNT_MAX][DIGEST_BYTES];
    size_t count;
};

/* Zeroed, it has nothing to look after. */
struct node_credentials {
    const char *password_file;
    struct node_passwords passwords;
    char password_failure[512]; /* why the file is not in use, or "" */
    struct tls_watch tls;       /* it holds a reference to its context */
    struct tls_expiry_metrics expiry;
    struct skein_tls *next_tls; /* takes its place between two reloads */
    struct skein_scope scope;
    bool is_running;
};

/* node_credentials_use_passwords - read @path, which is borrowed. Suspends.
 * **Returns** 0; an error with @out_why. */
int node_credentials_use_passwords(struct node_credentials *credentials, const char *path,
                                   char out_why[512]) SKEIN_MUST_CHECK;
/* node_credentials_use_tls - in place of an earlier context. **Returns** as skein_spawn. */
int node_credentials_use_tls(struct node_credentials *credentials,
                             struct skein_tls *tls) SKEIN_MUST_CHECK;
/* node_credentials_attach - have @admin check the passwords and report what needs attention. Close
 * it before node_credentials_deinit. */
void node_credentials_attach(struct node_credentials *credentials, const struct adapter *machine,
                             bool has_handlers, struct skein_admin *admin);
/* node_credentials_deinit - Suspends. */
void node_credentials_deinit(struct node_credentials *credentials);

#endif
