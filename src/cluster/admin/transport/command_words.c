/* SPDX-License-Identifier: Apache-2.0 */
/* Between the words of a SKEIN command and an operation's arguments (struct admin_syntax). */
#include <ctype.h>
#include <inttypes.h>
#include <stdio.h>
#include <strings.h>

#include "cluster/admin/transport/command.h"
#include "http/json.h"
#include "replica/membership/peers.h"

#define NAME_BYTES 32
#define QUOTED_BYTES_MAX 40

/* A part of a syntax, after the verb. */
struct part {
    enum { PART_VALUE, PART_FLAG, PART_PEER, PART_PEERS, PART_PAIRS } kind;
    bool optional;
    const struct admin_param *param; /* NULL for PART_PAIRS */
};

/* READ-REPLICAS is the argument read_replicas. */
static const struct admin_param *
param_of_word(const struct admin_operation *operation, const char *word, size_t count)
{
    char name[NAME_BYTES] = "";
    for (size_t i = 0; i < count && i + 1 < sizeof(name); i++)
        name[i] = (char)(word[i] == '-' ? '_' : tolower((unsigned char)word[i]));
    skein_assert(name[sizeof(name) - 1] == '\0'); /* a longer word is cut, and names nothing */
    return memchr(word, '_', count) && isupper((unsigned char)word[0])
               ? NULL
               : admin_param_find(operation, name);
}

static const char *
word_of_name(const char *name, char out[NAME_BYTES])
{
    size_t i = 0;
    for (; name[i] && i + 1 < NAME_BYTES; i++)
        out[i] = (char)(name[i] == '_' ? '-' : toupper((unsigned char)name[i]));
    out[i] = '\0';
    return out;
}

/* *@at begins as the whole syntax, and moves on. Returns false at the end. */
static bool
next_part(const struct admin_operation *operation, const char **at, struct part *out)
{
    const char *text = strchr(*at, ' ');
    if (!text)
        return false;
    *at = ++text;
    *out = (struct part){.optional = *text == '['};
    text += out->optional;
    bool is_value = *text == '<';
    text += is_value;
    size_t count = strcspn(text, "]>|");
    if (text[count] == '|') {
        out->kind = PART_PAIRS;
        *at = "";
    } else if (strncmp(text, "peer>", 5) == 0) {
        out->kind = text[5] == '.' ? PART_PEERS : PART_PEER;
        out->param = admin_param_find(operation, text[5] == '.' ? "nodes" : "node");
    } else {
        out->kind = is_value ? PART_VALUE : PART_FLAG;
        out->param = param_of_word(operation, text, count);
    }
    skein_assert(out->param || out->kind == PART_PAIRS);
    return true;
}

static bool
has_verb(const char *syntax, const char *verb)
{
    for (size_t count;; syntax += count + 1) {
        count = strcspn(syntax, "| ");
        if (count == strlen(verb) && strncasecmp(syntax, verb, count) == 0)
            return true;
        if (syntax[count] != '|')
            return false;
    }
}

static bool
has_several_verbs(const struct admin_operation *operation)
{
    return operation->syntax.words[strcspn(operation->syntax.words, "| ")] == '|';
}

bool
admin_command_takes(const struct admin_operation *operation, uint32_t argument_count)
{
    uint32_t min = 0, max = 0;
    struct part part;
    for (const char *at = operation->syntax.words; next_part(operation, &at, &part);) {
        min += !part.optional;
        if (part.kind == PART_PEERS)
            return argument_count >= min; /* too many have a message of their own */
        max += part.kind != PART_PAIRS;
        for (const struct admin_param *p = operation->params; part.kind == PART_PAIRS && p->name;
             p++)
            max += 2;
    }
    return argument_count >= min && argument_count <= max;
}

const struct admin_operation *
admin_command_find(const char *verb, uint32_t argument_count)
{
    const struct admin_operation *found = NULL;
    for (size_t i = 0; i < admin_operation_count; i++) {
        const struct admin_operation *operation = &admin_operations[i];
        if (operation->syntax.words && has_verb(operation->syntax.words, verb) &&
            (!found || admin_command_takes(operation, argument_count)))
            found = operation;
    }
    return found;
}

/* ---- reading ---- */

struct reader {
    const struct admin_operation *operation;
    const char *const *words, *const *end;
    json_t *args;
    char *why; /* 512 bytes */
};

