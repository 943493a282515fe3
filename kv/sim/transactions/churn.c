/* SPDX-License-Identifier: Apache-2.0 */
#include <stdio.h>
#include <string.h>

#include "cluster/partition/map/map.h"
#include "kv/sim/transactions/transactions.h"

/*
 * Collections of several pages and long strings, which are edited in place, renamed to other slots
 * and expire, and fastest during a split. The other clients' values are too short for that. This
 * client checks no reply, because the judges of kv/sim/rules compare the rows themselves.
 */

#define KEY_COUNT 8u
#define FIELD_COUNT 6u
#define VALUE_BYTES_MIN 300u
#define VALUE_BYTES_MAX 700u
#define LOOK_NS (5 * MS_NS)
#define IDLE_ONE_IN 40u
#define PIPELINE_COUNT 3u
#define NAME_BYTES 16u

/* During a split, it prefers the keys of the parent. */
static void
draw_key(const struct partition_map *map, const char *prefix, char out_key[NAME_BYTES])
{
    for (uint32_t i = 0; i < KEY_COUNT; i++) {
        snprintf(out_key, NAME_BYTES, "%s%u", prefix, transactions_below(KEY_COUNT));
        if (!map || !map->split.pending)
            return;
        const struct partition_bound at = partition_position(map->scheme, out_key, strlen(out_key));
        if (partition_map_owner(map, &at)->id == map->split.parent)
            return;
    }
}

static void
send_command(struct kv_client *client, const struct partition_map *map)
{
    char key[NAME_BYTES], other[NAME_BYTES], text[NAME_BYTES], field[8],
        value[VALUE_BYTES_MAX] = "";
    draw_key(map, "churn", key);
    draw_key(map, "churn", other);
    draw_key(map, "churned", text);
    snprintf(field, sizeof field, "%u", transactions_below(FIELD_COUNT));
    int letter = 'a' + (int)transactions_below(26);
    memset(value, letter, VALUE_BYTES_MIN + transactions_below(VALUE_BYTES_MAX - VALUE_BYTES_MIN));
    const char *const commands[][9] = {{"HSET", key, "0", value, "2", value, "4", value},
                                       {"HSET", key, "1", value, "3", value, "5", value},
                                       {"HINCRBY", key, "count", "1"},
                                       {"HINCRBY", key, "count", "1"},
                                       {"HSET", key, field, other},
                                       {"HDEL", key, field},
                                       {"HPEXPIRE", key, "200", "FIELDS", "1", field},
                                       {"RENAME", key, other},
                                       {"RENAME", key, other},
                                       {"PEXPIRE", key, "300"},
                                       {"SET", text, value},
                                       {"SETRANGE", text, field, key},
                                       {"SET", text, "brief", "PX", "30"}};
    const char *const *words = commands[transactions_below(BASE_COUNT_OF(commands))];
    struct kv_arg argv[BASE_COUNT_OF(commands[0])];
    uint32_t count = 0;
    for (; words[count]; count++)
        argv[count] = (struct kv_arg){(const uint8_t *)words[count], strlen(words[count])};
    kv_client_send(client, argv, count);
}

/* **Returns** false if the connection has failed. */
static bool
take_turn(const struct sim_cluster *cluster, struct kv_client *client)
{
    int rc = 0;
    for (uint32_t i = 0; i < PIPELINE_COUNT; i++)
        send_command(client, sim_newest_map(cluster));
    for (uint32_t i = 0; i < PIPELINE_COUNT && rc == 0; i++) {
        struct kv_reply reply = {0};
        rc = kv_client_receive(client, &reply, skein_deadline_in(SECOND_NS));
        kv_reply_deinit(&reply);
    }
    return rc == 0;
}

void
churn_main(void *arg)
{
    struct sim_cluster *cluster = arg;
    struct kv_client *client = NULL;
    while (skein_sleep(skein_deadline_in(LOOK_NS)) == 0 && cluster->faults_on) {
        const struct partition_map *map = sim_newest_map(cluster);
        if (!(map && map->split.pending) && transactions_below(IDLE_ONE_IN) != 0)
            continue;
        if (!client)
            client = transactions_connect(cluster, 0);
        if (client && !take_turn(cluster, client))
            workload_close(&client);
    }
    workload_close(&client);
}
