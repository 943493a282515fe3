/* SPDX-License-Identifier: Apache-2.0 */
#ifndef BASE_SOMETIMES_H
#define BASE_SOMETIMES_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

/*
 * Marks and fault points, through which rare paths declare themselves to the simulator. Outside a
 * simulation each is one branch that is never taken, and its condition is not evaluated.
 *
 * A mark names a situation that some seed must reach, such as a recovery branch or a lost race:
 *
 *     sometimes("raft.conflict_truncated");
 *     sometimes_if(record->frozen, "txn.commit_after_freeze");
 *
 * A fault point lets a seed cause something that is legal but rare. Each seed arms a few points,
 * and none fires once the faults have ended. The code must be correct whatever a point answers:
 *
 *     if (queue_is_full(queue) || buggify("forward.queue_full"))
 *         return SKEIN_EAGAIN;
 *     buggify_pause("txn.before_commit");
 *
 * A name is a literal of the form "area.what_happened". Places with the same name count as one.
 * The linker collects the places, so no list needs editing.
 */

enum sometimes_kind { SOMETIMES_MARK, SOMETIMES_FAULT, SOMETIMES_PAUSE };

struct sometimes_site {
    const char *name;
    enum sometimes_kind kind;
    uint32_t number; /* for the simulator's use; 0 at first */
};

/* Set only by the simulator. It returns whether a fault point fires. */
extern bool (*sometimes_hook)(struct sometimes_site *site);

/* sometimes_visit - call the hook. It is cold, so the call lies apart from the code that runs. */
__attribute__((cold)) bool sometimes_visit(struct sometimes_site *site);

/* The explicit alignment keeps the compiler from padding the array that the linker builds. */
#ifdef __ELF__
#define SOMETIMES_COLLECTED __attribute__((used, section("skein_sites"), aligned(sizeof(void *))))
#else
#define SOMETIMES_COLLECTED
#endif

#define SOMETIMES_SITE(cond, name, kind)                                                  \
    __extension__({                                                                       \
        static struct sometimes_site site_ SOMETIMES_COLLECTED = {"" name, kind, 0};      \
        __builtin_expect(sometimes_hook != NULL, 0) && (cond) && sometimes_visit(&site_); \
    })

#define sometimes(name) ((void)SOMETIMES_SITE(true, name, SOMETIMES_MARK))
#define sometimes_if(cond, name) ((void)SOMETIMES_SITE(cond, name, SOMETIMES_MARK))

/* buggify - whether to fail, repeat or skip a step, or to shrink a limit or a timeout. */
#define buggify(name) SOMETIMES_SITE(true, name, SOMETIMES_FAULT)

/* buggify_pause - may suspend the calling fiber for seconds, while the rest of its node runs on.
 * Use it only where the fiber may suspend. Cancellation ends the pause. */
#define buggify_pause(name) ((void)SOMETIMES_SITE(true, name, SOMETIMES_PAUSE))

#endif
