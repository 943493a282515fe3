#include "tests/quic/cases.h"
const struct quic_case pool_cases[] = {{0}};
