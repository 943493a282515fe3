// SPDX-License-Identifier: Apache-2.0
// Runs three unchanged nodes of the job service, with TLS and tokens, while they crash, are cut
// off, split into partitions and are restored from a backup. docs/tutorials/jobs.md builds and runs
// it.
//
// No acknowledged job or result may be lost, and only a job's holder may finish it. Every follower
// must get each change once, in order and without a gap, and must be told of a restore.
#include "jobs.hpp"

#include <map>
#include <set>
#include <skein/msg_auth.h>
#include <skein/sim_http.h>

using std::to_string;

static const string queues[] = {"mail", "print", "video"};

static void
sleep_ms(uint64_t ms)
{
    if (int rc = skein_sleep(skein_deadline_in(ms * SKEIN_MS)); rc < 0)
        throw skein::call_error(rc);
}

static string
any_node()
{
    return "https://node" + to_string(skein_random() % 3 + 1) + ":7001";
}

struct Listing {
    std::vector<Change> jobs;
    string cursor;
    SKEIN_FIELDS(jobs, cursor)
};

struct Partitions {
    std::vector<skein::none> partitions;
    SKEIN_FIELDS(partitions)
};

// What the clients have been told, and what therefore must stay true until a restore.
struct Facts {
    std::set<std::tuple<string, string>> submitted;             // queue and id
    std::map<string, string> results;                      // by id
    std::map<std::tuple<string, uint32_t>, string> holders;     // by id and attempt
    std::map<std::tuple<string, uint64_t>, string> changes;     // by queue and serial
    std::map<std::tuple<string, uint64_t>, string> last_states; // by id and serial
};

struct Follower {
    string only; // its queue, or "" for all
    size_t era;  // of its cursor
    std::map<string, uint64_t> listed, seen;
    char cursor[4096];
};

struct World {
    skein_sim *sim;
    string token, bearer;
    skein::http_client client;
    std::vector<Facts> eras{1}; // each restore begins an era
    bool is_operating = true;
    size_t splits = 0, judged = 0;

    void expect(bool holds, const string &problem)
    {
        if (!holds)
            skein_sim_fail(sim, "%s", problem.c_str());
    }

    // Remembers the first value for a key, and fails if a later one differs.
    template <class Map>
    void agree(Map &known, const typename Map::key_type &key, const string &value,
               const string &what)
    {
        const string &first = known.emplace(key, value).first->second;
        expect(first == value, what + " is " + value + ", but was " + first);
    }

    // Repeats a request on random nodes, until one era has given it a proper answer.
    template <class Reply> Reply http(const char *method, const string &path, const string &body)
    {
        for (;; sleep_ms(20)) {
            size_t era = eras.size();
            string url = any_node() + path;
            skein_http_field headers[] = {{"authorization", bearer.c_str()},
                                          {"content-type", "application/json"}};
            skein_http_request request{method, url.c_str(), headers, 2, body.data(), body.size()};
            skein::deadline limit(skein_deadline_in(SKEIN_SECOND));
            skein::http_exchange x;
            const char *text;
            if (skein_http_fetch(client.get(), &request, x.out(), SKEIN_NEVER) < 0 ||
                skein_http_body(x.get(), &text, nullptr, SKEIN_NEVER) < 0 ||
                skein_http_status(x.get()) >= 500 || era != eras.size())
                continue;
            expect(skein_http_status(x.get()) < 300, path + " is answered with " + text);
            return skein::from_json<Reply>(text);
        }
    }

    void submit_jobs()
    {
        for (int n = 0; is_operating || !skein_sim_calm(sim); n++, sleep_ms(skein_random() % 200)) {
            string queue = queues[skein_random() % 3], id = "job-" + to_string(n);
            string body = skein::to_json(skein::object("payload", id, "priority", n % 3));
            http<Job>("PUT", "/v1/jobs/" + queue + "/" + id, body);
            eras.back().submitted.insert({queue, id});
        }
    }

    // ---- workers, like worker.py ----

    template <class Request> Answer call(skein::msg_socket &socket, const Request &request)
    {
        for (;; sleep_ms(50)) {
            try {
                size_t era = eras.size();
                uint64_t deadline_ns = skein_deadline_in(1500 * SKEIN_MS);
                auto answer = socket.request<Answer>(skein::named(request), deadline_ns);
                if (era == eras.size())
                    return answer;
            } catch (const skein::call_error &) {
            }
        }
    }

