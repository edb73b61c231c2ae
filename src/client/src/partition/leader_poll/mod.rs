//! Asks the other replicas for the leader while one is silent. A lost host closes no connection, so nothing else reports its
//! successor.
//!
//! Silence alone moves no request: the client leaves only for another leader. A slow leader therefore gets no retries.

mod schedule;
#[cfg(test)]
mod tests;

pub(crate) use schedule::{FIRST_QUESTION, Question, Schedule};

use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use futures::{FutureExt as _, StreamExt as _};
use synod_proto::session::v1::{ClientFrame, KeepAlive, Reply, Request, reply, request};
use synod_proto::types::v1::LeaderHint;
use synod_types::Monotonic;
use tokio::time::{sleep, timeout};

use super::link::LinkContext;
use super::stream::ReplicaStream;
use crate::clock;

/// The questions during one silence. Dropping it cancels them.
pub(super) struct LeaderPoll {
    context: LinkContext,
    schedule: Schedule,
    questions: FuturesUnordered<BoxFuture<'static, Option<(String, Reply)>>>,
}

impl LeaderPoll {
    /// The replica at `silent` has not responded since a time.
    pub(super) fn new(context: &LinkContext, silent: &str, since: Monotonic) -> Self {
        let schedule = Schedule::new(silent, since, clock::random());
        Self { context: context.clone(), schedule, questions: FuturesUnordered::new() }
    }

    /// When the silence has begun.
    pub(super) const fn since(&self) -> Monotonic {
        self.schedule.since()
    }

    /// The next leader that a replica names. Cancel safe.
    pub(super) async fn next(&mut self) -> LeaderHint {
        loop {
            let now = clock::now();
            if self.schedule.due() <= now {
                let partition = self.context.topology.borrow().partition(self.context.identity.partition);
                let question = self.schedule.next(now, &partition.endpoints);
                self.questions.extend(question.map(|it| ask(self.context.clone(), it).boxed()));
            }
            tokio::select! {
                Some(Some((address, reply))) = self.questions.next() => {
                    if self.schedule.responded(clock::now(), &address)
                        && let Some(leader) = leader_in(reply)
                    {
                        return leader;
                    }
                }
                () = sleep(self.schedule.due().since(now)) => {}
            }
        }
    }
}

/// The question: a keep-alive without a session changes nothing, and its error names the leader.
pub(crate) fn question() -> ClientFrame {
    let request = Request { tag: 1, body: Some(request::Body::KeepAlive(KeepAlive::default())) };
    ClientFrame { requests: vec![request], ..Default::default() }
}

/// The leader in the reply to a question.
pub(crate) fn leader_in(reply: Reply) -> Option<LeaderHint> {
    match reply.body? {
        reply::Body::Error(error) => error.leader,
        _ => None,
    }
}

async fn ask(context: LinkContext, Question { address, limit }: Question) -> Option<(String, Reply)> {
    let LinkContext { connections, identity, topology, grants, .. } = context;
    let trust = topology.borrow().trust.clone();
    let reply = timeout(limit, async {
        let mut stream =
            ReplicaStream::open(&connections, address.clone(), &trust, identity, grants).await.ok()?;
        stream.outbound.try_send(question()).ok()?;
        stream.receive().await.ok()?.replies.pop()
    });
    let reply = reply.await.inspect_err(|_| connections.forget(&address)).ok()??;
    Some((address, reply))
}
