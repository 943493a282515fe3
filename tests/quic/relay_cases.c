#include "tests/quic/cases.h"
const struct quic_case relay_cases[] = {{0}};
