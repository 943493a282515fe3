/* SPDX-License-Identifier: Apache-2.0 */
#ifndef CONFIG_TOML_H
#define CONFIG_TOML_H

#include "config/document.h"

/* What the files of the TOML 1.0 reader share. The input ends with a NUL and has no other. */
struct toml {
    struct document *document;
    const char *at;
    uint32_t line;
    struct wire_writer scratch;
};

/* toml_fail - record an error on the current line. **Returns** false. */
bool toml_fail(struct toml *toml, const char *message);
/* toml_newline - skip one line ending. **Returns** whether there was one. */
bool toml_newline(struct toml *toml);
/* toml_is_control - whether TOML forbids @c in strings and comments. */
bool toml_is_control(char c);
/* toml_string - read the quoted string at the cursor. A key may not be a multi-line string. */
bool toml_string(struct toml *toml, bool is_key, struct document_text *out_text);
/* toml_scalar - read a boolean, a number, a date or a time into @value. */
bool toml_scalar(struct toml *toml, struct value *value);

#endif