/* @what names the argument in a message. */
static bool
read_value(struct reader *reader, const struct admin_param *param, const char *what)
{
    const char *word = *reader->words++;
    json_t *value = admin_argument_of_text(param, word);
    int64_t number = json_integer_value(value);
    bool is_number = json_is_integer(value) && number >= param->min && number <= param->max;
    json_object_set_new(reader->args, param->name, value ? value : json_null());
    if (param->type != ADMIN_INTEGER || is_number)
        return true;
    snprintf(reader->why, 512, "%s must be a number from %" PRId64 " to %" PRId64 ", not \"%.*s\"",
             what, param->min, param->max, QUOTED_BYTES_MAX, word);
    return false;
}

static bool
read_positional(struct reader *reader, const struct admin_param *param)
{
    char what[NAME_BYTES + 2];
    /* "from" and "to" are nodes too, which their range shows. */
    snprintf(what, sizeof(what), "%s%s", strchr(param->name, '_') ? "" : "a ",
             param->max == UINT16_MAX ? "node" : param->name);
    return read_value(reader, param, what);
}

static bool
parse_peer(const char *word, struct replica_peer *out_peer, char out_why[512])
{
    char reason[256];
    size_t number_bytes = strcspn(word, "=");
    if (replica_peer_parse(word, number_bytes, true, out_peer, reason) < 0)
        snprintf(out_why, 512,
                 "a node must be a number from 1 to 65535 or look like 4=127.0.0.1:7104: \"%.*s\"",
                 QUOTED_BYTES_MAX, word);
    else if (replica_peer_parse(word, strlen(word), true, out_peer, reason) < 0)
        snprintf(out_why, 512, "\"%.100s\" is not a valid %saddress with a port",
                 word + number_bytes + 1,
                 strchr(word, '@') ? "public key of 64 hexadecimal digits, then @ and an " : "");
    else
        return true;
    return false;
}

static bool
read_peer(struct reader *reader, const struct admin_param *param)
{
    const char *word = *reader->words++;
    char place[REPLICA_PLACE_BYTES], key[SKEIN_PUBLIC_KEY_TEXT_BYTES];
    struct replica_peer peer;
    if (!parse_peer(word, &peer, reader->why))
        return false;
    json_object_set_new(reader->args, param->name,
                        param->type == ADMIN_TEXT ? json_string(word) : json_integer(peer.node));
    if (!admin_param_find(reader->operation, "address"))
        return true;
    if (peer.addr.port == 0 && !replica_key_is_set(&peer.key)) {
        snprintf(reader->why, 512, "the node needs its peer address, as in 16=127.0.0.1:7116");
        return false;
    }
    json_object_set_new(reader->args, "address", json_string(replica_place_format(&peer, place)));
    if (replica_key_is_set(&peer.key))
        json_object_set_new(reader->args, "key",
                            json_string(skein_public_key_format(&peer.key, key)));
    return true;
}

static bool
read_peers(struct reader *reader, const struct admin_param *param)
{
    struct wire_writer list = {0};
    struct replica_peer peer;
    bool ok = reader->end - reader->words <= REPLICA_NODES_MAX;
    if (!ok)
        snprintf(reader->why, 512, "at most %d nodes", REPLICA_NODES_MAX);
    for (; ok && reader->words < reader->end; reader->words++) {
        ok = parse_peer(*reader->words, &peer, reader->why);
        wire_put_raw(&list, ",", list.count > 0);
        wire_put_raw(&list, *reader->words, strlen(*reader->words));
    }
    json_object_set_new(reader->args, param->name, admin_json_bytes(list.data, list.count));
    wire_writer_deinit(&list);
    return ok;
}

static bool
misuse(struct reader *reader)
{
    const struct admin_syntax *syntax = &reader->operation->syntax;
    snprintf(reader->why, 512, "%s%s", syntax->misuse ? "" : "the syntax is ",
             syntax->misuse ? syntax->misuse : syntax->words);
    return false;
}

static bool
read_pairs(struct reader *reader)
{
    char what[NAME_BYTES];
    while (reader->words < reader->end) {
        const char *word = *reader->words++;
        const struct admin_param *param = param_of_word(reader->operation, word, strlen(word));
        if (!param || reader->words == reader->end)
            return misuse(reader);
        if (!read_value(reader, param, word_of_name(param->name, what)))
            return false;
    }
    return true;
}

