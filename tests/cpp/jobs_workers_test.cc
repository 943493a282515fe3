// SPDX-License-Identifier: Apache-2.0
// Goal: in examples/jobs, no worker waits for another one's write, a new job wakes only one idle
// worker of a node, and a queue that has ended leaves nothing behind. An upgrade from 0.10.0 turns
// its rows of timers into messages, and loses no deadline.
#include "../../examples/jobs/jobs.hpp"

#include <malloc.h>
#include <skein/msg_auth.h>
#include <skein/sim.h>

using std::to_string;

static void
sleep_ms(uint64_t ms)
{
    skein::detail::check(skein_sleep(skein_deadline_in(ms * SKEIN_MS)));
}

struct Client {
    skein_sim *sim;
    string token = skein_sim_token(sim, "test", "submit,read,work");
    skein_msg_token secret{token.c_str()};
    skein::http_client http;
    skein::msg_socket socket{SKEIN_MSG_REQ};

    void connect()
    {
        skein::detail::check(skein_http_client_open_why(http.out(), nullptr, nullptr));
        skein_msg_endpoint_options endpoint = SKEIN_MSG_ENDPOINT_OPTIONS_INIT;
        endpoint.hook = skein_msg_token_hook(&secret);
        socket.connect("tls://node1:7501", &endpoint);
    }

    void expect(bool holds, const string &problem)
    {
        if (!holds)
            skein_sim_fail(sim, "%s", problem.c_str());
    }

    Job submit(const string &queue, const string &id)
    {
        string url = "https://node2:7001/v1/jobs/" + queue + "/" + id;
        string bearer = "Bearer " + token, body = R"({"payload":""})";
        skein_http_field headers[] = {{"authorization", bearer.c_str()},
                                      {"content-type", "application/json"}};
        skein_http_request request{"PUT", url.c_str(), headers, 2, body.data(), body.size()};
        skein::http_exchange x;
        const char *text;
        skein::detail::check(skein_http_fetch(http.get(), &request, x.out(), SKEIN_NEVER));
        skein::detail::check(skein_http_body(x.get(), &text, nullptr, SKEIN_NEVER));
        return skein::from_json<Job>(text);
    }

    template <class Request> Answer call(const Request &request)
    {
        return socket.request<Answer>(skein::named(request), SKEIN_NEVER);
    }

    // Runs fn(0) to fn(count - 1) at the same time.
    template <class F> void together(int count, F fn)
    {
        skein::scope scope;
        for (int n = 0; n < count; n++)
            scope.spawn("client", [&, n] { fn(n); });
        expect(scope.join() == 0, "a request has failed");
    }

    void one_job_wakes_one_worker()
    {
        int answered = 0;
        together(11, [&](int n) {
            if (n < 10) {
                call(Take{"single", "w" + to_string(n)});
                answered++;
                return;
            }
            sleep_ms(200);
            submit("single", "a");
            sleep_ms(200);
            expect(answered == 1, "one job has woken " + to_string(answered) + " workers");
        });
    }

    // One after another, these writes would take 6 s.
    void slow_writes_overlap(const string &queue, uint64_t workers_after_ms, uint64_t jobs_after_ms)
    {
        for (uint32_t node = 1; node <= 3; node++)
            skein_sim_slow_disk(sim, node, 200 * SKEIN_MS);
        together(60, [&](int n) {
            sleep_ms(n % 2 ? workers_after_ms : jobs_after_ms);
            if (n % 2)
                expect(call(Take{queue, "w" + to_string(n)}).job.has_value(),
                       "a worker has no job");
            else
                submit(queue, to_string(n));
        });
        for (uint32_t node = 1; node <= 3; node++)
            skein_sim_slow_disk(sim, node, 0);
    }

    // The nodes run in this process, so its heap includes theirs.
    void idle_queues_take_no_memory()
    {
        const int count = 200;
        size_t before = 0;
        for (int round = 0; round < 4; round++) {
            before = mallinfo2().uordblks;
            together(count, [&](int n) {
                call(Take{string(100, 'q') + to_string(round * count + n), "w"});
            });
        }
        size_t after = mallinfo2().uordblks;
        expect(after < before + count * 100,
               "the heap has grown by " + to_string(after - before) + " bytes");
    }

    bool has_timers()
    {
        const char *page = "";
        expect(skein_sim_manage(sim, "browse-rows", R"({"table":"timers"})", &page) == 0, page);
        return !strstr(page, R"("rows":[])");
    }

    // The jobs are more than one step of the migration visits.
    void upgrade_keeps_deadlines()
    {
        const int count = 100;
        const uint32_t lease_ms = 20000;
        together(count, [&](int n) {
            submit("old" + to_string(n % 3), to_string(n));
            call(Take{"old" + to_string(n % 3), "w" + to_string(n), lease_ms});
        });
        Job renewed = call(Take{"old0", "w0"}).job.value();
        for (uint32_t node = 3; node >= 1; node--) {
            expect(has_timers(), "the timers have gone while an older node ran");
            call(Report{"old0", "w0", renewed.id, renewed.attempt, {}, {}, {}, {}, 10 * lease_ms});
            skein_sim_set_command(sim, node, "./jobs.so --listen 0.0.0.0:7001");
            skein_sim_restart(sim, node);
            sleep_ms(3000);
        }
        while (has_timers())
            sleep_ms(100);
        auto expect_states = [&](const string &state) {
            together(count, [&](int n) {
                Job job = submit("old" + to_string(n % 3), to_string(n));
                expect(job.state == (job.id == renewed.id ? "leased" : state), skein::to_json(job));
            });
        };
        expect_states("leased");
        sleep_ms(lease_ms);
        expect_states("ready");
    }

    void ended_queue_loses_its_counter()
    {
        submit("brief", "a");
        Job job = call(Take{"brief", "w"}).job.value();
        expect(call(Report{"brief", "w", job.id, job.attempt, "result"}).accepted, "no result");
        submit("lasting", "a");
        job = call(Take{"lasting", "w"}).job.value();
        call(Report{"lasting", "w", job.id, job.attempt, "result"});
        uint64_t serial = submit("lasting", "b").serial;
        for (uint32_t node = 1; node <= 3; node++) {
            skein_sim_shift_clock(sim, node, Jobs::retention_ms * SKEIN_MS);
            skein_sim_restart(sim, node); // a running node would distrust the jump
        }
        sleep_ms(20000);
        expect(submit("brief", "a").serial == 1, "the queue has kept its counter");
        expect(submit("lasting", "a").serial == serial + 1,
               "a queue with a job has lost its counter");
    }
};

static int
workload(skein_sim *sim, void *)
{
    Client client{sim};
    client.connect();
    sleep_ms(3000);
    client.upgrade_keeps_deadlines();
    client.idle_queues_take_no_memory();
    client.one_job_wakes_one_worker();
    client.slow_writes_overlap("backlog", 1000, 0);
    client.slow_writes_overlap("burst", 0, 100);
    client.ended_queue_loses_its_counter();
    client.expect(!client.has_timers(), "a timer has been written since the upgrade");
    return 0;
}

int
main()
{
    skein_sim_options options = SKEIN_SIM_OPTIONS_INIT;
    skein_sim_setup setup = SKEIN_SIM_SETUP_INIT;
    skein_sim_result result;
    setup.cluster = "./jobs_released.so --listen 0.0.0.0:7001";
    options.workload_main = workload;
    options.faults = 0;
    if (skein_sim_run_with(&options, &setup, &result) == 0 && result.verdict == SKEIN_SIM_PASSED)
        return 0;
    fprintf(stderr, "FAILED: %s\n", result.why);
    return 1;
}
