/* SPDX-License-Identifier: Apache-2.0 */
#ifndef DISK_CHECKPOINT_H
#define DISK_CHECKPOINT_H

#include <stdbool.h>
#include <stdint.h>

#include "disk/wal/wal.h"
#include "raft/raft.h"

/*
 * Checkpoint files: a state machine's bytes at one log index
 * (docs/design/storage.md).
 *
 *   <dir>/checkpoint-<index, 20 digits>.skc     header | blocks (<= 64 KiB, each with CRC32C and
 * number) | footer
 *
 * A file is synced under a temporary name and then renamed, so a crash never leaves a partial file
 * under the final name. The file is self-contained and the same on every member, so
 * it is what is sent to a follower that is too far behind, byte for byte.
 */

#define CHECKPOINT_NOTE_BYTES_MAX 3072u

struct checkpoint_info {
    uint8_t cluster[16]; /* no node id is stored, because the file is sent to other nodes */
    struct raft_snapshot snapshot;
    uint64_t time_ms; /* log time at the index */
    uint32_t edition; /* the edition in force at the index; opaque here */
    /* Opaque to this layer. The replica stores its member list here. */
    uint32_t note_bytes;
    uint8_t note[CHECKPOINT_NOTE_BYTES_MAX];
};

/* ---- writing ---- */
struct checkpoint_writer;
int checkpoint_create(struct checkpoint_writer **out_writer, const char *dir,
                      const struct checkpoint_info *info) SKEIN_MUST_CHECK;
/* checkpoint_create_stream - a writer that gives the file's bytes to @put, which may suspend. */
typedef int checkpoint_put_fn(void *owner, const void *data, size_t count);
struct checkpoint_writer *checkpoint_create_stream(const struct checkpoint_info *info,
                                                   checkpoint_put_fn *put, void *owner);
int checkpoint_write(struct checkpoint_writer *writer, const void *data,
                     size_t count) SKEIN_MUST_CHECK;
/* checkpoint_commit - finish the file and durably give it its name. It always frees @writer. */
int checkpoint_commit(struct checkpoint_writer *writer) SKEIN_MUST_CHECK;
/* checkpoint_abort - remove the temporary file. */
void checkpoint_abort(struct checkpoint_writer *writer);

/* ---- reading ---- */
struct checkpoint_reader;
/* checkpoint_open - a NULL @cluster accepts any cluster. @out_why: as wal_open. Verifies the
 * header; blocks are verified as they are read.
 * **Returns** 0, -SKEIN_ECORRUPT, -SKEIN_EFORMAT, -SKEIN_EIDENTITY (another cluster), -ENOENT,
 * -errno. */
int checkpoint_open(struct checkpoint_reader **out_reader, const char *path,
                    const uint8_t cluster[16], struct checkpoint_info *out_info,
                    char out_why[512]) SKEIN_MUST_CHECK;
/* checkpoint_read_ahead - the caller will read all of it without pauses (disk/read_ahead.h). */
void checkpoint_read_ahead(struct checkpoint_reader *reader);
/* checkpoint_read - exactly @count bytes of the content. -SKEIN_EEOF: the content ended (and the
 * footer was right). */
int checkpoint_read(struct checkpoint_reader *reader, void *data, size_t count) SKEIN_MUST_CHECK;
/* checkpoint_read_some - read 1 to @count_max bytes. **Returns** as checkpoint_read. */
int checkpoint_read_some(struct checkpoint_reader *reader, void *data, size_t count_max,
                         size_t *out_count) SKEIN_MUST_CHECK;
/* checkpoint_finish - check that all content has been read and that the footer matches.
 * **Returns** 0 or -SKEIN_ECORRUPT. */
int checkpoint_finish(struct checkpoint_reader *reader) SKEIN_MUST_CHECK;
/* checkpoint_verify - read and check all that is left, in place of read and finish. */
int checkpoint_verify(struct checkpoint_reader *reader) SKEIN_MUST_CHECK;
const char *checkpoint_reader_why(const struct checkpoint_reader *reader);
void checkpoint_close(struct checkpoint_reader *reader);

/* ---- several in one file: a backup of several groups (docs/design/recovery.md) ---- */
#define CHECKPOINT_SET_HEAD_BYTES 4096u
#define CHECKPOINT_SET_MAX 256u
/* Where a checkpoint lies in its file; end 0: the whole file. */
struct checkpoint_part {
    uint64_t begin, end;
};
struct checkpoint_set {
    uint32_t count;
    struct checkpoint_part parts[CHECKPOINT_SET_MAX];
};
/* checkpoint_set_head - encode the header of a file that holds @count checkpoints of @sizes. */
void checkpoint_set_head(uint8_t head[CHECKPOINT_SET_HEAD_BYTES], const uint64_t *sizes,
                         uint32_t count);
/* checkpoint_set_open - list the checkpoints in @path, which may be a single checkpoint file.
 * **Returns** 0; -SKEIN_ECORRUPT: the head is damaged, or parts are missing; -SKEIN_EFORMAT;
 * -errno. */
int checkpoint_set_open(const char *path, struct checkpoint_set *out_set,
                        char out_why[512]) SKEIN_MUST_CHECK;
/* checkpoint_open_part - as checkpoint_open, for one checkpoint of a set. */
int checkpoint_open_part(struct checkpoint_reader **out_reader, const char *path,
                         struct checkpoint_part part, const uint8_t cluster[16],
                         struct checkpoint_info *out_info, char out_why[512]) SKEIN_MUST_CHECK;

/* ---- identifying a file ---- */
/*
 * Two files of one identity have the same bytes, whoever made them: the header's checksum covers
 * cluster, index, term, log time, configuration and roster, and the chain covers the checksum of
 * every block in its order.
 */
