/* SPDX-License-Identifier: Apache-2.0 */
/* Goal: a SKEIN command and its reply mean the same to the node and to its client. */
#include "cluster/admin/transport/command.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stdlib.h>
#include <string.h>
#include <cmocka.h>

#include "base/mem.h"

#define KEY_16 "0123456789abcdef"
#define KEY KEY_16 KEY_16 KEY_16 KEY_16

/* The texts in this file have ' in place of ". */
static json_t *
parse(const char *text)
{
    char *copy = mem_strdup(text);
    for (char *c = copy; (c = strchr(c, '\''));)
        *c = '"';
    json_t *value = json_loads(copy, 0, NULL);
    mem_free(copy);
    assert_non_null(value);
    return value;
}

/* **Ownership**: takes @value. */
static void
expect_json(json_t *value, const char *text)
{
    json_t *wanted = parse(text);
    if (!json_equal(value, wanted))
        fail_msg("%s is not %s", json_dumps(value, JSON_COMPACT), text);
    json_decref(wanted);
    json_decref(value);
}

static void
words_and_arguments_translate_both_ways(void **state)
{
    static const char *const rows[][3] = {
        {"list-members", "['MEMBERS']", "{}"},
        {"step-down", "['TRANSFER']", "{}"},
        {"transfer-leader", "['TRANSFER','2']", "{'node':2}"},
        {"change-members", "['SET','FORCE','1','4=db:7']",
         "{'action':'set','force':true,'nodes':'1,4=db:7'}"},
        {"invite", "['INVITE','9']", "{'valid_seconds':9}"},
        {"invite", "['INVITE','9','LEARNER','4=db:7']",
         "{'valid_seconds':9,'learner':true,'node':'4=db:7'}"},
        {"attach-node", "['ATTACH','4=" KEY "@db:7']",
         "{'node':4,'address':'db:7','key':'" KEY "'}"},
        {"move-partition", "['MOVE','7','1','65535']", "{'partition':7,'from':1,'to':65535}"},
        {"rebalance", "['REBALANCE','READ-REPLICAS','0','MOVES','2']",
         "{'read_replicas':0,'moves':2}"},
    };
    for (size_t i = 0; i < BASE_COUNT_OF(rows); i++) {
        json_t *list = parse(rows[i][1]), *args = json_object();
        const char *words[ADMIN_WORD_COUNT_MAX] = {""};
        uint32_t count = 0;
        char why[512];
        for (; count < json_array_size(list); count++)
            words[count] = json_string_value(json_array_get(list, count));
        const struct admin_operation *operation = admin_command_find(words[0], count - 1);
        assert_string_equal(operation->name, rows[i][0]);
        assert_true(admin_command_takes(operation, count - 1));
        assert_true(admin_command_read(operation, words, count, args, why));
        expect_json(admin_command_write(operation, args, false), rows[i][1]);
        expect_json(args, rows[i][2]);
        json_decref(list);
    }
    assert_true(admin_command_takes(admin_operation_find("rebalance"), 12));
    assert_false(admin_command_takes(admin_operation_find("rebalance"), 13));
}

/* A client writes the words before any node has checked the arguments. */
static void
a_long_verb_is_cut(void **state)
{
    json_t *args = parse("{'action':'" KEY "'}");
    expect_json(admin_command_write(admin_operation_find("change-members"), args, false),
                "['0123456789ABCDEF0123456789ABCDE']");
    json_decref(args);
}

static void
results_and_replies_translate_both_ways(void **state)
{
    static const char *const rows[][3] = {
        {"invite", "{'ticket':'t 1'}", "t 1"},
        {"change-members", "{'id':'7f','state':'','failure':'','note':''}", "STARTED 7f"},
        {"can-stop", "{'node':0,'can_stop':true,'reason':null}", "OK"},
        {"check-live", "{'status':'ok'}", "{\"status\":\"ok\"}\n"}, /* it has no form */
        {"list-partitions",
         "{'partitioned':false,'epoch':0,'current':true,'settled':false,'policy':{'partitions':1,"
         "'replicas':2,'read_replicas':3,'bytes_per_second':4,'moves':5},'partitions':[{'id':6,"
         "'first_slot':0,'last_slot':9,'leader':null,'state':'s','voters':[1,22,333],'readers':[],"
         "'leaving':[4]}],'nodes':[],'outlook':{'left_bytes':7,'lack':'a b','aborts':null,"
         "'abort_reason':null},'replicas':[],'best_replica':null}",
         "node:0\r\nepoch:0\r\ncurrent:1\r\nsettled:0\r\npolicy_partitions:1\r\n"
         "policy_replicas:2\r\npolicy_read_replicas:3\r\npolicy_bytes_per_second:4\r\n"
         "policy_moves:5\r\npartition:6 slots=0-9 leader=0 state=s voters=1,22,333 readers=- "
         "leaving=4\r\nleft_bytes:7\r\nlack:a b\r\n"},
    };
    for (size_t i = 0; i < BASE_COUNT_OF(rows); i++) {
        const struct admin_operation *operation = admin_operation_find(rows[i][0]);
        json_t *result = parse(rows[i][1]);
        struct admin_answer answer;
        admin_command_answer(operation, result, &answer);
        wire_put_u8(&answer.text, '\0');
        assert_string_equal((char *)answer.text.data, rows[i][2]);
        expect_json(admin_command_result(operation, bytes_borrow(rows[i][2], strlen(rows[i][2]))),
                    rows[i][1]);
        wire_writer_deinit(&answer.text);
        json_decref(result);
    }
}

int
main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(words_and_arguments_translate_both_ways),
                                       cmocka_unit_test(a_long_verb_is_cut),
                                       cmocka_unit_test(results_and_replies_translate_both_ways)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
