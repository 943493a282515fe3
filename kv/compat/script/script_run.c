/* SPDX-License-Identifier: Apache-2.0 */
/* The frozen interpreter of release 0.1.0: the evaluation of nodes. */
#include <string.h>

#include "base/mem.h"
#include "kv/compat/script/script_lex.h"

/* Arguments of one call, values of one list: what unpack may give. */
#define VALUES_MAX 8000u

enum flow { FLOW_NEXT, FLOW_BREAK, FLOW_RETURN, FLOW_FAILED };

struct run {
    struct script *script;
    const struct script_program *program;
    struct script_value *result;
};

/* Values of a list, on the script's heap. */
struct values {
    struct script_value *data;
    uint32_t count, capacity;
};

static bool evaluate(struct run *run, uint32_t at, struct script_value *out);
static enum flow execute(struct run *run, uint32_t first);

static const struct script_node *
node_of(const struct run *run, uint32_t at)
{
    skein_assert(at > 0);
    skein_assert(at < run->program->node_count);
    return &run->program->nodes[at];
}

/* ---- expressions ---- */

static bool
add_value(struct run *run, struct values *values, struct script_value value)
{
    if (values->count == VALUES_MAX)
        return script_fail(run->script, "too many results to unpack");
    if (!script_grow(run->script, &values->data, &values->capacity, values->count,
                     sizeof(*values->data)))
        return false;
    values->data[values->count++] = value;
    return true;
}

/* "unpack(t)", the last of a list, stands for all that is in t. */
static bool
is_unpack(const struct run *run, const struct script_node *node)
{
    const struct script_node *called = node->kind == NODE_CALL ? node_of(run, node->a) : NULL;
    if (!called || called->kind != NODE_CONSTANT || node->next)
        return false;
    const struct script_value *value = &run->program->constants[called->a];
    return value->type == SCRIPT_FUNCTION && value->function == SCRIPT_UNPACK;
}

static bool
add_unpacked(struct run *run, const struct script_node *node, struct values *values)
{
    struct script_value table = script_nil();
    if (!node->b || node_of(run, node->b)->next || !evaluate(run, node->b, &table))
        return script_fail(run->script, "unpack takes one table");
    if (table.type != SCRIPT_TABLE)
        return script_fail(run->script, "bad argument #1 to 'unpack' (table expected, got %s)",
                           script_type_name(&table));
    for (uint32_t i = 0; i < table.table->count; i++)
        if (!add_value(run, values, table.table->items[i]))
            return false;
    return script_charge(run->script, table.table->count);
}

static bool
evaluate_list(struct run *run, uint32_t first, struct values *values)
{
    for (uint32_t at = first; at; at = node_of(run, at)->next) {
        const struct script_node *node = node_of(run, at);
        struct script_value value;
        if (is_unpack(run, node))
            return add_unpacked(run, node, values);
        if (!evaluate(run, at, &value) || !add_value(run, values, value))
            return false;
    }
    return true;
}

static bool
call(struct run *run, const struct script_node *node, struct script_value *out)
{
    struct script_value function;
    struct values argv = {0};
    if (!evaluate(run, node->a, &function) || !evaluate_list(run, node->b, &argv))
        return false;
    run->script->line = node->line;
    if (function.type != SCRIPT_FUNCTION)
        return script_fail(run->script, "attempt to call a %s value", script_type_name(&function));
    return script_function_call(run->script, (enum script_function)function.function, argv.data,
                                argv.count, out);
}

static bool
make_table(struct run *run, const struct script_node *node, struct script_value *out)
{
    struct script_table *table = script_table_new(run->script);
    if (!table)
        return false;
    for (uint32_t at = node->a; at; at = node_of(run, at)->next) {
        const struct script_node *item = node_of(run, at);
        struct script_value key, value;
        if (item->a) {
            if (!evaluate(run, item->a, &key) || !evaluate(run, item->b, &value) ||
                !script_table_set(run->script, table, &key, value))
                return false;
            continue;
        }
        struct values values = {0};
        if (!item->next && is_unpack(run, node_of(run, item->b))) {
            if (!add_unpacked(run, node_of(run, item->b), &values))
                return false;
        } else if (!evaluate(run, item->b, &value) || !add_value(run, &values, value)) {
            return false;
        }
        /* Also nils keep their places here. */
        for (uint32_t i = 0; i < values.count; i++) {
            if (!script_grow(run->script, &table->items, &table->capacity, table->count,
                             sizeof(*table->items)))
                return false;
            table->items[table->count++] = values.data[i];
        }
    }
    while (table->count && table->items[table->count - 1].type == SCRIPT_NIL)
        table->count--;
    *out = (struct script_value){.type = SCRIPT_TABLE, .table = table};
    return true;
}

