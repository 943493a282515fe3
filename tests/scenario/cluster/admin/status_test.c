/* SPDX-License-Identifier: Apache-2.0 */
/* Goal: the management API reports rates, latencies, tokens and events exactly. */
#include <inttypes.h>

#include "base/units.h"
#include "raft/internal.h"
#include "replica/replica.h"
#include "replica/white_box.h"
#include "tests/scenario/fixture/admin.h"
#include "sim/world/disk.h"
#include "skein/metrics.h"

static struct skein_admin *admin;

static void
start(const struct skein_admin_options *options)
{
    replicas_found(1, OPTIONS(0));
    admin = admins_open(1, options);
    AWAIT(skein_admin_publish(admin, "up", "", NULL, skein_deadline_in(SECOND_NS)) == 0, SECOND_NS);
}

static void
stop(void)
{
    skein_admin_close(admin);
    replicas_stop_all();
}

static const struct node_report *
next_report(void)
{
    const uint64_t count = admin->history.count;
    AWAIT(admin->history.count > count, 1100 * MS_NS);
    return admin_report_of(admin, 1, true);
}

static struct skein_histogram *histograms[SKEIN_ADMIN_LATENCY_COUNT];
static const char *warning;

static void
use(void *arg, struct skein_admin_usage *usage)
{
    EXPECT(usage->key_count == -1 && !usage->warning);
    usage->warning = warning;
    for (size_t i = 0; i < SKEIN_ADMIN_LATENCY_COUNT; i++)
        usage->latencies[i] = histograms[i];
}

/* A report is of the last second. A percentile is off by at most a quarter of its power of two. */
HOST_SCENARIO(usage)
{
    struct skein_admin_options options = SKEIN_ADMIN_OPTIONS_INIT;
    options.usage = use;
    for (size_t i = 0; i < SKEIN_ADMIN_LATENCY_COUNT; i++)
        EXPECT_IS(
            skein_histogram_open(&histograms[i],
                                 &(struct skein_histogram_options)SKEIN_HISTOGRAM_OPTIONS_INIT),
            0);
    sleep_ns(5 * SECOND_NS);
    start(&options);
    const struct node_report *report = next_report();
    EXPECT_IN(report_number(report, FIGURE_UPTIME_SECONDS), 0, 1);
    for (int i = 0; i < 20; i++)
        EXPECT(replicas_write(1, SECOND_NS) > 0);
    skein_histogram_record_n(histograms[0], 100000, 980);
    skein_histogram_record_n(histograms[1], 10 * MS_NS, 15);
    skein_histogram_record_n(histograms[1], SECOND_NS, 5);
    report = next_report();
    EXPECT_IN(report_number(report, FIGURE_REQUESTS_PER_SECOND), 19, 22);
    EXPECT_IN(report_number(report, FIGURE_P50_US), 98, 110); /* interpolated */
    EXPECT_IN(report_number(report, FIGURE_P99_US), 8388, 10486);
    EXPECT_IN(report_number(report, FIGURE_P999_US), 939524, 1073742);
    report = next_report();
    EXPECT(report_number(report, FIGURE_REQUESTS_PER_SECOND) == 0 &&
           !report_has(report, FIGURE_P50_US));
    skein_histogram_record_n(histograms[0], 100, 1);
    skein_histogram_record_n(histograms[0], 1000 * SECOND_NS, 1); /* beyond the highest limit */
    warning = "tired";
    report = next_report();
    warning = NULL;
    EXPECT_IS(report_number(report, FIGURE_P50_US), 1);
    EXPECT_IN(report_number(report, FIGURE_P99_US), 68000000, 69000000);
    SAYS(admin, "get-cluster", "'node 1: tired'");
    SAYS(admin, "get-cluster", "'keys':null,'memory_bytes':null,");
    stop();
    for (size_t i = 0; i < SKEIN_ADMIN_LATENCY_COUNT; i++)
        skein_histogram_close(histograms[i]);
}

/* ---- tokens ---- */

static void
set_clock(int64_t second)
{
    fixture_host()->wall_offset_ns += second * (int64_t)SECOND_NS - (int64_t)skein_wall_ns();
    admin->replica->host->steady_clock = (struct steady_clock){0}; /* as if the jump had lasted */
    forget_log();
}

