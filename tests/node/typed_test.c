/* SPDX-License-Identifier: Apache-2.0 */
/* Goal: a typed machine in C leaves nothing of a refused command behind, tells the client why,
 * lists in order across partitions, and never sends an older node what that has no room for. */
#include <errno.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <cmocka.h>

#define IS_NEW 1
#include "base/assert.h"
#include "cluster/admin/schema.h"
#include "node/machine.h"
#include "replica/api/adapter.h"
#include "replica/api/typed_text.h"
#include "skein/feed.h"
#include "skein/sim_http.h"
#include "tests/node/sites.h"
#include "tests/node/typed_shop.h"

#define EXPECT(condition) CHECK(&check, condition)
#define STOCK(caller, ...) stock_item(caller, (struct item){__VA_ARGS__})

static unsigned phase, done_count;

struct shop {
    struct site site;
    struct skein_typed_setup setup;
    struct skein_arena arena;
    struct skein_caller caller;
};

static int
open_shop(struct shop *shop, const struct skein_typed_machine *machine,
          const struct skein_node_options *options, const char *flags)
{
    EXPECT(skein_typed_init(&shop->setup, machine, options, shop->site.why) == 0);
    shop->site.options = shop->setup.options;
    shop->site.extras = shop->setup.extras;
    shop->site.node = NULL;
    int rc = open_site(&shop->site, flags);
    shop->caller = (struct skein_caller){machine, .arena = &shop->arena, .node = shop->site.node};
    return rc;
}

static void
close_shop(struct shop *shop)
{
    skein_node_close(shop->site.node);
    skein_typed_deinit(&shop->setup);
    skein_arena_deinit(&shop->arena);
}

static int
stock_item(struct skein_caller *caller, struct item item)
{
    return skein_typed_call(caller, SKEIN_AS(item, &item), SKEIN_NO_REPLY, SOON);
}

/* **Returns** the item's name, or "none". It lasts until the next call. */
static const char *
name_at(struct skein_caller *caller, const char *shelf, int32_t rank)
{
    static struct item item;
    struct place place = {shelf, rank};
    int rc = skein_typed_call(caller, SKEIN_AS(place, &place), SKEIN_AS(item, &item), SOON);
    EXPECT(rc == 0 || (rc == -SKEIN_EREFUSED && caller->status == 404));
    return rc == 0 ? item.name : "none";
}

static bool
is(const char *text, const char *wanted)
{
    if (strcmp(text, wanted) != 0)
        fprintf(stderr, "got \"%s\"\n", text);
    return strcmp(text, wanted) == 0;
}

/* ---- one node ---- */

static void
refusals_leave_nothing(struct skein_caller *caller)
{
    caller->wants_cursor = true;
    EXPECT(STOCK(caller, "a", 1, "old") == 0 && caller->cursor);
    caller->wants_cursor = false;
    struct skein_feed *feed = NULL;
    EXPECT(skein_feed_open(&feed, caller->node, "a", 1, caller->cursor, SOON) == 0);

    EXPECT(STOCK(caller, "a", 1, "pay") == -SKEIN_EREFUSED && caller->status == 402);
    EXPECT(is(caller->refusal, "shelf a costs money"));
    EXPECT(STOCK(caller, "a", 1, "busy") == -SKEIN_EBUSY && caller->status == 0);
    EXPECT(STOCK(caller, "a", 1, "bad") == -SKEIN_EINVALID && strstr(caller->refusal, "UTF-8"));
    EXPECT(STOCK(caller, "a", 1, "far") == -SKEIN_EINVALID);
    EXPECT(STOCK(caller, "a", 1, "\xff") == -SKEIN_EINVALID && !caller->refusal);
    EXPECT(is(name_at(caller, "a", 1), "old"));

    /* A reply that cannot be written does not undo its command. */
    EXPECT(STOCK(caller, "a", 0, "mute") == -SKEIN_EUNKNOWN && is(name_at(caller, "a", 0), "mute"));
    struct skein_feed_record record;
    const char *wanted = "{\"rank\":0,\"shelf\":\"a\"}";
    EXPECT(skein_feed_next(feed, &record, SOON) == 0 &&
           skein_bytes_equal(record.value, skein_bytes_static(wanted, strlen(wanted))));
    skein_feed_close(feed);
}

