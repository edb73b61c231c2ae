//! Changes of the limits of a running partition.

use synod_proto::types::v1::Limits;

use super::{Action, Step};
use crate::membership::observation::Observation;

/// Plans to change the limits of a partition if they differ from the spec. Otherwise returns `step`, the next membership
/// step. Changes of members come first. Limits do not wait for missing members, so a full partition can be enlarged at
/// any time.
pub fn with_limits(step: Step, observation: &Observation, limits: &Limits) -> Step {
    match (&step, observation.leader()) {
        (Step::Nothing | Step::Wait(_) | Step::Stuck { .. }, Some((node, leader)))
            if leader.limits.as_deref().is_some_and(|current| current != limits) =>
        {
            let action = Action::SetLimits { leader: node.name.clone(), limits: Box::new(*limits) };
            Step::Act { action, reason: "changing the limits".to_owned() }
        }
        _ => step,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::membership::{Node, Replica, Role, Running};

    #[test]
    fn limits_change_only_if_they_differ_and_after_members() {
        let limits = Limits { waiters: 7, ..Limits::default() };
        let running = Running { role: Role::Leader, limits: Some(Box::default()), ..Running::default() };
        let node = Node {
            name: "a".to_owned(),
            peer_address: String::new(),
            client_address: String::new(),
            desired: true,
            location: Default::default(),
            replica: Replica::Running(running),
        };
        let observation = Observation { nodes: vec![node] };
        let action = Action::SetLimits { leader: "a".to_owned(), limits: Box::new(limits) };
        let missing = Step::Wait("b does not respond".to_owned());
        assert!(
            matches!(with_limits(missing, &observation, &limits), Step::Act { action: planned, .. } if planned == action)
        );
        assert_eq!(with_limits(Step::Nothing, &observation, &Limits::default()), Step::Nothing);
        let bootstrap = Step::Bootstrap { initial_members: Vec::new() };
        assert_eq!(with_limits(bootstrap.clone(), &observation, &limits), bootstrap);
        assert_eq!(with_limits(Step::Nothing, &Observation::default(), &limits), Step::Nothing);
    }
}