static bool
read_part(struct reader *reader, const struct part *part)
{
    char word[NAME_BYTES];
    switch (part->kind) {
    case PART_FLAG:
        if (strcasecmp(*reader->words, word_of_name(part->param->name, word)) == 0) {
            json_object_set_new(reader->args, part->param->name, json_true());
            reader->words++;
        }
        return true;
    case PART_VALUE:
        return read_positional(reader, part->param);
    case PART_PEER:
        /* A lone peer is all that can be wrong, so the row's own message says it. */
        return read_peer(reader, part->param) ||
               (reader->operation->syntax.misuse && !part->optional && misuse(reader));
    case PART_PEERS:
        return read_peers(reader, part->param);
    case PART_PAIRS:
        return read_pairs(reader);
    }
    skein_unreachable();
}

bool
admin_command_read(const struct admin_operation *operation, const char *const *words,
                   uint32_t count, json_t *args, char out_why[512])
{
    struct reader reader = {operation, words + 1, words + count, args, out_why};
    struct part part;
    if (has_several_verbs(operation)) {
        char action[NAME_BYTES] = "";
        for (size_t i = 0; words[0][i] && i + 1 < sizeof(action); i++)
            action[i] = (char)tolower((unsigned char)words[0][i]);
        json_object_set_new(args, "action", json_string(action));
    }
    for (const char *at = operation->syntax.words; next_part(operation, &at, &part);) {
        if (reader.words == reader.end && !part.optional)
            return misuse(&reader);
        if (reader.words < reader.end && !read_part(&reader, &part))
            return false;
    }
    return reader.words < reader.end ? misuse(&reader)
                                     : admin_arguments_check(operation, args, out_why);
}

/* ---- writing ---- */

/* @prefix, and @value as a person would type it. */
static void
add_word(json_t *words, const char *prefix, const json_t *value)
{
    char scalar[32] = "";
    if (!json_is_string(value))
        http_json_format(scalar, sizeof(scalar), value);
    json_array_append_new(
        words, json_pack("s+", prefix, json_is_string(value) ? json_string_value(value) : scalar));
}

static void
write_api(json_t *words, const struct admin_operation *operation, const json_t *args)
{
    char prefix[2 * ADMIN_NAME_MAX + 3];
    json_array_append_new(words, json_string(ADMIN_API_WORD));
    json_array_append_new(words, json_string(operation->name));
    for (const struct admin_param *param = operation->params; param->name; param++) {
        json_t *value = json_object_get(args, param->name);
        snprintf(prefix, sizeof(prefix), "%s=", param->name);
        if (value && !json_is_object(value))
            add_word(words, prefix, value);
        for (void *at = json_object_iter(value); at; at = json_object_iter_next(value, at)) {
            snprintf(prefix, sizeof(prefix), "%s.%s=", param->name, json_object_iter_key(at));
            add_word(words, prefix, json_object_iter_value(at));
        }
    }
}

static void
write_pairs(json_t *words, const struct admin_operation *operation, const json_t *args)
{
    char word[NAME_BYTES];
    for (const struct admin_param *param = operation->params; param->name; param++) {
        if (!json_object_get(args, param->name))
            continue;
        json_array_append_new(words, json_string(word_of_name(param->name, word)));
        add_word(words, "", json_object_get(args, param->name));
    }
}

static void
write_part(json_t *words, const struct part *part, const json_t *args)
{
    const json_t *value = json_object_get(args, part->param->name);
    const char *key = admin_text(args, "key"), *address = admin_text(args, "address");
    char word[NAME_BYTES];
    if (part->kind == PART_FLAG) {
        if (json_is_true(value))
            json_array_append_new(words, json_string(word_of_name(part->param->name, word)));
    } else if (part->kind == PART_PEERS) {
        for (const char *at = admin_text(args, "nodes"); *at; at += *at == ',') {
            json_array_append_new(words, json_stringn(at, strcspn(at, ",")));
            at += strcspn(at, ",");
        }
    } else if (part->kind == PART_PEER && address[0]) {
        json_array_append_new(words,
                              admin_json_format("%" PRId64 "=%s%s%s", admin_integer(args, "node"),
                                                key, key[0] ? "@" : "", address));
    } else if (value) {
        add_word(words, "", value);
    }
}

json_t *
admin_command_write(const struct admin_operation *operation, const json_t *args, bool as_api)
{
    const char *at = operation->syntax.words;
    json_t *words = json_array();
    char verb[NAME_BYTES];
    struct part part;
    if (as_api) {
        write_api(words, operation, args);
        return words;
    }
    json_array_append_new(words, has_several_verbs(operation)
                                     ? json_string(word_of_name(admin_text(args, "action"), verb))
                                     : json_stringn(at, strcspn(at, " ")));
    while (next_part(operation, &at, &part)) {
        if (part.kind == PART_PAIRS)
            write_pairs(words, operation, args);
        else
            write_part(words, &part, args);
    }
    return words;
}
