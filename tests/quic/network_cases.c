#include "tests/quic/cases.h"
const struct quic_case network_cases[] = {{0}};
