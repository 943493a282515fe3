/* SPDX-License-Identifier: Apache-2.0 */
#ifndef KV_RDB_H
#define KV_RDB_H

#include "base/wire.h"
#include "kv/machine/keyspace/keyspace.h"
#include "kv/command/route.h"

/*
 * Redis' RDB format, for files and for the payloads of DUMP and RESTORE. It reads what Redis 5 to
 * 8.8 and Valkey write, except for the types that Skein lacks. It writes version 10, which
 * Redis 7.0 and everything later reads. But a hash with expiring fields needs Redis 7.4, and a
 * stream with idempotent producers or released entries Redis 8.6 or 8.8. Nothing here does I/O.
 */

#define RDB_VERSION_WRITTEN 10
#define RDB_WHY_BYTES 200

/* ---- reading ---- */

struct rdb_reader {
    struct wire_reader in;
    const uint8_t *begin;
    uint64_t key_bytes_max, value_bytes_max; /* value_bytes_max also limits each element */
    /* How many more bytes compressed strings may expand to. */
    uint64_t inflate_bytes_left;
    void (*yield)(void);   /* called often during long work; it may suspend, and may be NULL */
    struct keyspace *keys; /* counts the expanded strings as working memory; may be NULL */
    bool is_valkey;
    /* These concern the state that XADD IDMP and XNACK leave in a stream. wants_plain_streams
     * refuses such state, as release 0.4.0 does, and has_new_streams reports that some was
     * stored. */
    bool wants_plain_streams, has_new_streams;
    /* The first failure: -SKEIN_ECORRUPT, -SKEIN_EFORMAT (unsupported) or -SKEIN_ETOOBIG. */
    int failure;
    size_t failure_offset;
    char why[RDB_WHY_BYTES];
};

void rdb_reader_init(struct rdb_reader *reader, const void *data, size_t count,
                     const struct kv_limits *limits);

/* rdb_is_file - whether @data begins like an RDB file of any version. */
bool rdb_is_file(const void *data, size_t count);

#define RDB_MODULE_TYPE_BYTES 9
#define RDB_MODULE_HINT "to leave out all data of modules, give --skip-modules"

/* Describes a key of a module's type. If `key` is NULL, it describes that type's auxiliary data. */
struct rdb_module_data {
    const char *type;
    const struct kv_arg *key;
    uint8_t db;
};

/* Leaves out the data of modules. @left_out may be NULL, and is not told of expired keys. */
struct rdb_module_skipper {
    void (*left_out)(void *owner, const struct rdb_module_data *data);
    void *owner;
};

/* Where the content of a file goes. */
struct rdb_target {
    /* The keyspace for @key. Keys that have expired by its time are skipped. */
    struct keyspace *(*keyspace_of)(struct rdb_target *target, struct kv_arg key);
    /* Takes a library of functions. On failure it calls rdb_fail. */
    void (*add_library)(struct rdb_target *target, struct rdb_reader *reader, struct kv_arg code);
    /* Takes an auxiliary field. On failure it calls rdb_fail. */
    void (*add_aux)(struct rdb_target *target, struct rdb_reader *reader, struct kv_arg name,
                    struct kv_arg value);
    /* Called after each key, even a skipped key. It may call rdb_fail, and may be NULL. */
    void (*after_key)(struct rdb_target *target, struct rdb_reader *reader, struct keyspace *keys,
                      struct kv_arg key);
    const struct rdb_module_skipper *skipper; /* NULL: data of modules is refused */
    uint64_t key_count, expired_count, library_count, left_out_count;
};

/* rdb_read_file - read a whole file. Returns reader->failure. After a failure the target holds
 * only part of the data. */
int rdb_read_file(struct rdb_reader *reader, struct rdb_target *target) SKEIN_MUST_CHECK;

/* rdb_payload_open - check the version and checksum at the end of a DUMP payload, and remove them
 * from the reader's input. */
bool rdb_payload_open(struct rdb_reader *reader);
/* rdb_read_value - read a value of @type and store it as @key, replacing what is there. On failure
 * the key is unchanged. If @last, the input must end with the value. */
bool rdb_read_value(struct rdb_reader *reader, uint8_t type, struct keyspace *keys,
                    struct kv_arg key, uint64_t expiry_ms, bool last);
/* rdb_read_library - the next library of a FUNCTION DUMP payload, as a view into the input or into
 * @buffer. */
bool rdb_read_library(struct rdb_reader *reader, struct wire_writer *buffer,
                      struct kv_arg *out_code);
/* rdb_fail - record a failure at the current offset, unless there was one. Returns false. */
bool rdb_fail(struct rdb_reader *reader, int failure, const char *format, ...)
    __attribute__((format(printf, 3, 4)));

/* ---- writing ---- */

struct rdb_writer {
    struct wire_writer out;
    /* Called between elements once `out` holds flush_bytes. It consumes the bytes with
     * rdb_writer_take, or returns false to stop the writer. It may suspend. */
    bool (*flush)(struct rdb_writer *writer);
    size_t flush_bytes;
    /* If set, the writer stops at a string that would exceed flush_bytes or the spare memory. */
    bool is_bounded;
    bool stopped;
    uint64_t checksum; /* the checksum of the bytes that were taken so far */
};

/* rdb_goes_on - flush if enough bytes have collected. Returns false once the writer has stopped. */
bool rdb_goes_on(struct rdb_writer *writer);
/* rdb_writer_take - add the bytes in `out` to the checksum, and empty `out`. Call it after sending
 * them. */
void rdb_writer_take(struct rdb_writer *writer);

/* A file is a head, libraries, databases and an end. Several keyspaces may add to one database. */
void rdb_write_head(struct rdb_writer *writer);
void rdb_write_aux(struct rdb_writer *writer, const char *name, const void *value, size_t count);
void rdb_write_library(struct rdb_writer *writer, struct kv_arg code);
/* rdb_write_database - write those keys of the current database that are in @slots. */
void rdb_write_database(struct rdb_writer *writer, struct keyspace *keys, struct kv_slots slots);
/* rdb_write_key - write one key of the current database. With @selects, first write the record that
 * selects that database. */
void rdb_write_key(struct rdb_writer *writer, struct keyspace *keys,
                   const struct keyspace_item *item, bool selects);
void rdb_write_end(struct rdb_writer *writer);

/* A DUMP payload is a value or some libraries, followed by rdb_write_payload_end. */
void rdb_write_value(struct rdb_writer *writer, struct keyspace *keys, struct kv_arg key,
                     const struct keyspace_entry *entry);
void rdb_write_payload_end(struct rdb_writer *writer);

/* rdb_crc64 - the checksum of files and payloads: CRC-64 with the Jones polynomial, reflected,
 * starting from 0. */
uint64_t rdb_crc64(uint64_t crc, const void *data, size_t count);

#endif
