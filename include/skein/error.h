/* SPDX-License-Identifier: Apache-2.0 */
#ifndef SKEIN_ERROR_H
#define SKEIN_ERROR_H

/*
 * Error codes.
 *
 * A function that can fail returns 0 or a count on success, and a negative code on failure. The
 * code is -errno for an error of the operating system, such as -ENOSPC, and otherwise one of the
 * codes below, negated:
 *
 *     int rc = some_call();
 *     if (rc == -SKEIN_ECANCELED) ...
 *
 * The two ranges do not overlap: errno values are below 4096, and these codes are above.
 */

#ifdef __cplusplus
extern "C" {
#endif

/* Marks a result that the caller must check. */
#define SKEIN_MUST_CHECK __attribute__((warn_unused_result))

/*
 * The size of a buffer for the cause of an error and its fix. It suits the `out_why` of every call,
 * and every callback gets a buffer of this size in its `out_why`.
 */
#define SKEIN_WHY_BYTES_MAX 512

/* The value of the _INIT macro of an option struct whose defaults are all zero, in C and C++. */
/* clang-format off */
#ifdef __cplusplus
#define SKEIN_ZEROED {}
#else
#define SKEIN_ZEROED {0}
#endif
/* clang-format on */

enum skein_error {
    SKEIN_ECANCELED = 4097, /* the fiber or the operation was cancelled */
    SKEIN_ETIMEDOUT,        /* the deadline passed first */
    SKEIN_EAGAIN,           /* a queue is full, or something is not ready; try again later */
    SKEIN_EBUSY,            /* the resource is in use or overloaded */
    SKEIN_ECLOSED,          /* the object was closed */
    SKEIN_EEOF,             /* the input ended too early */
    SKEIN_ECORRUPT,         /* data fails its checksum or is inconsistent */
    SKEIN_EFORMAT,          /* a format or version this build does not read */
    SKEIN_EPROTO,           /* a peer broke the protocol */
    SKEIN_ETOOBIG,          /* larger than a configured or documented limit */
    SKEIN_EINVALID,         /* an argument is malformed or out of range */
    SKEIN_ENOTFOUND,        /* no such key, peer, file or option */
    SKEIN_EEXIST,           /* the item already exists */
    SKEIN_EIDENTITY,        /* an untrusted certificate or key, or another cluster or node */
    SKEIN_ENOLEADER,        /* no leader within the deadline; nothing was applied */
    SKEIN_ENOTLEADER,       /* this node does not lead; nothing was applied */
    SKEIN_EUNKNOWN,         /* the outcome of a write is unknown: it may or may not be applied */
    SKEIN_ELATCHED,         /* an earlier disk failure stopped this log permanently */
    SKEIN_ENOMEM,           /* a budget in bytes is used up, or memory ran out */
    SKEIN_EREFUSED,         /* the request is unsafe unless forced or configured */
    SKEIN_EREMOVED,         /* this node was removed from the cluster */
    SKEIN_ESESSION,         /* no such session, or it expired; this attempt was not applied */
    SKEIN_ESTALE,           /* this node cannot prove its state fresh enough for the read */
    SKEIN_EREPEATED,        /* the sequence was applied or skipped, and no reply is kept */
    SKEIN_EMOVED,           /* the partition's keys have changed; nothing was applied */
    SKEIN_ETRIMMED,         /* a feed's cursor is too old, or from before a restore */
};

/*
 * skein_error_name - get the short name of a code of either sign, such as "ECANCELED" or "ENOSPC".
 * **Returns** a static string; "E?" for an unknown code.
 */
const char *skein_error_name(int code);

/*
 * skein_error_text - describe a code of either sign in one sentence, without a full stop.
 * **Returns** a static string, never NULL. For an errno value it is the C library's text.
 */
const char *skein_error_text(int code);

#ifdef __cplusplus
}
#endif
#endif