struct checkpoint_identity {
    uint64_t index;
    uint64_t file_bytes;
    uint32_t header_crc;
    uint32_t chain; /* the checksum over all blocks' checksums, from the footer */
};
/* This bit of file_bytes marks a stream, whose length and chain are not known before its end. The
 * other bits are an estimate, and `chain` is a random number. */
#define CHECKPOINT_STREAMED (UINT64_C(1) << 63)
/* checkpoint_identify_stream - a new identity for what checkpoint_create_stream writes. */
struct checkpoint_identity checkpoint_identify_stream(const struct checkpoint_info *info,
                                                      uint64_t estimated_bytes);
/* checkpoint_expected_bytes - the length, or its estimate. */
uint64_t checkpoint_expected_bytes(const struct checkpoint_identity *identity);
bool checkpoint_identity_equal(const struct checkpoint_identity *a,
                               const struct checkpoint_identity *b);
/* checkpoint_identify - identify the file @handle, which must not use direct I/O. Header and footer
 * are read and checked, the blocks are not.
 * **Returns** 0; -SKEIN_ECORRUPT; -SKEIN_EFORMAT; -errno. **Runs on** a fiber, suspends. */
int checkpoint_identify(int handle, struct checkpoint_identity *out_identity) SKEIN_MUST_CHECK;

/* ---- the directory ---- */
/* checkpoint_find - find the newest file, or return -SKEIN_ENOTFOUND. Call it only at startup,
 * because it deletes temporary files. A partly received file is kept if it is the newest, so that
 * its transfer can resume. */
int checkpoint_find(const char *dir, char *out_path, size_t path_bytes,
                    uint64_t *out_index) SKEIN_MUST_CHECK;
/* checkpoint_verify_newest - read all of the file that a start would load, and change nothing.
 * **Returns** 0, also when there is none; else as checkpoint_open, with @out_why. Suspends. */
int checkpoint_verify_newest(const char *dir, char out_why[512]) SKEIN_MUST_CHECK;
/* checkpoint_path - the final name for @index. */
void checkpoint_path(const char *dir, uint64_t index, char *out_path, size_t path_bytes);
/* How to delete obsolete files in steps, so that other files' syncs are not delayed. One file of
 * between @spare_bytes_min (0: 1 MiB) and 256 MiB is kept for checkpoint_create to overwrite. */
struct checkpoint_gently {
    /* Called after each step. If it fails, the rest of the file is deleted without pauses. */
    int (*pause)(void *context);
    void *context;
    uint64_t spare_bytes_min;
};
/* checkpoint_prune - delete all but the newest @keep_count files (at least one), and any partly
 * received file that is not newer. If @gently is NULL, they are deleted at once. */
int checkpoint_prune(const char *dir, uint32_t keep_count, const struct checkpoint_gently *gently);
/* checkpoint_spare_bytes - the size of the file that is kept for overwriting, or 0. */
uint64_t checkpoint_spare_bytes(const char *dir);
void checkpoint_remove_spare(const char *dir, const struct checkpoint_gently *gently);

/*
 * ---- receiving a checkpoint from a peer ----
 *
 *   begin -> receive ... -> commit   verifies the file, and durably gives it its final name
 *                        -> discard  deletes the partial file
 *                        -> close    keeps it, so that a later begin resumes the transfer
 *
 * The partial file is named checkpoint-<index>.skc.<identity>.part, and only verified blocks are
 * written to it. After a crash, begin verifies it again and truncates it at the first bad block. A
 * directory has at most one partial file: begin deletes those of other identities.
 */
struct checkpoint_receiver;
/* checkpoint_receive_begin - resume the partial file of @identity, or create it.
 * **Returns** 0; -ENAMETOOLONG; -errno of the disk. **Runs on** a fiber; suspends while the part is
 * read. */
int checkpoint_receive_begin(struct checkpoint_receiver **out_receiver, const char *dir,
                             const struct checkpoint_identity *identity) SKEIN_MUST_CHECK;
/* checkpoint_receive_offset - the offset of the next byte that is needed. */
uint64_t checkpoint_receive_offset(const struct checkpoint_receiver *receiver);
/* checkpoint_receive_report - the commit adds the bytes that it reads back to @task. */
struct progress_task;
void checkpoint_receive_report(struct checkpoint_receiver *receiver, struct progress_task *task);
/* checkpoint_receive_is_whole - whether no more bytes are needed. */
bool checkpoint_receive_is_whole(const struct checkpoint_receiver *receiver);
/* checkpoint_receive - add @data at @offset of the file. Bytes already received are skipped.
 * **Returns** 0; -SKEIN_EINVALID, without effect, if @data leaves a gap or exceeds the file;
 * -SKEIN_ECORRUPT if it is not part of the announced file, which must then be discarded; -errno,
 * which may be that of an earlier call's write. */
int checkpoint_receive(struct checkpoint_receiver *receiver, uint64_t offset, const void *data,
                       size_t count) SKEIN_MUST_CHECK;
/* checkpoint_receive_commit - sync, read all of it again from the disk, check that it is @expected,
 * rename, sync the directory. It always frees the receiver, and deletes a file that fails. */
int checkpoint_receive_commit(struct checkpoint_receiver *receiver, const uint8_t cluster[16],
                              const struct raft_snapshot *expected,
                              char out_why[512]) SKEIN_MUST_CHECK;
void checkpoint_receive_close(struct checkpoint_receiver *receiver);
void checkpoint_receive_discard(struct checkpoint_receiver *receiver);

#endif
