/* SPDX-License-Identifier: Apache-2.0 */
#ifndef REPLICA_LEFT_OUT_H
#define REPLICA_LEFT_OUT_H

#include <stdbool.h>

struct replica;

/*
 * left_out_is_offered - in `apply`, whether the command is the fatal one that a recovery leaves out
 * (replica/fatal.h). Only a machine with an outbox_edition is offered it, so that it can keep the
 * command from being sent again. None of the user's callbacks may apply it.
 */
bool left_out_is_offered(const struct replica *replica);

#endif
