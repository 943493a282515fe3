/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KV_VERSION_H
#define KV_VERSION_H

/* The Redis release whose replies are followed; clients choose features by it. */
#define KV_REDIS_VERSION "7.4.0"
#define KV_REDIS_VERSION_NUMBER 0x070400

#endif
