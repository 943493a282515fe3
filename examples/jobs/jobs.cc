// SPDX-License-Identifier: Apache-2.0
// A replicated job service. Clients submit jobs over HTTP, workers take them from a messaging
// socket, and browsers follow their changes, each on any node. docs/tutorials/jobs.md runs it.
//
//     c++ -std=c++17 -O2 -o jobs jobs.cc $(pkg-config --cflags --libs skein)
#include "jobs.hpp"

#include <map>
#include <memory>
#include <mutex>
#include <set>

using Node = skein::node<Jobs>;

static struct Settings {
    uint32_t attempts, lease_ms;
} settings;

// Each shard has one.
struct Shard {
    skein::metric submitted{"jobs_submitted_total", "Jobs that this node has accepted."};
    skein::metric results{"jobs_results_total", "Results that this node has accepted."};
    skein::metric followers{"jobs_followers", "Open streams of events.", SKEIN_GAUGE};
    std::map<string, std::weak_ptr<struct Idle>> idle; // by queue
};

// ---- clients and browsers ----

struct Submission {
    string payload;
    optional<int32_t> priority;
    SKEIN_FIELDS(payload, priority)
};

// Returns the name with the "/" that ends it in the feed's keys and in scopes, as in read:mail/.
static string
segment(const string &name)
{
    if (name.empty() || name.size() > 128 || name.find('/') != string::npos)
        throw skein::http_error(400, "a queue or an id has 1 to 128 bytes, and no slash");
    return name + "/";
}

static int
put_job(skein_http_exchange *x)
{
    string queue = skein::param(x, "queue"), id = skein::param(x, "id");
    skein::require_scope(x, "submit", segment(queue) + segment(id));
    auto [payload, priority] = skein::body<Submission>(x);
    Job job{queue, id, payload, priority.value_or(0), settings.attempts, skein::traceparent()};
    Answer answer = Node().write(Submit{queue, job});
    if (answer.job->payload != payload)
        throw skein::http_error(409, "another job has this id");
    skein::shard_state<Shard>().submitted.value += answer.accepted;
    return skein::reply(x, answer.accepted ? 201 : 200, answer.job);
}

static int
get_job(skein_http_exchange *x)
{
    Get get{skein::param(x, "queue"), skein::param(x, "id")};
    skein::require_scope(x, "read", segment(get.queue) + segment(get.id));
    return skein::reply(x, 200, Node().read(get));
}

// A client that follows from the cursor of the first page misses no change.
static int
list_jobs(skein_http_exchange *x)
{
    List list{skein::param(x, "queue"), skein::query<string>(x, "after", "")};
    skein::require_scope(x, "read", segment(list.queue));
    string cursor;
    auto jobs = Node().read(list, {&cursor});
    return skein::reply(x, 200, skein::object("jobs", jobs, "cursor", cursor));
}

static int
follow(skein_http_exchange *x)
{
    string prefix, cursor = skein::query<string>(x, "cursor", "");
    if (skein_http_query(x, "queue") || skein_http_query(x, "job"))
        prefix = segment(skein::query(x, "queue"));
    if (skein_http_query(x, "job"))
        prefix += segment(skein::query(x, "job"));
    skein::require_scope(x, "read", prefix);
    skein::shard_state<Shard>().followers.value++;
    int rc = Node().stream(x, cursor, prefix);
    skein::shard_state<Shard>().followers.value--;
    return rc;
}

// A browser opens /#TOKEN.
static const char page[] = R"(<!doctype html><title>Jobs</title><pre id=log></pre><script>
function follow() {
    const events = new EventSource('/v1/events?access_token=' + location.hash.slice(1));
    events.onmessage = event => log.prepend(event.data + '\n');
    events.addEventListener('trimmed', () => {
        events.close();
        log.prepend('Some changes are missing here, because the page was away for too long.\n');
        follow();
    });
}
follow();
</script>)";

// ---- workers ----