    void work(const string &queue, const string &name)
    {
        skein::msg_socket socket(SKEIN_MSG_REQ);
        skein_msg_token secret{token.c_str()};
        skein_msg_endpoint_options endpoint = SKEIN_MSG_ENDPOINT_OPTIONS_INIT;
        endpoint.hook = skein_msg_token_hook(&secret);
        for (int n = 1; n <= 3; n++)
            socket.connect("tls://node" + to_string(n) + ":7501", &endpoint);
        for (optional<Job> job;;) {
            while (!job)
                job = call(socket, Take{queue, name}).job;
            agree(eras.back().holders, {job->id, job->attempt}, name, "the holder of " + job->id);
            Report report{queue, name, job->id, job->attempt};
            report.progress = 50;
            if (skein_random() % 4 == 0)
                call(socket, report);
            sleep_ms(skein_random() % 8 ? skein_random() % 50 : 900); // beyond the lease
            (skein_random() % 8 ? report.result : report.error) = signature(name, job->attempt);
            report.take_next = skein_random() % 4 != 0;
            Answer answer = call(socket, report);
            if (answer.accepted && report.result)
                agree(eras.back().results, job->id, *report.result, "the result of " + job->id);
            if (!answer.accepted)
                SKEIN_SOMETIMES("jobs.late_report");
            job = answer.job;
        }
    }

    static string signature(const string &worker, uint32_t attempt)
    {
        return worker + "/" + to_string(attempt);
    }

    // ---- followers ----

    // The cursor of the first listing covers all changes that this or a later listing lacks.
    void list(Follower &follower)
    {
        do {
            follower = {follower.only, eras.size() - 1};
            for (const string &queue : queues) {
                if (!follower.only.empty() && queue != follower.only)
                    continue;
                auto listing = http<Listing>("GET", "/v1/jobs/" + queue, "");
                if (!follower.cursor[0])
                    listing.cursor.copy(follower.cursor, sizeof follower.cursor - 1);
                uint64_t &serial = follower.listed[queue];
                for (const Change &change : listing.jobs)
                    serial = std::max(serial, change.serial);
            }
        } while (follower.era != eras.size() - 1);
    }

    void judge(Follower &follower, const string &text)
    {
        auto change = skein::from_json<Change>(text);
        expect(follower.listed.count(change.queue), "a follower of one queue got " + text);
        uint64_t listed = follower.listed[change.queue], &seen = follower.seen[change.queue];
        // Only a queue that was listed after the cursor was taken may begin with listed changes.
        bool is_later = follower.only.empty() && change.queue != queues[0];
        bool may_overlap = is_later && seen == 0 && change.serial <= listed;
        uint64_t before = seen ? seen : listed;
        expect(change.serial == before + 1 || may_overlap,
               "after change " + to_string(before) + " a follower got " + text);
        seen = change.serial;
        judged++;
        Facts &facts = eras[follower.era];
        agree(facts.changes, {change.queue, change.serial}, text, "a change");
        facts.last_states[{change.id, change.serial}] = change.state;
    }

    // Moves to another node every few seconds, or when the stream breaks.
    void follow(Follower &follower)
    {
        auto on_event = [&](const skein_http_event *event) {
            if (event->event == string("message"))
                judge(follower, event->data);
        };
        auto pass = [](void *fn, auto *event) { (*static_cast<decltype(on_event) *>(fn))(event); };
        for (list(follower);; sleep_ms(20)) {
            string url = any_node() + "/v1/events?access_token=" + token;
            if (!follower.only.empty())
                url += "&queue=" + follower.only;
            skein_http_request request{"GET", url.c_str()};
            bool is_outdated = follower.era != eras.size() - 1;
            int status = skein_sim_follow(&request, follower.cursor, sizeof follower.cursor, pass,
                                          &on_event, skein_deadline_in(3 * SKEIN_SECOND));
            bool may_be_outdated = follower.era != eras.size() - 1;
            expect(status < 0 || status >= 500 || (status == 200 && !is_outdated) ||
                       (status == 410 && may_be_outdated),
                   "a cursor of era " + to_string(follower.era) + " got " + to_string(status));
            if (status == 410) {
                SKEIN_SOMETIMES("jobs.follower_told_of_restore");
                list(follower);
            }
        }
    }

