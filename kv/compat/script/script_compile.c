/* SPDX-License-Identifier: Apache-2.0 */
/* The frozen interpreter of release 0.1.0: a text becomes nodes, by recursive descent. */
#include <string.h>

#include "base/mem.h"
#include "kv/compat/script/script_lex.h"

#define NODES_MAX 65536u
/* How tightly "not", "-" and "#" bind, between "*" and "^". */
#define UNARY_LEFT 7

struct compiler {
    struct script *script;
    struct script_lex lex;
    struct script_program *program;
    struct kv_arg locals[SCRIPT_LOCALS_MAX]; /* those that are in sight, by slot */
    uint32_t local_count;
    uint32_t depth, loops;
};

static uint32_t block(struct compiler *c);
static uint32_t expression(struct compiler *c, int left);

static bool
is(const struct compiler *c, int token)
{
    return !c->script->failed && c->lex.token == token;
}

static bool
next(struct compiler *c)
{
    return !c->script->failed && script_lex_next(&c->lex);
}

static bool
accept(struct compiler *c, int token)
{
    return is(c, token) && next(c);
}

/* 0, for the caller to return. */
static uint32_t
unexpected(struct compiler *c, const char *wanted)
{
    if (c->lex.token == TOKEN_END)
        script_fail(c->script, "%s expected near '<eof>'", wanted);
    else
        script_fail(c->script, "%s expected near '%.*s'", wanted,
                    (int)(c->lex.word.count < 60 ? c->lex.word.count : 60),
                    (const char *)c->lex.word.data);
    return 0;
}

static bool
expect(struct compiler *c, int token, const char *wanted)
{
    if (is(c, token))
        return next(c);
    (void)unexpected(c, wanted);
    return false;
}

static uint8_t
height_of(const struct compiler *c, uint32_t node)
{
    return c->program->nodes[node].height;
}

/* 0: the script has failed. */
static uint32_t
make(struct compiler *c, enum script_kind kind, uint32_t a, uint32_t b, uint32_t third)
{
    struct script_program *program = c->program;
    uint8_t height = 0;
    if (c->script->failed)
        return 0;
    for (uint32_t i = 0; i < 3; i++)
        for (uint32_t node = (uint32_t[]){a, b, third}[i]; node; node = program->nodes[node].next)
            height = height_of(c, node) > height ? height_of(c, node) : height;
    if (height >= SCRIPT_DEPTH_MAX || program->node_count == NODES_MAX) {
        script_fail(c->script, "the script is nested too deep, or too long");
        return 0;
    }
    if (!script_grow(c->script, &program->nodes, &program->node_capacity, program->node_count,
                     sizeof(*program->nodes)))
        return 0;
    program->nodes[program->node_count] = (struct script_node){.kind = (uint8_t)kind,
                                                               .height = (uint8_t)(height + 1),
                                                               .line = c->script->line,
                                                               .a = a,
                                                               .b = b,
                                                               .c = third};
    return program->node_count++;
}

/* A node whose `a` is no node. */
static uint32_t
make_leaf(struct compiler *c, enum script_kind kind, uint32_t a)
{
    uint32_t node = make(c, kind, 0, 0, 0);
    if (node)
        c->program->nodes[node].a = a;
    return node;
}

static uint32_t
constant(struct compiler *c, struct script_value value)
{
    struct script_program *program = c->program;
    if (!script_grow(c->script, &program->constants, &program->constant_capacity,
                     program->constant_count, sizeof(*program->constants)))
        return 0;
    program->constants[program->constant_count] = value;
    return make_leaf(c, NODE_CONSTANT, program->constant_count++);
}

/* ---- expressions ---- */

static uint32_t
list(struct compiler *c)
{
    uint32_t first = expression(c, 0), last = first;
    while (last && accept(c, ',')) {
        uint32_t node = expression(c, 0);
        c->program->nodes[last].next = node;
        last = node;
    }
    return c->script->failed ? 0 : first;
}

