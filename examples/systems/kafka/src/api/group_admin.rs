//! `ListGroups`, `DescribeGroups` and `DeleteGroups`.

use std::collections::BTreeSet;
use std::sync::Arc;

use kafka_protocol::messages::delete_groups_response::DeletableGroupResult;
use kafka_protocol::messages::describe_groups_response::{DescribedGroup, DescribedGroupMember};
use kafka_protocol::messages::list_groups_response::ListedGroup;
use kafka_protocol::messages::{
    DeleteGroupsRequest, DeleteGroupsResponse, DescribeGroupsRequest, DescribeGroupsResponse,
    ListGroupsResponse,
};

use super::text;
use crate::broker::Broker;
use crate::catalog::GroupChange;
use crate::coordinator::{Group, call, check_group_name};
use crate::errors::{Error, Result, code_of};

/// Clients ask all brokers and join the lists, so only the coordinator names the groups.
pub(super) async fn list(broker: &Broker) -> ListGroupsResponse {
    let mut response = ListGroupsResponse::default();
    let Ok(groups) = broker.node.read(|catalog| catalog.groups.clone()).await else {
        return response.with_error_code(Error::CoordinatorNotAvailable.code());
    };
    if broker.controller_term().is_some() {
        for (name, group) in groups.iter() {
            let listed = ListedGroup::default()
                .with_group_id(text(name))
                .with_protocol_type(text(&group.roster.protocol_type));
            response.groups.push(listed);
        }
    }
    response
}

pub(super) async fn describe(
    broker: &Arc<Broker>,
    mut request: DescribeGroupsRequest,
) -> DescribeGroupsResponse {
    // Repeated names would multiply the size of the response.
    let mut seen = BTreeSet::new();
    request.groups.retain(|name| seen.insert(name.clone()));
    let mut response = DescribeGroupsResponse::default();
    for name in request.groups {
        let outcome = describe_one(broker, &name).await;
        let code = code_of(&outcome);
        response.groups.push(outcome.unwrap_or_default().with_error_code(code).with_group_id(name));
    }
    response
}

pub(super) async fn delete(broker: &Broker, request: DeleteGroupsRequest) -> DeleteGroupsResponse {
    let mut response = DeleteGroupsResponse::default();
    for name in request.groups_names {
        let outcome = match check_group_name(&name) {
            Ok(()) => broker.change_group(GroupChange::Delete { group: name.to_string() }).await,
            Err(error) => Err(error),
        };
        let result = DeletableGroupResult::default().with_error_code(code_of(&outcome));
        response.results.push(result.with_group_id(name));
    }
    response
}

async fn describe_one(broker: &Arc<Broker>, name: &str) -> Result<DescribedGroup> {
    if broker.stored_group(name).await?.is_none() {
        return Ok(DescribedGroup::default().with_group_state("Dead".into()));
    }
    call(broker, name, |group, _, reply| group.reply(reply, Ok(description_of(group)))).await
}

fn description_of(group: &Group) -> DescribedGroup {
    let roster = group.roster();
    let members = roster.members.iter().map(|(id, member)| {
        DescribedGroupMember::default()
            .with_member_id(text(id))
            .with_group_instance_id(member.instance.as_deref().map(text))
            .with_client_id(text(&member.client_id))
            .with_client_host(text(&member.client_host))
            .with_member_metadata(member.metadata(&roster.protocol).cloned().unwrap_or_default())
            .with_member_assignment(member.assignment.clone())
    });
    DescribedGroup::default()
        .with_group_state(group.state().into())
        .with_protocol_type(text(&roster.protocol_type))
        .with_protocol_data(text(&roster.protocol))
        .with_members(members.collect())
}
