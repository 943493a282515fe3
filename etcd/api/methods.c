/* SPDX-License-Identifier: Apache-2.0 */
/* The table of all methods. */
#include "etcd/api/handlers.h"
#include "etcd/proto/auth.pb-c.h"
#include "etcd/proto/election.pb-c.h"
#include "etcd/proto/import.pb-c.h"
#include "etcd/proto/kv.pb-c.h"
#include "etcd/proto/lease.pb-c.h"
#include "etcd/proto/lock.pb-c.h"
#include "etcd/proto/maintenance.pb-c.h"
#include "etcd/proto/watch.pb-c.h"

#define TYPES(prefix) &prefix##_request__descriptor, &prefix##_response__descriptor

const struct etcd_method etcd_methods[] = {
    {"/etcdserverpb.KV/Range", "kv/range", TYPES(etcdserverpb__range), etcd_handle_range},
    {"/etcdserverpb.KV/RangeStream", "kv/rangestream", &etcdserverpb__range_request__descriptor,
     &etcdserverpb__range_stream_response__descriptor, etcd_handle_range, .server_streams = true},
    {"/etcdserverpb.KV/Put", "kv/put", TYPES(etcdserverpb__put), etcd_handle_put, ETCD_COMMAND_PUT},
    {"/etcdserverpb.KV/DeleteRange", "kv/deleterange", TYPES(etcdserverpb__delete_range),
     etcd_handle_delete, ETCD_COMMAND_DELETE},
    {"/etcdserverpb.KV/Txn", "kv/txn", TYPES(etcdserverpb__txn), etcd_handle_txn, ETCD_COMMAND_TXN},
    {"/etcdserverpb.KV/Compact", "kv/compaction", TYPES(etcdserverpb__compaction),
     etcd_handle_compact, ETCD_COMMAND_COMPACT},

    {"/etcdserverpb.Watch/Watch", "watch", TYPES(etcdserverpb__watch), etcd_handle_watch,
     .client_streams = true, .server_streams = true},

    {"/etcdserverpb.Lease/LeaseGrant", "lease/grant", TYPES(etcdserverpb__lease_grant),
     etcd_handle_grant, ETCD_COMMAND_GRANT},
    {"/etcdserverpb.Lease/LeaseRevoke", "lease/revoke", TYPES(etcdserverpb__lease_revoke),
     etcd_handle_write, ETCD_COMMAND_REVOKE},
    {"/etcdserverpb.Lease/LeaseKeepAlive", "lease/keepalive", TYPES(etcdserverpb__lease_keep_alive),
     etcd_handle_keep_alive, ETCD_COMMAND_RENEW, .client_streams = true, .server_streams = true},
    {"/etcdserverpb.Lease/LeaseTimeToLive", "lease/timetolive",
     TYPES(etcdserverpb__lease_time_to_live), etcd_handle_time_to_live},
    {"/etcdserverpb.Lease/LeaseLeases", "lease/leases", TYPES(etcdserverpb__lease_leases),
     etcd_handle_leases},

    {"/etcdserverpb.Cluster/MemberList", "cluster/member/list", TYPES(etcdserverpb__member_list),
     etcd_handle_members, .is_local = true},

    {"/etcdserverpb.Maintenance/Alarm", "maintenance/alarm", TYPES(etcdserverpb__alarm),
     etcd_handle_alarm, ETCD_COMMAND_ALARM},
    {"/etcdserverpb.Maintenance/Status", "maintenance/status", TYPES(etcdserverpb__status),
     etcd_handle_status, .is_local = true},
    {"/etcdserverpb.Maintenance/Defragment", "maintenance/defragment",
     TYPES(etcdserverpb__defragment), etcd_handle_defragment},
    {"/etcdserverpb.Maintenance/Hash", "maintenance/hash", TYPES(etcdserverpb__hash),
     etcd_handle_hash},
    {"/etcdserverpb.Maintenance/HashKV", "maintenance/hashkv",
     &etcdserverpb__hash_kvrequest__descriptor, &etcdserverpb__hash_kvresponse__descriptor,
     etcd_handle_hash_kv},
    {"/etcdserverpb.Maintenance/Snapshot", "maintenance/snapshot", TYPES(etcdserverpb__snapshot),
     etcd_handle_snapshot, .server_streams = true},
    {"/etcdserverpb.Maintenance/MoveLeader", "maintenance/transfer-leadership",
     TYPES(etcdserverpb__move_leader), etcd_handle_move_leader},

    {"/etcdserverpb.Auth/AuthEnable", "auth/enable", TYPES(etcdserverpb__auth_enable),
     etcd_handle_auth_enable, ETCD_COMMAND_AUTH_ENABLE},
    {"/etcdserverpb.Auth/AuthDisable", "auth/disable", TYPES(etcdserverpb__auth_disable),
     etcd_handle_write, ETCD_COMMAND_AUTH_DISABLE},
    {"/etcdserverpb.Auth/AuthStatus", "auth/status", TYPES(etcdserverpb__auth_status),
     etcd_handle_auth_status},
    {"/etcdserverpb.Auth/Authenticate", "auth/authenticate", TYPES(etcdserverpb__authenticate),
     etcd_handle_authenticate},
    {"/etcdserverpb.Auth/UserAdd", "auth/user/add", TYPES(etcdserverpb__auth_user_add),
     etcd_handle_user_add, ETCD_COMMAND_USER_ADD},
    {"/etcdserverpb.Auth/UserGet", "auth/user/get", TYPES(etcdserverpb__auth_user_get),
     etcd_handle_user_get},
    {"/etcdserverpb.Auth/UserList", "auth/user/list", TYPES(etcdserverpb__auth_user_list),
     etcd_handle_user_list},
    {"/etcdserverpb.Auth/UserDelete", "auth/user/delete", TYPES(etcdserverpb__auth_user_delete),
     etcd_handle_write, ETCD_COMMAND_USER_DELETE},
    {"/etcdserverpb.Auth/UserChangePassword", "auth/user/changepw",
     TYPES(etcdserverpb__auth_user_change_password), etcd_handle_user_password,
     ETCD_COMMAND_USER_PASSWORD},
    {"/etcdserverpb.Auth/UserGrantRole", "auth/user/grant",
     TYPES(etcdserverpb__auth_user_grant_role), etcd_handle_write, ETCD_COMMAND_USER_GRANT},
    {"/etcdserverpb.Auth/UserRevokeRole", "auth/user/revoke",
     TYPES(etcdserverpb__auth_user_revoke_role), etcd_handle_write, ETCD_COMMAND_USER_REVOKE},
    {"/etcdserverpb.Auth/RoleAdd", "auth/role/add", TYPES(etcdserverpb__auth_role_add),
     etcd_handle_write, ETCD_COMMAND_ROLE_ADD},
    {"/etcdserverpb.Auth/RoleGet", "auth/role/get", TYPES(etcdserverpb__auth_role_get),
     etcd_handle_role_get},
    {"/etcdserverpb.Auth/RoleList", "auth/role/list", TYPES(etcdserverpb__auth_role_list),
     etcd_handle_role_list},
    {"/etcdserverpb.Auth/RoleDelete", "auth/role/delete", TYPES(etcdserverpb__auth_role_delete),
     etcd_handle_write, ETCD_COMMAND_ROLE_DELETE},
    {"/etcdserverpb.Auth/RoleGrantPermission", "auth/role/grant",
     TYPES(etcdserverpb__auth_role_grant_permission), etcd_handle_write, ETCD_COMMAND_ROLE_GRANT},
    {"/etcdserverpb.Auth/RoleRevokePermission", "auth/role/revoke",
     TYPES(etcdserverpb__auth_role_revoke_permission), etcd_handle_write, ETCD_COMMAND_ROLE_REVOKE},

    {"/v3lockpb.Lock/Lock", "lock/lock", TYPES(v3lockpb__lock), etcd_handle_lock, .may_last = true},
    {"/v3lockpb.Lock/Unlock", "lock/unlock", TYPES(v3lockpb__unlock), etcd_handle_unlock},

    {"/v3electionpb.Election/Campaign", "election/campaign", TYPES(v3electionpb__campaign),
     etcd_handle_campaign, .may_last = true},
    {"/v3electionpb.Election/Proclaim", "election/proclaim", TYPES(v3electionpb__proclaim),
     etcd_handle_proclaim},
    {"/v3electionpb.Election/Leader", "election/leader", TYPES(v3electionpb__leader),
     etcd_handle_leader},
    {"/v3electionpb.Election/Observe", "election/observe", TYPES(v3electionpb__leader),
     etcd_handle_observe, .server_streams = true},
    {"/v3electionpb.Election/Resign", "election/resign", TYPES(v3electionpb__resign),
     etcd_handle_resign},

    {"/skeinetcd.Import/Load", "import/load", TYPES(skeinetcd__load), etcd_handle_write,
     ETCD_COMMAND_IMPORT},
};

const size_t etcd_method_count = ETCD_COUNT_OF(etcd_methods);
