/* SPDX-License-Identifier: Apache-2.0 */
#ifndef APP_BUCKET_H
#define APP_BUCKET_H

#include "app/backup/bucket/tool.h"
#include "app/setup/folder/backups.h"
#include "base/units.h"
#include "cluster/history/moment.h"
#include "cluster/shipping/owner.h"
#include "cluster/shipping/shipper.h"

/*
 * The part of skein backup that works on a bucket or folder. src/cluster/shipping decides, and
 * these files run rclone and age for it.
 *
 * Each request to the cluster is a nodes_visit, so a shipper that runs for years resolves
 * the nodes' names and reads its credentials anew each time.
 */

#define BUCKET_EXIT_DAMAGED 2
#define BUCKET_EXIT_NOT_REMOVED 3

struct bucket {
    const struct nodes
        *nodes; /* as the flags give them; set this and the next before bucket_open */
    uint64_t timeout_ns;
    struct place place;
    struct ship_cluster cluster;
    char root[sizeof(struct bucket_text)]; /* BACKUP_TO, to which a file's name is appended */
    const char *work;
    enum { BUCKET_MOVE_UNKNOWN, BUCKET_MOVES, BUCKET_CANNOT_MOVE } moving;
    bool is_unheard;              /* the cluster could not be told, and that has been said */
    const char *adopts_from;      /* --adopt-from; may be NULL */
    bool is_shipping, is_refused; /* the last claim was refused, and that has been said */

    struct backups settings;
    struct backups in_file; /* without what a unit or a shell overrides; zero if it is unknown */
    struct lines ignored;   /* a message for each setting that has no effect */
    bool is_by_hand;        /* the settings are the folder's, and not those of the service */
    struct lines recipients;
    struct wire_writer identity; /* as a file for age */
};

/* ---- settings.c ---- */

/* bucket_adopt_credentials - point the variables at this unit's own secrets. Call it before the
 * flags are parsed, which take their defaults from those variables. */
void bucket_adopt_credentials(void);
/* bucket_open - read and check the settings, outside a shard. @stores: also those for storing.
 * **Returns** 0 or the exit status. Close it in either case. */
int bucket_open(struct bucket *bucket, bool stores) SKEIN_MUST_CHECK;
void bucket_close(struct bucket *bucket);
/* bucket_set_default - set a variable of the environment, unless it has a value. */
void bucket_set_default(const char *name, const char *value);

/* ---- folder.c and remote.c ---- */

void bucket_use_folder(struct bucket *bucket);
void bucket_use_remote(struct bucket *bucket);
bool bucket_is_folder(const struct bucket *bucket);
struct bucket *bucket_of(struct place *place);
struct bucket_text bucket_path(struct place *place, const char *name);
/* bucket_part_path - the hidden name under which @name is uploaded. */
struct bucket_text bucket_part_path(const struct bucket *bucket, const char *name);
/* bucket_download - copy @files of the remote's @folder. Success does not prove that any came. */
int bucket_download(struct bucket *bucket, const char *folder, const struct place_files *files,
                    const char *to) SKEIN_MUST_CHECK;

/* ---- age.c ---- */

/* bucket_check_recipients - **Returns** 0 or the exit status. */
int bucket_check_recipients(struct bucket *bucket) SKEIN_MUST_CHECK;
int bucket_encrypt(struct bucket *bucket, const char *from, const char *to) SKEIN_MUST_CHECK;
/* bucket_need_identity - read the key for the file @name, once. **Returns** 0 or the exit status.
 */
int bucket_need_identity(struct bucket *bucket, const char *name) SKEIN_MUST_CHECK;
/* bucket_decrypt - to standard output if @to is NULL. */
bool bucket_decrypt(struct bucket *bucket, const char *from, const char *to);
/* bucket_say_stored - with the keys for which it is encrypted. */
void bucket_say_stored(struct bucket *bucket, const char *what);

/* ---- cluster.c ---- */

void bucket_use_cluster(struct bucket *bucket);
void bucket_tell_backup(struct bucket *bucket, const char *name);
/* bucket_tell_refusal - record that the destination belongs to the cluster @owner. */
void bucket_tell_refusal(struct bucket *bucket, const char *owner);
void bucket_tell_settings(struct bucket *bucket);
/* bucket_ask_cluster - a new result of describe-history, or NULL if the cluster does not give it.
 */
json_t *bucket_ask_cluster(const struct bucket *bucket);
/* bucket_ask_cluster_id - a smaller question, which any user may ask. */
bool bucket_ask_cluster_id(const struct bucket *bucket, uint8_t out_id[CLUSTER_ID_BYTES]);
/* bucket_recorded_backup_ms - the time in the name of the last backup that @cluster was told of, or
 * 0 unless that is a nightly backup of this destination. */
