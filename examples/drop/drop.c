/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A web service on which a team shares files. docs/tutorials/web.md explains it step by step.
 *
 *     cc drop.c -o drop $(pkg-config --cflags --libs skein)
 *     DROP_USERS=ann:secret ./drop        # in this folder; then open http://127.0.0.1:8080/
 */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "skein/db.h"
#include "skein/file.h"
#include "skein/http_form.h"
#include "skein/http_main.h"
#include "skein/http_middleware.h"
#include "skein/json.h"
#include "skein/websocket.h"

#define SOON skein_deadline_in(5 * SKEIN_SECOND)
#define COLUMNS "id, name, owner, bytes"
#define FIELD(member) SKEIN_OPTION_FIELD(struct settings, member)

static struct settings {
    struct skein_http_main_options main;
    struct skein_text_list users;
    const char *config, *database, *folder, *webhook;
} settings = {SKEIN_HTTP_MAIN_OPTIONS_INIT};

static const struct skein_option options[] = {
    {"config", "FILE", NULL, "A TOML, YAML or JSON file.", skein_option_file, FIELD(config)},
    {"users", "NAME:PASSWORD,...", NULL, "Who may sign in.", skein_option_list, FIELD(users),
     .required = true, .secret = true},
    {"database", "URL", "sqlite:drop.db", "The database.", skein_option_text, FIELD(database),
     .secret = true},
    {"folder", "DIR", "files", "Where uploads go.", skein_option_text, FIELD(folder), .max = 400},
    {"webhook", "URL", NULL, "Gets a POST for each upload.", skein_option_text, FIELD(webhook)},
    SKEIN_HTTP_MAIN_ROWS(struct settings, main),
};

/* Each shard has its own, so handlers need no locks. */
struct shard {
    struct skein_db_pool *db;
    struct skein_ws_group *watchers;
    struct skein_http_client *client;
};

static int
start(void *state, struct skein_scope *scope, void *arg, char why[SKEIN_WHY_BYTES_MAX])
{
    struct shard *shard = state;
    shard->watchers = skein_ws_group_open();
    int rc = skein_db_pool_open_why(&shard->db, settings.database, NULL, why);
    if (rc >= 0 && skein_shard_index() == 0)
        rc = skein_db_pool_migrate(shard->db, "migrations", why, SKEIN_NEVER);
    if (rc >= 0)
        rc = skein_health_watch(skein_http_main_health(), scope, "database", skein_db_pool_check,
                                shard->db, 0);
    if (rc >= 0 && (rc = skein_file_make_path(settings.folder, 0700)) < 0)
        snprintf(why, SKEIN_WHY_BYTES_MAX, "--folder %s: %s", settings.folder,
                 skein_error_text(rc));
    if (rc >= 0)
        rc = skein_http_client_open_why(&shard->client, NULL, why);
    return rc;
}

static void
stop(void *state, void *arg)
{
    struct shard *shard = state;
    skein_http_client_close(shard->client);
    skein_ws_group_close(shard->watchers);
    skein_db_pool_close(shard->db);
}

static int
list(struct skein_http_exchange *x, void *arg)
{
    struct shard *shard = skein_http_main_state();
    const char *sql = "SELECT " COLUMNS " FROM files ORDER BY id DESC LIMIT 100";
    struct skein_json json;
    skein_http_begin_json(x, &json);
    int64_t rc = skein_db_pool_json_rows(shard->db, &json, NULL, sql, NULL, 0, NULL, SOON);
    return rc < 0 ? (int)rc : skein_http_end_json(x, 200, &json);
}

static int
watch(struct skein_http_exchange *x, void *arg)
{
    struct shard *shard = skein_http_main_state();
    struct skein_ws_message ignored;
    struct skein_ws *ws;
    int rc = skein_ws_accept(x, NULL, &ws);
    if (rc < 0)
        return rc;
    skein_ws_group_join(shard->watchers, ws);
    while (skein_ws_recv(ws, &ignored, SKEIN_NEVER) == 0)
        continue;
    skein_ws_close(ws, SOON);
    return 0;
}

static int64_t
broadcast(void *text)
{
    struct shard *shard = skein_http_main_state();
    return skein_ws_broadcast(shard->watchers, SKEIN_WS_TEXT, text, strlen(text));
}

static void
call_webhook(const char *text)
{
    struct shard *shard = skein_http_main_state();
    struct skein_http_field type = {"Content-Type", "application/json"};
    struct skein_http_request request = {"POST", settings.webhook, &type, 1, text, strlen(text)};
    struct skein_http_exchange *call = NULL;
    int rc = skein_http_fetch(shard->client, &request, &call, SOON);
    if (rc < 0 || skein_http_status(call) >= 300)
        skein_log(SKEIN_LOG_WARN, "drop", "webhook failed", "why=\"%s\"",
                  rc < 0 ? skein_error_text(rc) : skein_http_reason(skein_http_status(call)));
    skein_http_close(call);
}

/* The JSON writer replaces bytes that are not UTF-8, so only a valid name is read back unchanged.
 */
