/* SPDX-License-Identifier: Apache-2.0 */
#ifndef NET_DIAL_H
#define NET_DIAL_H

#include "skein/dial.h"

/* The race of skein/dial.h, for connections of any kind. */

struct net_race {
    /* Either a name with its resolver, port and family, or the addresses in their order. */
    struct skein_dns *dns;
    const char *name;
    uint16_t port;
    enum skein_dns_family family;
    const struct skein_dns_addresses *addresses;
    /* How many of the owner's connections have failed in their logins. A name's addresses and
     * families take turns to go first by this count, or a server that accepts without serving would
     * win every race. */
    uint32_t turn;
    /* Runs in a fiber with a large stack, and returns 0 or an error. It keeps its connection, and
     * may succeed after another attempt has. */
    int (*attempt)(void *arg, const struct skein_addr *addr, uint64_t deadline_ns);
    void *arg;
};

/* net_race_run - **Returns** 0 if an attempt has succeeded; else as skein_dial. All attempts have
 * ended by then. */
int net_race_run(const struct net_race *race, uint64_t deadline_ns) SKEIN_MUST_CHECK;

/* net_dial_in_turn - like skein_dial, with the `turn` of a race. */
int net_dial_in_turn(struct skein_dns *dns, const char *name, uint16_t port, uint32_t turn,
                     uint64_t deadline_ns) SKEIN_MUST_CHECK;

/* net_dial_error_text - what an error of skein_dial means. Some codes come from the lookup, and
 * their usual texts would speak of a full queue or a missing item. */
static inline const char *
net_dial_error_text(int code)
{
    bool is_of_lookup = code == -SKEIN_EAGAIN || code == -SKEIN_ENOTFOUND;
    return is_of_lookup ? skein_dns_error_text(code) : skein_error_text(code);
}

#endif