/* **Returns** the number of troubles at that @second. */
static size_t
judge_at(int64_t second)
{
    json_t *troubles = json_array();
    set_clock(second);
    admin_judge_credentials(admin, troubles);
    size_t count = json_array_size(troubles);
    json_decref(troubles);
    return count;
}

/* The notice begins a week before the expiry, and the token ends with that second. */
HOST_SCENARIO(expiry)
{
    struct access_record token;
    start(NULL);
    json_t *made = admins_json("%s", admins_call(admin, "create-token name=t role=admin"));
    const char *text = admin_text(made, "token");
    const int64_t end_s = admin_integer(made, "expires"), notice_s = end_s - 7 * DAY_S;
    EXPECT_IS(end_s - admin_integer(made, "created"), 30 * DAY_S);
    OMITS(admin, "set-anonymous role=member-manager", "ERR");
    EXPECT(judge_at(notice_s - 1) == 0 && logged_count("expires soon") == 0);
    EXPECT(judge_at(notice_s) == 1 && logged_count("expires soon") == 1);
    EXPECT(judge_at(notice_s + 1) == 1 && logged_count("expires soon") == 0);
    for (int64_t left_s = 1; left_s >= 0; left_s--) {
        const int rc = left_s ? 0 : -SKEIN_ETIMEDOUT;
        EXPECT_IS(judge_at(end_s - left_s), left_s);
        struct access_view view = root_access_view(admin->root);
        set_clock(notice_s); /* only the view's time counts */
        EXPECT_IS(access_token_check(view, text, strlen(text), &token), rc);
    }
    set_clock(end_s);
    SAYS(admin, "get-access", "'tokens':[]");
    snprintf(admin->credentials.tls.warning, sizeof admin->credentials.tls.warning, "renew it");
    EXPECT(judge_at(end_s) == 1 && admin->credentials.token_expiry_s == 0);
    json_decref(made);
    stop();
}

/* ---- events ---- */

static void
emit(const char *type)
{
    admin_emit(admin, admin_event(type, 1, json_string(""), NULL));
}

static const char *
after(const char *cursor, const char *types)
{
    static char line[160];
    snprintf(line, sizeof line, "list-events after=%s types=%s", cursor, types);
    return line;
}

static uint32_t
count_in(const char *line, const char *part)
{
    uint32_t count = 0;
    for (const char *at = admins_call(admin, line); (at = strstr(at, part)); at++)
        count++;
    return count;
}

/* Another process resumes its own events after the millisecond in the cursor. */
HOST_SCENARIO(cursors)
{
    const struct registry_update junk = {.journal = ADMIN_JOURNAL_APP,
                                         .note = bytes_borrow("junk", 4)};
    start(NULL);
    emit("t.old");
    json_t *first = admins_json("%s", admins_call(admin, "list-events types=t"));
    const json_t *old = json_array_get(json_object_get(first, "events"), 0);
    sleep_ns(2 * MS_NS);
    emit("t.new");
    SAYS(admin, after(admin_text(old, "cursor"), "t"), "{'events':[{'type':'t.new'");
    admin->events.process++;
    SAYS(admin, after(admin_text(old, "cursor"), "t"), "{'events':[{'type':'events.lost'");
    SAYS(admin, after(admin_text(old, "cursor"), "t"), "t.new");
    OMITS(admin, after(admin_text(old, "cursor"), "t"), "t.old");
    json_decref(first);
    first = admins_json("%s", admins_call(admin, "list-events last=0"));
    admin->events.process++;
    OMITS(admin, after(admin_text(first, "cursor"), "t"), "t.new");
    json_decref(first);

    /* It begins at the oldest event that it still has, and claims no loss of its own. */
    for (uint32_t i = 0; i < ADMIN_LOCAL_EVENT_COUNT; i++)
        emit("flood");
    OMITS(admin, after("0-0-0-0", "t"), "no longer kept");
    EXPECT_IS(count_in(after("0-0-0-0", "flood"), "'type'"), 1000); /* a full page */
    first = admins_json("%s", admins_call(admin, "list-events last=0"));
    SAYS(admin, after(admin_text(first, "cursor"), "flood"), "{'events':[]");
    json_decref(first);

    EXPECT_IS(root_access_update(admin->root, &junk, skein_deadline_in(SECOND_NS)), 0);
    SAYS(admin, "list-events last=1", "'type':'unreadable'");
    stop();
}

