use std::sync::Arc;

use kafka_protocol::ResponseError;

use super::{ConsumerGroup, HeartbeatResult, Timer};

/// The member epochs that mean leaving: permanently, or temporarily for a static member.
pub(crate) const LEAVE: i32 = -1;
pub(crate) const LEAVE_STATIC: i32 = -2;

impl ConsumerGroup {
    /// Removes a leaving member. With epoch -2, a static member keeps its assignment until its
    /// session expires.
    pub(super) fn leave(
        &mut self,
        member: &str,
        instance: Option<&str>,
        epoch: i32,
    ) -> Result<HeartbeatResult, ResponseError> {
        let id = self.find(member, instance)?;
        if epoch == LEAVE_STATIC {
            self.timers.cancel(&Timer::Rebalance(Arc::clone(&id)));
            if let Some(member) = self.member_mut(&id) {
                member.epoch = LEAVE_STATIC;
                member.to_revoke.clear();
            }
        } else {
            self.fence(&id);
        }
        Ok(HeartbeatResult {
            epoch,
            assignment: None,
        })
    }

    /// Removes the members in an administrator's LeaveGroup, each identified by member id or by
    /// instance id alone. Returns one result per member, in order.
    pub(crate) fn remove(
        &mut self,
        members: &[(&str, Option<&str>)],
    ) -> Vec<Result<(), ResponseError>> {
        let found = members.iter().map(|(id, instance)| match (*id, *instance) {
            ("", Some(instance)) => {
                let holder = self.of_instance(instance);
                let holder = holder.ok_or(ResponseError::UnknownMemberId)?;
                Ok(Arc::clone(&holder.id))
            }
            (id, instance) => self.find(id, instance),
        });
        let found: Vec<Result<Arc<str>, ResponseError>> = found.collect();
        let left: Vec<Arc<str>> = found.iter().flatten().map(Arc::clone).collect();
        if !left.is_empty() {
            self.fence_all(&left);
        }
        found.into_iter().map(|found| found.map(drop)).collect()
    }

    /// Returns a member's id after checking that it exists and owns the instance id, if one is
    /// sent.
    fn find(&self, id: &str, instance: Option<&str>) -> Result<Arc<str>, ResponseError> {
        let found = match instance {
            None => self.member(id),
            Some(instance) => self.of_instance(instance),
        };
        let found = found.ok_or(ResponseError::UnknownMemberId)?;
        match *found.id == *id {
            true => Ok(Arc::clone(&found.id)),
            false => Err(ResponseError::FencedInstanceId),
        }
    }
}
