/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Loading a whole program and replacing functions of the C library depend on glibc's loader and
 * streams. With another C library this file takes their place. Every program is refused, and a
 * node_main runs without warnings about its calls of the C library.
 */
#include "base/assert.h"
#include "sim/libc/hooks.h"
#include "sim/program/image.h"
#include "sim/program/output.h"

void
sim_hooks_install(void)
{
}

struct sim_image *
sim_image_get(const char *path, uint32_t number, char out_why[SKEIN_WHY_BYTES_MAX])
{
    snprintf(out_why, SKEIN_WHY_BYTES_MAX,
             "cannot load %.100s: simulating a whole program needs glibc; use node_main instead",
             path);
    return NULL;
}

/* ---- without a program, there is nothing to run and no output ---- */

int
sim_image_run(struct sim_image *image, int argc, char **argv, char **variables)
{
    skein_unreachable();
}

void
sim_image_destruct(const struct sim_image *image)
{
    skein_unreachable();
}

bool
sim_image_is_program(const struct sim_image *image, const void *address)
{
    skein_unreachable();
}

void
sim_images_list_marks(void (*on_mark)(void *arg, const char *name), void *arg)
{
}

void
sim_output_enter(struct sim_output *output)
{
}

void
sim_output_leave(struct sim_output *output)
{
}

void
sim_output_flush(struct sim_output *output)
{
}

void
sim_output_deinit(struct sim_output *output)
{
}

void
sim_placeholders_open(struct sim_placeholders *placeholders)
{
    placeholders->count = 0;
}

void
sim_placeholders_close(const struct sim_placeholders *placeholders)
{
}
