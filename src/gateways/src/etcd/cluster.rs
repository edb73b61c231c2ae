//! The service `Cluster`: who the members are. Only the operator of the group changes them.

use synod_proto::etcd::etcdserverpb::cluster_server::Cluster;
use synod_proto::etcd::etcdserverpb::*;
use synod_proto::keyspace::v1::check_identity_request::Requirement;
use synod_proto::types::v1::{Member as SynodMember, MemberRole};
use tonic::{Request, Response, Status};

use super::caller::{Caller, Gateway};
use super::errors::{status, unsupported};

const MEMBERSHIP: &str = "change the replicas of the PartitionGroup instead";

/// The port of an address.
fn port_of(address: &str) -> Option<u16> {
    address.rsplit_once(':').and_then(|(_, port)| port.parse().ok())
}

/// An advertised URL of a node. On Kubernetes, its name is `NAMESPACE/POD`.
fn url_of(template: &str, node: &str) -> String {
    template.replace("{node}", node.rsplit_once('/').map_or(node, |(_, pod)| pod))
}

impl Gateway {
    fn members(&self, caller: &Caller, is_encrypted: bool) -> Result<Vec<Member>, Status> {
        let members = caller.keyspace.members().map_err(status)?;
        let own = caller.keyspace.replica().map_err(status)?.member;
        let own = members.iter().find(|member| member.id == own).and_then(|own| port_of(&own.client_address));
        Ok(members.iter().map(|member| self.member(member, own, is_encrypted)).collect())
    }

    /// Describes a member. The ports of two nodes for etcd are as far apart as their other ports: 0 on Kubernetes, where each
    /// node has its own address.
    fn member(&self, member: &SynodMember, own_port: Option<u16>, is_encrypted: bool) -> Member {
        let address = &member.client_address;
        let (host, port) = (address.rsplit_once(':').map_or("", |(host, _)| host), port_of(address));
        let distance = port.zip(own_port).map_or(0, |(port, own)| i32::from(port) - i32::from(own));
        let scheme = |has_tls| if has_tls { "https" } else { "http" };
        let url = format!("{}://{host}:{}", scheme(is_encrypted), i32::from(self.port) + distance);
        let advertised = self.settings.advertise_urls.iter().map(|url| url_of(url, &member.node));
        Member {
            id: member.id,
            name: member.node.clone(),
            peer_ur_ls: vec![format!("{}://{}", scheme(self.primitives.has_tls()), member.peer_address)],
            client_ur_ls: if self.settings.advertise_urls.is_empty() {
                vec![url]
            } else {
                advertised.collect()
            },
            is_learner: member.role == i32::from(MemberRole::Learner),
        }
    }
}

#[synod_proto::service]
impl Cluster for Gateway {
    async fn member_list(
        &self,
        request: Request<MemberListRequest>,
    ) -> Result<Response<MemberListResponse>, Status> {
        let caller = self.caller(&request)?;
        let requirement =
            if self.settings.public_member_list { Requirement::None } else { Requirement::User };
        let revision = caller.require(requirement).await?;
        let members = self.members(&caller, synod_node::is_encrypted(request.extensions()))?;
        Ok(Response::new(MemberListResponse { header: caller.header(revision), members }))
    }

    async fn member_add(&self, _: Request<MemberAddRequest>) -> Result<Response<MemberAddResponse>, Status> {
        Err(unsupported(MEMBERSHIP))
    }

    async fn member_remove(
        &self,
        _: Request<MemberRemoveRequest>,
    ) -> Result<Response<MemberRemoveResponse>, Status> {
        Err(unsupported(MEMBERSHIP))
    }

    async fn member_update(
        &self,
        _: Request<MemberUpdateRequest>,
    ) -> Result<Response<MemberUpdateResponse>, Status> {
        Err(unsupported(MEMBERSHIP))
    }

    async fn member_promote(
        &self,
        _: Request<MemberPromoteRequest>,
    ) -> Result<Response<MemberPromoteResponse>, Status> {
        Err(unsupported(MEMBERSHIP))
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn bug_advertised_url_has_the_pod_without_its_namespace() {
        assert_eq!(super::url_of("http://{node}.db:2379", "shop/db-p0-1"), "http://db-p0-1.db:2379");
    }
}
