/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CORE_STORY_H
#define CORE_STORY_H

#include "core/stand_in.h"

/*
 * Tells the simulator what an application does, for the story of a failing seed
 * (sim/user/user_story.c). Outside a simulation each place is one branch that is never taken:
 *
 *     if (story_is_on())
 *         line = stand_in->story->tell("query", 0, query.data, query.count, "");
 *
 * Telling must not change the run. So a place may not suspend, read a clock or random numbers, or
 * allocate, and nothing but the story may depend on what it is told in return.
 */

struct story {
    /*
     * tell - add a line of the words of @format, and then the application's @count bytes. @kind is
     * a word such as "reply". @request is the line to which this one belongs, or 0.
     * **Returns** the line's number, which is not 0.
     */
    uint64_t (*tell)(const char *kind, uint64_t request, const void *data, size_t count,
                     const char *format, ...) __attribute__((format(printf, 5, 6)));
    /* recall - get the word that all machines of the run share under @key. It begins as 0. */
    uint64_t *(*recall)(uint64_t key);
    /* The line of the command that is being applied for the first time, or else 0. */
    uint64_t command;
};

static inline bool
story_is_on(void)
{
    return __builtin_expect(stand_in != NULL, 0) && stand_in->story;
}

#endif