static int
put_item(struct skein_http_exchange *x, void *arg)
{
    struct skein_caller caller = {&new_shop, x};
    struct item item = {"web"}, before;
    snprintf(item.name, sizeof(item.name), "%s", skein_http_param(x, "name"));
    int rc = skein_typed_call(&caller, SKEIN_AS(item, &item), SKEIN_AS(item, &before), SKEIN_NEVER);
    return rc < 0 ? rc : skein_http_reply_text(x, 200, before.name);
}

static int
get_item(struct skein_http_exchange *x, void *arg)
{
    struct skein_caller caller = {&new_shop, x};
    struct place place = {skein_http_param(x, "shelf")};
    return skein_typed_reply(&caller, 203, SKEIN_AS(place, &place));
}

static int
follow(struct skein_http_exchange *x, void *arg)
{
    struct skein_caller caller = {&new_shop, x};
    return skein_typed_stream(&caller, "web", skein_http_query(x, "cursor"));
}

static void
add_event(void *all, const struct skein_http_event *event)
{
    strcat(all, event->data);
}

static void
the_client_gets_the_status(const char *cursor)
{
    char reply[200];
    struct skein_http_request request = {"PUT", "http://127.0.0.1/one"};
    EXPECT(skein_sim_fetch(&request, reply, sizeof(reply)) == 200 && is(reply, ""));
    request.url = "http://127.0.0.1/pay";
    EXPECT(skein_sim_fetch(&request, reply, sizeof(reply)) == 402);
    EXPECT(is(reply, "{\"error\":\"shelf web costs money\"}"));
    request.url = "http://127.0.0.1/bad"; /* the machine's mistake, and not the client's */
    EXPECT(skein_sim_fetch(&request, reply, sizeof(reply)) == 500);
    request.url = "http://127.0.0.1/two";
    EXPECT(skein_sim_fetch(&request, reply, sizeof(reply)) == 200 && is(reply, "one"));
    request = (struct skein_http_request){"GET", "http://127.0.0.1/web"};
    EXPECT(skein_sim_fetch(&request, reply, sizeof(reply)) == 203);
    EXPECT(strstr(reply, "{\"shelf\":\"web\",\"rank\":0,\"name\":\"two\","));
    request.url = "http://127.0.0.1/none";
    EXPECT(skein_sim_fetch(&request, reply, sizeof(reply)) == 404);

    char url[256], id[256] = "", events[256] = "";
    snprintf(url, sizeof(url), "http://127.0.0.1/?cursor=%s", cursor);
    request = (struct skein_http_request){"GET", url};
    EXPECT(skein_sim_follow(&request, id, sizeof(id), add_event, events, SOON) == 200);
    EXPECT(is(events, "{\"rank\":0,\"shelf\":\"web\"}{\"rank\":0,\"shelf\":\"web\"}"));
}

static void
listings_come_merged(struct skein_caller *caller)
{
    static const char *const shelves[] = {"b", "", "ab", "e", "d", "c"};
    for (size_t i = 0; i < BASE_COUNT_OF(shelves); i++) {
        for (int32_t rank = 256; rank >= -256; rank -= 256) {
            struct item item = {.rank = rank};
            strcpy(item.shelf, shelves[i]);
            EXPECT(stock_item(caller, item) == 0);
        }
    }
    struct clear clear = {"a"};
    EXPECT(skein_typed_call(caller, SKEIN_AS(clear, &clear), SKEIN_NO_REPLY, SOON) == 0);

    char all[256] = "";
    struct list list = {{"", INT32_MIN}};
    struct page page;
    while (EXPECT(skein_typed_list(caller, SKEIN_AS(list, &list), SKEIN_AS(page, &page), 2, 100,
                                   SKEIN_NEVER) == 0) &&
           page.count > 0) {
        for (uint32_t i = 0; i < page.count; i++)
            sprintf(all + strlen(all), "%s%d ", page.items[i].shelf, page.items[i].rank / 256);
        strcat(all, "| ");
        list.after =
            (struct place){page.items[page.count - 1].shelf, page.items[page.count - 1].rank};
        caller->wants_cursor = !caller->wants_cursor;
    }
    caller->wants_cursor = false;
    EXPECT(is(all, "-1 0 1 ab-1 | ab0 ab1 b-1 b0 | b1 c-1 c0 c1 | d-1 d0 d1 e-1 | e0 e1 web0 | "));
}

