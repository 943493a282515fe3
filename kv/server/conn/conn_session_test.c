/* SPDX-License-Identifier: Apache-2.0 */
/* Goal: a connection's session, read level and scripts reach the replica as the client asked, and
 * the replica's refusals reach the client. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <cmocka.h>

#include "skein/error.h"
#include "tests/support/server_fake.h"

#define NOSCRIPT "-NOSCRIPT No matching script. Please use EVAL.\r\n"
#define SHA_1 "e0e1f9fabfc9d4800c877a703b823ac0578ff8db"
#define SHA_2 "7f923f79fe76194c868d7e1d0820de36700eb649"

/* What goes to the machine is the text, whoever sent it; without it the client is asked for it. */
static void
scripts_body(struct fake *fake)
{
    fake_exchange(fake,
                  "evalsha " SHA_1 " 0\r\nscript load \"return 1\"\r\nevalsha " SHA_1 " 1 a\r\n",
                  NOSCRIPT "$40\r\n" SHA_1 "\r\n:4\r\n");
    CHECK(&fake->check, fake->batch_count == 1 && fake->batches[0].kind == REPLICA_WRITE);
    fake_exchange(fake, "eval \"return 2\" 0\r\nevalsha_ro " SHA_2 " 0\r\n", ":3\r\n:3\r\n");
    fake_exchange(fake, "evalsha_ro " SHA_2 " 0\r\n", ":3\r\n");
    CHECK(&fake->check, fake->batches[fake->batch_count - 1].kind == REPLICA_READ);
    fake_exchange(fake, "multi\r\nevalsha " SHA_2 " 0\r\nexec\r\n",
                  "+OK\r\n+QUEUED\r\n*1\r\n:3\r\n");
    fake_exchange(fake, "script exists " SHA_1 " x\r\nscript flush\r\nevalsha " SHA_1 " 0\r\n",
                  "*2\r\n:1\r\n:0\r\n+OK\r\n" NOSCRIPT);
    fake_exchange(fake, "multi\r\nscript load \"return 1\"\r\nevalsha " SHA_1 " 0\r\nexec\r\n",
                  "+OK\r\n+QUEUED\r\n+QUEUED\r\n*2\r\n$40\r\n" SHA_1 "\r\n:3\r\n");
}

static void
scripts(void **state)
{
    assert_int_equal(fake_run(scripts_body, NULL), 0);
}

static void
once_body(struct fake *fake)
{
    fake_exchange(fake, "skein session open\r\nskein session open 5000\r\n",
                  "$16\r\n000000000000feed\r\n$16\r\n000000000000feed\r\n");
    CHECK(&fake->check, fake->ttl_ms == 5000);
    fake_exchange(fake, "skein once 000000000000feed 7 set k v\r\n", "+OK\r\n");
    CHECK(&fake->check, fake->session == 0xfeed && fake->sequence == 7);
    CHECK(&fake->check, fake->batches[fake->batch_count - 1].count == 1);
    fake_exchange(fake, "skein session close 000000000000FEED\r\n", "+OK\r\n");
    fake->rc = -SKEIN_EBUSY;
    fake_exchange(
        fake, "skein session open\r\n",
        "-BUSY no session was opened: 16384 are in use (SKEIN SESSION CLOSE ends one), or "
        "too many commands are waiting; try again later\r\n");
    fake->rc = 0;
    static const char usage[] = "-ERR SKEIN ONCE takes a session id of 16 hexadecimal digits, a "
                                "sequence number of at least 1, and a command\r\n";
    static const char *const malformed[] = {
        "skein once 00000000000feed 7 set k v\r\n",   "skein once 000000000000feeg 7 set k v\r\n",
        "skein once 0000000000000000 7 set k v\r\n",  "skein once 000000000000feed 0 set k v\r\n",
        "skein once 000000000000feed -1 set k v\r\n", "skein once 000000000000feed x set k v\r\n"};
    uint32_t count = fake->batch_count;
    for (size_t i = 0; i < BASE_COUNT_OF(malformed); i++)
        fake_exchange(fake, malformed[i], usage);
    fake_exchange(fake,
                  "skein once 000000000000feed 7\r\nskein once 000000000000feed 7 get k\r\n"
                  "skein once 000000000000feed 7 set k\r\nskein session\r\n"
                  "skein session open 5 5\r\nskein session open 999\r\nskein session close x\r\n"
                  "skein once 000000000000feed 7 skein once 000000000000feed 8 set k v\r\n",
                  "-ERR wrong number of arguments for 'skein|once' command\r\n"
                  "-ERR 'get' writes nothing: it needs no session\r\n"
                  "-ERR wrong number of arguments for 'set' command\r\n"
                  "-ERR SKEIN SESSION takes OPEN [milliseconds] or CLOSE <session>\r\n"
                  "-ERR SKEIN SESSION takes OPEN [milliseconds] or CLOSE <session>\r\n"
                  "-ERR a session's idle timeout must be 1000 to 604800000 milliseconds\r\n"
                  "-ERR a session id must have 16 hexadecimal digits\r\n"
                  "-ERR 'skein' writes nothing: it needs no session\r\n");
    fake_exchange(fake, "skein once 000000000000feed 7 evalsha abc 0\r\n",
                  "-ERR SKEIN ONCE cannot run EVALSHA; send the script with EVAL\r\n");
    CHECK(&fake->check, fake->batch_count == count);
    fake->rc = -SKEIN_ESESSION;
    fake_exchange(fake, "skein once 000000000000feed 7 set k v\r\n",
                  "-NOSESSION no such session, or it has expired; whether an earlier copy of this "
                  "write was applied is not known\r\n");
    fake->rc = -SKEIN_EREPEATED;
    fake_exchange(fake, "skein once 000000000000feed 7 set k v\r\n",
                  "-REPEATED this sequence number was already applied or skipped; its reply is not "
                  "kept\r\n");
    fake->rc = 0;
}

