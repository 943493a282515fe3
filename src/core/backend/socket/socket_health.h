/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CORE_SOCKET_HEALTH_H
#define CORE_SOCKET_HEALTH_H

#include <stdint.h>

#include "skein/net.h"

/*
 * A read-only socket option that gives the kernel's evidence of whether a TCP peer's machine is
 * alive. The option is not public, so a backend that does not know it returns -SKEIN_EINVALID.
 */

#define SOCKET_HEALTH ((enum skein_socket_option_name)1000)
#define SOCKET_HEALTH_QUIET_MS_MAX 0x7ffffffu

struct socket_health {
    uint32_t segment_count; /* the segments received, of any kind; it wraps around */
    /* The time since the last data or acknowledgement; about 37 hours at most. */
    uint32_t quiet_ms;
    uint32_t unanswered_count; /* unanswered retransmissions or probes in a row; 15 at most */
};

static inline int64_t
socket_health_pack(struct socket_health health)
{
    uint64_t quiet_ms =
        health.quiet_ms < SOCKET_HEALTH_QUIET_MS_MAX ? health.quiet_ms : SOCKET_HEALTH_QUIET_MS_MAX;
    uint64_t unanswered_count = health.unanswered_count < 15 ? health.unanswered_count : 15;
    return (int64_t)(quiet_ms << 36 | unanswered_count << 32 | health.segment_count);
}

static inline struct socket_health
socket_health_unpack(int64_t value)
{
    return (struct socket_health){.segment_count = (uint32_t)value,
                                  .quiet_ms = (uint32_t)(value >> 36),
                                  .unanswered_count = (uint32_t)(value >> 32) & 15};
}

#endif