static bool
index_of(struct run *run, const struct script_node *node, struct script_value *out)
{
    struct script_value table, key;
    if (!evaluate(run, node->a, &table) || !evaluate(run, node->b, &key))
        return false;
    run->script->line = node->line;
    if (table.type != SCRIPT_TABLE)
        return script_fail(run->script, "attempt to index a %s value", script_type_name(&table));
    *out = script_table_get(run->script, table.table, &key);
    return !run->script->failed;
}

static bool
arithmetic(struct run *run, uint8_t op, const struct script_value *a, const struct script_value *b,
           struct script_value *out)
{
    double x, y;
    if (!script_to_number(a, &x) || !script_to_number(b, &y))
        return script_fail(run->script, "attempt to perform arithmetic on a %s value",
                           script_type_name(script_to_number(a, &x) ? b : a));
    *out = script_number(op == '+'   ? x + y
                         : op == '-' ? x - y
                         : op == '*' ? x * y
                         : op == '/' ? x / y
                                     : x - script_floor(x / y) * y);
    return true;
}

static bool
join(struct run *run, const struct script_value *a, const struct script_value *b,
     struct script_value *out)
{
    char rooms[2][SCRIPT_NUMBER_BYTES];
    struct kv_arg left, right;
    if (!script_to_text(a, rooms[0], &left) || !script_to_text(b, rooms[1], &right))
        return script_fail(run->script, "attempt to concatenate a %s value",
                           script_type_name(script_to_text(a, rooms[0], &left) ? b : a));
    size_t count = left.count + right.count;
    if (!script_charge(run->script, count / SCRIPT_STEP_BYTES))
        return false;
    uint8_t *text = script_alloc(run->script, count + 1);
    if (!text)
        return false;
    if (left.count)
        memcpy(text, left.data, left.count);
    if (right.count)
        memcpy(text + left.count, right.data, right.count);
    *out = script_text(text, count);
    return true;
}

static bool
compare(struct run *run, uint8_t op, const struct script_value *a, const struct script_value *b,
        struct script_value *out)
{
    bool turned = op == '>' || op == SCRIPT_OP(TOKEN_GREATER_EQUAL);
    bool or_equal = op == SCRIPT_OP(TOKEN_LESS_EQUAL) || op == SCRIPT_OP(TOKEN_GREATER_EQUAL);
    const struct script_value *low = turned ? b : a, *high = turned ? a : b;
    if (a->type != b->type || (a->type != SCRIPT_NUMBER && a->type != SCRIPT_STRING))
        return a->type == b->type ? script_fail(run->script, "attempt to compare two %s values",
                                                script_type_name(a))
                                  : script_fail(run->script, "attempt to compare %s with %s",
                                                script_type_name(low), script_type_name(high));
    if (a->type == SCRIPT_NUMBER) {
        *out = script_boolean(or_equal ? low->number <= high->number : low->number < high->number);
        return true;
    }
    size_t x = low->string.count, y = high->string.count, common = x < y ? x : y;
    if (!script_charge(run->script, common / SCRIPT_STEP_BYTES))
        return false;
    int order = common ? memcmp(low->string.data, high->string.data, common) : 0;
    order = order ? order : (x > y) - (x < y);
    *out = script_boolean(or_equal ? order <= 0 : order < 0);
    return true;
}

static bool
binary(struct run *run, const struct script_node *node, struct script_value *out)
{
    struct script_value a, b;
    if (!evaluate(run, node->a, &a) || !evaluate(run, node->b, &b))
        return false;
    run->script->line = node->line;
    switch (node->op) {
    case '+':
    case '-':
    case '*':
    case '/':
    case '%':
        return arithmetic(run, node->op, &a, &b, out);
    case SCRIPT_OP(TOKEN_JOIN):
        return join(run, &a, &b, out);
    case SCRIPT_OP(TOKEN_EQUAL):
    case SCRIPT_OP(TOKEN_UNEQUAL):
        *out = script_boolean(script_equal(run->script, &a, &b) ==
                              (node->op == SCRIPT_OP(TOKEN_EQUAL)));
        return !run->script->failed;
    default:
        return compare(run, node->op, &a, &b, out);
    }
}

