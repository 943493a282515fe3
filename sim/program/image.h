/* SPDX-License-Identifier: Apache-2.0 */
#ifndef SIM_IMAGE_H
#define SIM_IMAGE_H

#include <stdbool.h>
#include <stdint.h>

#include "skein/sim.h"

/*
 * One machine's private copy of a program and of its libraries. It stays loaded until the real
 * process ends, and later runs use it again. docs/design/testing.md has the
 * reasons.
 */
struct sim_image;

/* The argument of __tls_get_addr. */
struct sim_tls_index {
    unsigned long module, offset;
};

/* sim_tls_address - the address of a thread-local variable for the running shard. */
void *sim_tls_address(const struct sim_tls_index *index);
/* sim_tls_resolve - the same as the function of a TLS descriptor, which C cannot call. */
void sim_tls_resolve(void);

/* sim_image_get - the image of the shared object @path for machine @number. Call it with no arena
 * current. **Returns** NULL if it cannot be loaded, with the cause in @out_why. */
struct sim_image *sim_image_get(const char *path, uint32_t number,
                                char out_why[SKEIN_WHY_BYTES_MAX]);

/* sim_image_run - reset all variables, run the constructors, and return the result of main. */
int sim_image_run(struct sim_image *image, int argc, char **argv, char **variables);
/* sim_image_destruct - run the functions with the attribute `destructor`. */
void sim_image_destruct(const struct sim_image *image);

/* sim_images_list_marks - call @on_mark for each mark and fault point of each loaded image. */
void sim_images_list_marks(void (*on_mark)(void *arg, const char *name), void *arg);

/* sim_image_is_new - whether its constructors are running for the first time. */
bool sim_image_is_new(const struct sim_image *image);
/* sim_image_is_program - whether @address lies in the program, and not in one of its libraries. */
bool sim_image_is_program(const struct sim_image *image, const void *address);
/* sim_image_tls - the thread-local variables of a shard other than the first. **Returns** NULL if
 * @module is no part of the image. */
char *sim_image_tls(struct sim_image *image, unsigned long module, unsigned shard);

#endif
