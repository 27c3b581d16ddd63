//! Consumer groups, and their offsets.

use bytes::Bytes;
use kafka_protocol::messages::describe_groups_response::DescribedGroup;
use kafka_protocol::messages::join_group_request::JoinGroupRequestProtocol;
use kafka_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use kafka_protocol::messages::sync_group_request::SyncGroupRequestAssignment;
use kafka_protocol::messages::{
    DeleteGroupsRequest, DeleteTopicsRequest, DescribeGroupsRequest, FindCoordinatorRequest,
    HeartbeatRequest, JoinGroupRequest, JoinGroupResponse, LeaveGroupRequest, ListGroupsRequest,
    OffsetCommitRequest, OffsetFetchRequest, SyncGroupRequest,
};

use crate::kit::{Kafka, TOPIC, eventually, text};

#[tokio::test]
async fn members_rebalance_vote_and_receive_their_assignments() {
    let kafka = Kafka::alone(&[]).await;
    let old = settle(&kafka, joining(&["sticky", "zigzag", "range"])).await;
    assert_eq!(heartbeat(&kafka, &old).await, 0);

    let rejoin = async {
        eventually(async || (describe(&kafka).await.members.len() == 3).then_some(())).await;
        assert_eq!(heartbeat(&kafka, &old).await, 27);
        assert_eq!(commit(&kafka, 1, &old, 5).await, 0, "a member commits before it rejoins");
        join(&kafka, joining(&["sticky", "zigzag", "range"]).with_member_id(old.member_id.clone()))
            .await
    };
    let newcomer = || join(&kafka, joining(&["range", "zigzag"]));
    let (first, second, third) = tokio::join!(rejoin, newcomer(), newcomer());
    assert_eq!(second.generation_id, 2);
    assert_eq!(second.leader, first.member_id);
    assert_eq!(second.protocol_name, Some(text("range")));
    assert_eq!([first.members.len(), second.members.len()], [3, 0]);
    assert_eq!(commit(&kafka, 1, &first, 6).await, 27);

    let assignments = tokio::join!(sync(&kafka, &second), sync(&kafka, &first));
    assert_eq!(assignments, (Ok(share_of(&second)), Ok(share_of(&first))));
    assert_eq!(sync(&kafka, &third).await, Ok(share_of(&third)));
    assert_eq!(describe(&kafka).await.group_state.as_str(), "Stable");
    assert_eq!(heartbeat(&kafka, &old).await, 22);

    leave(&kafka, &third).await;
    assert_eq!(heartbeat(&kafka, &third).await, 25);
    assert_eq!(heartbeat(&kafka, &second).await, 27);
    assert_eq!(committed(&kafka).await, Some(5));
}

#[tokio::test]
async fn a_bad_join_does_not_disturb_the_group() {
    let kafka = Kafka::alone(&[]).await;
    let member = settle(&kafka, usual()).await;
    let mut huge = usual();
    huge.protocols[0].metadata = vec![0; 3 << 20].into();
    let cases = [
        (joining(&["other"]), 23),
        (joining(&[]), 23),
        (usual().with_protocol_type(text("connect")), 23),
        (usual().with_group_id(text("")), 24),
        (usual().with_member_id(text("invented")), 25),
        (usual().with_session_timeout_ms(-1), 26),
        (usual(), 79),
        (huge, 81),
    ];
    for (request, code) in cases {
        assert_eq!(kafka.call(1, &request).await.error_code, code);
    }
    assert_eq!(heartbeat(&kafka, &member).await, 0);
}

#[tokio::test]
async fn a_silent_member_is_removed_at_either_timeout() {
    let kafka = Kafka::alone(&[]).await;
    for hasty in [usual().with_session_timeout_ms(200), usual().with_rebalance_timeout_ms(200)] {
        let silent = join(&kafka, hasty.clone()).await;
        let successor = join(&kafka, hasty).await;
        assert_eq!(successor.members.len(), 1);
        assert_eq!(heartbeat(&kafka, &silent).await, 25);
        eventually(async || describe(&kafka).await.group_state.find("Empty")).await;
    }
}

#[tokio::test]
async fn a_static_member_replaces_its_former_process_without_a_rebalance() {
    let kafka = Kafka::alone(&[]).await;
    let request = usual().with_group_instance_id(Some(text("host-1")));
    let former = settle(&kafka, request.clone()).await;
    let present = join(&kafka, request.clone()).await;
    assert_eq!(present.generation_id, former.generation_id);
    assert_eq!(sync(&kafka, &present).await, Ok(share_of(&former)));
    assert_eq!(commit(&kafka, 1, &present, 1).await, 0);

    let mut with_other_topic = request.clone();
    with_other_topic.protocols[0].metadata = vec![0, 0, 0, 0, 0, 1, 0, 1, b't'].into();
    assert_eq!(join(&kafka, with_other_topic).await.generation_id, former.generation_id + 1);
    assert_eq!(kafka.call(1, &request.with_member_id(former.member_id)).await.error_code, 82);
}

#[tokio::test]
async fn offsets_and_members_outlast_a_restart_and_offsets_end_with_their_topic() {
    let mut kafka = Kafka::alone(&[]).await;
    let standalone = JoinGroupResponse::default().with_generation_id(-1);
    assert_eq!(commit(&kafka, 1, &standalone, 3).await, 0);
    let member = settle(&kafka, usual()).await;
    assert_eq!(commit(&kafka, 1, &standalone, 4).await, 25);

    kafka.restart(1);
    assert_eq!(heartbeat(&kafka, &member).await, 0);
    assert_eq!(committed(&kafka).await, Some(3));
    assert_eq!(kafka.call(1, &ListGroupsRequest::default()).await.groups.len(), 1);

    kafka.call(1, &DeleteTopicsRequest::default().with_topic_names(vec![text(TOPIC)])).await;
    kafka.create(&[1], &[]).await;
    assert_eq!(committed(&kafka).await, None);

    let deletion = DeleteGroupsRequest::default().with_groups_names(vec![text(GROUP)]);
    assert_eq!(kafka.call(1, &deletion).await.results[0].error_code, 68);
    leave(&kafka, &member).await;
    assert_eq!(kafka.call(1, &deletion).await.results[0].error_code, 0);
    assert_eq!(describe(&kafka).await.group_state.as_str(), "Dead");
}

