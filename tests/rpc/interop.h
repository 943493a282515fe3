/* SPDX-License-Identifier: Apache-2.0 */
#ifndef TESTS_RPC_INTEROP_H
#define TESTS_RPC_INTEROP_H

/* What both sides of gRPC's interoperability cases share. */

#include "interop_unit.h"

#define HEAD_KEY "x-grpc-test-echo-initial"
#define TRAILER_KEY "x-grpc-test-echo-trailing-bin"
#define PAYLOAD_BYTES_MAX (1 << 20)

static inline Grpc__Testing__Payload
zeros(size_t count)
{
    static uint8_t bytes[PAYLOAD_BYTES_MAX];
    Grpc__Testing__Payload payload = GRPC__TESTING__PAYLOAD__INIT;
    payload.body = (ProtobufCBinaryData){count, bytes};
    return payload;
}

#endif
