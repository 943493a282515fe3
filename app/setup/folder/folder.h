/* SPDX-License-Identifier: Apache-2.0 */
#ifndef APP_FOLDER_H
#define APP_FOLDER_H

#include <jansson.h>

#include "app/client/nodes.h"
#include "app/setup/folder/lines.h"

/*
 * The administrator's folder, which skein setup makes and the other commands take as their context.
 * docs/design/membership.md lists its files.
 *
 * A function that returns bool has printed why if it returns false. Those that write need a fiber.
 */

#define FOLDER_MACHINES_MAX NODES_MAX
#define FOLDER_HOST_BYTES 128
#define FOLDER_DIR_BYTES 512

#define FOLDER_PEERS "peers"
#define FOLDER_SETTINGS "setup.conf"
#define FOLDER_UNFINISHED "unfinished"
#define FOLDER_AUTHORITY "ca.pem"
#define FOLDER_AUTHORITY_KEY "ca.key"
#define FOLDER_PASSWORD "admin.password"
#define FOLDER_OLD_PASSWORD "admin-old.password"
#define FOLDER_APP_PASSWORD "app.password"
#define FOLDER_OLD_APP_PASSWORD "app-old.password"
#define FOLDER_REVOKED "crl.pem"
#define FOLDER_BACKUP_ENV "snapshot.env"
#define FOLDER_BACKUP_SECRETS "snapshot.secrets"
/* In place of a node's number, this stands for the files of the machine that takes the backups. */
#define FOLDER_BACKUPS 65536u
/* The client whose certificate the folder's commands and the backups show to a store. */
#define FOLDER_CLIENT "skein-admin"

enum folder_kind { FOLDER_STORE, FOLDER_ETCD, FOLDER_SERVICE };

struct folder_machine {
    uint32_t node, peer_port;
    char host[FOLDER_HOST_BYTES];          /* an IPv6 address is in brackets */
    char key[SKEIN_PUBLIC_KEY_TEXT_BYTES]; /* as the cluster lists it; may be empty */
    bool is_awaited;                       /* added here, but not yet seen as a member */
};

/* In the order of their numbers. */
struct folder_machines {
    struct folder_machine list[FOLDER_MACHINES_MAX];
    uint32_t count;
};

struct folder {
    const char *command; /* for messages */
    char dir[FOLDER_DIR_BYTES];
    enum folder_kind kind;
    char program[256], env_prefix[64];
    uint32_t client_port, peer_port, http_port;
    char ca_key[FOLDER_DIR_BYTES]; /* of an authority whose key is kept elsewhere */
    char names[512];               /* that each certificate covers too, separated by commas */
    char backup_host[FOLDER_HOST_BYTES];
    struct folder_machines machines;
};

/* These are returned by value, so that calls can nest. The first has room for a path. */
struct folder_text {
    char text[768];
};

/* Room for something about every machine. */
struct folder_list {
    char text[LINES_VALUE_BYTES];
};

#define FOLDER_FORMAT(at) __attribute__((format(printf, at, (at) + 1)))

/* Declares @machine, and points it at each element of @machines, a struct folder_machines. */
#define folder_for_each(machine, machines)                          \
    for (__typeof__(&(machines).list[0]) machine = (machines).list; \
         machine < (machines).list + (machines).count; machine++)

/* ---- folder.c: reading and naming ---- */

/* folder_survey - **Returns** how many of the three files that every folder needs are in @dir. */
uint32_t folder_survey(const char *dir, struct folder_list *out_missing);
/* folder_is_at - whether all of them are. */
bool folder_is_at(const char *dir);
/* folder_init - a folder without machines for @program, with that program's defaults. */
bool folder_init(struct folder *out_folder, const char *command, const char *dir,
                 const char *program);
bool folder_open(struct folder *out_folder, const char *command, const char *dir);

/* folder_say - print a line to standard error. **Returns** false. */
bool folder_say(const struct folder *folder, const char *format, ...) FOLDER_FORMAT(2);
struct folder_text folder_format(const char *format, ...) FOLDER_FORMAT(1);
/* folder_append - add @text, after @separator unless the list is empty. */
void folder_append(struct folder_list *list, const char *separator, const char *text);
struct folder_text folder_path(const struct folder *folder, const char *name);
bool folder_has(const struct folder *folder, const char *name);
bool folder_load(const struct folder *folder, const char *name, struct lines *out_lines);
/* folder_files_equal - whether both files can be read, and have the same lines. */
bool folder_files_equal(const struct folder *folder, const char *a, const char *b);

/* folder_file - the name of a node's file: "1.env" for @ending "env". */
struct folder_text folder_file(const struct folder *folder, uint32_t node, const char *ending);
/* folder_secret - the same for one of its secrets: "1.secrets/tls.pem". */
struct folder_text folder_secret(const struct folder *folder, uint32_t node, const char *name);
/* folder_unit - "skein@1" */
struct folder_text folder_unit(const struct folder *folder, uint32_t node);
/* folder_variable - "SKEIN_PEER_LISTEN" for the flag "peer-listen". */
struct folder_text folder_variable(const struct folder *folder, const char *flag);
/* folder_credential - where the node's unit shows it the file @name of its secrets. */
struct folder_text folder_credential(const struct folder *folder, uint32_t node, const char *name);
/* folder_files_of - the paths of all that belongs in a machine's /etc/skein, with spaces between.
 * With @is_inside, they are relative to the folder. */
