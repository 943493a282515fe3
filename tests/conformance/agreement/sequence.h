/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CONFORMANCE_SEQUENCE_H
#define CONFORMANCE_SEQUENCE_H

#include "base/assert.h"
#include "base/prng.h"
#include "skein/core.h"

#define SEQUENCE_DATA_BYTES (1u << 17)

/* The draws of the running sequence. Every backend gets the same, as long as its answers agree. */
extern struct prng sequence_random;
/* Random bytes to write, and a buffer to read into. Both suit direct I/O. */
extern uint8_t sequence_source[SEQUENCE_DATA_BYTES], sequence_target[SEQUENCE_DATA_BYTES];

#define BELOW(count) prng_below(&sequence_random, count)
#define ONE_OF(array) ((array)[BELOW(BASE_COUNT_OF(array))])
#define NOTE(call) sequence_note(call, "%s", #call)

/* sequence_note - add a line to what the backends must agree on. **Returns** @result. */
int sequence_note(int64_t result, const char *format, ...) __attribute__((format(printf, 2, 3)));
/* sequence_note_data - the same for the result of a read into @data. */
void sequence_note_data(int64_t result, const void *data);
void sequence_fill_disk(bool is_full);

/* Each runs one sequence, and leaves no file or handle behind. */
void sequence_of_files(void);
void sequence_of_streams(void);
void sequence_of_datagrams(void);

#endif
