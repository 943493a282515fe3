/* SPDX-License-Identifier: Apache-2.0 */
#ifndef APP_BUCKET_H
#define APP_BUCKET_H

#include "base/units.h"
#include "cluster/history/moment.h"
#include "cluster/shipping/shipper.h"

/*
 * The part of skein-backup that works on the place. The script checks the settings and makes a work
 * folder; src/cluster/shipping decides; and these files run rclone, age and skein for it.
 *
 * Each request to the cluster is a process of its own, so a shipper that runs for years resolves
 * the nodes' names and reads its credentials anew each time.
 */

#define BUCKET_EXIT_DAMAGED 2
#define BUCKET_EXIT_NOT_REMOVED 3
#define BUCKET_LABEL_BYTES 200u

struct bucket {
    struct place place;
    struct ship_cluster cluster;
    const char *root; /* BACKUP_TO, to which a file's name is appended */
    const char *work;
    char label[BUCKET_LABEL_BYTES]; /* the same without secrets */
    enum { BUCKET_MOVE_UNKNOWN, BUCKET_MOVES, BUCKET_CANNOT_MOVE } moving;
    uint32_t loss_s, age_hours_max;
    bool is_unheard; /* the cluster could not be told, and that has been said */

    char key[SHIP_KEY_BYTES]; /* the name of the recipients */
    size_t recipient_count;
    struct wire_writer recipients, identity; /* as files for age */
};

struct bucket_text {
    char text[4096];
};

/* ---- tool.c ---- */

struct tool {
    const char *argv[16];
    struct bytes input;
    struct wire_writer *output; /* gets standard output */
    bool shares_output;         /* with neither, standard output is dropped */
    struct wire_writer *errors; /* likewise; NULL: it shares ours */
    uint64_t deadline_ns;       /* 0: none */
};

/* tool_run - **Returns** the exit status; or, after saying why, a negative code. */
int tool_run(struct bucket *bucket, const struct tool *tool);
/* tool_text - what tool_run has collected. */
char *tool_text(struct wire_writer *collected);
struct bucket_text bucket_text(const char *format, ...) __attribute__((format(printf, 1, 2)));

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

/* bucket_set_recipients - @list is separated by spaces, and may be empty. */
void bucket_set_recipients(struct bucket *bucket, const char *list);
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

struct bucket_restore {
    const char *name;                /* of a nightly backup; NULL: the newest, unless `at` is set */
    const char *at;                  /* as it was typed; may be NULL */
    struct moment moment;            /* the same */
    const char *timeline;            /* a prefix, which may be empty */
    const char *program, *into, *to; /* may be NULL; without the last two, standard output */

    /* What was chosen. */
    bool is_attempted; /* the request was clear, so a failure is the place's or the key's */
    uint64_t time_ms;
    char source[PLACE_PATH_BYTES], keys[SHIP_KEYS_BYTES];
};
void bucket_tell_rehearsal(struct bucket *bucket, const struct bucket_restore *restore, bool is_ok,
                           uint64_t seconds);

/* ---- fetch.c and nightly.c; these return the exit status ---- */

int bucket_times(struct bucket *bucket);
int bucket_fetch_history(struct bucket *bucket, struct bucket_restore *restore);
/* bucket_has_arrived - whether the file at @path has the size that was listed for @name. */
bool bucket_has_arrived(struct bucket *bucket, const char *path, const char *name, int64_t bytes);
bool bucket_has_history(struct bucket *bucket);
int bucket_list(struct bucket *bucket);
int bucket_fetch_nightly(struct bucket *bucket, struct bucket_restore *restore);
/* bucket_keep - store the file @name of the work folder, and then remove old backups. */
int bucket_keep(struct bucket *bucket, const char *name, struct ship_retention retention);

#endif
