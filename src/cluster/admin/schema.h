/* SPDX-License-Identifier: Apache-2.0 */
#ifndef ADMIN_SCHEMA_H
#define ADMIN_SCHEMA_H

#include "base/bytes.h"
#include "skein/error.h"

/*
 * Compares the schemas of two versions of a typed service (docs/design/services.md).
 * A schema has a line "PATH TYPE" for each value that the service stores or sends. Any bytes are
 * safe to pass.
 */

/* schema_reads - whether a program with the schema @own reads all that one with @earlier has
 * written. If it does not, @out_why says what has changed, and how to undo that. */
bool schema_reads(struct bytes own, struct bytes earlier, char out_why[SKEIN_WHY_BYTES_MAX]);

struct skein_table;
struct wire_writer;

/* schema_put_key_names - append the lines of @schema that tell similar parts of a key apart, by
 * their names or their types. Rows do not show their order, so these lines travel with the rows. */
void schema_put_key_names(struct bytes schema, struct wire_writer *out);

/* schema_reads_keys - like schema_reads for such lines, of the tables that @own has too. */
bool schema_reads_keys(struct bytes own, struct bytes key_names, char out_why[SKEIN_WHY_BYTES_MAX]);

/* schema_check_tables - check that a program with @schema would find the rows of @table. It looks
 * at the first key of each typed table. With @allows_others, it ignores the rows outside of the
 * schema's tables. **Returns** 0; -SKEIN_EFORMAT, which it logs; a storage error. */
int schema_check_tables(struct bytes schema, struct skein_table *table,
                        bool allows_others) SKEIN_MUST_CHECK;

/* schema_reads_row - whether a program with @schema would find this row, and read all of it. */
bool schema_reads_row(struct bytes schema, struct bytes key, struct bytes value);

/* schema_understands - whether a program with the schema @other reads @request as its author does,
 * which has the schema @own. */
bool schema_understands(struct bytes other, struct bytes own, struct bytes request, bool is_write);

#endif
