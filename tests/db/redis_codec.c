/* SPDX-License-Identifier: Apache-2.0 */
/* Goal: the reply parser refuses bad input, and does not care how the bytes are cut. */
#include "db/redis/internal.h"
#include "tests/db/redis.h"

/* Feeds one byte at a time. **Returns** like redis_scan, with the reply in `last`. */
static int
parse(const char *wire)
{
    struct kv_reply_scan scan = {0};
    size_t bytes = 0;
    int rc = 0;
    while (rc == 0 && wire[bytes])
        rc = redis_scan(&scan, wire, ++bytes, 4096);
    if (rc == 1) {
        MUST(!wire[bytes] && scan.position == bytes);
        OK(redis_build(&scan, wire, fresh_reply()));
    }
    failure_context = wire;
    return rc;
}

void
test_redis_codec(void)
{
    static const char *const malformed[] = {"\r\n",
                                            "+OK\n",
                                            "?1\r\n",
                                            ":\r\n",
                                            ":1x\r\n",
                                            ":9223372036854775808\r\n",
                                            "$-2\r\n",
                                            "$1\r\nabc",
                                            "$?\r\n",
                                            "=2\r\nab\r\n",
                                            "%-1\r\n",
                                            "#x\r\n",
                                            "HTTP/1.1 400 Bad Request\r\n"};
    for (size_t i = 0; i < BASE_COUNT_OF(malformed); i++)
        EQUAL(parse(malformed[i]), -SKEIN_EPROTO);
    EQUAL(parse("$4097\r\n"), -SKEIN_ETOOBIG);
    EQUAL(parse("%9223372036854775807\r\n"), -SKEIN_ETOOBIG);
    char deep[4 * (KV_REPLY_DEPTH_MAX + 1) + 1] = "";
    for (size_t i = 0; i <= KV_REPLY_DEPTH_MAX; i++)
        memcpy(deep + 4 * i, "*1\r\n", 5);
    EQUAL(parse(deep), -SKEIN_EPROTO);

    MUST(parse(":-9223372036854775808\r\n") == 1 && last.integer == INT64_MIN);
    MUST(parse("*-1\r\n") == 1 && last.type == SKEIN_REDIS_NULL);
    MUST(parse("=6\r\ntxt:ab\r\n") == 1 && strcmp(last.data, "ab") == 0);
    MUST(parse("!3\r\nERR\r\n") == 1 && last.type == SKEIN_REDIS_ERROR);
    MUST(parse(",-inf\r\n") == 1 && last.real < -1e308);
    EQUAL(parse("|1\r\n+ttl\r\n*1\r\n:9\r\n%1\r\n#t\r\n|0\r\n~2\r\n_\r\n|1\r\n+a\r\n+b\r\n(12\r\n"),
          1);
    MUST(last.type == SKEIN_REDIS_MAP && last.count == 2 && last.elements[0].integer == 1);
    const struct skein_redis_reply *set = &last.elements[1];
    MUST(set->type == SKEIN_REDIS_SET && set->count == 2 &&
         strcmp(set->elements[1].data, "12") == 0);

    /* The check value of CRC-16/XMODEM. */
    EQUAL(redis_key_slot(skein_redis_text("123456789")), 0x31c3);
    EQUAL(redis_key_slot(skein_redis_text("a{123456789}b{c}")), 0x31c3);
}