static uint32_t
table(struct compiler *c)
{
    uint32_t first = 0, last = 0;
    while (!c->script->failed && !is(c, '}')) {
        uint32_t key = 0, value;
        struct script_lex before = c->lex;
        uint32_t line = c->script->line;
        if (accept(c, '[')) {
            key = expression(c, 0);
            if (!expect(c, ']', "']'") || !expect(c, '=', "'='"))
                return 0;
        } else if (is(c, TOKEN_NAME)) {
            struct kv_arg name = c->lex.word;
            if (next(c) && accept(c, '=')) {
                key = constant(c, script_text(name.data, name.count));
            } else if (!c->script->failed) {
                c->lex = before;
                c->script->line = line;
            }
        }
        value = expression(c, 0);
        uint32_t item = value ? make(c, NODE_ITEM, key, value, 0) : 0;
        if (last)
            c->program->nodes[last].next = item;
        first = first ? first : item;
        last = item;
        if (!item || (!accept(c, ',') && !accept(c, ';')))
            break;
    }
    return expect(c, '}', "'}'") ? make(c, NODE_TABLE, first, 0, 0) : 0;
}

/* A name that is no local: a function, of a library or not. There are no other globals. */
static uint32_t
global(struct compiler *c, struct kv_arg name)
{
    struct kv_arg library = {0};
    if (accept(c, '.')) {
        library = name;
        name = c->lex.word;
        if (!expect(c, TOKEN_NAME, "<name>"))
            return 0;
    }
    int function = c->script->failed ? -1 : script_function_find(library, name);
    if (function >= 0)
        return constant(
            c, (struct script_value){.type = SCRIPT_FUNCTION, .function = (uint32_t)function});
    script_fail(c->script, "Script attempted to access nonexistent global variable '%.*s%s%.*s'",
                (int)(library.count < 40 ? library.count : 40), (const char *)library.data,
                library.count ? "." : "", (int)(name.count < 40 ? name.count : 40),
                (const char *)name.data);
    return 0;
}

static uint32_t
name(struct compiler *c)
{
    struct kv_arg word = c->lex.word;
    if (!next(c))
        return 0;
    for (uint32_t i = c->local_count; i > 0; i--) {
        const struct kv_arg *seen = &c->locals[i - 1];
        if (seen->count == word.count && memcmp(seen->data, word.data, word.count) == 0)
            return make_leaf(c, NODE_SLOT, i - 1);
    }
    return global(c, word);
}

static uint32_t
arguments(struct compiler *c)
{
    if (accept(c, ')'))
        return 0;
    uint32_t first = list(c);
    return expect(c, ')', "')'") ? first : 0;
}

/* "s:lower()" is "string.lower(s)". */
static uint32_t
method(struct compiler *c, uint32_t object)
{
    struct kv_arg word = c->lex.word;
    if (!expect(c, TOKEN_NAME, "<name>") || !expect(c, '(', "'('"))
        return 0;
    uint32_t rest = arguments(c);
    int function = script_function_find((struct kv_arg){(const uint8_t *)"string", 6}, word);
    if (c->script->failed)
        return 0;
    if (function < 0) {
        script_fail(c->script, "attempt to call method '%.*s' (a nil value)",
                    (int)(word.count < 40 ? word.count : 40), (const char *)word.data);
        return 0;
    }
    uint32_t called =
        constant(c, (struct script_value){.type = SCRIPT_FUNCTION, .function = (uint32_t)function});
    c->program->nodes[object].next = rest;
    return make(c, NODE_CALL, called, object, 0);
}

/* What stands behind a name or a bracket: ".field", "[key]", "(...)", ":method(...)", "text". */
static uint32_t
suffixed(struct compiler *c)
{
    uint32_t node = 0;
    if (is(c, TOKEN_NAME)) {
        node = name(c);
    } else if (accept(c, '(')) {
        node = expression(c, 0);
        if (!expect(c, ')', "')'"))
            return 0;
    } else {
        return unexpected(c, "expression");
    }
    while (node && !c->script->failed) {
        struct kv_arg word = {0};
        if (accept(c, '.')) {
            word = c->lex.word;
            if (expect(c, TOKEN_NAME, "<name>"))
                node =
                    make(c, NODE_INDEX, node, constant(c, script_text(word.data, word.count)), 0);
        } else if (accept(c, '[')) {
            uint32_t key = expression(c, 0);
            if (expect(c, ']', "']'"))
                node = make(c, NODE_INDEX, node, key, 0);
        } else if (accept(c, ':')) {
            node = method(c, node);
        } else if (accept(c, '(')) {
            uint32_t first = arguments(c);
            node = make(c, NODE_CALL, node, first, 0);
        } else if (is(c, TOKEN_STRING)) {
            uint32_t text = constant(c, c->lex.value);
            node = next(c) ? make(c, NODE_CALL, node, text, 0) : 0;
        } else {
            break;
        }
    }
    return c->script->failed ? 0 : node;
}