static int
copy_twice(struct skein_caller *caller, void *second_name)
{
    struct place from = {"web", 0};
    struct item item;
    int rc = skein_typed_call(caller, SKEIN_AS(place, &from), SKEIN_AS(item, &item), SKEIN_NEVER);
    strcpy(item.shelf, "x");
    if (rc == 0)
        rc = stock_item(caller, item);
    strcpy(item.shelf, "y");
    strcpy(item.name, second_name);
    return rc < 0 ? rc : stock_item(caller, item);
}

static void
transactions_sessions_and_timers(struct skein_caller *caller)
{
    EXPECT(skein_typed_transact(caller, copy_twice, (char[]){"pay"}, SKEIN_NEVER) ==
           -SKEIN_EREFUSED);
    EXPECT(caller->status == 402 && is(caller->refusal, "shelf y costs money"));
    EXPECT(skein_typed_transact(caller, copy_twice, (char[]){"busy"}, SKEIN_NEVER) == -SKEIN_EBUSY);
    EXPECT(caller->status == 0 && is(name_at(caller, "x", 0), "none"));
    EXPECT(skein_typed_transact(caller, copy_twice, (char[]){"ok"}, SKEIN_NEVER) == 0);
    EXPECT(is(name_at(caller, "x", 0), "two") && is(name_at(caller, "y", 0), "ok"));

    struct skein_caller once = *caller;
    once.sequence = 1;
    EXPECT(skein_node_session_open(caller->node, 60000, &once.session, SOON) == 0);
    EXPECT(STOCK(&once, "s", 0, "first") == 0 && STOCK(caller, "s", 0, "later") == 0);
    EXPECT(STOCK(&once, "s", 0, "first") == 0 && is(name_at(caller, "s", 0), "later"));

    struct skein_node_status status;
    skein_node_status(caller->node, &status);
    EXPECT(STOCK(caller, "t", 0, "brief", .due_ms = status.now_ms + 2000) == 0);
    EXPECT(is(name_at(caller, "t", 0), "brief"));
    pause_ms(3000);
    EXPECT(is(name_at(caller, "t", 0), "none"));
}

static int
run_alone(struct skein_sim *sim, uint32_t number, void *arg)
{
    static const struct skein_http_route_row routes[] = {
        {"PUT", "/:name", put_item}, {"GET", "/:shelf", get_item}, {"GET", "/", follow}, {0}};
    const struct skein_node_options options = {.routes = routes, .transaction_edition = 1};
    struct shop shop = {{sim, number}};
    if (open_shop(&shop, &new_shop, &options,
                  ALONE "--data a --partitions 4 --listen 127.0.0.1:80"))
        skein_sim_fail(sim, "%s", shop.site.why);
    await_partitions(&shop.site, 4);
    EXPECT(skein_node_wait_understood(shop.site.node, &(struct skein_partition_request){0}, 2,
                                      SKEIN_NEVER) == 0);
    refusals_leave_nothing(&shop.caller);
    shop.caller.wants_cursor = true;
    EXPECT(STOCK(&shop.caller, "a") == 0);
    the_client_gets_the_status(shop.caller.cursor);
    listings_come_merged(&shop.caller);
    transactions_sessions_and_timers(&shop.caller);
    close_shop(&shop);
    done_count++;
    return skein_sleep(SKEIN_NEVER);
}

/* ---- a feed of rows ---- */

static int
stock_quietly(struct skein_step *step, const struct item *item)
{
    items_put(step, (struct place){item->shelf, item->rank}, item);
    return 0;
}

SKEIN_PAGE(shelf, item)

static int
list_shelf(struct skein_step *step, const struct place *place, struct shelf *shelf)
{
    shelf->count = items_page(step, *place, 1, NULL, SIZE_MAX, &shelf->items);
    return 0;
}

static const struct skein_typed_machine shop_with_rows = {
    .name = "shop",
    .requests = SKEIN_REQUESTS(SKEIN_ACTION(item, stock_quietly), SKEIN_ACTION(clear, clear_shelf),
                               SKEIN_QUERY(place, shelf, list_shelf)),
    .tables = SKEIN_TABLES(&items),
    .feed_rows = &items};

static int
follow_rows(struct skein_http_exchange *x, void *arg)
{
    struct skein_caller caller = {&shop_with_rows, x};
    return items_stream(&caller, (struct place){"a"}, 1, skein_http_query(x, "cursor"));
}

