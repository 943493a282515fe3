/* SPDX-License-Identifier: Apache-2.0 */
/* The commands that also speak RESP, by way of the management API. */
#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <strings.h>

#include "app/manage/call.h"
#include "disk/explain.h"
#include "kv/server/local.h"
#include "skein/file.h"
#include "skein/shard.h"

#define EXIT_ABSENT 2
#define PIECE_BYTES ((size_t)256 << 10)

/* ---- skein status and skein cluster ---- */

static void
put_info(struct wire_writer *text, const json_t *cluster)
{
    const json_t *members = json_object_get(cluster, "members"), *own = NULL;
    int64_t node = admin_integer(cluster, "node"), leader = admin_integer(cluster, "leader");
    for (size_t i = 0; i < json_array_size(members); i++)
        if (admin_integer(json_array_get(members, i), "node") == node)
            own = json_array_get(members, i);
    kv_local_printf(text,
                    "# Skein\r\nnode:%" PRId64 "\r\nphase:%s\r\nrole:%s\r\nleader:%" PRId64
                    "\r\nterm:%" PRId64 "\r\ncommit:%" PRId64 "\r\napplied:%" PRId64
                    "\r\nkeys:%" PRId64 "\r\n",
                    node, admin_text(cluster, "phase"), leader == node ? "leader" : "follower",
                    leader, admin_integer(cluster, "term"), admin_integer(cluster, "commit_index"),
                    admin_integer(cluster, "applied_index"), admin_integer(own, "keys"));
}

static void
put_members(struct wire_writer *text, const json_t *view)
{
    const json_t *change = json_object_get(view, "change"),
                 *members = json_object_get(view, "members");
    kv_local_printf(
        text,
        "node:%" PRId64 "\r\nleader:%" PRId64 "\r\ngroups:%" PRId64 "\r\ncommit:%" PRId64
        "\r\nchange:%s\r\nchange_id:%s\r\nchange_failure:%s\r\nchange_note:%s\r\n",
        admin_integer(view, "node"), admin_integer(view, "leader"), admin_integer(view, "groups"),
        admin_integer(view, "commit_index"), admin_text(change, "state"), admin_text(change, "id"),
        admin_text(change, "failure"), admin_text(change, "note"));
    for (size_t i = 0; i < json_array_size(members); i++) {
        const json_t *m = json_array_get(members, i);
        const char *key = admin_text(m, "key");
        kv_local_printf(text,
                        "member:%" PRId64 " %s %s %s leads=%" PRId64 " answers=%d match=%" PRId64
                        " state=%s%s%s\r\n",
                        admin_integer(m, "node"), admin_text(m, "role"), admin_text(m, "address"),
                        admin_text(m, "raft_id"), admin_integer(m, "groups_led"),
                        admin_is_true(m, "answers"), admin_integer(m, "match_index"),
                        admin_text(m, "progress"), key[0] ? " key=" : "", key);
    }
}

static void
put_node_list(struct wire_writer *text, const json_t *partition, const char *name)
{
    const json_t *list = json_object_get(partition, name);
    kv_local_printf(text, " %s=%s", name, json_array_size(list) ? "" : "-");
    for (size_t i = 0; i < json_array_size(list); i++)
        kv_local_printf(text, "%s%" JSON_INTEGER_FORMAT, i ? "," : "",
                        json_integer_value(json_array_get(list, i)));
}

static void
put_replicas(struct wire_writer *text, const json_t *map)
{
    const json_t *replicas = json_object_get(map, "replicas");
    for (size_t i = 0; i < json_array_size(replicas); i++) {
        const json_t *r = json_array_get(replicas, i);
        kv_local_printf(text,
                        "replica:%" PRId64 " node=%" PRId64 " root=%d state=%s lag=%" PRId64
                        " keys=%" PRId64 " term=%" PRId64 " index=%" PRId64 "\r\n",
                        admin_integer(r, "partition"), admin_integer(r, "node"),
                        admin_is_true(r, "root"), admin_text(r, "state"),
                        admin_integer_or(r, "lag_entries", -1), admin_integer_or(r, "keys", -1),
                        admin_integer(r, "last_term"), admin_integer(r, "last_index"));
    }
    kv_local_printf(text, "best_replica:%" PRId64 "\r\n", admin_integer(map, "best_replica"));
}