    // ---- the operator ----

    size_t split_count()
    {
        const char *text;
        expect(skein_sim_manage(sim, "list-partitions", nullptr, &text) == 0, "no partitions");
        return std::max<size_t>(skein::from_json<Partitions>(text).partitions.size(), 1) - 1;
    }

    // This is refused while a node is down. The simulator then splits the partitions further.
    void partition_sometimes()
    {
        if (skein_random() % 4 == 0)
            return;
        sleep_ms(skein_random() % 2 ? 0 : skein_random() % 2000);
        while (skein_sim_manage(sim, "rebalance", R"({"partitions":2})", nullptr) < 0)
            sleep_ms(100);
        while (split_count() == 0)
            sleep_ms(200);
    }

    void operate()
    {
        partition_sometimes();
        if (skein_random() % 3 == 0) {
            sleep_ms(skein_random() % 2000);
            Facts saved = eras.back();
            expect(skein_sim_backup(sim) == 0, "the backup has failed");
            splits += split_count();
            sleep_ms(skein_random() % 1000);
            eras.push_back(saved);
            expect(skein_sim_restore(sim) == 0, "the restore has failed");
            partition_sometimes();
        }
        sleep_ms(1000);
        is_operating = false;
    }

    // ---- the end ----

    Job check_job(const string &queue, const string &id)
    {
        Job job;
        while (job = http<Job>("GET", "/v1/jobs/" + queue + "/" + id, ""),
               job.state != "done" && job.state != "dead")
            sleep_ms(200);
        string text = skein::to_json(job);
        if (job.state == "done")
            expect(job.result == signature(job.worker, job.attempt),
                   "a worker has finished a job that it did not hold: " + text);
        else
            expect(job.attempt == job.attempts_max && !eras.back().results.count(id),
                   "a job has died too early: " + text);
        agree(eras.back().results, id, job.result, "the result of " + id);
        return job;
    }

    void check_end(std::vector<Follower> &followers)
    {
        for (const auto &[queue, id] : eras.back().submitted) {
            Job job = check_job(queue, id);
            for (Follower &follower : followers) {
                auto has_it = [&] {
                    return follower.era == eras.size() - 1 &&
                           std::max(follower.listed[job.queue], follower.seen[job.queue]) >=
                               job.serial;
                };
                while ((follower.only.empty() || follower.only == queue) && !has_it())
                    sleep_ms(100);
            }
            agree(eras.back().last_states, {id, job.serial}, job.state, "the last state of " + id);
        }
    }
};

static int
workload(skein_sim *sim, void *)
{
    World world{sim, skein_sim_token(sim, "test", "submit,read,work")};
    world.bearer = "Bearer " + world.token;
    char why[SKEIN_WHY_BYTES_MAX];
    if (skein_http_client_open_why(world.client.out(), nullptr, why) < 0)
        throw std::runtime_error(why);
    std::vector<Follower> followers{{""}, {queues[0]}};

    skein::scope background, foreground;
    for (Follower &follower : followers)
        background.spawn("follower", [&] { world.follow(follower); });
    for (int n = 0; n < 6; n++)
        background.spawn("worker", [&, n] { world.work(queues[n % 3], "w" + to_string(n)); });
    foreground.spawn("submitter", [&] { world.submit_jobs(); });
    foreground.spawn("operator", [&] { world.operate(); });
    int rc = foreground.join();
    world.check_end(followers);
    world.splits += world.split_count();
    printf("%zu jobs, %zu events, %zu splits, %zu restores\n", world.eras.back().submitted.size(),
           world.judged, world.splits, world.eras.size() - 1);
    return rc;
}

int
main(int argc, char **argv)
{
    skein_sim_program program = SKEIN_SIM_PROGRAM_INIT;
    skein_sim_setup setup = SKEIN_SIM_SETUP_INIT;
    setup.cluster = "./jobs.so --listen 0.0.0.0:7001 --lease-ms 500 --attempts 3 --preset testing";
    program.options.workload_main = workload;
    program.options.faults_ns = 5 * SKEIN_SECOND;
    return skein_sim_main_with(&program, &setup, argc, argv);
}