static uint32_t
simple(struct compiler *c)
{
    struct script_value value = c->lex.value;
    switch (c->lex.token) {
    case TOKEN_NUMBER:
    case TOKEN_STRING:
        break;
    case TOKEN_NIL:
        value = script_nil();
        break;
    case TOKEN_TRUE:
    case TOKEN_FALSE:
        value = script_boolean(c->lex.token == TOKEN_TRUE);
        break;
    case '{':
        return next(c) ? table(c) : 0;
    case TOKEN_FUNCTION:
        script_fail(c->script, "functions cannot be defined in scripts here");
        return 0;
    default:
        return suffixed(c);
    }
    return next(c) ? constant(c, value) : 0;
}

/* How tightly an operator binds to what stands before it; 0: no operator. Lua 5.1 manual, section
 * 2.5.6. */
static int
binds(int token)
{
    switch (token) {
    case TOKEN_OR:
        return 1;
    case TOKEN_AND:
        return 2;
    case '<':
    case '>':
    case TOKEN_LESS_EQUAL:
    case TOKEN_GREATER_EQUAL:
    case TOKEN_EQUAL:
    case TOKEN_UNEQUAL:
        return 3;
    case TOKEN_JOIN:
        return 4;
    case '+':
    case '-':
        return 5;
    case '*':
    case '/':
    case '%':
        return 6;
    default:
        return 0;
    }
}

/* Operators of the same rank go from the left; for ".." it is all the same. */
static uint32_t
operators(struct compiler *c, uint32_t node, int left)
{
    while (node && !c->script->failed && binds(c->lex.token) > left) {
        int token = c->lex.token;
        uint32_t right = next(c) ? expression(c, binds(token)) : 0;
        enum script_kind kind = token == TOKEN_AND  ? NODE_AND
                                : token == TOKEN_OR ? NODE_OR
                                                    : NODE_BINARY;
        node = right ? make(c, kind, node, right, 0) : 0;
        if (node)
            c->program->nodes[node].op = SCRIPT_OP(token);
    }
    return node;
}

static uint32_t
expression(struct compiler *c, int left)
{
    enum script_kind unary = is(c, TOKEN_NOT) ? NODE_NOT
                             : is(c, '-')     ? NODE_MINUS
                             : is(c, '#')     ? NODE_LENGTH
                                              : 0;
    uint32_t node = 0;
    if (c->depth >= SCRIPT_DEPTH_MAX)
        script_fail(c->script, "the script is nested too deep, or too long");
    if (c->script->failed)
        return 0;
    c->depth++;
    if (unary && next(c)) {
        uint32_t of = expression(c, UNARY_LEFT);
        node = of ? make(c, unary, of, 0, 0) : 0;
    } else {
        node = simple(c);
    }
    node = operators(c, node, left);
    c->depth--;
    return c->script->failed ? 0 : node;
}

/* ---- statements ---- */

/* The slot; the name is in sight from the next token on. */
static uint32_t
declare(struct compiler *c, struct kv_arg word)
{
    if (c->local_count == SCRIPT_LOCALS_MAX) {
        script_fail(c->script, "too many local variables (limit is %u)", SCRIPT_LOCALS_MAX);
        return 0;
    }
    c->locals[c->local_count] = word;
    return c->local_count++;
}

/* A block whose locals are gone behind it; @loop: "break" ends it. */
static uint32_t
inner(struct compiler *c, bool loop)
{
    uint32_t sight = c->local_count;
    c->loops += loop;
    uint32_t first = block(c);
    c->loops -= loop;
    c->local_count = sight;
    return first;
}