/* "not", "-", "#". */
static bool
unary(struct run *run, const struct script_node *node, struct script_value *out)
{
    struct script_value value;
    double number;
    if (!evaluate(run, node->a, &value))
        return false;
    if (node->kind == NODE_NOT) {
        *out = script_boolean(!script_true(&value));
        return true;
    }
    if (node->kind == NODE_MINUS) {
        if (!script_to_number(&value, &number))
            return script_fail(run->script, "attempt to perform arithmetic on a %s value",
                               script_type_name(&value));
        *out = script_number(-number);
        return true;
    }
    if (value.type != SCRIPT_STRING && value.type != SCRIPT_TABLE)
        return script_fail(run->script, "attempt to get length of a %s value",
                           script_type_name(&value));
    *out = script_number(value.type == SCRIPT_STRING ? (double)value.string.count
                                                     : (double)value.table->count);
    return true;
}

static bool
evaluate(struct run *run, uint32_t at, struct script_value *out)
{
    const struct script_node *node = node_of(run, at);
    if (!script_charge(run->script, 1))
        return false;
    switch ((enum script_kind)node->kind) {
    case NODE_CONSTANT:
        *out = run->program->constants[node->a];
        return true;
    case NODE_SLOT:
        *out = run->script->locals[node->a];
        return true;
    case NODE_INDEX:
        return index_of(run, node, out);
    case NODE_CALL:
        return call(run, node, out);
    case NODE_BINARY:
        return binary(run, node, out);
    case NODE_AND:
    case NODE_OR:
        return evaluate(run, node->a, out) &&
               (script_true(out) == (node->kind == NODE_OR) || evaluate(run, node->b, out));
    case NODE_NOT:
    case NODE_MINUS:
    case NODE_LENGTH:
        return unary(run, node, out);
    case NODE_TABLE:
        return make_table(run, node, out);
    default:
        skein_unreachable();
    }
}

/* ---- statements ---- */

static bool
assign(struct run *run, const struct script_node *node)
{
    struct values values = {0};
    if (!evaluate_list(run, node->b, &values))
        return false;
    uint32_t place = 0;
    if (node->kind == NODE_LOCAL) {
        for (; place < node->op; place++)
            run->script->locals[node->a + place] =
                place < values.count ? values.data[place] : script_nil();
        return true;
    }
    for (uint32_t at = node->a; at; at = node_of(run, at)->next, place++) {
        const struct script_node *target = node_of(run, at);
        struct script_value value = place < values.count ? values.data[place] : script_nil();
        struct script_value table, key;
        if (target->kind == NODE_SLOT) {
            run->script->locals[target->a] = value;
            continue;
        }
        if (!evaluate(run, target->a, &table) || !evaluate(run, target->b, &key))
            return false;
        if (table.type != SCRIPT_TABLE)
            return script_fail(run->script, "attempt to index a %s value",
                               script_type_name(&table));
        if (!script_table_set(run->script, table.table, &key, value))
            return false;
    }
    return true;
}

/* "while" and "repeat": a round, and whether there is another. */
static enum flow
repeated(struct run *run, const struct script_node *node)
{
    struct script_value asked = script_nil();
    for (;;) {
        if (node->kind == NODE_WHILE && !evaluate(run, node->a, &asked))
            return FLOW_FAILED;
        if (node->kind == NODE_WHILE && !script_true(&asked))
            return FLOW_NEXT;
        enum flow flow = execute(run, node->b);
        if (flow != FLOW_NEXT)
            return flow == FLOW_BREAK ? FLOW_NEXT : flow;
        if (node->kind == NODE_REPEAT && !evaluate(run, node->a, &asked))
            return FLOW_FAILED;
        if (node->kind == NODE_REPEAT && script_true(&asked))
            return FLOW_NEXT;
        if (!script_charge(run->script, 1))
            return FLOW_FAILED;
    }
}

static enum flow
counted(struct run *run, const struct script_node *node)
{
    struct values range = {0};
    double from, to, step = 1;
    if (!evaluate_list(run, node->b, &range))
        return FLOW_FAILED;
    if (range.count < 2 || !script_to_number(&range.data[0], &from) ||
        !script_to_number(&range.data[1], &to) ||
        (range.count > 2 && !script_to_number(&range.data[2], &step))) {
        script_fail(run->script, "'for' takes numbers");
        return FLOW_FAILED;
    }
    for (; step > 0 ? from <= to : from >= to; from += step) {
        run->script->locals[node->a] = script_number(from);
        enum flow flow = script_charge(run->script, 1) ? execute(run, node->c) : FLOW_FAILED;
        if (flow != FLOW_NEXT)
            return flow == FLOW_BREAK ? FLOW_NEXT : flow;
    }
    return FLOW_NEXT;
}