#[tokio::test]
async fn a_replaced_coordinator_refuses_the_commit_of_an_old_generation() {
    let mut kafka = Kafka::three(&[1], &[]).await;
    let old = settle(&kafka, usual()).await;
    let found = kafka.until(&FindCoordinatorRequest::default(), |it| it.error_code == 0).await;
    let replaced = found.node_id.0.try_into().unwrap();

    kafka.suspend(replaced);
    let new = settle(&kafka, usual().with_member_id(old.member_id.clone())).await;
    assert_eq!(commit(&kafka, replaced % 3 + 1, &new, 9).await, 0);

    kafka.cluster.resume(replaced);
    assert_eq!(commit(&kafka, replaced, &old, 2).await, 22);
    assert_eq!(committed(&kafka).await, Some(9));
}

pub(crate) fn usual() -> JoinGroupRequest {
    joining(&["range"])
}

fn joining(protocols: &[&str]) -> JoinGroupRequest {
    let protocols =
        protocols.iter().map(|it| JoinGroupRequestProtocol::default().with_name(text(it)));
    JoinGroupRequest::default()
        .with_group_id(text(GROUP))
        .with_session_timeout_ms(600_000)
        .with_rebalance_timeout_ms(600_000)
        .with_protocol_type(text("consumer"))
        .with_protocols(protocols.collect())
}

async fn join(kafka: &Kafka, mut request: JoinGroupRequest) -> JoinGroupResponse {
    eventually(async || {
        let response = kafka.until(&request, |it| it.error_code != NOT_COORDINATOR).await;
        request.member_id = match response.error_code {
            0 => return Some(response),
            25 => text(""),
            79 => response.member_id,
            code => panic!("the join has got error {code}"),
        };
        None
    })
    .await
}

/// Joins and syncs as the only member.
async fn settle(kafka: &Kafka, mut request: JoinGroupRequest) -> JoinGroupResponse {
    eventually(async || {
        let member = join(kafka, request.clone()).await;
        request.member_id = member.member_id.clone();
        sync(kafka, &member).await.is_ok().then_some(member)
    })
    .await
}

/// A leader assigns each member its id.
async fn sync(kafka: &Kafka, member: &JoinGroupResponse) -> Result<Bytes, i16> {
    let assignments = member.members.iter().map(|it| {
        SyncGroupRequestAssignment::default()
            .with_member_id(it.member_id.clone())
            .with_assignment(it.member_id.clone().into())
    });
    let request = SyncGroupRequest::default()
        .with_group_id(text(GROUP))
        .with_member_id(member.member_id.clone())
        .with_generation_id(member.generation_id)
        .with_assignments(assignments.collect());
    let response = kafka.until(&request, |it| it.error_code != NOT_COORDINATOR).await;
    if response.error_code == 0 { Ok(response.assignment) } else { Err(response.error_code) }
}

fn share_of(member: &JoinGroupResponse) -> Bytes {
    member.member_id.clone().into()
}

async fn heartbeat(kafka: &Kafka, member: &JoinGroupResponse) -> i16 {
    let request = HeartbeatRequest::default()
        .with_group_id(text(GROUP))
        .with_member_id(member.member_id.clone())
        .with_generation_id(member.generation_id);
    kafka.until(&request, |it| it.error_code != NOT_COORDINATOR).await.error_code
}

async fn leave(kafka: &Kafka, member: &JoinGroupResponse) {
    let request = LeaveGroupRequest::default()
        .with_group_id(text(GROUP))
        .with_member_id(member.member_id.clone());
    assert_eq!(kafka.call(1, &request).await.error_code, 0);
}

pub(crate) fn committing(offset: i64) -> OffsetCommitRequest {
    let partition = OffsetCommitRequestPartition::default().with_committed_offset(offset);
    let topic =
        OffsetCommitRequestTopic::default().with_name(text(TOPIC)).with_partitions(vec![partition]);
    OffsetCommitRequest::default().with_group_id(text(GROUP)).with_topics(vec![topic])
}

async fn commit(kafka: &Kafka, broker: u64, member: &JoinGroupResponse, offset: i64) -> i16 {
    let request = committing(offset)
        .with_member_id(member.member_id.clone())
        .with_generation_id_or_member_epoch(member.generation_id);
    eventually(async || {
        let code = kafka.call(broker, &request).await.topics[0].partitions[0].error_code;
        (code != NOT_COORDINATOR).then_some(code)
    })
    .await
}

async fn committed(kafka: &Kafka) -> Option<i64> {
    let request = OffsetFetchRequest::default().with_group_id(text(GROUP)).with_topics(None);
    let response = kafka.until(&request, |it| it.error_code == 0).await;
    Some(response.topics.first()?.partitions[0].committed_offset)
}

async fn describe(kafka: &Kafka) -> DescribedGroup {
    let request = DescribeGroupsRequest::default().with_groups(vec![text(GROUP)]);
    kafka.until(&request, |it| it.groups[0].error_code == 0).await.groups.remove(0)
}

pub(crate) const GROUP: &str = "readers";
const NOT_COORDINATOR: i16 = 16;