struct folder_list folder_files_of(const struct folder *folder, uint32_t node, const char *host,
                                   bool is_inside);
/* folder_entry - "1=KEY@db1:7101" */
struct folder_text folder_entry(const struct folder_machine *machine);
/* folder_connect - a value for --connect: the client ports of a store, or with @wants_http and for
 * every other program the management ports. */
struct folder_list folder_connect(const struct folder *folder, bool wants_http);
/* folder_password_name - the file with the password that every node accepts. */
const char *folder_password_name(const struct folder *folder);

/* folder_data_dir - where the node's unit keeps the data. */
struct folder_text folder_data_dir(const struct folder *folder, uint32_t node);

/* These print nothing. */
/* folder_setting - the value that the node's variables give to @flag, or "". */
struct folder_text folder_setting(const struct folder *folder, uint32_t node, const char *flag);
/* folder_is_on - the same for a switch. */
bool folder_is_on(const struct folder *folder, uint32_t node, const char *flag);
/* folder_needs_certificate - whether it is of a store that requires client certificates. */
bool folder_needs_certificate(const struct folder *folder);
/* folder_local_path - the path here of the secret that the node knows as @path, or "". */
struct folder_text folder_local_path(const struct folder *folder, uint32_t node, const char *path);
/* folder_path_for - the same for the file that @flag names. */
struct folder_text folder_path_for(const struct folder *folder, uint32_t node, const char *flag);
/* folder_parse_host - a DNS name or an IP address, of @bytes. */
bool folder_parse_host(const char *text, size_t bytes, char out_host[FOLDER_HOST_BYTES]);
/* folder_parse_entry - what folder_entry writes. */
bool folder_parse_entry(const char *text, struct folder_machine *out_machine);
/* folder_insert - **Returns** false if there is no room, or the number is taken. */
bool folder_insert(struct folder_machines *machines, const struct folder_machine *machine);
/* folder_find_node, folder_find_host - **Returns** NULL unless exactly one machine matches. */
const struct folder_machine *folder_find_node(const struct folder_machines *machines,
                                              uint32_t node);
const struct folder_machine *folder_find_host(const struct folder_machines *machines,
                                              const char *host);
/* folder_bare_host - @host without the brackets of an IPv6 address. */
struct folder_text folder_bare_host(const char *host);

/* ---- sync.c: writing, and following the cluster ---- */

/* folder_lock - keep other writers out. **Returns** a descriptor to close, or -1. */
int folder_lock(const struct folder *folder);
/* folder_write - replace the file @name atomically, with mode 0600, unless it has that text. */
bool folder_write(const struct folder *folder, const char *name, const char *text);
bool folder_write_lines(const struct folder *folder, const char *name, const struct lines *lines);
bool folder_copy(const struct folder *folder, const char *from, const char *to);
/* folder_list_files - the names that begin and end so. **Ownership**: lines_deinit. */
bool folder_list_files(const struct folder *folder, const char *prefix, const char *suffix,
                       struct lines *out_names);
/* folder_delete - succeeds if there is no such file. */
bool folder_delete(const struct folder *folder, const char *name);
/* folder_set - lines_set in the file @name. */
bool folder_set(const struct folder *folder, const char *name, const char *variable,
                const char *value);
/* folder_public_key - of the node's secret @name, such as "node.key". */
bool folder_public_key(const struct folder *folder, uint32_t node, const char *name,
                       char out_key[SKEIN_PUBLIC_KEY_TEXT_BYTES]);

/*
 * folder_ask - ask the leader for the members. It runs a shard of its own.
 * @tries_new_password: log in with FOLDER_PASSWORD, and fail unless every member accepts it.
 * @out_view: may be NULL; gets the view of revision.h, with the options. The caller owns it.
 */
bool folder_ask(const struct folder *folder, bool tries_new_password, uint64_t timeout_ns,
                struct folder_machines *out_members, json_t **out_view);
/* folder_run - like nodes_run, with the folder's machines and its login. */
int folder_run(const struct folder *folder, int (*main_fn)(void *arg), void *arg);
/* folder_adopt - make @members, and the machines that are still awaited, the folder's list. */
bool folder_adopt(struct folder *folder, const struct folder_machines *members);
/* folder_save - write the settings, and the list wherever it stands. */
bool folder_save(const struct folder *folder);
/* folder_sync - lock, open, ask, adopt and save. It runs shards of its own. */
bool folder_sync(const char *command, const char *dir);

/* ---- check.c ---- */

/* Whether a machine's files will work, and whether they do. Both need a fiber. */

/* check_files - print what would stop the node or its clients, and warn of unknown variables.
 * **Returns** false if there is more than a warning. */
bool check_files(const struct folder *folder, const struct folder_machine *machine);
/* check_values - warn of each ambiguous value in @env, the unfolded lines of @file. **Returns**
 * false if such a variable is also in @copied, which may be NULL. */
bool check_values(const struct folder *folder, const char *file, const struct lines *env,
                  const struct lines *copied);

/* check_login - log in to the node as an application does, with the folder's credentials for one.
 * @has_new_files: while passwords change, it must accept the new one too.
 * **Returns** false with @out_why, also if there are no such credentials. */
bool check_login(const struct folder *folder, const struct folder_machine *machine,
                 bool has_new_files, struct folder_text *out_why);

#endif
