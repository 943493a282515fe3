/* SPDX-License-Identifier: Apache-2.0 */
#include "kv/sim/kinds.h"

#include <string.h>

#include "base/mem.h"

/* Each string is a knob: a list of alternative settings, separated by "|". A run sets half of the
 * knobs, each to one of its alternatives. Repeating an alternative makes it likelier. */
#define ANY_RUN                                                                                   \
    "strike=5%|strike=10%|strike=25%", "loaded=50%|loaded=50%|loaded=on",                         \
        "buggify=off|buggify=50%|buggify=on", "leases=on", "midway=20%|aimed=30%|aimed-write=on", \
        "crash=60|crash-all=20|stop=40|pause=60|isolate-leader=60|link=60|disk-slow=40|clock=60|" \
        "clog=60|transfer=80|stale-suffix=30|stale-leader=100|reset=60|disk-errors=30|memory=20", \
        "leaks=on|--shuffle|--quiesce|lmdb=50%"

static const char *const one_group[] = {
    ANY_RUN, "--nodes 3|--nodes 5|--groups 1|--groups 3",
    "tcp=off upgrade=off|tcp=off upgrade=off late-replies=20|tcp=on|transactions=on",
    "checkpoint-bytes=256 keep-bytes=0|checkpoint-bytes=4096 keep-bytes=0|loss=5%|repeat=10%|"
    "late=20%|torn=on",
    NULL};
static const char *const partitioned[] = {ANY_RUN, "replicas=1|replicas=3|replicas=3|--groups 3",
                                          "checkpoint-bytes=4096 keep-bytes=0|torn=on", NULL};
static const char *const commands[] = {ANY_RUN, "partitions=on", NULL};
static const char *const history[] = {ANY_RUN, "--groups 1|--groups 3", "transactions=on",
                                      "checkpoint-bytes=4096 keep-bytes=0|torn=on", NULL};
static const char *const routed[] = {ANY_RUN, "--members|--members|--partitions",
                                     "nat=100|relay=60", NULL};
static const char *const general[] = {ANY_RUN, NULL};
/* Half of these runs have no faults except their operators' mistakes, so no knob here adds
 * faults. */
static const char *const careless[] = {"loaded=50%", "leaks=on|--shuffle", NULL};
/* Calm runs leave LMDB out. It holds writes back while it flushes, and reads ahead on helper
 * threads. These waits can add up to more than oracle_calm.c allows for a reply. */
static const char *const calm[] = {"transactions=on|partitions=on", "--quiesce", NULL};
static const char *const distant_calm[] = {"transactions=on|partitions=on", "--quiesce",
                                           "witness=on|discovery=on", NULL};
static const char *const copies[] = {"routers=on", "leases=on", "leaks=on|lmdb=50%", NULL};
static const char *const gentle[] = {"leases=on", "leaks=on|--shuffle|--quiesce|lmdb=50%", NULL};
/* Features that a seed seldom draws by itself. Half of five knobs are set, so most runs have a pair
 * or a triple of them. */
#define RARE                                                                                     \
    "history=on|commands=on|transactions=on|witness=on|discovery=on|lmdb=on|keys=on|upgrade=on|" \
    "upkeep=on|members=on|partitions=on|leases=on|torn=on|--quiesce|buggify=on|loaded=on|"       \
    "lost-pops=on"
static const char *const mixed[] = {RARE, RARE, RARE, RARE, RARE, NULL};
static const char *const held[] = {"--groups 3|partitions=on", "lmdb=50%", "stop=40", NULL};
/* Few other faults occur here, because a pop with an unknown outcome excuses a lost element. */
static const char *const pops[] = {"--groups 1", "transactions=on", "leaks=on|--shuffle", NULL};

/* The first seed of a costly kind is short, so that all kinds run in the first minute. */
#define BRIEF .first_words = "--seconds 8"

