/* SPDX-License-Identifier: Apache-2.0 */
#ifndef SIM_HOOKS_H
#define SIM_HOOKS_H

#include <stdbool.h>
#include <stdint.h>

#include "sim/libc/linkage.h"

/*
 * The simulator's replacements for functions of the C library. Each behaves by where it is called:
 *
 *   off a simulated machine   it calls the original
 *   in a node_main            it calls the original, and fails the run
 *   in a program              it follows the machine and the seed, or it fails the run
 *
 * To replace another function, define it with HOOK in the file of its subject, and add a row to
 * that file's table.
 */

struct sim_process;

enum sim_hook_reach {
    SIM_HOOK_USERS,   /* all code but Skein's and the system's */
    SIM_HOOK_COPIES,  /* only a machine's copy of a program and its libraries */
    SIM_HOOK_RUNTIME, /* only the C++ runtime */
    SIM_HOOK_SKEIN    /* like SIM_HOOK_USERS, plus Skein's libraries */
};

struct sim_hook {
    const char *name; /* NULL ends a table */
    void *replacement;
    void **original;
    enum sim_hook_reach reach;
};

/* A replacement must call real_NAME, because its own references may have been replaced too. */
#define HOOK(type, name, ...)                \
    static type (*real_##name)(__VA_ARGS__); \
    static type hook_##name(__VA_ARGS__)
#define HOOK_ROW(name, reach)                                               \
    {                                                                       \
#name, (void *)hook_##name, (void **)&real_##name, SIM_HOOK_##reach \
    }

extern const struct sim_hook sim_clock_hooks[], sim_entropy_hooks[], sim_life_hooks[],
    sim_escape_hooks[], sim_handle_hooks[];

/* Many hooks share one signature of six words. That works because each replaced function takes at
 * most six integers or pointers, which the calling conventions pass in the same way. */
#define SIM_WORDS intptr_t a, intptr_t b, intptr_t c, intptr_t d, intptr_t e, intptr_t f

/* sim_hooks_install - replace the functions in all objects that have been loaded so far. */
void sim_hooks_install(void);
/* sim_hooks_choose - the value that @reference gets in a library of that kind. */
uintptr_t sim_hooks_choose(enum sim_library_kind kind, const struct sim_reference *reference);

/* ---- reports (report.c) ---- */

#define SIM_CALL_FRAME_COUNT 12

/* A call whose effect the simulator cannot control. */
struct sim_call {
    const char *name;
    const char *effect, *remedy; /* such as "writes a real file" and "use skein_file_open" */
    uint32_t permission;         /* the bit of enum skein_sim_allowance that allows it, or 0 */
    void *frames[SIM_CALL_FRAME_COUNT];
    int frame_count;
    bool is_futile; /* it cannot work, and so draws a warning even if it is allowed */
    /* If set, the call is a fault only if its caller has the same source as this callback. */
    void *callback;
};

#define SIM_CALL(...) \
    (&(const struct sim_call){__VA_ARGS__, .frames = {__builtin_return_address(0)}})

/* sim_call_simulate - **Returns** the process for which @call is to be simulated. NULL means that
 * the original is to be called, which fails the run of a node_main. */
struct sim_process *sim_call_simulate(const struct sim_call *call);
/* sim_call_in_machine - the note_impure of struct stand_in_ops. */
void sim_call_in_machine(const char *name, void *caller);
/* sim_call_escape - report that @call reaches the real world. That fails the run of a node, and
 * this function then normally does not return. */
void sim_call_escape(const struct sim_call *call);
/* sim_calls_report - report the calls of a machine's turn. Call it after the turn, where the stack
 * is large enough to find symbols. */
void sim_calls_report(struct sim_process *process);
/* sim_calls_share - make all child processes from now on share their warnings, so that each is
 * given only once. */
void sim_calls_share(void);

/* sim_is_first_warning - true once for each constant @name. */
bool sim_is_first_warning(const char *name);

/* ---- Skein's handles (handles.c) ---- */

#define SIM_PLACEHOLDER_COUNT 128

/* During a run these occupy the low numbers, so that a real file which a program opens cannot be
 * mistaken for one of its simulated handles. */
struct sim_placeholders {
    int fds[SIM_PLACEHOLDER_COUNT], count;
};
void sim_placeholders_open(struct sim_placeholders *placeholders);
void sim_placeholders_close(const struct sim_placeholders *placeholders);

#define SIM_HANDLE_EFFECT "cannot reach a simulated file or socket"

bool sim_is_handle(int fd);
/* In a hook: report the call if @fd is a handle of the running machine. No permission allows it. */
#define SIM_REFUSE_HANDLE(fd, name, instead)                                                       \
    (sim_is_handle((int)(fd)) ? sim_call_escape(SIM_CALL(name, SIM_HANDLE_EFFECT, "use " instead)) \
                              : (void)0)

/* ---- /dev/urandom (entropy.c) ---- */

bool sim_entropy_is_device(const char *path);
/* sim_entropy_adopt - reads of the open device @fd follow the seed from now on. */
void sim_entropy_adopt(struct sim_process *process, int fd);
/* sim_entropy_stream - like sim_entropy_adopt, for stdio. It takes over @fd. */
void *sim_entropy_stream(struct sim_process *process, int fd);

#endif