static int
run_rows(struct skein_sim *sim, uint32_t number, void *arg)
{
    static const struct skein_http_route_row routes[] = {{"GET", "/", follow_rows}, {0}};
    struct shop shop = {{sim, number}};
    struct skein_caller *caller = &shop.caller;
    EXPECT(open_shop(&shop, &shop_with_rows, &(struct skein_node_options){.routes = routes},
                     ALONE "--data a --listen 127.0.0.1:80") == 0);
    EXPECT(strstr(shop.setup.extras.schema, "\nfeed rows of items\n"));

    /* This is how C++ sends a request. */
    const char *text = "{\"clear\":{}}";
    struct skein_typed_request raw = {skein_bytes_static(text, strlen(text)), .is_command = true};
    EXPECT(skein_typed_submit(&(struct skein_caller){.node = caller->node, .wants_cursor = true},
                              &raw, SOON) == 0);
    const char *cursor = (const char *)raw.cursor.data;
    struct clear clear = {"a"};
    EXPECT(STOCK(caller, "ab", 1) == 0 && STOCK(caller, "a", -2, "pen") == 0);
    EXPECT(skein_typed_call(caller, SKEIN_AS(clear, &clear), SKEIN_NO_REPLY, SOON) == 0);

    struct skein_feed *feed = NULL;
    struct skein_feed_record record;
    struct items_row row = {0};
    EXPECT(items_follow(caller, (struct place){"a"}, 1, cursor, &feed, SOON) == 0);
    for (int is_removed = 0; is_removed < 2; is_removed++) {
        EXPECT(skein_feed_next(feed, &record, SOON) == 0 && record.is_removed == is_removed);
        EXPECT(items_changed(&record, &shop.arena, &row) == 0 && row.key.rank == -2);
        EXPECT(is(row.key.shelf, "a") && is(row.value.name, is_removed ? "" : "pen"));
    }
    skein_feed_close(feed);

    char url[256], id[256] = "", events[512] = "";
    snprintf(url, sizeof(url), "http://127.0.0.1/?cursor=%s", cursor);
    struct skein_http_request request = {"GET", url};
    EXPECT(skein_sim_follow(&request, id, sizeof(id), add_event, events, SOON) == 200);
    EXPECT(is(events, "{\"key\":[\"a\",-2],\"value\":{\"shelf\":\"a\",\"rank\":-2,\"name\":\"pen\","
                      "\"size\":\"small\",\"code\":\"\",\"tags\":[],"
                      "\"due_ms\":\"1970-01-01T00:00:00.000000Z\",\"cents\":0}}"
                      "{\"key\":[\"a\",-2],\"removed\":true}"));

    struct place place = {"aa"};
    struct shelf shelf;
    for (int32_t rank = 0; rank < 100; rank++)
        EXPECT(STOCK(caller, "aa", rank) == 0);
    EXPECT(skein_typed_call(caller, SKEIN_AS(place, &place), SKEIN_AS(shelf, &shelf), SOON) == 0);
    EXPECT(shelf.count == 100 && shelf.items[15].rank == 15 && shelf.items[99].rank == 99);
    skein_bytes_unref(&raw.reply);
    skein_bytes_unref(&raw.cursor);
    close_shop(&shop);
    done_count++;
    return skein_sleep(SKEIN_NEVER);
}

/* ---- a listing's memory ---- */

SKEIN_PAGE(names, clear)

/* Every partition answers with ten long names. */
static int
list_names(struct skein_step *step, const struct list *list, struct names *names)
{
    char *text = memset(skein_arena_alloc(step->arena, 1000), 'x', 1000);
    text[999] = '\0';
    names->items = skein_arena_alloc(step->arena, 10 * sizeof(*names->items));
    for (; names->count < 10; names->count++)
        names->items[names->count].shelf = text + names->count;
    return list->after.rank;
}

static const struct skein_typed_machine shop_with_names = {
    .name = "shop",
    .requests = SKEIN_REQUESTS(SKEIN_QUERY(list, names, list_names)),
    .routed_by = "shelf"};

static int
run_names(struct skein_sim *sim, uint32_t number, void *arg)
{
    struct shop shop = {{sim, number}};
    struct list list = {0};
    struct names names;
    EXPECT(open_shop(&shop, &shop_with_names, NULL, ALONE "--data a --partitions 4") == 0);
    await_partitions(&shop.site, 4);
    shop.arena.bytes_max = 12000;
    EXPECT(skein_typed_list(&shop.caller, SKEIN_AS(list, &list), SKEIN_AS(names, &names), 1, 10,
                            SOON) == 0 &&
           names.count == 10 && strlen(names.items[3].shelf) == 990 &&
           strlen(names.items[9].shelf) == 992);
    list.after.rank = 403;
    EXPECT(skein_typed_list(&shop.caller, SKEIN_AS(list, &list), SKEIN_AS(names, &names), 1, 10,
                            SOON) == -SKEIN_EREFUSED &&
           shop.caller.status == 403);
    close_shop(&shop);
    done_count++;
    return skein_sleep(SKEIN_NEVER);
}