static void
put_map(struct wire_writer *text, const json_t *map)
{
    const json_t *partitions = json_object_get(map, "partitions");
    const json_t *nodes = json_object_get(map, "nodes");
    const char *name;
    json_t *value;
    kv_local_printf(text, "epoch:%" PRId64 "\r\ncurrent:%d\r\nsettled:%d\r\n",
                    admin_integer(map, "epoch"), admin_is_true(map, "current"),
                    admin_is_true(map, "settled"));
    json_object_foreach(json_object_get(map, "policy"), name, value)
    {
        kv_local_printf(text, "policy_%s:%" JSON_INTEGER_FORMAT "\r\n", name,
                        json_integer_value(value));
    }
    for (size_t i = 0; i < json_array_size(partitions); i++) {
        const json_t *p = json_array_get(partitions, i);
        kv_local_printf(
            text, "partition:%" PRId64 " slots=%" PRId64 "-%" PRId64 " leader=%" PRId64 " state=%s",
            admin_integer(p, "id"), admin_integer(p, "first_slot"), admin_integer(p, "last_slot"),
            admin_integer(p, "leader"), admin_text(p, "state"));
        put_node_list(text, p, "voters");
        put_node_list(text, p, "readers");
        put_node_list(text, p, "leaving");
        kv_local_printf(text, "\r\n");
    }
    for (size_t i = 0; i < json_array_size(nodes); i++) {
        const json_t *n = json_array_get(nodes, i);
        const char *client = admin_text(n, "client");
        kv_local_printf(
            text,
            "host:%" PRId64 " address=%s client=%s member=%d up=%d state=%s slots=%" PRId64
            " replicas=%" PRId64 " leads=%" PRId64 " zone=%s\r\n",
            admin_integer(n, "node"), admin_text(n, "address"), client[0] ? client : "-",
            admin_is_true(n, "member"), admin_is_true(n, "up"), admin_text(n, "state"),
            admin_integer(n, "slots"), admin_integer(n, "replicas"), admin_integer(n, "leads"),
            admin_text(n, "zone"));
    }
}

/* What is no number stays a string, which the node then refuses by name. */
static void
set_argument(json_t *args, const char *operation, const char *name, const char *text)
{
    const struct admin_param *param = admin_param_find(admin_operation_find(operation), name);
    json_t *value = admin_argument_of_text(param, text);
    json_object_set_new(args, name, value ? value : json_null());
}

static void
set_policy(json_t *args, uint32_t argc, const char *const *argv)
{
    for (uint32_t i = 1; i + 1 < argc; i += 2) {
        char name[32] = "";
        for (size_t k = 0; argv[i][k] && k + 1 < sizeof(name); k++)
            name[k] = (char)(argv[i][k] == '-' ? '_' : argv[i][k] | 0x20);
        set_argument(args, "rebalance", name, argv[i + 1]);
    }
}

/* NODE=[KEY@]HOST:PORT */
static void
set_peer(json_t *args, const char *text)
{
    char node[16];
    size_t count = strcspn(text, "=");
    const char *rest = text + count + (text[count] == '='), *at = strchr(rest, '@');
    snprintf(node, sizeof(node), "%.*s", (int)count, text);
    set_argument(args, "attach-node", "node", node);
    set_argument(args, "attach-node", "address", at ? at + 1 : rest);
    if (at)
        json_object_set_new(args, "key", admin_json_bytes(rest, (size_t)(at - rest)));
}

/* As operation_of; NULL if the words do not concern the partition map. */
static const char *
map_operation_of(uint32_t argc, const char *const *argv, json_t *args)
{
    static const struct {
        const char *word, *operation, *params[3];
    } rows[] = {{"PARTITIONS", "list-partitions", {"partition"}},
                {"CAN-STOP", "can-stop", {"node"}},
                {"REBALANCE", "rebalance"},
                {"DRAIN", "drain", {"node"}},
                {"UNDRAIN", "undrain", {"node"}},
                {"SPLIT", "split-partition", {"partition", "slot"}},
                {"MOVE", "move-partition", {"partition", "from", "to"}},
                {"RECOVER", "recover-partition", {"partition", "from"}},
                {"ATTACH", "attach-node"},
                {"DETACH", "detach-node", {"node"}}};
    if (strcmp(argv[0], "REBALANCE") == 0)
        set_policy(args, argc, argv);
    if (strcmp(argv[0], "ATTACH") == 0)
        set_peer(args, argv[1]);
    for (size_t i = 0; i < BASE_COUNT_OF(rows); i++) {
        if (strcmp(argv[0], rows[i].word) != 0)
            continue;
        for (uint32_t k = 0; k + 1 < argc && k < 3 && rows[i].params[k]; k++)
            set_argument(args, rows[i].operation, rows[i].params[k], argv[k + 1]);
        return rows[i].operation;
    }
    return NULL;
}