/* A cursor at the newest note that a journal has dropped has lost nothing. */
HOST_SCENARIO(full_journal)
{
    char cursor[64];
    start(NULL);
    for (uint32_t i = 0; i < REGISTRY_NOTE_COUNT_MAX; i++)
        EXPECT_IS(skein_admin_publish(admin, "a", "", NULL, skein_deadline_in(SECOND_NS)), 0);
    for (int note = 0; note <= 1; note++) {
        snprintf(cursor, sizeof cursor, "%" PRIx64 "-0-%d-0", admin->events.process, note);
        SAYS(admin, after(cursor, "app.b"), note ? "'events':[]" : "no longer kept");
        EXPECT_IS(count_in(after(cursor, "app.b"), "events.lost"), !note);
    }
    stop();
}

struct follower {
    uint32_t sent_count, lost_count, turn_count;
    bool is_done;
};

static int
fall_behind(void *arg, const json_t *event)
{
    struct follower *follower = arg;
    follower->lost_count += strcmp(admin_text(event, "type"), "events.lost") == 0;
    for (uint32_t i = 0; !event && i <= ADMIN_LOCAL_EVENT_COUNT; i++)
        emit("t");
    follower->is_done = ++follower->sent_count == 2 + ADMIN_LOCAL_EVENT_COUNT;
    return follower->is_done ? -SKEIN_ECLOSED : 0;
}

static void
count_turns(void *arg)
{
    for (struct follower *follower = arg; !follower->is_done; skein_yield())
        follower->turn_count++;
}

/* A stream that falls behind says so once. While it catches up, other fibers get their turns. */
HOST_SCENARIO(a_slow_follower)
{
    struct follower follower = {0};
    struct skein_scope scope;
    struct admin_call call;
    start(NULL);
    admins_begin(admin, &call, "list-events");
    skein_scope_init(&scope);
    EXPECT_IS(skein_spawn(&scope, "other", count_turns, &follower, SKEIN_STACK_SMALL), 0);
    admin_follow(&call, fall_behind, &follower);
    skein_scope_join(&scope);
    EXPECT(follower.lost_count == 1);
    EXPECT_IN(follower.turn_count, 1, ADMIN_LOCAL_EVENT_COUNT / 8);
    admin_call_deinit(&call);
    stop();
}

/* A report has the replica's progress, and only the certificates that are in use. */
HOST_SCENARIO(own_reports)
{
    start(NULL);
    const struct node_report *report = next_report();
    EXPECT(report_number(report, FIGURE_APPLIED_INDEX) > 0);
    EXPECT_IS(json_array_size(admin_figure(report, FIGURE_CERTIFICATES)), 0);
    admin->credentials.tls.authority_expiry_s = 7;
    json_t *wanted = admins_json("[{'port':'http','kind':'authority','expires':7}]");
    EXPECT(json_equal(admin_figure(next_report(), FIGURE_CERTIFICATES), wanted));
    json_decref(wanted);
    stop();
}

/* An error replaces the part of a result that was already made. */
HOST_SCENARIO(late_errors)
{
    struct admin_call call;
    start(NULL);
    admins_begin(admin, &call, "scrape");
    wire_put_raw(&call.bytes, "part", 4);
    admin_fail_with(&call, -SKEIN_EBUSY, "");
    admin_seal_result(&call);
    EXPECT(call.status == 503 && call.error == -SKEIN_EBUSY && call.bytes.data[0] == '{');
    admin_fail(&call, 400, "invalid", "no");
    EXPECT(admin_failed_as(&call, "invalid"));
    admin_call_deinit(&call);
    stop();
}

/* A copy of the records stands in until the member's own are current. Their versions never match.
 */
HOST_SCENARIO(copies)
{
    struct root_access root;
    start(NULL);
    root_access_init(&root, admin->replica);
    const struct table *own = root_access_view(&root).registry;
    EXPECT(own && root_access_version(&root) % 2 == 0);
    EXPECT(root_set_copy(&root, bytes_borrow("", 0), 0));
    EXPECT(root_access_view(&root).registry != own && root_access_version(&root) % 2 == 1);
    root_access_deinit(&root);
    EXPECT(root_access_view(&root).registry == own);
    stop();
}

