/* SPDX-License-Identifier: Apache-2.0 */
/* What the driver asks the server on its own account, and cancelling a statement. */
#include <stdio.h>

#include "db/mysql/internal.h"
#include "db/number.h"
#include "skein/sync.h"

/* A balancer may lead the sender of a KILL to each of the other servers first. */
#define KILL_ATTEMPT_COUNT 16
#define INCOMPLETE_ROLLBACK "1196" /* ER_WARNING_NOT_COMPLETE_ROLLBACK */

static bool
is_on(const char *value)
{
    return value && strcmp(value, "0") != 0 && strcmp(value, "OFF") != 0;
}

struct description {
    struct mariadb *my;
    bool *read_only;
};

static void
take_description(void *arg, MYSQL_ROW row, unsigned count)
{
    const struct description *description = arg;
    if (count < 6 || !row[0])
        return;
    snprintf(description->my->identity, MARIADB_IDENTITY_BYTES, "%s", row[0]);
    *description->read_only = is_on(row[1]);
    description->my->has_init_connect = is_on(row[3]);
    description->my->is_translated = is_on(row[4]);
    if (row[5] && strncmp(row[5], "utf8mb4_", strlen("utf8mb4_")) == 0)
        snprintf(description->my->collation, SKEIN_DB_NAME_BYTES, "%s", row[5]);
    if (row[2])
        (void)db_parse_int(row[2], strlen(row[2]), &description->my->packet_bytes_max);
}

/* The end of a UUID is chosen at random when the server starts, so it tells even clones and
 * restarts apart. A server that refuses the question is still usable. */
int
db_mysql_identify(struct mariadb *my, bool *out_read_only)
{
    my->identity[0] = my->collation[0] = 0;
    my->packet_bytes_max = 0;
    int rc = db_mysql_ask(
        my,
        "SELECT CONCAT_WS(' ', SUBSTRING(UUID(), 20), @@server_id, @@port, @@hostname), "
        "@@read_only, GREATEST(@@max_allowed_packet, @@net_buffer_length), "
        "LENGTH(@@init_connect), @@lc_messages NOT LIKE 'en%', @@collation_connection",
        take_description, &(struct description){my, out_read_only});
    return rc == -SKEIN_EREFUSED ? 0 : rc;
}

/* A connection for the KILLs of all fibers that cancel on one server at the same time. A stalled
 * server makes many deadlines pass at once, and a login with TLS costs tens of milliseconds. */
struct killer {
    struct killer *next;
    char *url;
    char identity[MARIADB_IDENTITY_BYTES];
    struct skein_mutex turn;
    unsigned user_count;
    struct skein_db *db; /* NULL: not connected */
};

static _Thread_local struct killer *killers;

static struct killer *
acquire_killer(const struct mariadb *my)
{
    struct killer *killer = killers;
    while (killer &&
           (strcmp(killer->url, my->base.url) != 0 || strcmp(killer->identity, my->identity) != 0))
        killer = killer->next;
    if (!killer) {
        killer = mem_zalloc(sizeof(*killer));
        killer->url = mem_strdup(my->base.url);
        memcpy(killer->identity, my->identity, sizeof(killer->identity));
        skein_mutex_init(&killer->turn);
        killer->next = killers;
        killers = killer;
    }
    killer->user_count++;
    return killer;
}

static void
release_killer(struct killer *killer)
{
    if (--killer->user_count > 0)
        return;
    struct killer **at = &killers;
    while (*at != killer)
        at = &(*at)->next;
    *at = killer->next;
    skein_db_close(killer->db);
    mem_free(killer->url);
    mem_free(killer);
}

/* Connection ids are unique only within one run of one server, so KILL is sent to no other. */
static int
connect_killer(struct killer *killer, const struct mariadb *my)
{
    const struct skein_db *db = &my->base;
    for (int i = 0; i < KILL_ATTEMPT_COUNT; i++) {
        struct skein_db *other = db_create(db->driver, mem_strdup(db->url), &db->options);
        mariadb_of(other)->kills = true;
        mariadb_of(other)->host_index = my->host_index;
        int rc = db_connect(other, NULL, db->deadline_ns);
        if (rc < 0)
            return rc;
        if (strcmp(mariadb_of(other)->identity, my->identity) == 0) {
            killer->db = other;
            return 0;
        }
        skein_db_close(other);
    }
    return -SKEIN_ENOTFOUND;
}