/* Fills @args from the words after SKEIN, and returns the operation. */
static const char *
operation_of(uint32_t argc, const char *const *argv, json_t *args)
{
    char action[16] = "", nodes[4097] = "";
    const char *operation = map_operation_of(argc, argv, args);
    if (operation)
        return operation;
    if (strcmp(argv[0], "MEMBERS") == 0)
        return "list-members";
    if (strcmp(argv[0], "TRANSFER") == 0 || strcmp(argv[0], "STEPDOWN") == 0) {
        json_object_set_new(args, "node", json_integer(strtol(argv[1], NULL, 10)));
        return argv[0][0] == 'T' ? "transfer-leader" : "step-down";
    }
    if (strcmp(argv[0], "INVITE") == 0) {
        json_object_set_new(args, "valid_seconds", json_integer(strtol(argv[1], NULL, 10)));
        for (uint32_t i = 2; i < argc; i++) {
            bool learner = strcmp(argv[i], "LEARNER") == 0;
            json_object_set_new(args, learner ? "learner" : "node",
                                learner ? json_true() : admin_json_format("%s", argv[i]));
        }
        return "invite";
    }
    bool force = argc > 1 && strcmp(argv[1], "FORCE") == 0;
    for (size_t i = 0; argv[0][i] && i + 1 < sizeof(action); i++)
        action[i] = (char)(argv[0][i] | 0x20);
    for (uint32_t i = 1 + force; i < argc; i++)
        snprintf(nodes + strlen(nodes), sizeof(nodes) - strlen(nodes), "%s%s", nodes[0] ? "," : "",
                 argv[i]);
    json_object_update_new(args, json_pack("{s:s,s:o,s:b}", "action", action, "nodes",
                                           admin_json_bytes(nodes, strlen(nodes)), "force", force));
    return "change-members";
}

static const char *
error_word(const struct manage_result *result, const char *operation)
{
    const char *schema = admin_operation_find(operation)->result;
    if (strcmp(schema, "Map") == 0 && result->status == 504)
        return "UNKNOWN";
    if (strcmp(schema, "Map") == 0 && strcmp(result->code, "not_yet") == 0)
        return "NOTYET";
    if (result->status >= 500)
        return "NOTLEADER";
    if (strcmp(result->code, "change_running") == 0)
        return "BUSY";
    if (strcmp(result->code, "needs_force") == 0)
        return "REFUSED";
    return strcmp(result->code, "not_found") == 0 ? "NOMEMBER" : "ERR";
}

static enum kv_reply_type
put_answer(struct wire_writer *text, const char *operation, const json_t *answer)
{
    if (strcmp(operation, "get-cluster") == 0) {
        put_info(text, answer);
    } else if (strcmp(operation, "list-members") == 0) {
        put_members(text, answer);
    } else if (strcmp(operation, "list-partitions") == 0) {
        put_map(text, answer);
        put_replicas(text, answer);
    } else if (strcmp(operation, "can-stop") == 0) {
        bool yes = admin_is_true(answer, "can_stop");
        kv_local_printf(text, yes ? "OK%s" : "REFUSED %s", admin_text(answer, "reason"));
        return yes ? KV_REPLY_SIMPLE : KV_REPLY_ERROR;
    } else if (strcmp(operation, "invite") == 0) {
        wire_put_raw(text, admin_text(answer, "ticket"), strlen(admin_text(answer, "ticket")));
    } else {
        kv_local_printf(text, "STARTED %s", admin_text(answer, "id"));
        return KV_REPLY_SIMPLE;
    }
    return KV_REPLY_BULK;
}

int
manage_translate(const struct skein_addr *addr, uint32_t argc, const char *const *argv,
                 struct kv_reply *out_reply, uint64_t deadline_ns)
{
    const struct nodes *nodes = manage_nodes();
    struct wire_writer text = {0};
    struct manage_result result;
    uint32_t node = 0;
    bool is_info = strcmp(argv[0], "INFO") == 0;
    if (!is_info && strcmp(argv[0], "SKEIN") != 0)
        return nodes_refuse_path();
    while (node + 1 < nodes->count &&
           (nodes->list[node].port != addr->port ||
            memcmp(nodes->list[node].ip, addr->ip, sizeof(addr->ip)) != 0))
        node++;
    json_t *args = json_object();
    const char *operation = is_info ? "get-cluster" : operation_of(argc - 1, argv + 1, args);
    manage_send_to(node, &(struct admin_request){admin_operation_find(operation), args}, &result,
                   deadline_ns);
    json_decref(args);
    json_t *answer = manage_take_json(&result, deadline_ns);
    if (result.status == 401 || result.status == 403 || result.status == -SKEIN_EIDENTITY ||
        (result.status >= 400 && !result.code[0]))
        return nodes_deny(result.code[0] ? addr : NULL, result.why);
    if (result.status < 0)
        return result.status == -SKEIN_EUNKNOWN ? -SKEIN_ETIMEDOUT : result.status;
    *out_reply = (struct kv_reply){.type = KV_REPLY_ERROR};
    if (answer)
        out_reply->type = put_answer(&text, operation, answer);
    else
        kv_local_printf(&text, "%s %s", error_word(&result, operation), result.why);
    out_reply->text = bytes_copy(text.data, text.count);
    wire_writer_deinit(&text);
    json_decref(answer);
    return 0;
}