// The idle workers of one queue on this node share a follower, so that a new job wakes only one.
// It exists only while a worker waits.
struct Idle {
    string queue;
    skein::mutex turn;
    optional<skein::follower<Jobs>> changes;
    std::set<string> ready_ids; // for which no worker has been woken

    ~Idle()
    {
        skein::shard_state<Shard>().idle.erase(queue);
    }
};

// Waits up to a second for a job that has become ready after `cursor`. The turn comes in time,
// because the workers ahead have earlier deadlines.
static bool
await_job(const string &queue, const string &cursor)
{
    uint64_t deadline_ns = skein_deadline_in(SKEIN_SECOND);
    std::weak_ptr<Idle> &shared = skein::shard_state<Shard>().idle[queue];
    std::shared_ptr<Idle> idle = shared.lock();
    if (!idle)
        shared = idle = std::shared_ptr<Idle>(new Idle{queue});
    std::lock_guard turn(idle->turn);
    if (!idle->changes)
        idle->changes = Node().follow(cursor, segment(queue));
    // Read all changes that have arrived, since a busy worker may have taken the job already.
    while (auto change = idle->changes->next(idle->ready_ids.empty() ? deadline_ns : 0)) {
        if (change->value.state == "ready")
            idle->ready_ids.insert(change->value.id);
        else
            idle->ready_ids.erase(change->value.id);
    }
    if (idle->ready_ids.empty())
        return false;
    idle->ready_ids.erase(idle->ready_ids.begin());
    return true;
}

static Answer
serve(const Take &take)
{
    skein::deadline limit(skein_deadline_in(2 * SKEIN_SECOND));
    string cursor;
    if (Node().read(take, {&cursor}) || await_job(take.queue, cursor))
        return Node().write(take);
    return {true, {}};
}

static Answer
serve(const Report &report)
{
    // Every node stores the text in `apply`, during which it does nothing else.
    for (const optional<string> *text : {&report.result, &report.error})
        if (*text && (*text)->size() > 2 << 20)
            throw skein::http_error(413, "a result or an error has at most 2 MiB");
    skein::span span("report", SKEIN_SPAN_CONSUMER, report.trace.value_or(""));
    Answer answer = Node().write(report);
    skein::shard_state<Shard>().results.value += answer.accepted && report.result;
    return answer;
}

int
main(int argc, char **argv)
{
    skein::service<Jobs> service;
    skein::router &routes = service.routes();
    routes.use("/v1/jobs", skein_http_measure, nullptr);
    routes.use("/v1", skein_token_http, nullptr);
    routes.route("PUT", "/v1/jobs/:queue/:id", put_job);
    routes.route("GET", "/v1/jobs/:queue/:id", get_job);
    routes.route("GET", "/v1/jobs/:queue", list_jobs);
    routes.route("GET", "/v1/events", follow);
    routes.route("GET", "/", [](skein_http_exchange *x) {
        return skein_http_reply(x, 200, "text/html", page, sizeof page - 1);
    });
    service.on_message<skein::one_of<Take, Report>>([](auto &request, const skein_msg &message) {
        skein::require_scope(message, "work", segment(request.queue));
        request.lease_ms = request.lease_ms.value_or(settings.lease_ms);
        return serve(request);
    });

    skein_option rows[] = {
        {"attempts", "N", "5", "How often a job is tried.", skein_option_number,
         SKEIN_OPTION_FIELD(Settings, attempts), 1, 100},
        {"lease-ms", "MS", "2000", "How long a silent worker keeps its job.", skein_option_number,
         SKEIN_OPTION_FIELD(Settings, lease_ms), 50, 3600000},
    };
    rows[1].live = true; // it changes on shard 0, which also serves the workers
    service.settings(settings, rows);
    service.on_each_shard<Shard>();
    service.options.env_prefix = "JOBS_";
    service.options.authenticates = true;
    service.options.messaging_hook = skein_token_hook(nullptr);
    service.http.body_bytes_max = 256 << 10;
    return service.main(argc, argv);
}