static uint32_t
local(struct compiler *c)
{
    struct kv_arg names[16];
    uint32_t count = 0, values = 0;
    if (is(c, TOKEN_FUNCTION))
        return simple(c);
    do {
        if (count == BASE_COUNT_OF(names)) {
            script_fail(c->script, "too many names in one local");
            return 0;
        }
        names[count++] = c->lex.word;
        if (!expect(c, TOKEN_NAME, "<name>"))
            return 0;
    } while (accept(c, ','));
    if (accept(c, '='))
        values = list(c);
    uint32_t first = c->local_count;
    for (uint32_t i = 0; i < count && !c->script->failed; i++)
        declare(c, names[i]);
    uint32_t node = make(c, NODE_LOCAL, 0, values, 0);
    if (node) {
        c->program->nodes[node].a = first;
        c->program->nodes[node].op = (uint8_t)count;
    }
    return node;
}

/* Behind "if" or "elseif". */
static uint32_t
condition(struct compiler *c)
{
    uint32_t asked = expression(c, 0), otherwise = 0;
    if (!expect(c, TOKEN_THEN, "'then'"))
        return 0;
    uint32_t then = inner(c, false);
    if (accept(c, TOKEN_ELSEIF)) {
        c->depth++; /* the next condition's expression checks it */
        otherwise = condition(c);
        c->depth--;
        return c->script->failed ? 0 : make(c, NODE_IF, asked, then, otherwise);
    }
    if (accept(c, TOKEN_ELSE))
        otherwise = inner(c, false);
    return expect(c, TOKEN_END_WORD, "'end'") ? make(c, NODE_IF, asked, then, otherwise) : 0;
}

/* "for i = 1, n do" and "for k, v in pairs(t) do", behind the first name. */
static uint32_t
loop(struct compiler *c, struct kv_arg first)
{
    uint32_t sight = c->local_count, over = 0;
    struct kv_arg second = {0};
    bool counts = accept(c, '='), pairs = false;
    if (!counts) {
        if (accept(c, ',')) {
            second = c->lex.word;
            if (!expect(c, TOKEN_NAME, "<name>"))
                return 0;
        }
        if (!expect(c, TOKEN_IN, "'=' or 'in'"))
            return 0;
        pairs = c->lex.word.count == 5 && memcmp(c->lex.word.data, "pairs", 5) == 0;
        bool each = pairs || (c->lex.word.count == 6 && memcmp(c->lex.word.data, "ipairs", 6) == 0);
        if (!each || !next(c) || !expect(c, '(', "'('"))
            return unexpected(c, "pairs(...) or ipairs(...)");
    }
    over = counts ? list(c) : expression(c, 0);
    if (counts && over && !c->program->nodes[over].next)
        return unexpected(c, "','");
    if ((!counts && !expect(c, ')', "')'")) || !expect(c, TOKEN_DO, "'do'"))
        return 0;
    uint32_t slot = declare(c, first);
    (void)declare(c, second);
    (void)declare(c, (struct kv_arg){0}); /* where the loop is */
    uint32_t body = inner(c, true);
    c->local_count = sight;
    uint32_t node = expect(c, TOKEN_END_WORD, "'end'")
                        ? make(c, counts ? NODE_COUNT : NODE_EACH, 0, over, body)
                        : 0;
    if (node) {
        c->program->nodes[node].a = slot;
        c->program->nodes[node].op = pairs;
    }
    return node;
}

/* A call, or what is assigned to. */
static uint32_t
call_or_assign(struct compiler *c)
{
    uint32_t first = suffixed(c), last = first;
    if (!first)
        return 0;
    if (!is(c, '=') && !is(c, ',')) {
        if (c->program->nodes[first].kind != NODE_CALL)
            return unexpected(c, "'='");
        return make(c, NODE_EVALUATE, first, 0, 0);
    }
    while (accept(c, ',')) {
        uint32_t target = suffixed(c);
        if (!target)
            return 0;
        c->program->nodes[last].next = target;
        last = target;
    }
    for (uint32_t i = first; i; i = c->program->nodes[i].next)
        if (c->program->nodes[i].kind != NODE_SLOT && c->program->nodes[i].kind != NODE_INDEX)
            return unexpected(c, "something that can be assigned to");
    if (!expect(c, '=', "'='"))
        return 0;
    uint32_t values = list(c);
    return make(c, NODE_ASSIGN, first, values, 0);
}