static void
once(void **state)
{
    assert_int_equal(fake_run(once_body, NULL), 0);
}

static void
levels_body(struct fake *fake)
{
    static const char wrong[] =
        "-ERR the read level must be LINEARIZABLE, LEASE, FOLLOWER or STALE <0 to "
        "3600000 milliseconds>\r\n";
    static const char *const malformed[] = {
        "skein read fresh\r\n",         "skein read stale\r\n",     "skein read stale -1\r\n",
        "skein read stale 3600001\r\n", "skein read stale 1 1\r\n", "skein read follower 1\r\n"};
    for (size_t i = 0; i < BASE_COUNT_OF(malformed); i++)
        fake_exchange(fake, malformed[i], wrong);
    fake_exchange(fake, "get k\r\nskein read\r\n", "$1\r\nk\r\n+linearizable\r\n");
    CHECK(&fake->check, fake->level == REPLICA_LINEARIZABLE);
    fake_exchange(fake, "skein read stale 250\r\nget k\r\nskein read\r\n",
                  "+OK\r\n$1\r\nk\r\n+stale\r\n");
    CHECK(&fake->check, fake->level == REPLICA_STALE && fake->stale_ns == 250000000);
    fake_exchange(fake, "skein read follower\r\nget k\r\n", "+OK\r\n$1\r\nk\r\n");
    CHECK(&fake->check, fake->level == REPLICA_FOLLOWER && fake->stale_ns == 0);
    fake_exchange(fake, "skein read lease\r\nget k\r\n",
                  "-REFUSED lease reads need a bound on clock drift: start every node "
                  "with --lease-drift-ppm\r\n$1\r\nk\r\n");
    CHECK(&fake->check, fake->level == REPLICA_LINEARIZABLE);
    fake->has_leases = true;
    fake_exchange(fake, "skein read lease\r\nget k\r\n", "+OK\r\n$1\r\nk\r\n");
    CHECK(&fake->check, fake->level == REPLICA_LEASE);
    fake->rc = -SKEIN_ESTALE;
    fake_exchange(fake, "get k\r\n",
                  "-STALE this node cannot show that its state is as fresh as this read asks for; "
                  "try again, or use another node\r\n");
    fake->rc = 0;
}

static void
levels(void **state)
{
    assert_int_equal(fake_run(levels_body, NULL), 0);
}

int
main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(scripts),
        cmocka_unit_test(once),
        cmocka_unit_test(levels),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
