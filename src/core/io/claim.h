/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CORE_CLAIM_H
#define CORE_CLAIM_H

#include <stdbool.h>

/*
 * The kernel gives a free descriptor to whichever thread asks first. In a process that has run out,
 * one listener may therefore claim the descriptors that become free. Until the claim ends,
 * connecting and accepting on other listeners fail with -EMFILE, on all shards. Files still open.
 */
void descriptors_claim(int listener);
void descriptors_end_claim(void);
bool descriptors_are_claimed(void);

#endif
