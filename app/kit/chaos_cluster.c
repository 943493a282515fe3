/* SPDX-License-Identifier: Apache-2.0 */
/* The cluster of `skein chaos`, as services of a rig. */
#include <limits.h>
#include <string.h>

#include "app/kit/chaos.h"
#include "app/client/nodes.h"
#include "base/mem.h"
#include "skein/key.h"

#define DISK_BYTES (UINT64_C(128) << 20)
#define PEERS_BYTES 2048

static const char *const host_names[] = {"client", "node-1", "node-2", "node-3",
                                         "node-4", "node-5", "node-6", "node-7"};

const char *
chaos_node_name(uint32_t node)
{
    skein_assert(node >= 1 && node <= CHAOS_NODE_COUNT_MAX);
    return host_names[node];
}

struct skein_addr
chaos_node_addr(struct chaos *chaos, uint32_t node)
{
    return skein_rig_addr(chaos->rig, chaos_node_name(node));
}

int64_t
chaos_node_info(struct chaos *chaos, uint32_t node, const char *key)
{
    struct skein_addr addr = chaos_node_addr(chaos, node);
    struct bytes text = {0};
    if (nodes_info(&addr, &text, skein_deadline_in(2 * SECOND_NS)) < 0)
        return -1;
    int64_t value = (int64_t)nodes_number(text, key);
    bytes_unref(&text);
    return value;
}

int
chaos_rig_result(struct chaos *chaos, int rc, char *message)
{
    return rc < 0 ? CHAOS_FAIL(rc, message, "%s", skein_rig_why(chaos->rig)) : 0;
}

void
chaos_spawn(struct chaos *chaos, void (*client)(void *arg), void *arg)
{
    if (skein_spawn(&chaos->clients, "client", client, arg, SKEIN_STACK_LARGE) < 0)
        mem_exhausted("a fiber for a client");
}

int
chaos_await_leader(struct chaos *chaos, char *message)
{
    uint64_t deadline_ns = skein_deadline_in(CHAOS_PATIENCE_NS);
    do {
        for (uint32_t node = 1; node <= chaos->options.node_count; node++)
            if (chaos_node_info(chaos, node, "leader") == node)
                return (int)node;
    } while (skein_now_ns() < deadline_ns && skein_rig_check(chaos->rig) == 0 &&
             skein_sleep(skein_deadline_in(50 * MS_NS)) == 0);
    int rc = chaos_rig_result(chaos, skein_rig_check(chaos->rig), message);
    return rc < 0 ? rc : CHAOS_FAIL(-SKEIN_ETIMEDOUT, message, "no leader within a minute");
}

int
chaos_open_network(struct chaos *chaos, char *message)
{
    struct skein_netem_options options = {host_names, chaos->options.node_count + 1, NULL,
                                          chaos->options.seed};
    int rc = skein_netem_open(&chaos->netem, &options, message);
    if (rc == 0 && (rc = skein_netem_enter(chaos->netem, "client")) < 0)
        snprintf(message, CHAOS_MESSAGE_BYTES, "cannot enter a host: %s", skein_error_text(rc));
    return rc;
}

static void
key_path(const struct chaos *chaos, uint32_t node, char out[PATH_MAX])
{
    snprintf(out, PATH_MAX, "%s/node-%u.key", skein_rig_folder(chaos->rig), node);
}

static int
make_peers(const struct chaos *chaos, char out_peers[PEERS_BYTES])
{
    size_t at = 0;
    for (uint32_t node = 1; node <= chaos->options.node_count; node++) {
        char path[PATH_MAX], text[SKEIN_PUBLIC_KEY_TEXT_BYTES] = "";
        if (chaos->options.transport) {
            struct skein_key key;
            key_path(chaos, node, path);
            int rc = skein_key_generate(&key);
            if (rc < 0 || (rc = skein_key_store(&key, path)) < 0)
                return rc;
            skein_public_key_format(&key.public_key, text);
        }
        at += (size_t)snprintf(out_peers + at, PEERS_BYTES - at,
                               "%s%u=%s%s{node-%u.host}:{node-%u.port2}", at ? "," : "", node, text,
                               *text ? "@" : "", node, node);
    }
    return 0;
}

static int
add_node(struct chaos *chaos, uint32_t node, const char *peers)
{
    /* Small files make a short run compact its log. As variables, they yield to the user's flags.
     */
    static const char *const env[] = {"SKEIN_SEGMENT_BYTES=1M", "SKEIN_CHECKPOINT_LOG_BYTES=1M",
                                      "SKEIN_KEEP_LOG_BYTES=64K", NULL};
    const struct chaos_options *o = &chaos->options;
    char number[16], key[PATH_MAX];
    const char *argv[32 + KIT_LIST_COUNT_MAX] = {o->program, "serve",         "--node",    number,
                                                 "--peers",  peers,           "--data",    "{dir}",
                                                 "--listen", "{host}:{port}", "--cluster", "chaos"};
    size_t argc = 12;
    snprintf(number, sizeof(number), "%u", node);
    key_path(chaos, node, key);
    const char *const keyed[] = {"--key", key, "--peer-transport", o->transport};
    for (size_t i = 0; o->transport && i < BASE_COUNT_OF(keyed); i++)
        argv[argc++] = keyed[i];
    if (chaos->netem) { /* nothing else can reach the emulated network */
        argv[argc++] = "--allow-plaintext";
        argv[argc++] = "--allow-unauthenticated";
    }
    for (int i = 0; i < o->serve_argument_count; i++)
        argv[argc++] = o->serve_arguments[i];
    struct skein_rig_service service = {chaos_node_name(node), argv, env};
    service.host = chaos->netem ? service.name : NULL;
    service.disk_bytes = o->faults >> SKEIN_FAULT_DISK_FULL & 1 ? DISK_BYTES : 0;
    return skein_rig_add(chaos->rig, &service);
}

int
chaos_start_cluster(struct chaos *chaos, char *message)
{
    char peers[PEERS_BYTES];
    int rc = make_peers(chaos, peers);
    if (rc < 0)
        return CHAOS_FAIL(rc, message, "cannot make keys: %s", skein_error_text(rc));
    for (uint32_t node = 1; rc == 0 && node <= chaos->options.node_count; node++)
        rc = add_node(chaos, node, peers);
    rc = chaos_rig_result(chaos, rc < 0 ? rc : skein_rig_start(chaos->rig, NULL), message);
    rc = rc < 0 ? rc : chaos_await_leader(chaos, message);
    if (rc < 0)
        return rc;
    chaos_history_start(chaos);
    chaos_counters_start(chaos);
    return 0;
}
