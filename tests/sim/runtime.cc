// SPDX-License-Identifier: Apache-2.0
// A C++ program that aborts unless each start is fresh, and the C++ runtime follows the simulation.
// With an argument it writes a real file, or beyond the end of a global array.
#include <cassert>
#include <chrono>
#include <cstring>
#include <fstream>
#include <random>
#include <thread>

#include <skein/core.h>
#include <skein/skein.hpp>

using namespace std::chrono;

inline int &
shared_by_all_copies_unless_isolated()
{
    static int count;
    return count;
}

static const auto constructed = system_clock::now();
static const unsigned drawn = std::random_device{}();
static thread_local std::string name = "fresh";
char array[4];

void
save_the_state()
{
    std::ofstream("state") << "lost";
}

int
main(int argc, char **argv)
{
    unsigned read = 0;
    std::ifstream("/dev/urandom").read(reinterpret_cast<char *>(&read), sizeof read);
    assert(shared_by_all_copies_unless_isolated()++ == 0 && name == "fresh");
    name = "used";
    assert(duration_cast<hours>(constructed.time_since_epoch() + 1min).count() == 20454 * 24);
    const auto begun = steady_clock::now();
    std::this_thread::sleep_for(100ms + microseconds((drawn ^ read) % 1000));
    assert(steady_clock::now() - begun >= 100ms);
    if (argc > 1 && std::strcmp(argv[1], "save") == 0)
        save_the_state();
    if (argc > 1 && std::strcmp(argv[1], "overflow") == 0)
        array[argc + 2] = 1;
    return skein::run([] {
        // Each machine waits within a handler, and must find its own exception afterwards.
        const int own = static_cast<int>(skein_random());
        try {
            try {
                throw own;
            } catch (int) {
                skein_sleep(skein_deadline_in(1'000'000'000));
                throw;
            }
        } catch (int caught) {
            assert(caught == own);
        }
        return 0;
    });
}
