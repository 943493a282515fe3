/* SPDX-License-Identifier: Apache-2.0 */
/* What every part of a replica asks of its host. */
#include "replica/state/host.h"

#include <stdarg.h>
#include <stdio.h>
#include <string.h>

#include "base/mem.h"
#include "replica/membership/indexes.h"
#include "replica/state/log.h"
#include "replica/state/replica.h"

struct replica *
host_group(struct host *host, uint32_t group)
{
    return group < host->group_count ? host->groups[group] : NULL;
}

bool
host_knows(const struct host *host, uint32_t node)
{
    for (uint32_t i = 0; i < host->known_count; i++)
        if (host->known[i] == node)
            return true;
    return false;
}

void
host_peer_deinit(struct peer *peer)
{
    mem_free(peer->met);
    wire_writer_deinit(&peer->appends);
    wire_writer_deinit(&peer->signs);
    wire_writer_deinit(&peer->forwards);
    wire_writer_deinit(&peer->replies);
    for (uint32_t s = 0; s < REPLICA_SESSIONS; s++)
        mem_free(session_at(peer, s)->window);
}

static void
end_with(struct host *host, int code)
{
    host->failure = code;
    for (uint32_t i = 0; i < host->group_count; i++) {
        host->groups[i]->phase = REPLICA_FAILED;
        skein_wake_all(&host->groups[i]->checkpoint.ended);
    }
    skein_wake_all(&host->requests.idle_wake);
    driver_signal(host);
}

void
host_fail(struct host *host, int code, const char *format, ...)
{
    if (host->failure < 0)
        return;
    va_list args;
    va_start(args, format);
    vsnprintf(host->why, sizeof host->why, format, args);
    va_end(args);
    host_log(host, OBS_ERROR, "failed", "error=%s why=\"%s\"", skein_error_name(code), host->why);
    end_with(host, code);
}

void
host_retire(struct host *host)
{
    skein_assert(host->options.is_partition);
    if (host->failure < 0)
        return;
    snprintf(host->why, sizeof host->why, "partition %u continues without this replica",
             host->options.partition);
    host_log(host, OBS_INFO, "the replica has left its partition", "partition=%u",
             host->options.partition);
    end_with(host, -SKEIN_EREMOVED);
}

int
host_refusal(const struct host *host)
{
    int code = host->failure;
    skein_assert(code < 0);
    bool ends = code == -SKEIN_EREMOVED || code == -SKEIN_EIDENTITY || code == -SKEIN_EFORMAT;
    return ends ? -SKEIN_ECLOSED : -SKEIN_ELATCHED;
}

struct replica_edition
edition_known(const struct host *host)
{
    const struct replica_edition *max = &host->options.edition_max;
    uint16_t machine = host->options.machine_ops->edition;
    struct replica_edition known = {REPLICA_EDITION_LOG, machine ? machine : 1};
    if (max->log && max->log < known.log)
        known.log = max->log;
    if (max->machine && max->machine < known.machine)
        known.machine = max->machine;
    return known;
}