/* ---- an upgrade ---- */

static void
await_phase(unsigned wanted)
{
    while (phase < wanted)
        pause_ms(100);
}

/* Fills the old version's fields to the brim, or exceeds them in one way. */
static void
use_new_version(struct skein_caller *caller, int result)
{
    struct clear clear = {"none"};
    EXPECT(STOCK(caller, "a", 1, "é\n\"", LARGE, {1, 2}, {100, 200}, 2, 2) == 0);
    EXPECT(STOCK(caller, "a", 2, "abcde") == result);
    EXPECT(STOCK(caller, "a", 2, .size = HUGE_SIZE) == result);
    EXPECT(STOCK(caller, "a", 2, .code_bytes = 3) == result);
    EXPECT(STOCK(caller, "a", 2, .tag_count = 3) == result);
    EXPECT(STOCK(caller, "a", 2, .cents = 1) == result);
    EXPECT(skein_typed_call(caller, SKEIN_AS(clear, &clear), SKEIN_NO_REPLY, SOON) == result);
}

static void
lead_upgrade(struct shop *shop)
{
    enum { ROW_COUNT = 300 }; /* more than one step of a migration */
    while (STOCK(&shop->caller, "m") != 0)
        pause_ms(100);
    for (int32_t rank = 1; rank < ROW_COUNT; rank++)
        EXPECT(STOCK(&shop->caller, "m", rank) == 0);
    use_new_version(&shop->caller, -SKEIN_EFORMAT);
    phase = 1;
    pause_ms(30000);
    use_new_version(&shop->caller, 0);
    for (struct place place = {"m", 0}; place.rank < ROW_COUNT; place.rank += 13) {
        struct item item = {0};
        EXPECT(skein_typed_call(&shop->caller, SKEIN_AS(place, &place), SKEIN_AS(item, &item),
                                SOON) == 0 &&
               item.cents == 100);
    }
    phase = 2;
}

static int
run_upgrade(struct skein_sim *sim, uint32_t number, void *arg)
{
    struct shop shop = {{sim, number}};
    EXPECT(open_shop(&shop, number == 3 ? &old_shop : &new_shop, NULL, THREE "--data a") == 0);
    if (number == 1)
        lead_upgrade(&shop);
    if (number == 3) {
        await_phase(1);
        close_shop(&shop);
        EXPECT(open_shop(&shop, &new_shop, NULL, THREE "--data a") == 0);
    }
    await_phase(2);
    close_shop(&shop);

    struct skein_typed_machine smaller = old_shop;
    smaller.edition = 2;
    EXPECT(open_shop(&shop, &smaller, NULL, THREE "--data a") == -SKEIN_EFORMAT);
    EXPECT(strstr(shop.site.why, "command.item.name was \"text[8]\" and is now \"text[4]\""));
    close_shop(&shop);
    done_count++;
    return skein_sleep(SKEIN_NEVER);
}

/* ---- the runs ---- */

static int
await_nodes(struct skein_sim *sim, void *node_count)
{
    while (done_count < *(uint32_t *)node_count)
        pause_ms(100);
    return 0;
}

static void
simulate(uint32_t node_count, int (*node_main)(struct skein_sim *, uint32_t, void *))
{
    struct skein_sim_result result;
    const struct skein_sim_options options = {.seed = 1,
                                              .node_count = node_count,
                                              .node_main = node_main,
                                              .workload_main = await_nodes,
                                              .arg = &node_count,
                                              .faults_ns = 1};
    phase = done_count = check.failed_count = 0;
    assert_int_equal(skein_sim_run(&options, &result), 0);
    assert_string_equal(result.why, "");
    assert_int_equal(check.failed_count, 0);
}

static void
one_node_serves_requests(void **state)
{
    simulate(1, run_alone);
}

static void
requests_wait_for_an_older_node(void **state)
{
    simulate(3, run_upgrade);
}

static void
a_listing_keeps_only_one_page(void **state)
{
    simulate(1, run_names);
}

