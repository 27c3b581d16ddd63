//! The table of methods, for gRPC and for the JSON gateway.

use std::sync::LazyLock;

use crate::services::{
    alarms, elections, kv, leases, locks, maintenance, members, range, snapshot, txn, watch,
};
use crate::wire::method::{Method, streaming, unary};

pub(crate) struct Route {
    pub(crate) service: &'static str,
    pub(crate) name: &'static str,
    pub(crate) grpc_path: String,
    /// The path below `/v3/`.
    pub(crate) json_path: &'static str,
    pub(crate) method: Method,
}

pub(crate) static ROUTES: LazyLock<Vec<Route>> = LazyLock::new(|| {
    let mut routes = Vec::new();
    let mut add = |service, name, json_path, method| {
        let grpc_path = format!("/{service}/{name}");
        routes.push(Route { service, name, grpc_path, json_path, method });
    };

    let service = "etcdserverpb.KV";
    add(service, "Range", "kv/range", unary(range::range));
    add(service, "Put", "kv/put", unary(kv::put));
    add(service, "DeleteRange", "kv/deleterange", unary(kv::delete_range));
    add(service, "Txn", "kv/txn", unary(kv::txn).checked_by(txn::check_counts));
    add(service, "Compact", "kv/compaction", unary(kv::compact));

    let service = "etcdserverpb.Watch";
    add(service, "Watch", "watch", streaming(watch::watch));

    let service = "etcdserverpb.Lease";
    add(service, "LeaseGrant", "lease/grant", unary(leases::grant));
    add(service, "LeaseRevoke", "lease/revoke", unary(leases::revoke));
    add(service, "LeaseKeepAlive", "lease/keepalive", streaming(leases::keep_alive));
    add(service, "LeaseTimeToLive", "lease/timetolive", unary(leases::time_to_live));
    add(service, "LeaseLeases", "lease/leases", unary(leases::list));

    let service = "v3lockpb.Lock";
    add(service, "Lock", "lock/lock", unary(locks::lock));
    add(service, "Unlock", "lock/unlock", unary(locks::unlock));

    let service = "v3electionpb.Election";
    add(service, "Campaign", "election/campaign", unary(elections::campaign));
    add(service, "Proclaim", "election/proclaim", unary(elections::proclaim));
    add(service, "Leader", "election/leader", unary(elections::leader));
    add(service, "Observe", "election/observe", streaming(elections::observe));
    add(service, "Resign", "election/resign", unary(elections::resign));

    let service = "etcdserverpb.Cluster";
    add(service, "MemberList", "cluster/member/list", unary(members::list));
    add(
        service,
        "MemberAdd",
        "cluster/member/add",
        unary(members::add).checked_by(members::check_size),
    );
    add(service, "MemberRemove", "cluster/member/remove", unary(members::remove));
    add(
        service,
        "MemberUpdate",
        "cluster/member/update",
        unary(members::update).checked_by(members::check_size),
    );
    add(service, "MemberPromote", "cluster/member/promote", unary(members::promote));

    let service = "etcdserverpb.Maintenance";
    add(service, "Status", "maintenance/status", unary(maintenance::status));
    add(service, "Alarm", "maintenance/alarm", unary(alarms::alarm));
    add(service, "Defragment", "maintenance/defragment", unary(maintenance::defragment));
    add(service, "Hash", "maintenance/hash", unary(maintenance::hash));
    add(service, "HashKV", "maintenance/hashkv", unary(maintenance::hash_at));
    add(service, "Snapshot", "maintenance/snapshot", streaming(snapshot::snapshot));
    add(service, "MoveLeader", "maintenance/transfer-leadership", unary(members::move_leader));

    let service = "etcdserverpb.Auth";
    add(service, "AuthStatus", "auth/status", unary(maintenance::auth_status));
    add(service, "Authenticate", "auth/authenticate", unary(maintenance::authenticate));

    let service = "grpc.health.v1.Health";
    add(service, "Check", "health", unary(maintenance::health));
    routes
});
