// SPDX-License-Identifier: Apache-2.0
// The replicated state of the job service: queues of jobs, with leases and retries.
//
//     ready -> leased -> done
//       ^        |  \--> dead       after the last attempt
//       +---- waiting               after a failure, or when the lease has expired
//
// Every command is safe to repeat, so a client that gets no answer asks another node.
#ifndef JOBS_HPP
#define JOBS_HPP
#include <skein/node.hpp>

using std::optional, std::string;

struct Job {
    string queue, id, payload;
    int32_t priority;
    uint32_t attempts_max;
    string trace; // of the submission, which the worker's reports continue
    string state, worker, result;
    uint32_t attempt, progress;
    uint64_t serial; // of its last change
    uint64_t due_ms; // when its lease, its pause before a retry, or its retention ends
    SKEIN_FIELDS(queue, id, payload, priority, attempts_max, trace, state, worker, result, attempt,
                 progress, serial, due_ms)
};

// What followers see. The changes of each queue are numbered from 1. A queue ends with the
// retention of its last job, and the next job begins a new one.
struct Change {
    string queue, id, state;
    uint32_t attempt, progress;
    uint64_t serial;
    SKEIN_FIELDS(queue, id, state, attempt, progress, serial)
};

struct Submit {
    string queue;
    Job job;
    SKEIN_FIELDS(queue, job)
};

// A worker has a unique name, and holds one job at a time. If it asks again, it gets the same job.
struct Take {
    string queue, worker;
    optional<uint32_t> lease_ms;
    SKEIN_FIELDS(queue, worker, lease_ms)
};

// A report with a result or an error ends the attempt. Any other renews the lease.
struct Report {
    string queue, worker, id;
    uint32_t attempt;
    optional<string> result, error, trace;
    optional<uint32_t> progress, lease_ms;
    optional<bool> take_next; // also does a Take, which saves a round trip and a log entry
    SKEIN_FIELDS(queue, worker, id, attempt, result, error, trace, progress, lease_ms, take_next)
};

// The service sends this to itself, for the moment at which a job's `due_ms` has come.
struct Due {
    string queue, id;
    SKEIN_FIELDS(queue, id)
};

struct Answer {
    bool accepted;
    optional<Job> job;
    SKEIN_FIELDS(accepted, job)
};

struct Get {
    string queue, id;
    SKEIN_FIELDS(queue, id)
};

struct List {
    string queue, after_id;
    SKEIN_FIELDS(queue, after_id)
};

// The keys of rows. Their parts have names, so a node refuses a version that has swapped two.
struct JobKey {
    string queue, id;
    SKEIN_FIELDS(queue, id)
};

struct ReadyKey {
    string queue;
    int64_t rank; // the negative priority
    uint64_t serial;
    SKEIN_FIELDS(queue, rank, serial)
};

struct HeldKey {
    string queue, worker;
    SKEIN_FIELDS(queue, worker)
};

struct TimerKey {
    uint64_t due_ms;
    string queue, id;
    SKEIN_FIELDS(due_ms, queue, id)
};

struct Jobs : skein::machine<Change> {
    static constexpr const char *name = "jobs";
    static constexpr uint16_t edition = 2, outbox_edition = 2;
    static constexpr uint64_t retention_ms = 3600 * 1000; // of a job that is done or dead
    using commands = skein::one_of<Submit, Take, Report, Due>;
    using queries = skein::one_of<Get, List, Take>;

    // A queue lives in one partition, so each key begins with the queue.
    template <class Request> static string routing_key(const Request &request)
    {
        return request.queue;
    }
    skein::table<JobKey, Job> jobs{this, "jobs"};
    skein::table<string, uint64_t> serials{this, "serials"};
    // These give the ids of jobs: by priority and age, and by worker.
    skein::table<ReadyKey, string> ready{this, "ready"};
    skein::table<HeldKey, string> held{this, "held"};
    skein::outbox<Jobs> outbox;

    Answer apply(const Submit &submit)
    {
        if (auto earlier = jobs.get({submit.queue, submit.job.id}))
            return {false, earlier};
        return {true, change(submit.job, "ready", 0)};
    }

    Answer apply(const Take &take)
    {
        if (auto id = held.get({take.queue, take.worker}))
            return {true, jobs.get({take.queue, *id})};
        auto first = ready.first(take.queue);
        if (!first)
            return {true, {}};
        Job job = unlist(jobs.get({take.queue, first->second}).value());
        job.worker = take.worker;
        job.attempt++;
        job.progress = 0;
        return {true, change(job, "leased", take.lease_ms.value())};
    }