static void
a_feed_has_the_changed_rows(void **state)
{
    simulate(1, run_rows);
}

/* These bytes are stored, and C++ uses the same functions. */
static void
keys_have_fixed_bytes(void **state)
{
    static const char sample[] = "t\0n\377\377\377\377\377\377\377\376Sa\0\377b\0\1";
    const size_t count = sizeof(sample) - 1;
    const struct skein_key_part parts[] = {{.number = (uint64_t)-2, .is_negative = true},
                                           {"a\0b", 3, .routes = true}};
    char key[sizeof(sample)], text[sizeof(sample)];
    const void *routing;
    for (size_t capacity = 0; capacity <= count; capacity++) {
        key[capacity] = '?';
        assert_int_equal(skein_key_write("t", parts, 2, key, capacity), count);
        assert_int_equal(key[capacity], '?');
        assert_int_equal(skein_key_of_row(sample, capacity, &routing), capacity == count ? 4 : 0);
    }
    assert_memory_equal(key, sample, count);
    assert_memory_equal(routing, "a\0\377b", 4);

    struct skein_bytes rest = skein_key_parts(skein_bytes_static(key, count));
    struct skein_key_part part;
    assert_true(skein_key_next(&rest, &part, text) && !part.text && part.is_negative);
    assert_true(skein_key_next(&rest, &part, text) && part.routes && part.bytes == 3);
    assert_memory_equal(part.text, "a\0b", 3);
    assert_false(skein_key_next(&rest, &part, text));

    struct skein_json json;
    skein_json_init(&json);
    skein_json_key(&json, NULL, skein_bytes_static(key, count));
    assert_memory_equal(json.data, "[-2,\"a\\u0000b\"]", json.bytes);
    skein_json_deinit(&json);

    assert_int_equal(skein_key_of_request("2:ab {}", 7, &routing), 2);
    assert_int_equal(skein_key_skip("2:ab {}", 7).count, 2);
    assert_int_equal(skein_key_skip("6:ab {}", 7).count, 7);
}

struct partial {
    uint64_t listed, forgotten;
};
SKEIN_STRUCT(partial, SKEIN_MEMBER(listed))
SKEIN_TABLE(forgetful, place, partial)
SKEIN_TABLE(badly_keyed, item, item)

static void
expect_refused(struct skein_typed_machine machine, const char *cause)
{
    struct skein_typed_setup setup;
    char why[SKEIN_WHY_BYTES_MAX];
    assert_int_equal(skein_typed_init(&setup, &machine, NULL, why), -SKEIN_EINVALID);
    if (!strstr(why, cause))
        fail_msg("%s", why);
}

struct notice {
    const char *text;
};
SKEIN_STRUCT(notice, SKEIN_MEMBER(text))

static int
notify(struct skein_attempt *attempt, const struct notice *notice)
{
    return 0;
}

static void
a_wrong_machine_does_not_start(void **state)
{
    const struct skein_typed_handler *requests = new_shop.requests;
    expect_refused((struct skein_typed_machine){"a", requests, .routed_by = "size"},
                   "struct item cannot be routed");
    expect_refused((struct skein_typed_machine){"a", requests, SKEIN_TABLES(&forgetful)},
                   "struct partial has a member that its description omits");
    expect_refused((struct skein_typed_machine){"a", requests, SKEIN_TABLES(&badly_keyed)},
                   "the part size of the key");
    expect_refused((struct skein_typed_machine){"a", requests, SKEIN_TABLES(&items, &items)},
                   "listed twice");
    expect_refused((struct skein_typed_machine){"a", SKEIN_REQUESTS(OLD_REQUESTS, OLD_REQUESTS)},
                   "listed twice");
    expect_refused((struct skein_typed_machine){"a", SKEIN_REQUESTS(SKEIN_ACTION(clear, clear_shelf,
                                                                                 .edition = 2))},
                   "raise the machine's edition");
    expect_refused((struct skein_typed_machine){"a", requests, .on_timer = on_timer}, "both");
    expect_refused((struct skein_typed_machine){"a", requests, .feed_rows = &items}, "`tables`");
    const struct skein_typed_outlet twice[] = {
        SKEIN_EFFECT(notice, notify), SKEIN_EFFECT(notice, notify), {0}};
    const struct skein_typed_outlet of_command[] = {{skein_type_of_clear}, {0}};
    const struct skein_typed_outlet odd_result[] = {{skein_type_of_notice, skein_type_of_notice},
                                                    {0}};
    const struct skein_typed_outlet batched[] = {SKEIN_EFFECT(notice, notify, .batch_count = 2),
                                                 {0}};
    struct skein_typed_machine sender = {"a", SKEIN_REQUESTS(SKEIN_ACTION(clear, clear_shelf)),
                                         .handlers = twice + 1};
    expect_refused(sender, "outbox_edition");
    sender.outbox_edition = 1;
    expect_refused((sender.handlers = twice, sender), "listed twice");
    expect_refused((sender.handlers = of_command, sender), "also a command");
    expect_refused((sender.handlers = odd_result, sender), "one of the machine's commands");
    expect_refused((sender.handlers = batched, sender), "SKEIN_EXPORT");
    assert_int_equal(skein_typed_main(&(struct skein_typed_machine){0}, NULL, 0, NULL), 1);
}