static bool
is_utf8(const char *name)
{
    struct skein_json json;
    struct skein_json_value written = {0};
    char again[6 * 255 + 3] = ""; /* the writer needs up to six bytes for one */
    skein_json_init(&json);
    skein_json_text(&json, NULL, name);
    if (skein_json_finish(&json, &written.text, &written.bytes, NULL) == 0 &&
        written.bytes < sizeof(again))
        again[skein_json_unquote(written, again)] = 0;
    skein_json_deinit(&json);
    return strcmp(again, name) == 0;
}

static int
upload(struct skein_http_exchange *x, void *arg)
{
    struct shard *shard = skein_http_main_state();
    const char *name = skein_http_query(x, "name"), *text;
    if (!name || !name[0] || strlen(name) > 255 || !is_utf8(name))
        return skein_http_reply_text(x, 400, "Add ?name= with 1 to 255 bytes of UTF-8.\n");

    char id[33], path[512];
    snprintf(id, sizeof(id), "%016" PRIx64 "%016" PRIx64, skein_wall_ns(), skein_random());
    snprintf(path, sizeof(path), "%s/%s", settings.folder, id);
    int64_t bytes = skein_http_save_body(x, path, SKEIN_NEVER);
    if (bytes < 0)
        return (int)bytes;
    const char *sql = "INSERT INTO files (" COLUMNS ") VALUES ($1, $2, $3, $4) RETURNING " COLUMNS;
    struct skein_db_value row[] = {skein_db_text(id), skein_db_text(name),
                                   skein_db_text(skein_http_user(x)), skein_db_int(bytes)};
    struct skein_json json;
    skein_http_begin_json(x, &json);
    int rc = skein_db_pool_json_row(shard->db, &json, NULL, sql, row, 4, NULL, SOON);
    if (rc == -SKEIN_EREFUSED || rc == -SKEIN_ECLOSED) /* after a timeout, the row may exist */
        (void)!skein_file_unlink(path, 0);
    if (rc < 0 || (rc = skein_json_finish(&json, &text, NULL, NULL)) < 0)
        return rc;

    if (skein_call_all(broadcast, (void *)text, NULL, SOON) < 0)
        skein_log(SKEIN_LOG_WARN, "drop", "broadcast failed", "id=%s", id);
    if (settings.webhook)
        call_webhook(text);
    return skein_http_end_json(x, 201, &json);
}

static void
copy_name(void *name, size_t step, const struct skein_db_row *row)
{
    snprintf(name, 256, "%s", row->values[0].data);
}

static int
download(struct skein_http_exchange *x, void *arg)
{
    struct shard *shard = skein_http_main_state();
    struct skein_db_value id = skein_db_text(skein_http_param(x, "id"));
    char name[256];
    if (!id.data || strspn(id.data, "0123456789abcdef") != id.bytes)
        return -SKEIN_ENOTFOUND;
    int64_t rc = skein_db_pool_query(shard->db, "SELECT name FROM files WHERE id = $1", &id, 1,
                                     copy_name, name, NULL, SOON);
    if (rc <= 0)
        return rc < 0 ? (int)rc : -SKEIN_ENOTFOUND;
    struct skein_http_send_file_options how = SKEIN_HTTP_SEND_FILE_OPTIONS_INIT;
    how.root = settings.folder;
    how.download_name = name;
    return skein_http_send_file(x, id.data, &how);
}

static struct skein_http_auth_options auth = {.check = skein_http_check_accounts,
                                              .arg = settings.users.items};
static struct skein_http_files_options page = {.root = "public"};
static const struct skein_http_route_row routes[] = {
    {SKEIN_HTTP_USE, "/healthz", skein_http_serve_healthz}, /* these two answer before the rest */
    {SKEIN_HTTP_USE, "/readyz", skein_http_serve_readyz},
    {SKEIN_HTTP_USE, "/", skein_http_access_log},
    {SKEIN_HTTP_USE, "/files", skein_http_measure},
    {SKEIN_HTTP_USE, "/", skein_http_basic_auth, &auth},
    {"GET", "/metrics", skein_http_serve_metrics},
    {"GET", "/dashboard", skein_http_serve_dashboard},
    {"GET", "/files", list},
    {"PUT", "/files", upload},
    {"GET", "/files/:id", download},
    {"GET", "/events", watch},
    {"GET", "/", skein_http_serve_precompressed, &page},
    {NULL},
};

int
main(int argc, char **argv)
{
    struct skein_config_schema schema = {"DROP_", options, sizeof(options) / sizeof(options[0]),
                                         .settings_bytes = sizeof(settings)};
    struct skein_config *config = skein_config_load_or_exit(&schema, argc, argv, &settings, NULL);
    settings.main.server.name = "drop";
    settings.main.routes = routes;
    settings.main.state_bytes = sizeof(struct shard);
    settings.main.start = start;
    settings.main.stop = stop;
    int status = skein_http_main_with(&settings.main);
    skein_config_close(config);
    return status;
}
