/* SPDX-License-Identifier: Apache-2.0 */
#include "etcd/wire/errors.h"

/* The texts must match etcd's exactly, because clients recognize errors by their text. */
static const struct {
    enum skein_rpc_code code;
    const char *text;
} errors[ETCD_ERROR_COUNT] = {
    [ETCD_OK] = {SKEIN_RPC_OK, ""},
    [ETCD_EMPTY_KEY] = {SKEIN_RPC_INVALID_ARGUMENT, "etcdserver: key is not provided"},
    [ETCD_KEY_NOT_FOUND] = {SKEIN_RPC_INVALID_ARGUMENT, "etcdserver: key not found"},
    [ETCD_VALUE_PROVIDED] = {SKEIN_RPC_INVALID_ARGUMENT, "etcdserver: value is provided"},
    [ETCD_LEASE_PROVIDED] = {SKEIN_RPC_INVALID_ARGUMENT, "etcdserver: lease is provided"},
    [ETCD_TOO_MANY_OPS] = {SKEIN_RPC_INVALID_ARGUMENT,
                           "etcdserver: too many operations in txn request"},
    [ETCD_DUPLICATE_KEY] = {SKEIN_RPC_INVALID_ARGUMENT,
                            "etcdserver: duplicate key given in txn request"},
    [ETCD_INVALID_SORT] = {SKEIN_RPC_INVALID_ARGUMENT, "etcdserver: invalid sort option"},
    [ETCD_TOO_LARGE] = {SKEIN_RPC_INVALID_ARGUMENT, "etcdserver: request is too large"},
    [ETCD_COMPACTED] = {SKEIN_RPC_OUT_OF_RANGE,
                        "etcdserver: mvcc: required revision has been compacted"},
    [ETCD_FUTURE_REVISION] = {SKEIN_RPC_OUT_OF_RANGE,
                              "etcdserver: mvcc: required revision is a future revision"},
    [ETCD_NO_SPACE] = {SKEIN_RPC_RESOURCE_EXHAUSTED, "etcdserver: mvcc: database space exceeded"},
    [ETCD_LEASE_NOT_FOUND] = {SKEIN_RPC_NOT_FOUND, "etcdserver: requested lease not found"},
    [ETCD_LEASE_EXISTS] = {SKEIN_RPC_FAILED_PRECONDITION, "etcdserver: lease already exists"},
    [ETCD_TTL_TOO_LARGE] = {SKEIN_RPC_OUT_OF_RANGE, "etcdserver: too large lease TTL"},
    [ETCD_TOO_MANY_REQUESTS] = {SKEIN_RPC_RESOURCE_EXHAUSTED, "etcdserver: too many requests"},
    [ETCD_NO_ROOT_USER] = {SKEIN_RPC_FAILED_PRECONDITION, "etcdserver: root user does not exist"},
    [ETCD_NO_ROOT_ROLE] = {SKEIN_RPC_FAILED_PRECONDITION,
                           "etcdserver: root user does not have root role"},
    [ETCD_USER_EXISTS] = {SKEIN_RPC_FAILED_PRECONDITION, "etcdserver: user name already exists"},
    [ETCD_USER_EMPTY] = {SKEIN_RPC_INVALID_ARGUMENT, "etcdserver: user name is empty"},
    [ETCD_USER_NOT_FOUND] = {SKEIN_RPC_FAILED_PRECONDITION, "etcdserver: user name not found"},
    [ETCD_ROLE_EXISTS] = {SKEIN_RPC_FAILED_PRECONDITION, "etcdserver: role name already exists"},
    [ETCD_ROLE_NOT_FOUND] = {SKEIN_RPC_FAILED_PRECONDITION, "etcdserver: role name not found"},
    [ETCD_ROLE_EMPTY] = {SKEIN_RPC_INVALID_ARGUMENT, "etcdserver: role name is empty"},
    [ETCD_AUTH_FAILED] = {SKEIN_RPC_INVALID_ARGUMENT,
                          "etcdserver: authentication failed, invalid user ID or password"},
    [ETCD_PERMISSION_NOT_GIVEN] = {SKEIN_RPC_INVALID_ARGUMENT, "etcdserver: permission not given"},
    [ETCD_PERMISSION_DENIED] = {SKEIN_RPC_PERMISSION_DENIED, "etcdserver: permission denied"},
    [ETCD_ROLE_NOT_GRANTED] = {SKEIN_RPC_FAILED_PRECONDITION,
                               "etcdserver: role is not granted to the user"},
    [ETCD_PERMISSION_NOT_GRANTED] = {SKEIN_RPC_FAILED_PRECONDITION,
                                     "etcdserver: permission is not granted to the role"},
    [ETCD_AUTH_NOT_ENABLED] = {SKEIN_RPC_FAILED_PRECONDITION,
                               "etcdserver: authentication is not enabled"},
    [ETCD_INVALID_TOKEN] = {SKEIN_RPC_UNAUTHENTICATED, "etcdserver: invalid auth token"},
    [ETCD_INVALID_AUTH_CHANGE] = {SKEIN_RPC_INVALID_ARGUMENT,
                                  "etcdserver: invalid auth management"},
    [ETCD_NO_PASSWORD_USER] =
        {SKEIN_RPC_UNKNOWN, "auth: authentication failed, password was given for no password user"},
    [ETCD_PASSWORD_TOO_LONG] = {SKEIN_RPC_UNKNOWN, "bcrypt: password length exceeds 72 bytes"},
    [ETCD_NO_LEADER] = {SKEIN_RPC_UNAVAILABLE, "etcdserver: no leader"},
    [ETCD_NOT_LEADER] = {SKEIN_RPC_FAILED_PRECONDITION, "etcdserver: not leader"},
    [ETCD_STOPPED] = {SKEIN_RPC_UNAVAILABLE, "etcdserver: server stopped"},
    [ETCD_TIMED_OUT] = {SKEIN_RPC_UNAVAILABLE, "etcdserver: request timed out"},
    [ETCD_CORRUPT] = {SKEIN_RPC_DATA_LOSS, "etcdserver: corrupt cluster"},
    [ETCD_BAD_TRANSFEREE] = {SKEIN_RPC_FAILED_PRECONDITION, "etcdserver: bad leader transferee"},
    [ETCD_CANCELED] = {SKEIN_RPC_CANCELLED, "context canceled"},
    [ETCD_DEADLINE] = {SKEIN_RPC_DEADLINE_EXCEEDED, "context deadline exceeded"},
    [ETCD_SESSION_EXPIRED] = {SKEIN_RPC_UNKNOWN, "mutex: session is expired"},
    [ETCD_ELECTION_NOT_LEADER] = {SKEIN_RPC_UNKNOWN, "election: not leader"},
    [ETCD_ELECTION_NO_LEADER] = {SKEIN_RPC_UNKNOWN, "election: no leader"},
    [ETCD_NO_LEADER_KEY] = {SKEIN_RPC_UNKNOWN, "\"leader\" field must be provided"},
    [ETCD_MALFORMED] = {SKEIN_RPC_INTERNAL, "grpc: error unmarshalling request"},
    [ETCD_NO_MEMORY] = {SKEIN_RPC_RESOURCE_EXHAUSTED, "skein-etcd: out of memory"},
    [ETCD_RESPONSE_TOO_LARGE] =
        {SKEIN_RPC_RESOURCE_EXHAUSTED,
         "skein-etcd: the request was executed, but its response is too large"},
    [ETCD_TOO_COSTLY] = {SKEIN_RPC_RESOURCE_EXHAUSTED,
                         "skein-etcd: the request was not executed, because its changes or its "
                         "response exceed what this node's memory limit allows; divide it"},
    /* The code is UNAVAILABLE so that clients retry their reads and resume their watches. */
    [ETCD_MEMORY_IN_USE] = {SKEIN_RPC_UNAVAILABLE,
                            "skein-etcd: other calls use this node's memory; try again"},
    [ETCD_WITNESS] = {SKEIN_RPC_UNAVAILABLE,
                      "skein-etcd: this node is a witness and holds no data; use another node"},
    [ETCD_AWAITS_PEERS] =
        {SKEIN_RPC_UNAVAILABLE,
         "skein-etcd: this cluster was restored, and takes writes once most of its peers have "
         "joined; start them, or go on without them: skein cluster remove NODE..., or with "
         "--discover, skein cluster set voters 1"},
    [ETCD_LEFT_BEHIND] = {SKEIN_RPC_UNAVAILABLE,
                          "skein-etcd: the cluster commits without this node; use another node"},
    [ETCD_LOGIN_ENDED] =
        {SKEIN_RPC_UNAVAILABLE,
         "skein-etcd: the password has changed or authentication was enabled; log in again"},
    /* With UNAVAILABLE, clients would try again until they time out, and never show the text. */
    [ETCD_NO_SPACE_FOR_SNAPSHOT] =
        {SKEIN_RPC_RESOURCE_EXHAUSTED,
         "skein-etcd: this node lacks the disk space for a temporary copy of the snapshot; free "
         "some space, ask another node, or use skein backup save, which needs none"},
    [ETCD_STORAGE] = {SKEIN_RPC_UNAVAILABLE,
                      "skein-etcd: this node's storage has failed; see its log"},
    [ETCD_IMPORTING] = {SKEIN_RPC_UNAVAILABLE, "skein-etcd: an import has not finished"},
    [ETCD_IMPORT_NOT_EMPTY] =
        {SKEIN_RPC_FAILED_PRECONDITION,
         "skein-etcd: an import needs a new cluster, and this one has been written to"},
    [ETCD_IMPORT_OTHER] =
        {SKEIN_RPC_FAILED_PRECONDITION,
         "skein-etcd: an import of another revision has begun; finish it, or use a new cluster"},
    [ETCD_IMPORT_INVALID] = {SKEIN_RPC_INVALID_ARGUMENT,
                             "skein-etcd: an imported revision, version or TTL is out of range"},
};

enum skein_rpc_code
etcd_error_code(enum etcd_error error)
{
    return errors[error].code;
}

const char *
etcd_error_text(enum etcd_error error)
{
    return errors[error].text;
}