/* C++ relies on these bytes and errors too. */
static void
a_result_is_a_routed_command(void **state)
{
    const struct skein_typed_request request = {skein_bytes_static("{\"paid\":{}}", 11),
                                                skein_bytes_static("ann", 3), .edition = 2};
    struct wire_writer result = {0};
    uint16_t edition = 3;
    skein_typed_put_result(&(struct skein_delivery){.result = &(struct skein_reply){&result},
                                                    .result_edition = &edition},
                           &request);
    wire_put_u8(&result, 0);
    assert_string_equal((const char *)result.data, "3:ann {\"paid\":{}}");
    assert_int_equal(edition, 2);
    wire_writer_deinit(&result);

    int rc = skein_typed_send(&request, &(struct skein_outbox_message){0});
    assert_int_equal(rc, -SKEIN_EINVALID);
    assert_non_null(strstr(skein_typed_explain(rc), "a command, a timer or a migration"));
}

/* Nodes keep each other's schemas on disk, so these lines must never change. */
static void
the_schema_has_capacities_and_enumerators(void **state)
{
    static const char sample[] = "command.item struct\n"
                                 "command.item.shelf text[7]\n"
                                 "command.item.rank int32\n"
                                 "command.item.name text[4]\n"
                                 "command.item.size enum small\n"
                                 "command.item.size.small enumerator\n"
                                 "command.item.size.large enumerator\n"
                                 "command.item.code bytes[2]\n"
                                 "command.item.tags list[2]\n"
                                 "command.item.tags.* uint8\n"
                                 "command.item.due_ms unsigned time in 1/1000\n";
    struct skein_typed_setup setup;
    char why[SKEIN_WHY_BYTES_MAX];
    assert_int_equal(skein_typed_init(&setup, &old_shop, NULL, why), 0);
    assert_memory_equal(setup.extras.schema, sample, strlen(sample));
    assert_null(strstr(setup.extras.schema, "\npart.items.")); /* a text and an integer */
    skein_typed_deinit(&setup);
}

struct debt {
    const char *from, *to;
};
struct credit {
    const char *from, *to;
};
SKEIN_STRUCT(debt, SKEIN_MEMBER(from), SKEIN_MEMBER(to))
SKEIN_STRUCT(credit, SKEIN_MEMBER(to), SKEIN_MEMBER(from))

struct sample {
    struct replica_source source;
    struct wire_reader in;
};

static int
read_sample(struct replica_source *source, void *data, size_t count)
{
    const void *from = wire_get_raw(&BASE_CONTAINER_OF(source, struct sample, source)->in, count);
    if (from)
        memcpy(data, from, count);
    return from ? 0 : -SKEIN_EEOF;
}

/* The head of a stored snapshot of the table `owed`, whole or cut short. */
static int
read_head(size_t missing_bytes, struct wire_writer *key_names)
{
    static const char head[] = "SKEINND2\1a\0\0\0\0\46\0\0\0"
                               "part.owed.from at 0\npart.owed.to at 1\n";
    struct sample sample = {{read_sample}, wire_reader_of(head, sizeof(head) - 1 - missing_bytes)};
    char name[NODE_NAME_BYTES_MAX + 1];
    return node_snapshot_get_head(&sample.source, name, &(uint32_t){0}, NULL, key_names);
}