    Answer apply(const Report &report)
    {
        // The worker may have lost its lease, and after a restore the job may not even exist.
        Job job = jobs.get({report.queue, report.id}).value_or(Job{});
        bool is_holder = job.worker == report.worker && job.attempt == report.attempt;
        if (!is_holder || job.state != "leased")
            return {is_holder && job.state == "done", {}};
        unlist(job);
        job.progress = report.progress.value_or(job.progress);
        job.result = report.result.value_or(report.error.value_or(job.result));
        if (report.result)
            change(job, "done", retention_ms);
        else if (report.error)
            retry(job);
        else
            change(job, "leased", report.lease_ms.value());
        if (report.take_next.value_or(false))
            return apply(Take{report.queue, report.worker, report.lease_ms});
        return {true, {}};
    }

    void apply(const Due &due)
    {
        Job job = unlist(jobs.get({due.queue, due.id}).value());
        if (job.state == "leased")
            retry(job);
        else if (job.state == "waiting")
            change(job, "ready", 0);
        else
            jobs.remove({due.queue, due.id});
        if (!jobs.first(due.queue))
            serials.remove(due.queue);
    }

    Job query(const Get &get) const
    {
        if (auto job = jobs.get({get.queue, get.id}))
            return *job;
        throw skein::http_error(404, "there is no such job");
    }

    std::vector<Change> query(const List &list) const
    {
        std::vector<Change> page;
        for (const auto &[key, job] : jobs.scan_after({list.queue, list.after_id}, 256, list.queue))
            page.push_back(summary(job));
        return page;
    }

    // Whether this Take would get a job.
    bool query(const Take &take) const
    {
        return held.get({take.queue, take.worker}) || ready.first(take.queue);
    }

    // Edition 1 had no messages, and listed the jobs by their deadlines instead. Its rule still
    // serves while an older node runs, and when its log is replayed.
    skein::table<TimerKey, skein::none, 1> timers{this, "timers"};

    uint64_t next_timer_ms() const
    {
        auto first = edition_in_force() < 2 ? timers.first() : std::nullopt;
        return first ? first->first.due_ms : UINT64_MAX;
    }

    void on_timer()
    {
        for (int count = 0; count < 128 && next_timer_ms() <= now_ms(); count++) {
            auto [due_ms, queue, id] = timers.first()->first;
            apply(Due{queue, id});
        }
    }

    // Commands run between the steps, so a row counts only if its job still has that deadline.
    void migrate(skein::migration &step)
    {
        for (const auto &[key, none] : step.rows(timers)) {
            const auto &[due_ms, queue, id] = key;
            timers.remove(key);
            outbox.set_sender(queue);
            if (auto job = jobs.get({queue, id});
                job && job->state != "ready" && job->due_ms == due_ms)
                outbox.schedule(id, due_ms, Due{queue, id});
        }
    }

  private:
    static Change summary(const Job &job)
    {
        return {job.queue, job.id, job.state, job.attempt, job.progress, job.serial};
    }

    // Stores the job in its new state, lists it in that state's tables, and tells the followers.
    Job change(Job job, const string &state, uint64_t delay_ms)
    {
        job.state = state;
        job.due_ms = now_ms() + delay_ms;
        job.serial = serials.get(job.queue).value_or(0) + 1;
        serials.put(job.queue, job.serial);
        jobs.put({job.queue, job.id}, job);
        if (state == "ready")
            ready.put({job.queue, -int64_t{job.priority}, job.serial}, job.id);
        else if (edition_in_force() < 2)
            timers.put({job.due_ms, job.queue, job.id});
        else // This replaces the job's previous deadline. A job that is ready has none left.
            outbox.schedule(job.id, job.due_ms, Due{job.queue, job.id});
        if (state == "leased")
            held.put({job.queue, job.worker}, job.id);
        emit(job.queue + "/" + job.id + "/", summary(job));
        return job;
    }

    Job unlist(Job job)
    {
        if (job.state == "ready")
            ready.remove({job.queue, -int64_t{job.priority}, job.serial});
        else if (edition_in_force() < 2)
            timers.remove({job.due_ms, job.queue, job.id});
        if (job.state == "leased")
            held.remove({job.queue, job.worker});
        return job;
    }

    void retry(const Job &job)
    {
        if (job.attempt < job.attempts_max)
            change(job, "waiting", 100u << std::min(job.attempt, 6u));
        else
            change(job, "dead", retention_ms);
    }
};

#endif