uint64_t bucket_recorded_backup_ms(const struct bucket *bucket, const json_t *cluster);

struct bucket_restore {
    const char *name;                /* of a nightly backup; NULL: the newest, unless `at` is set */
    const char *at;                  /* as it was typed; may be NULL */
    struct moment moment;            /* the same */
    const char *timeline;            /* a prefix, which may be empty */
    const char *program, *into, *to; /* may be NULL; without the last two, standard output */
    uint64_t end_ms;  /* if not 0, "latest" is this time, which an earlier run has chosen */
    bool takes_later; /* with `into`: also fetch the writes after the moment */

    /* What was chosen. */
    bool is_attempted; /* the request was clear, so a failure is the place's or the key's */
    uint64_t time_ms;
    char source[PLACE_PATH_BYTES], keys[SHIP_KEYS_BYTES];
    char chosen_timeline[SHIP_TIMELINE_BYTES]; /* empty for a nightly backup */
};
void bucket_tell_rehearsal(struct bucket *bucket, const struct bucket_restore *restore, bool is_ok,
                           uint64_t seconds);

/* ---- guard.c; @cluster is from bucket_ask_cluster, and may be NULL ---- */

/* bucket_claim - whether the cluster @id may store its backups here. If not, it says why. */
bool bucket_claim(struct bucket *bucket, const uint8_t id[CLUSTER_ID_BYTES], const json_t *cluster);
/* bucket_is_foreign - whether a cluster answers that does not own the destination. If so, it says
 * that nothing is removed. */
bool bucket_is_foreign(struct bucket *bucket);
/* bucket_clock_error_ms - by how much the nodes are ahead of this machine; 0 if it is little. */
int64_t bucket_clock_error_ms(const json_t *cluster);
/* bucket_may_remove - whether old files may expire. If not, it says why. @gap_ms is the longest
 * recent time without a backup, which counts if the cluster does not tell its own. */
bool bucket_may_remove(struct bucket *bucket, const json_t *cluster, uint64_t gap_ms);
/* bucket_announce_settings - say how they differ from the cluster's record, and update that. */
void bucket_announce_settings(struct bucket *bucket, const json_t *cluster);

/* ---- restore.c; these return the exit status ---- */

/* bucket_fetch - what @restore names, or else the newest state, whether history or backup. */
int bucket_fetch(struct bucket *bucket, struct bucket_restore *restore);
int bucket_verify(struct bucket *bucket, struct bucket_restore *restore);
int bucket_rehearse(struct bucket *bucket, struct bucket_restore *restore);
/* bucket_restore_cluster - fetch, and run skein cluster restore, inside nodes_run. */
struct cluster;
int bucket_restore_cluster(struct bucket *bucket, struct bucket_restore *restore,
                           struct cluster *cluster);

/* ---- fetch.c and nightly.c; these return the exit status ---- */

int bucket_times(struct bucket *bucket);
int bucket_fetch_history(struct bucket *bucket, struct bucket_restore *restore);
/* bucket_has_arrived - whether the file at @path has the size that was listed for @name. */
bool bucket_has_arrived(struct bucket *bucket, const char *path, const char *name, int64_t bytes);
bool bucket_has_history(struct bucket *bucket);
/* bucket_remove - ask unless @is_confirmed, and then delete. */
int bucket_remove(struct bucket *bucket, const struct place_files *paths, bool is_confirmed);
int bucket_remove_timeline(struct bucket *bucket, const char *prefix, bool is_confirmed);
int bucket_remove_backup(struct bucket *bucket, const char *name, bool is_confirmed);
/* bucket_list_backups - the oldest first. **Returns** false after saying why it cannot. */
bool bucket_list_backups(struct bucket *bucket, struct place_files *out_backups);
/* bucket_newest_backup - the newest that no wrong clock has dated, of at least one.
 * **Returns** NULL, after saying why, if it cannot tell which clock is wrong. */
const struct place_file *bucket_newest_backup(struct bucket *bucket,
                                              const struct place_files *backups);
/* bucket_has_shrunk - whether an earlier backup has twice the size of @newest, which it then says.
 */
bool bucket_has_shrunk(struct bucket *bucket, const struct place_files *backups,
                       const struct place_file *newest);
int bucket_fetch_nightly(struct bucket *bucket, struct bucket_restore *restore);
/* bucket_save - store a new backup, and then remove old ones. */
int bucket_save(struct bucket *bucket);

#endif
