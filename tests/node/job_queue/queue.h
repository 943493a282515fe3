/* SPDX-License-Identifier: Apache-2.0 */
#include "skein/http.h"
#include "skein/node.h"

struct service {
    struct skein_http_server *server;
};

extern const struct skein_machine_ops queue_machine;
bool queue_drop(void *machine, const struct skein_partition_range *keep);
int queue_merge(void *machine, struct skein_source *source);
bool queue_frees(const void *data, size_t count);
int queue_handle(struct skein_http_exchange *x, void *node);
struct skein_node_options queue_service(struct service *service);