static int
send_kill(struct killer *killer, const struct mariadb *my)
{
    char sql[48];
    /* A text of several statements stops for certain only with its connection. */
    snprintf(sql, sizeof(sql), "KILL %s %lu", my->in_script ? "CONNECTION" : "QUERY",
             mysql_thread_id(my->conn));
    if (killer->db && killer->db->broken) {
        skein_db_close(killer->db);
        killer->db = NULL;
    }
    int rc = killer->db ? 0 : connect_killer(killer, my);
    return rc < 0 ? rc : skein_db_script(killer->db, sql, my->base.deadline_ns);
}

int
db_mysql_cancel(struct skein_db *db)
{
    const struct mariadb *my = mariadb_of(db);
    if (!my->cancellable || !my->identity[0])
        return -SKEIN_ETIMEDOUT;
    struct killer *killer = acquire_killer(my);
    int rc = skein_mutex_lock(&killer->turn, db->deadline_ns);
    if (rc == 0) {
        rc = send_kill(killer, my);
        skein_mutex_unlock(&killer->turn);
    }
    release_killer(killer);
    return rc;
}

static void
find_switch(void *found, MYSQL_ROW row, unsigned count)
{
    *(bool *)found |= count >= 2 && is_on(row[1]);
}

bool
db_mysql_commits_wait(struct skein_db *db)
{
    bool found = false;
    return db_mysql_ask(mariadb_of(db),
                        "SHOW VARIABLES WHERE variable_name IN "
                        "('rpl_semi_sync_master_enabled', 'rpl_semi_sync_source_enabled')",
                        find_switch, &found) < 0 ||
           found;
}

/* Only a successful reply carries the session's status. This statement keeps the warnings. */
bool
db_mysql_refresh_status(struct skein_db *db)
{
    return db_mysql_ask(mariadb_of(db), "DO 0", NULL, NULL) == 0;
}

/* ---- tables without transactions, such as MyISAM's and Aria's ---- */

static void
find_warning(void *found, MYSQL_ROW row, unsigned count)
{
    *(bool *)found |= count >= 2 && row[1] && strcmp(row[1], INCOMPLETE_ROLLBACK) == 0;
}

/* The server warns of such changes when it rolls back: after a deadlock it has just done so, and
 * otherwise a rollback of nothing makes it say. */
static bool
transaction_keeps_changes(struct mariadb *my)
{
    bool found = false;
    int rc = db_mysql_ask(my, "SHOW WARNINGS", find_warning, &found);
    if (rc == 0 && !found)
        rc = db_mysql_ask(my, "SAVEPOINT skein_probe", NULL, NULL);
    if (rc == 0 && !found && my->base.driver->in_transaction(&my->base))
        rc = db_mysql_ask(my, "ROLLBACK TO SAVEPOINT skein_probe; SHOW WARNINGS", find_warning,
                          &found);
    return rc < 0 || found;
}

struct search {
    const char *sql;
    bool found;
};

static bool
is_name_byte(char c)
{
    return c == '_' || (c >= '0' && c <= '9') || ((c | 0x20) >= 'a' && (c | 0x20) <= 'z');
}

static void
find_table(void *arg, MYSQL_ROW row, unsigned count)
{
    struct search *search = arg;
    const char *name = count > 0 && row[0] ? row[0] : "";
    for (const char *at = search->sql; *name && (at = strcasestr(at, name)); at++)
        search->found |=
            (at == search->sql || !is_name_byte(at[-1])) && !is_name_byte(at[strlen(name)]);
}

/* A statement outside a transaction gets no such warning, so its text is searched for the names. */
bool
db_mysql_keeps_changes(struct skein_db *db)
{
    struct mariadb *my = mariadb_of(db);
    if (db->depth > 0)
        return !db->read_only && transaction_keeps_changes(my);
    if (!my->write || !db->error.server_code || db->misplaced || db->stale)
        return false;
    struct search search = {my->write->sql, false};
    return db_mysql_ask(
               my,
               "SELECT table_name FROM information_schema.tables JOIN information_schema.engines "
               "USING (engine) WHERE table_schema = DATABASE() AND savepoints <> 'YES'",
               find_table, &search) < 0 ||
           search.found;
}
