#include "tests/quic/cases.h"
const struct quic_case connection_cases[] = {{0}};
