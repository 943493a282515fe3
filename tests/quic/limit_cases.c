#include "tests/quic/cases.h"
const struct quic_case limit_cases[] = {{0}};
