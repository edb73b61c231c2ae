//! The permissions of the client that has sent a request.

use bytes::Bytes;
use synod_proto::etcd::authpb::permission::Type;
use synod_proto::etcd::etcdserverpb::TxnRequest;
use synod_proto::etcd::etcdserverpb::request_op::Request;
use synod_proto::keyspace::v1::Identity;
use synod_types::Reason;

use super::{ROOT, find_role, find_user};
use crate::engine::context::{Failure, Outcome, View};
use crate::kinds::keyspace::budget::Budget;
use crate::kinds::keyspace::interval::{Interval, Intervals};
use crate::kinds::keyspace::lease;
use crate::kinds::keyspace::record::Header;

/// What a client can do. `None`: everything.
pub(in crate::kinds::keyspace) struct Access(Option<Restriction>);

/// The permissions of a user without the role `root`.
struct Restriction {
    user: String,
    roles: Vec<String>,
    readable: Intervals,
    writable: Intervals,
}

/// A check of the keys from `key` to `range_end`, as in etcd.
type Check = fn(&Access, &Bytes, &Bytes) -> Outcome<()>;

fn denied(user: &str) -> Failure {
    let message = format!("grant user \"{user}\" a role with this permission");
    Failure::because(Reason::PermissionDenied, message)
}

impl Access {
    /// Checks who the client is. Requests without an identity, and all requests while users are disabled, can do everything.
    pub(in crate::kinds::keyspace) fn of(
        view: &View<'_>,
        header: &Header,
        identity: Option<&Identity>,
    ) -> Outcome<Self> {
        let Some(identity) = identity.filter(|_| header.users_enabled > 0) else { return Ok(Self(None)) };
        let Identity { user: name, checked_index } = identity;
        let invalid =
            |why: &str| Failure::because(Reason::InvalidToken, format!("{why}, authenticate again"));
        if name.is_empty() && *checked_index > 0 {
            return Err(invalid("it has expired, or this group has not issued it"));
        }
        if name.is_empty() {
            let message = "authenticate first, because users are enabled";
            return Err(Failure::because(Reason::EmptyUser, message));
        }
        let contents = view.within(header.contents);
        let user = find_user(&contents, name)?;
        let changed = user.as_ref().map_or(u64::MAX, |user| user.password_index.max(header.users_enabled));
        if *checked_index > 0 && *checked_index < changed {
            return Err(invalid("the user was deleted, or has another password"));
        }
        let (readable, writable) = (Intervals::default(), Intervals::default());
        let mut restriction = Restriction { user: name.clone(), roles: Vec::new(), readable, writable };
        for role in user.unwrap_or_default().current_roles(&contents)? {
            if role.name == ROOT {
                return Ok(Self(None));
            }
            for permission in find_role(&contents, &role.name)?.unwrap_or_default().permissions {
                let interval = Interval::new(&permission.key, &permission.range_end);
                if permission.perm_type() != Type::Write {
                    restriction.readable.insert(interval.clone());
                }
                if permission.perm_type() != Type::Read {
                    restriction.writable.insert(interval);
                }
            }
            restriction.roles.push(role.name);
        }
        Ok(Self(Some(restriction)))
    }

    /// Checks that the client can do everything.
    pub(in crate::kinds::keyspace) fn root(&self) -> Outcome<()> {
        self.0.as_ref().map_or(Ok(()), |restriction| Err(denied(&restriction.user)))
    }

    /// Checks that the client is a user, or can do everything.
    pub(super) fn user(&self, name: &str) -> Outcome<()> {
        if self.0.as_ref().is_some_and(|restriction| restriction.user == name) { Ok(()) } else { self.root() }
    }

    /// Checks that the client has a role, or can do everything.
    pub(super) fn role(&self, name: &str) -> Outcome<()> {
        let has_role = |restriction: &Restriction| restriction.roles.iter().any(|role| role == name);
        if self.0.as_ref().is_some_and(has_role) { Ok(()) } else { self.root() }
    }

    pub(in crate::kinds::keyspace) fn read(&self, key: &Bytes, range_end: &Bytes) -> Outcome<()> {
        self.check(key, range_end, |restriction| &restriction.readable)
    }

    pub(in crate::kinds::keyspace) fn write(&self, key: &Bytes, range_end: &Bytes) -> Outcome<()> {
        self.check(key, range_end, |restriction| &restriction.writable)
    }

    fn check(&self, key: &Bytes, range_end: &Bytes, allowed: fn(&Restriction) -> &Intervals) -> Outcome<()> {
        let Some(restriction) = &self.0 else { return Ok(()) };
        let is_allowed = allowed(restriction).cover(&Interval::new(key, range_end));
        if is_allowed { Ok(()) } else { Err(denied(&restriction.user)) }
    }

    /// Checks each key of a lease.
    pub(in crate::kinds::keyspace) fn lease(
        &self,
        view: &View<'_>,
        id: i64,
        check: Check,
        budget: &mut Budget,
    ) -> Outcome<()> {
        if self.0.is_none() || id == 0 {
            return Ok(());
        }
        for key in lease::keys(view, id, &[]) {
            budget.pass_key()?;
            check(self, &key?.into(), &Bytes::new())?;
        }
        Ok(())
    }

    /// Checks the comparisons and both branches of a transaction, also those of nested ones.
    pub(in crate::kinds::keyspace) fn transaction(
        &self,
        view: &View<'_>,
        transaction: &TxnRequest,
        budget: &mut Budget,
    ) -> Outcome<()> {
        if self.0.is_none() {
            return Ok(());
        }
        let TxnRequest { compare, success, failure } = transaction;
        compare.iter().try_for_each(|compare| self.read(&compare.key, &compare.range_end))?;
        success.iter().chain(failure).try_for_each(|operation| match &operation.request {
            Some(Request::RequestRange(range)) => self.read(&range.key, &range.range_end),
            Some(Request::RequestPut(put)) => {
                self.write(&put.key, &Bytes::new())?;
                if put.prev_kv {
                    self.read(&put.key, &Bytes::new())?;
                }
                // Who can attach a key can keep the lease from ending, and so its other keys.
                self.lease(view, put.lease, Self::write, budget)
            }
            Some(Request::RequestDeleteRange(delete)) => {
                self.write(&delete.key, &delete.range_end)?;
                if delete.prev_kv { self.read(&delete.key, &delete.range_end) } else { Ok(()) }
            }
            Some(Request::RequestTxn(nested)) => self.transaction(view, nested, budget),
            None => Ok(()),
        })
    }
}
