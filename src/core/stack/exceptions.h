/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CORE_FIBER_EXCEPTIONS_H
#define CORE_FIBER_EXCEPTIONS_H

/*
 * The C++ runtime keeps the exceptions that are being handled in a per-thread record (Itanium C++
 * ABI, section 2.2.2). Fibers share their thread, so a fiber that suspends inside a catch block or
 * a destructor saves and clears the record, and restores it when it resumes. Otherwise `throw;` in
 * one fiber would rethrow another fiber's exception.
 */
struct exceptions {
    void *caught;
    unsigned uncaught_count;
};

/* exceptions_of_thread - the calling thread's record; an empty one in a program without C++. */
struct exceptions *exceptions_of_thread(void);

/* exceptions_take - return what the record holds and leave it empty. */
static inline struct exceptions
exceptions_take(struct exceptions *record)
{
    struct exceptions taken = *record;
    *record = (struct exceptions){0};
    return taken;
}

#endif