const struct sim_kind sim_kinds[] = {
    {"dense", 130, 150, "dense=on", one_group},
    {"dense-partitions", 200, 1200, "dense=on partitions=on", partitioned},
    {"dense-splits", 100, 1400, "dense=on partitions=on layout-gap-ms=300", partitioned},
    {"splits", 100, 600, "dense=on partitions=on splits=on", partitioned},
    {"dense-members", 30, 150, "--members dense=on", general},
    {"dense-commands", 50, 300, "dense=on commands=on", commands},
    {"dense-history", 50, 300, "dense=on history=on", history},
    {"dense-history-partitions", 50, 2000, "dense=on history=on partitions=on", partitioned},
    {"plain", 90, 200, "", one_group},
    {"dense-careless", 30, 250, "dense=on careless=on partitions=off", careless},
    {"members", 50, 250, "--members", general},
    {"keys", 15, 250, "--members keys=on", general},
    {"routers", 25, 2000, "routers=on", routed, BRIEF},
    {"upgrade", 15, 250, "upgrade=on", general},
    {"commands", 40, 800, "commands=on", general, BRIEF},
    {"partitions", 70, 1100, "--partitions", partitioned, BRIEF},
    {"shortages", 30, 1300,
     "--seconds 10 --clients 2 --faults clog,aimed dense=on partitions=on replicas=1 commands=on "
     "buggify=on loaded=on",
     NULL},
    /* These have few clients, because their rare events come from the operator and the faults. */
    {"group-backups", 40, 500, "--groups 3 --clients 2 --seconds 12 upkeep=on buggify=on", NULL},
    {"group-members", 20, 300, "--members --groups 8 --clients 2 --seconds 15", NULL},
    {"damaged-partitions", 50, 1800,
     "--partitions --clients 2 --seconds 15 --faults flip,rot,disk-full,crash upkeep=on replicas=3 "
     "flip=100 disk-full=100 layout-gap-ms=300",
     NULL, BRIEF},
    {"sole-copies", 50, 1800,
     "--members --partitions --clients 1 --seconds 20 replicas=1 layout-gap-ms=300 upkeep=on", NULL,
     BRIEF},
    {"everything", 70, 1800, "--everything", general, BRIEF},
    {"api", 15, 2500, "--everything api=on", general, BRIEF},
    {"history", 25, 1800, "--everything history=on", general, BRIEF},
    {"held-history", 20, 400, "--clients 2 --seconds 10 hold=on", held},
    {"lost-pops", 20, 200, "--clients 3 --seconds 10 --faults transfer lost-pops=on", pops},
    {"small-tables", 20, 300, "--seconds 12 small-tables=on", general},
    {"gentle-small-tables", 15, 500, "gentle=on stranded=off small-tables=on", gentle},
    {"mixed", 80, 600, "--seconds 12", mixed},
    {"lmdb", 15, 2000, "--everything lmdb=on", general, BRIEF},
    {"discovery", 10, 2000, "--everything discovery=on", general, BRIEF},
    {"witness", 10, 1500, "--everything witness=on members=off", general, BRIEF},
    {"careless", 25, 2500, "careless=on", careless, BRIEF},
    {"calm", 15, 600, "--seconds 14 calm=on leaks=on", calm},
    {"hot-keys", 25, 1500, "--seconds 24 hot=on", NULL},
    {"distant-hot-keys", 10, 1500, "--seconds 24 hot=on distant=on", NULL},
    {"distant", 20, 600, "--everything distant=on", general},
    {"distant-calm", 25, 500, "--seconds 14 distant=on calm=on", distant_calm},
    {"gentle", 15, 500, "gentle=on", gentle},
    {"gentle-partitions", 40, 1500, "--partitions gentle=on", gentle},
    {"growth", 8, 6000, "--partitions --seconds 90 split-bytes=500 fault-gap-ms=20000", NULL,
     BRIEF},
    {"many-clients", 4, 4000, "--clients 128 --seconds 10", NULL},
    {"large", 10, 4000, "large=on", NULL},
    {"copies", 15, 800, "copies=on", copies},
    {"long", 3, 6000, "--seconds 600", NULL, BRIEF},
    {"raft", 130, 200, "--world raft", NULL, 64},
    {"log", 50, 200, "--world log", NULL, 32},
    {"replay", 60, 200, "--world replay", NULL, 64},
    {"shipper", 60, 200, "--world shipper", NULL, 32},
    {"guard", 15, 100, "--world guard", NULL, 128},
    {"delivery", 5, 100, "--world delivery", NULL, 128},
};
const uint32_t sim_kind_count = BASE_COUNT_OF(sim_kinds);
_Static_assert(BASE_COUNT_OF(sim_kinds) <= SIM_KINDS_MAX, "the guide has room for each");

bool
sim_kinds_select(const char *list, struct sim_kind out_kinds[SIM_KINDS_MAX])
{
    memcpy(out_kinds, sim_kinds, sizeof(sim_kinds));
    if (!list)
        return true;
    for (uint32_t i = 0; i < sim_kind_count; i++)
        out_kinds[i].share = 0;
    do {
        size_t bytes = strcspn(list, ",");
        uint32_t i = 0;
        while (i < sim_kind_count &&
               (strlen(sim_kinds[i].name) != bytes || memcmp(sim_kinds[i].name, list, bytes) != 0))
            i++;
        if (i == sim_kind_count)
            return false;
        out_kinds[i].share = sim_kinds[i].share;
        list += bytes;
    } while (*list++ == ',');
    return true;
}
