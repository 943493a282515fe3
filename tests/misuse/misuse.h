/* SPDX-License-Identifier: Apache-2.0 */
#ifndef TESTS_MISUSE_MISUSE_H
#define TESTS_MISUSE_MISUSE_H

#include <stdbool.h>
#include <stddef.h>

/* The exit status of a case that this build or this kernel cannot commit. */
#define NOT_APPLICABLE 77

#define USE(call) ((void)!(call))

enum place { ON_THREAD, ON_SHARDS, IN_SIMULATOR };

/* One mistake, and a part of the message that it must get. */
struct misuse {
    int (*commit)(void *arg);
    enum place place;
    const char *message;
};

/* One kind of opaque object, on which misuse_test.c commits each of its mistakes. */
struct subject {
    const char *name;
    enum place place;
    void *(*open)(void);
    void (*use)(void *object);
    void (*close)(void *object);
    /* Closes what `open` needed, which must outlive the object. */
    void (*close_parents)(void);
};

extern const struct misuse misuses[];
extern const size_t misuse_count;
extern const struct subject subjects[];
extern const size_t subject_count;
extern bool subject_is_closed;

#endif