static uint32_t
while_or_repeat(struct compiler *c, bool repeat)
{
    uint32_t asked = repeat ? 0 : expression(c, 0);
    if (!repeat && !expect(c, TOKEN_DO, "'do'"))
        return 0;
    uint32_t sight = c->local_count;
    c->loops++;
    uint32_t body = block(c);
    c->loops--;
    if (!expect(c, repeat ? TOKEN_UNTIL : TOKEN_END_WORD, repeat ? "'until'" : "'end'"))
        return 0;
    if (repeat) /* sees the block's locals */
        asked = expression(c, 0);
    c->local_count = sight;
    return make(c, repeat ? NODE_REPEAT : NODE_WHILE, asked, body, 0);
}

static uint32_t
statement(struct compiler *c)
{
    struct kv_arg word;
    uint32_t body;
    if (accept(c, TOKEN_LOCAL))
        return local(c);
    if (accept(c, TOKEN_IF))
        return condition(c);
    if (accept(c, TOKEN_FOR)) {
        word = c->lex.word;
        return expect(c, TOKEN_NAME, "<name>") ? loop(c, word) : 0;
    }
    if (accept(c, TOKEN_WHILE))
        return while_or_repeat(c, false);
    if (accept(c, TOKEN_REPEAT))
        return while_or_repeat(c, true);
    if (accept(c, TOKEN_DO)) {
        body = inner(c, false);
        return expect(c, TOKEN_END_WORD, "'end'") ? make(c, NODE_DO, 0, body, 0) : 0;
    }
    if (is(c, TOKEN_FUNCTION))
        return simple(c);
    return call_or_assign(c);
}

static bool
ends_block(const struct compiler *c)
{
    return is(c, TOKEN_END) || is(c, TOKEN_END_WORD) || is(c, TOKEN_ELSE) || is(c, TOKEN_ELSEIF) ||
           is(c, TOKEN_UNTIL);
}

/* "return" and "break" are the last ones of their block. */
static uint32_t
last_statement(struct compiler *c)
{
    uint32_t node;
    if (accept(c, TOKEN_BREAK)) {
        if (!c->loops)
            script_fail(c->script, "no loop to break");
        node = make(c, NODE_BREAK, 0, 0, 0);
    } else {
        uint32_t values = next(c) && !ends_block(c) && !is(c, ';') ? list(c) : 0;
        node = make(c, NODE_RETURN, values, 0, 0);
    }
    (void)accept(c, ';');
    return ends_block(c) ? node : unexpected(c, "'end'");
}

static uint32_t
block(struct compiler *c)
{
    uint32_t first = 0, last = 0;
    if (c->depth >= SCRIPT_DEPTH_MAX)
        script_fail(c->script, "the script is nested too deep, or too long");
    c->depth++;
    while (!c->script->failed && !ends_block(c)) {
        bool ends = is(c, TOKEN_RETURN) || is(c, TOKEN_BREAK);
        uint32_t node = ends ? last_statement(c) : statement(c);
        if (!node)
            break;
        if (last)
            c->program->nodes[last].next = node;
        first = first ? first : node;
        last = node;
        if (ends)
            break;
        (void)accept(c, ';');
    }
    c->depth--;
    return c->script->failed ? 0 : first;
}

bool
script_compile(struct script *script, struct kv_arg text, struct script_program *out_program)
{
    static const struct kv_arg given[] = {{(const uint8_t *)"KEYS", 4},
                                          {(const uint8_t *)"ARGV", 4}};
    struct compiler *c = script_alloc(script, sizeof(*c));
    *out_program = (struct script_program){0};
    script->line = 1;
    if (!c)
        return false;
    if (text.count > SCRIPT_TEXT_BYTES_MAX)
        return script_fail(script, "the script has more than %zu bytes", SCRIPT_TEXT_BYTES_MAX);
    c->script = script;
    c->program = out_program;
    c->lex = (struct script_lex){.script = script, .at = text.data, .end = text.data + text.count};
    declare(c, given[0]);
    declare(c, given[1]);
    /* Node 0 is none. */
    if (!script_grow(script, &out_program->nodes, &out_program->node_capacity, 0,
                     sizeof(*out_program->nodes)))
        return false;
    out_program->node_count = 1;
    if (next(c))
        out_program->block = block(c);
    if (!script->failed && !is(c, TOKEN_END))
        (void)unexpected(c, "'<eof>'");
    return !script->failed;
}
