// SPDX-License-Identifier: Apache-2.0
// The next version of examples/jobs, to which jobs_test.py upgrades. Its edition marks every job.
#include "../../examples/jobs/jobs.hpp"

struct NextJobs : Jobs {
    static constexpr uint16_t edition = 3;

    void migrate(skein::migration &step)
    {
        if (step.edition() < 3)
            return Jobs::migrate(step);
        for (auto &[key, job] : step.rows(jobs)) {
            job.trace = "migrated";
            jobs.put(key, job);
        }
    }
};

#define Jobs NextJobs
#include "../../examples/jobs/jobs.cc"
