/* SPDX-License-Identifier: Apache-2.0 */
/* Reports the data and commands that --skip-modules leaves out. Each item is listed once in a run,
 * when it is first seen. */
#include <stdio.h>

#include "app/follow/follow.h"
#include "app/backup/snapshot/rdb.h"

/* The first byte of a row of follow->left_out is a key's database, or one of these values. */
enum { OF_AUXILIARY_DATA = KV_DB_COUNT, OF_COMMAND };

static bool
is_new(struct follow *follow, uint8_t kind, struct kv_arg name)
{
    struct table *known = follow->left_out;
    struct wire_writer row = {0};
    struct bytes value = {0};
    wire_put_u8(&row, kind);
    wire_put_raw(&row, name.data, name.count);
    bool is_known = known->ops->get(known, row.data, row.count, &value) == 0;
    bytes_unref(&value);
    /* Ignore a failure to store the name, because the only effect is that it is listed again. */
    if (!is_known)
        (void)!known->ops->put(known, row.data, row.count, bytes_borrow("", 0));
    wire_writer_deinit(&row);
    return !is_known;
}

void
follow_leave_out(void *follow, const struct rdb_module_data *data)
{
    if (data->key ? is_new(follow, data->db, *data->key)
                  : is_new(follow, OF_AUXILIARY_DATA, kv_arg_of(data->type)))
        snapshot_list_left_out(NULL, data);
}

void
follow_leave_out_command(struct follow *follow, const char *name)
{
    if (is_new(follow, OF_COMMAND, kv_arg_of(name)))
        fprintf(stderr, "left out: the command %s\n", name);
}

/* A command's description from COMMAND INFO. A negative last key counts from the end. */
struct command_facts {
    bool is_of_module, has_movable_keys;
    int64_t first_key, last_key, key_step;
};

/* Asks the source to describe a command, and caches the answer. If the user may not run COMMAND
 * INFO, an empty description is cached, so that the query is not repeated. */
int
follow_learn_command(struct follow *follow, struct follow_source *source, struct kv_arg name)
{
    struct command_facts facts = {0};
    struct bytes known = {0};
    struct kv_reply reply;
    if (!follow->options->skip_modules ||
        follow->commands->ops->get(follow->commands, name.data, name.count, &known) == 0) {
        bytes_unref(&known);
        return 0;
    }
    follow_send(follow, source, (const char *[]){"COMMAND", "INFO", FOLLOW_KEY, NULL}, name);
    int rc = follow_receive(follow, source, &reply);
    if (rc == 0 && reply.element_count == 1 && reply.elements[0].element_count >= 6) {
        const struct kv_reply *info = reply.elements[0].elements, *flags = &info[2];
        for (size_t i = 0; i < flags->element_count; i++) {
            facts.is_of_module |= follow_is(follow_text_of(&flags->elements[i]), "module");
            facts.has_movable_keys |= follow_is(follow_text_of(&flags->elements[i]), "movablekeys");
        }
        facts.first_key = info[3].integer;
        facts.last_key = info[4].integer;
        facts.key_step = info[5].integer;
    }
    kv_reply_deinit(&reply);
    if (rc == 0)
        (void)!follow->commands->ops->put(follow->commands, name.data, name.count,
                                          bytes_borrow(&facts, sizeof facts));
    return rc;
}

/* The skipped command's keys become suspects only during the cut-over. Earlier that is not needed,
 * because the cut-over begins by comparing all keys. */
bool
follow_skip_command(struct follow *follow, struct follow_source *source, const struct kv_arg *argv,
                    uint32_t argc)
{
    struct command_facts facts = {0};
    struct bytes known = {0};
    char name[256];
    if (follow->commands->ops->get(follow->commands, argv[0].data, argv[0].count, &known) < 0)
        return false;
    memcpy(&facts, known.data, sizeof facts);
    bytes_unref(&known);
    bool has_range = !facts.has_movable_keys && facts.first_key > 0 && facts.key_step > 0;
    if (!facts.is_of_module || (follow->is_comparing && !has_range))
        return false;
    follow_leave_out_command(follow, follow_quote(argv[0], name));
    int64_t last = facts.last_key < 0 ? argc + facts.last_key : facts.last_key;
    for (int64_t at = facts.first_key; follow->is_comparing && at <= last && at < argc;
         at += facts.key_step)
        follow_suspect(follow, source->position.db, argv[at]);
    return true;
}

int
follow_check_type(struct follow *follow, const struct follow_key *key, struct kv_arg type)
{
    char name[256], quoted[256];
    follow_quote(type, quoted);
    if (type.count == RDB_MODULE_TYPE_BYTES && follow->options->skip_modules) {
        follow_leave_out(follow, &(struct rdb_module_data){quoted, &key->name, (uint8_t)key->db});
        return 0;
    }
    return follow_fail(follow, -SKEIN_EFORMAT,
                       "the key \"%s\" has the type %s, which Skein lacks%s",
                       follow_quote(key->name, name), quoted,
                       type.count == RDB_MODULE_TYPE_BYTES ? "; " RDB_MODULE_HINT : "");
}