/* ---- skein get, set, del and metrics ---- */

static bool
send_key(const char *operation, const char *key, const char *value,
         struct manage_result *out_result, uint64_t deadline_ns)
{
    const struct admin_request request = {admin_operation_find(operation),
                                          json_pack("{s:s}", "key", key),
                                          bytes_borrow(value, strlen(value))};
    char why[512] = "the key is not UTF-8";
    bool done = false;
    *out_result = (struct manage_result){.status = 400};
    if (request.args && admin_arguments_check(request.operation, request.args, why))
        done = manage_send(&request, out_result, deadline_ns);
    else
        snprintf(out_result->why, sizeof(out_result->why), "%s; use the RESP port for it", why);
    json_decref(request.args);
    return done;
}

int
manage_keys(uint32_t argc, const char *const *argv, uint64_t deadline_ns)
{
    struct manage_result result;
    uint32_t deleted = 0;
    if (strcmp(argv[0], "get") == 0) {
        if (send_key("get-key", argv[1], "", &result, deadline_ns)) {
            int status = manage_copy_body(&result, deadline_ns - skein_now_ns());
            putchar('\n');
            return status;
        }
        if (strcmp(result.code, "not_found") != 0)
            return manage_complain(&result);
        fprintf(stderr, "(nil)\n");
        return EXIT_ABSENT;
    }
    if (strcmp(argv[0], "set") == 0) {
        if (!send_key("put-key", argv[1], argv[2], &result, deadline_ns))
            return manage_complain(&result);
        manage_result_deinit(&result);
        puts("OK");
        return 0;
    }
    for (uint32_t i = 1; i < argc; i++) {
        if (send_key("delete-key", argv[i], "", &result, deadline_ns))
            deleted++;
        else if (strcmp(result.code, "not_found") != 0)
            return manage_complain(&result);
        manage_result_deinit(&result);
    }
    printf("%u\n", deleted);
    return 0;
}

int
manage_metrics(const char *format, uint64_t deadline_ns)
{
    const struct admin_request request = {admin_operation_find("get-metrics"),
                                          json_pack("{s:s}", "format", format)};
    uint64_t timeout_ns = deadline_ns - skein_now_ns();
    struct manage_result result;
    bool done = manage_send(&request, &result, deadline_ns);
    json_decref(request.args);
    return done ? manage_copy_body(&result, timeout_ns) : manage_complain(&result);
}

/* ---- skein snapshot save ---- */

static int
receive(struct admin_response *response, const char *path, uint64_t timeout_ns, char out_why[512])
{
    int file = skein_file_open(path, SKEIN_FILE_RDWR | SKEIN_FILE_CREATE | SKEIN_FILE_TRUNC, 0600);
    if (file < 0)
        return disk_explain(file, "cannot create", path, out_why);
    uint8_t *piece = mem_alloc(PIECE_BYTES);
    ssize_t count = 0;
    int rc = 0;
    for (uint64_t at = 0; rc == 0; at += (uint64_t)count) {
        count = admin_response_read(response, piece, PIECE_BYTES, skein_deadline_in(timeout_ns));
        if (count <= 0)
            break;
        rc = skein_file_pwrite(file, piece, (size_t)count, at, 0);
    }
    if (rc == 0 && count == 0)
        rc = skein_file_sync(file, 0);
    mem_free(piece);
    skein_close(file);
    if (count < 0)
        snprintf(out_why, 512, "the node stopped sending (%s); nothing was saved: save again",
                 skein_error_text((int)count));
    return rc < 0 ? disk_explain(rc, "cannot write", path, out_why) : count < 0 ? (int)count : 0;
}

int
manage_fetch_backup(const char *path, uint64_t timeout_ns, char out_why[512])
{
    struct manage_result result, deleted;
    json_t *backup = manage_get("create-backup", NULL, &result, skein_deadline_in(timeout_ns));
    struct admin_request request = {admin_operation_find("download-backup"),
                                    json_pack("{s:s}", "name", admin_text(backup, "name"))};
    int rc = -SKEIN_EREFUSED;
    if (backup && manage_send_to(result.node, &request, &result, skein_deadline_in(timeout_ns)))
        rc = receive(result.response, path, timeout_ns, out_why);
    else
        snprintf(out_why, 512, "%.500s", result.why);
    manage_result_deinit(&result);
    request.operation = admin_operation_find("delete-backup");
    if (backup && manage_send_to(result.node, &request, &deleted, skein_deadline_in(timeout_ns)))
        manage_result_deinit(&deleted);
    else if (backup)
        fprintf(stderr, "skein snapshot: the node keeps its copy, %s: %s\n",
                admin_text(backup, "name"), deleted.why);
    json_decref(request.args);
    json_decref(backup);
    return rc;
}
