/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KV_SERVICE_H
#define KV_SERVICE_H

/* The first byte of a PARTITION_SERVE request, which kv/partition/serve.c answers. */
enum kv_service {
    KV_SERVE_WAIT,
    KV_SERVE_EXPORT = 2, /* the value 1 was used only by release 0.2.0 */
    KV_SERVE_FEED,
    KV_SERVE_TRANSACTION,
    KV_SERVE_FEEDS
};

#endif