/* States that last too briefly for a client to meet them at will. */
HOST_SCENARIO(passing_troubles)
{
    json_t *checks = json_array();
    replicas_found(1, OPTIONS(.group_count = 2));
    admin = admins_open(1, NULL);
    sleep_ns(2 * SECOND_NS);
    struct replica *second = replica_group(admin->replica, 1);
    const struct admin_subject one_port = {second, .group_count = 1};
    EXPECT(admin_subject_group(&one_port, 0) == second);

    second->load = (void *)checks; /* any pointer says that it loads */
    EXPECT(!admin_health(admin, true, checks));
    second->load = NULL;
    EXPECT(strcmp(admin_text(json_array_get(checks, 1), "detail"), "it is loading a snapshot") ==
           0);
    json_decref(checks);

    admin->replica->host->foreign_cluster.met_node = 9;
    admin->replica->host->foreign_cluster.met_ns = skein_now_ns();
    (void)next_report();
    SAYS(admin, "get-cluster", "node 1: it receives messages from node 9 of another cluster");
    raft_become_follower(second->raft, raft_term(second->raft), RAFT_NONE);
    SAYS(admin, "get-cluster", "1 of 2 partitions have no leader");
    stop();
}

/* A new leader claims no lag for a member that has not answered it. */
HOST_SCENARIO(unknown_lag)
{
    replicas_found(3, OPTIONS(0));
    replicas_lead(2);
    replicas_stop(3);
    replicas_lead(1);
    admin = admins_open(1, NULL);
    sleep_ns(2 * SECOND_NS);
    const json_t *lag = admin_figure(next_report(), FIGURE_LAG);
    EXPECT(json_object_get(lag, "2") && !json_object_get(lag, "3"));
    stop();
}

static void
propose_with_metadata(void *arg)
{
    const uint32_t reply_bytes = 8;
    uint64_t reply;
    for (int i = 0; i < 105; i++)
        EXPECT_IS(skein_replica_propose(replicas[1], &(struct skein_proposal_metadata){"o"},
                                        &reply_bytes, sizeof reply_bytes, &reply, sizeof reply,
                                        SKEIN_NEVER),
                  sizeof reply);
}

/* A list of entries ends with the one that brings it to 10,000 commands with metadata. */
HOST_SCENARIO(much_metadata)
{
    struct skein_scope scope;
    struct admin_call call;
    size_t count = 0;
    start(NULL);
    skein_scope_init(&scope);
    for (int i = 0; i < 100; i++)
        EXPECT_IS(skein_spawn(&scope, "client", propose_with_metadata, NULL, SKEIN_STACK_LARGE), 0);
    skein_scope_join(&scope);
    admins_begin(admin, &call, "list-entries");
    json_object_set_new(call.args, "limit", json_integer(1000));
    admin_run(&call);
    const json_t *entries = json_object_get(call.json, "entries");
    for (size_t i = 0; i < json_array_size(entries); i++) {
        EXPECT(count < 10000);
        count += json_array_size(json_object_get(json_array_get(entries, i), "metadata"));
    }
    EXPECT(count >= 10000);
    admin_call_deinit(&call);
    stop();
}

/* The role that stands in while a snapshot loads follows another node's change at the next look. */
HOST_SCENARIO(remembered_role)
{
    replicas_found(2, OPTIONS(0));
    struct skein_admin *other = admins_open(2, NULL);
    admin = admins_open(1, NULL);
    AWAIT(skein_admin_publish(other, "up", "", NULL, skein_deadline_in(SECOND_NS)) == 0,
          3 * SECOND_NS);
    for (int i = 0; i < 4; i++) {
        OMITS(other, i % 2 ? "set-anonymous role=admin" : "set-anonymous role=none", "ERR");
        AWAIT(admin->anonymous_role == (i % 2 ? SKEIN_ROLE_ADMIN : SKEIN_ROLE_NONE), 150 * MS_NS);
    }
    skein_admin_close(other);
    stop();
}
