// SPDX-License-Identifier: Apache-2.0
// examples/jobs with its machine of 0.10.0, from which jobs_workers_test.cc upgrades.
#include "../compat/0.10.0/services/jobs.hpp"

#define JOBS_HPP
#include "../../examples/jobs/jobs.cc"