static enum flow
each(struct run *run, const struct script_node *node)
{
    struct script_value value, *locals = run->script->locals;
    bool pairs = node->op;
    if (!evaluate(run, node->b, &value))
        return FLOW_FAILED;
    if (value.type != SCRIPT_TABLE) {
        script_fail(run->script, "bad argument #1 to '%s' (table expected, got %s)",
                    pairs ? "pairs" : "ipairs", script_type_name(&value));
        return FLOW_FAILED;
    }
    const struct script_table *table = value.table;
    for (uint32_t i = 0; i < table->count + (pairs ? table->pair_count : 0); i++) {
        bool item = i < table->count;
        struct script_value of = item ? table->items[i] : table->pairs[i - table->count].value;
        if (!script_charge(run->script, 1))
            return FLOW_FAILED;
        if (of.type == SCRIPT_NIL && !pairs)
            break;
        if (of.type == SCRIPT_NIL)
            continue;
        locals[node->a] = item ? script_number(i + 1.0) : table->pairs[i - table->count].key;
        locals[node->a + 1] = of;
        enum flow flow = execute(run, node->c);
        if (flow != FLOW_NEXT)
            return flow == FLOW_BREAK ? FLOW_NEXT : flow;
    }
    return FLOW_NEXT;
}

static enum flow
give_back(struct run *run, const struct script_node *node)
{
    struct values values = {0};
    if (!evaluate_list(run, node->a, &values))
        return FLOW_FAILED;
    if (values.count)
        *run->result = values.data[0];
    return FLOW_RETURN;
}

static enum flow
execute_one(struct run *run, const struct script_node *node)
{
    struct script_value value;
    switch ((enum script_kind)node->kind) {
    case NODE_LOCAL:
    case NODE_ASSIGN:
        return assign(run, node) ? FLOW_NEXT : FLOW_FAILED;
    case NODE_EVALUATE:
        return evaluate(run, node->a, &value) ? FLOW_NEXT : FLOW_FAILED;
    case NODE_IF:
        if (!evaluate(run, node->a, &value))
            return FLOW_FAILED;
        return execute(run, script_true(&value) ? node->b : node->c);
    case NODE_WHILE:
    case NODE_REPEAT:
        return repeated(run, node);
    case NODE_COUNT:
        return counted(run, node);
    case NODE_EACH:
        return each(run, node);
    case NODE_RETURN:
        return give_back(run, node);
    case NODE_BREAK:
        return FLOW_BREAK;
    case NODE_DO:
        return execute(run, node->b);
    default:
        skein_unreachable();
    }
}

static enum flow
execute(struct run *run, uint32_t first)
{
    enum flow flow = FLOW_NEXT;
    for (uint32_t at = first; at && flow == FLOW_NEXT; at = node_of(run, at)->next) {
        run->script->line = node_of(run, at)->line;
        flow = script_charge(run->script, 1) ? execute_one(run, node_of(run, at)) : FLOW_FAILED;
    }
    return flow;
}

static bool
give(struct script *script, uint32_t slot, const struct kv_arg *texts, uint32_t count)
{
    struct script_table *table = script_table_new(script);
    if (!table)
        return false;
    table->items = script_alloc(script, (count + 1) * sizeof(*table->items));
    if (!table->items)
        return false;
    for (uint32_t i = 0; i < count; i++)
        table->items[i] = script_text(texts[i].data, texts[i].count);
    table->count = count;
    table->capacity = count + 1;
    script->locals[slot] = (struct script_value){.type = SCRIPT_TABLE, .table = table};
    return true;
}

bool
script_run(struct script *script, struct kv_arg text, const struct kv_arg *keys, uint32_t key_count,
           const struct kv_arg *args, uint32_t arg_count, struct script_value *out_value)
{
    struct script_program program;
    struct run run = {.script = script, .program = &program, .result = out_value};
    *out_value = script_nil();
    return script_compile(script, text, &program) && give(script, 0, keys, key_count) &&
           give(script, 1, args, arg_count) && execute(&run, program.block) != FLOW_FAILED;
}
