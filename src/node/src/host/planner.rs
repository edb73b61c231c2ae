//! The plan of a restore can take longer than a caller waits. It then continues, and the same request gets its result later.

use std::sync::{Arc, OnceLock};
use std::time::Instant;

use synod_backup::RestorePlan;
use synod_proto::admin::v1::PlanRestoreRequest;
use synod_types::{Error, ErrorCode};
use tokio::sync::{Mutex, Semaphore};
use tokio::task::{JoinHandle, spawn_blocking};

pub(super) type Planned = Result<Option<RestorePlan>, Error>;

/// A plan cannot be canceled. So a corrected request runs together with the ones that it replaces.
const PLANS_MAX: usize = 4;

pub(super) struct Planner {
    /// The last plan that no caller has received.
    last: Mutex<Option<Pending>>,
    running: Arc<Semaphore>,
}

impl Default for Planner {
    fn default() -> Self {
        Self { last: Mutex::default(), running: Arc::new(Semaphore::new(PLANS_MAX)) }
    }
}

struct Pending {
    request: PlanRestoreRequest,
    task: JoinHandle<Planned>,
    /// The backup can grow, so a result lasts only as long as it took to get.
    outdated_at: Arc<OnceLock<Instant>>,
}

impl Planner {
    pub(super) async fn run(
        &self,
        request: PlanRestoreRequest,
        plan: impl FnOnce(&PlanRestoreRequest) -> Planned + Send + 'static,
    ) -> Planned {
        let mut last = self.last.lock().await;
        last.take_if(|it| {
            it.request != request || it.outdated_at.get().is_some_and(|at| *at <= Instant::now())
        });
        let permit = if last.is_none() { self.running.clone().acquire_owned().await.ok() } else { None };
        let pending = last.get_or_insert_with(|| {
            let (begin, outdated_at) = (Instant::now(), Arc::new(OnceLock::new()));
            let (own, end) = (request.clone(), outdated_at.clone());
            let task = spawn_blocking(move || {
                let _permit = permit;
                let planned = plan(&own);
                end.get_or_init(|| Instant::now() + begin.elapsed());
                planned
            });
            Pending { request, task, outdated_at }
        });
        let planned = (&mut pending.task).await;
        *last = None;
        planned.unwrap_or_else(|_| {
            Err(Error::new(ErrorCode::Internal, "internal error while reading the backup"))
        })
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;
    use synod_harness::eventually;

    use super::*;

    fn request(id: &str) -> PlanRestoreRequest {
        PlanRestoreRequest { backup_id: id.to_owned(), ..Default::default() }
    }

    fn until(time_ms: u64) -> Option<RestorePlan> {
        Some(RestorePlan { time_ms, ..Default::default() })
    }

    #[tokio::test]
    async fn plan_that_outlasts_its_caller_goes_to_the_next_one_with_the_same_request() {
        for (id, expected) in [("same", 1), ("other", 2)] {
            let (planner, (finish, finished)) = (Planner::default(), std::sync::mpsc::channel::<()>());
            let slow = move |_: &_| Ok(finished.recv().map_or_else(|_| until(1), |()| None));
            assert_eq!(planner.run(request("same"), slow).now_or_never(), None);
            let (planned, ()) =
                tokio::join!(biased; planner.run(request(id), |_| Ok(until(2))), async { drop(finish) });
            assert_eq!(planned, Ok(until(expected)));
            assert_eq!(planner.run(request(id), |_| Ok(until(3))).await, Ok(until(3)));
        }
    }

    #[tokio::test]
    async fn outdated_plan_goes_to_no_caller() {
        let (planner, (finish, finished)) = (Planner::default(), std::sync::mpsc::channel::<()>());
        let slow = move |_: &_| Ok(finished.recv().map_or_else(|_| until(1), |()| None));
        assert_eq!(planner.run(request("same"), slow).now_or_never(), None);
        drop(finish);
        let end = planner.last.lock().await.as_ref().unwrap().outdated_at.clone();
        eventually("the plan is outdated", async || end.get().is_some_and(|at| *at <= Instant::now())).await;
        assert_eq!(planner.run(request("same"), |_| Ok(until(2))).await, Ok(until(2)));
    }

    #[tokio::test]
    async fn bug_abandoned_plans_are_bounded() {
        let planner = Planner::default();
        let abandon = |number: usize| {
            let (finish, finished) = std::sync::mpsc::channel::<()>();
            let slow = move |_: &_| Ok(finished.recv().map_or_else(|_| until(1), |()| None));
            assert_eq!(planner.run(request(&number.to_string()), slow).now_or_never(), None);
            finish
        };
        let plans: Vec<_> = (0..PLANS_MAX + 2).map(abandon).collect();
        // A plan that has not started is dropped, with its receiver.
        assert_eq!(plans.iter().filter(|finish| finish.send(()).is_ok()).count(), PLANS_MAX);
        assert_eq!(planner.run(request("next"), |_| Ok(until(2))).await, Ok(until(2)));
    }
}
