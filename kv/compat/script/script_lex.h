/* SPDX-License-Identifier: Apache-2.0 */
/* The frozen interpreter of release 0.1.0: its tokens. */
#ifndef KV_SCRIPT_LEX_H
#define KV_SCRIPT_LEX_H

#include "kv/compat/script/script_internal.h"

/*
 * The words of a script, one at a time (Lua 5.1 manual, section 2.1). Symbols of one character are
 * that character; the rest has a number of its own.
 */

enum script_token {
    TOKEN_END = 0,
    TOKEN_NAME = 256,
    TOKEN_STRING,
    TOKEN_NUMBER,
    TOKEN_EQUAL,   /* == */
    TOKEN_UNEQUAL, /* ~= */
    TOKEN_LESS_EQUAL,
    TOKEN_GREATER_EQUAL,
    TOKEN_JOIN, /* .. */
    TOKEN_DOTS, /* ... */
    /* Keywords, in alphabetical order. */
    TOKEN_AND,
    TOKEN_BREAK,
    TOKEN_DO,
    TOKEN_ELSE,
    TOKEN_ELSEIF,
    TOKEN_END_WORD,
    TOKEN_FALSE,
    TOKEN_FOR,
    TOKEN_FUNCTION,
    TOKEN_IF,
    TOKEN_IN,
    TOKEN_LOCAL,
    TOKEN_NIL,
    TOKEN_NOT,
    TOKEN_OR,
    TOKEN_REPEAT,
    TOKEN_RETURN,
    TOKEN_THEN,
    TOKEN_TRUE,
    TOKEN_UNTIL,
    TOKEN_WHILE
};

/* An operator's token in a node's byte. */
#define SCRIPT_OP(token) ((uint8_t)((token) < 128 ? (token) : (token)-TOKEN_NAME + 128))

struct script_lex {
    struct script *script; /* its line is that of the token */
    const uint8_t *at, *end;
    int token;                 /* enum script_token, or a character */
    struct kv_arg word;        /* as it stands in the text */
    struct script_value value; /* of a string or number */
};

/* script_lex_next - the next token into @lex->token; false: the script has failed. */
bool script_lex_next(struct script_lex *lex);

#endif