static void
the_parts_of_a_key_keep_their_order(void **state)
{
    const struct skein_typed_table tables[] = {{"owed", skein_type_of_debt, skein_type_of_place},
                                               {"owed", skein_type_of_credit, skein_type_of_place}};
    struct skein_typed_setup setups[2];
    struct bytes schemas[2];
    char why[SKEIN_WHY_BYTES_MAX];
    for (size_t i = 0; i < 2; i++) {
        const struct skein_typed_machine machine = {"a", old_shop.requests,
                                                    SKEIN_TABLES(&tables[i])};
        assert_int_equal(skein_typed_init(&setups[i], &machine, NULL, why), 0);
        schemas[i] = bytes_borrow(setups[i].extras.schema, strlen(setups[i].extras.schema));
    }
    assert_true(schema_reads(schemas[0], schemas[0], why));
    assert_false(schema_reads(schemas[1], schemas[0], why));
    assert_string_equal(
        why, "part.owed.from was \"at 0\" and is now \"at 1\"; keep the order and the types of a "
             "key's parts");
    struct wire_writer names = {0};
    assert_int_equal(read_head(1, &names), -SKEIN_EEOF);
    assert_int_equal(read_head(0, &names), 0);
    assert_true(schema_reads_keys(schemas[0], bytes_borrow(names.data, names.count), why));
    assert_false(schema_reads_keys(schemas[1], bytes_borrow(names.data, names.count), why));
    wire_writer_deinit(&names);
    skein_typed_deinit(&setups[0]);
    skein_typed_deinit(&setups[1]);
}

/* A tuple in C++ has no names. **Returns** whether @own opens a snapshot of @stored. */
static bool
reads_tuple(const char *own, const char *stored)
{
    char schemas[2][200], why[SKEIN_WHY_BYTES_MAX];
    struct wire_writer lines = {0};
    for (size_t i = 0; i < 2; i++) {
        const char *types = i == 0 ? own : stored;
        snprintf(schemas[i], sizeof(*schemas), "table.t.key.0 %.*s\ntable.t.key.1%s\n",
                 (int)strcspn(types, " "), types, strchr(types, ' '));
    }
    schema_put_key_names(bytes_borrow(schemas[1], strlen(schemas[1])), &lines);
    bool reads = schema_reads_keys(bytes_borrow(schemas[0], strlen(schemas[0])),
                                   bytes_borrow(lines.data, lines.count), why);
    wire_writer_deinit(&lines);
    assert_true(reads || strstr(why, "keep the order"));
    return reads;
}

static void
integers_without_names_keep_their_order(void **state)
{
    assert_false(reads_tuple("uint64 int64", "int64 uint64"));
    assert_false(reads_tuple("uint64 uint32", "uint32 uint64"));
    assert_true(reads_tuple("int64 uint64", "int64 uint64"));
    /* Either version of a rolling upgrade may have written the snapshot. */
    assert_true(reads_tuple("uint32 uint64", "uint16 uint64"));
    assert_true(reads_tuple("uint16 uint64", "uint32 uint64"));
}

static void
a_refusal_is_shown_as_text_even_if_it_is_cut(void **state)
{
    static const char *const cases[][2] = {
        {"!{\"code\":0,\"status\":409,\"text\":\"no \\\"a\\\\\\n\",\"field\":\"\"}",
         "no \"a\\\\n (status 409)"},
        {"!{\"code\":-2,\"status\":0,\"text\":\"\033[2J is lon", "\\u001b[2J is lon... (ENOENT)"},
        {"!{\"code\":0,\"status\":409,\"te", ""},
        {"closed", ""}};
    for (size_t i = 0; i < BASE_COUNT_OF(cases); i++) {
        char text[64];
        const struct bytes reply = bytes_borrow(cases[i][0], strlen(cases[i][0]));
        assert_int_equal(typed_text_refusal(TYPED_TEXT(text), reply), cases[i][1][0] != '\0');
        assert_string_equal(text, cases[i][1]);
    }
}

int
main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_wrong_machine_does_not_start),
        cmocka_unit_test(a_result_is_a_routed_command),
        cmocka_unit_test(the_schema_has_capacities_and_enumerators),
        cmocka_unit_test(the_parts_of_a_key_keep_their_order),
        cmocka_unit_test(integers_without_names_keep_their_order),
        cmocka_unit_test(a_refusal_is_shown_as_text_even_if_it_is_cut),
        cmocka_unit_test(keys_have_fixed_bytes),
        cmocka_unit_test(one_node_serves_requests),
        cmocka_unit_test(a_listing_keeps_only_one_page),
        cmocka_unit_test(a_feed_has_the_changed_rows),
        cmocka_unit_test(requests_wait_for_an_older_node)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
