/* SPDX-License-Identifier: Apache-2.0 */
#ifndef DB_SQL_TEXT_H
#define DB_SQL_TEXT_H

#include <stdbool.h>
#include <stddef.h>

/*
 * Just enough of each dialect's syntax to find the statements of a text, and their keywords.
 * @words is a list of keywords in upper case, separated by single spaces.
 */

struct skein_db;

/* db_text_token - the length of the word, string, comment or other character at @text. */
size_t db_text_token(struct skein_db *db, const char *text);
/* db_text_skip - the first token at or after @text that is neither white space nor a comment. */
const char *db_text_skip(struct skein_db *db, const char *text);
/* db_text_next - skip one token that is neither white space nor a comment, and return the next such
 * token. */
const char *db_text_next(struct skein_db *db, const char *text);

/* db_text_end - the end of the first statement, after its semicolon. MySQL's compound statements
 * are not recognized, so for them this returns the end of the first inner statement. */
const char *db_text_end(struct skein_db *db, const char *text);

/* db_text_is_among - whether the word that begins exactly at @token is among @words. */
bool db_text_is_among(const char *token, const char *words);
/* db_text_begins - whether the first word, after any opening parentheses, is among @words. */
bool db_text_begins(struct skein_db *db, const char *text, const char *words);
/* db_text_has - whether any word of the first statement is among @words. */
bool db_text_has(struct skein_db *db, const char *text, const char *words);

/* db_text_is_query - whether @text only reads, unless a function that it calls writes. */
bool db_text_is_query(struct skein_db *db, const char *text);

/* db_text_may_commit - if @inside is set, whether @text can commit the transaction in which it
 * runs. Otherwise, whether it can commit part of its work and then still fail. */
bool db_text_may_commit(struct skein_db *db, const char *text, bool inside);

#endif
