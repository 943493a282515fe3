/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CLUSTER_SOURCE_H
#define CLUSTER_SOURCE_H

#include "skein/cluster.h"
#include "skein/dns.h"

/* The built-in sources of addresses, as the `discover` option names them. */

#define SOURCE_ITEMS_MAX SKEIN_CLUSTER_FOUND_MAX

enum source_kind { SOURCE_SEED, SOURCE_DNS, SOURCE_SRV };

struct source_item {
    enum source_kind kind;
    uint16_t port; /* 0: this node's */
    char host[SKEIN_DNS_NAME_BYTES];
};

struct sources {
    struct source_item items[SOURCE_ITEMS_MAX];
    uint32_t count;
    bool mdns;
};

/* sources_parse - **Returns** 0; -SKEIN_EINVALID with a line in @out_why. */
int sources_parse(const char *text, struct sources *out_sources,
                  char out_why[SKEIN_WHY_BYTES_MAX]) SKEIN_MUST_CHECK;

/* A lookup that has failed. */
struct source_failure {
    int code;         /* 0: none has */
    const char *name; /* in the sources */
};

/* sources_find - resolve the items. A host that does not resolve still counts as listed, and only
 * sets @out_failure if the name servers are at fault. Suspends.
 * **Returns** 0; an error of a dns: or srv: lookup or of skein_for_each, which leaves the list
 * incomplete. */
int sources_find(const struct sources *sources, struct skein_dns *dns, uint16_t own_port,
                 struct skein_cluster_found *out_found,
                 struct source_failure *out_failure) SKEIN_MUST_CHECK;

#endif
