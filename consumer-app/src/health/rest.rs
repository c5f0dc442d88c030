//! `ready.when.caught.up` in a group: follows the partitions of the subscription that are not assigned to this member.

use std::collections::BTreeSet;
use std::time::Duration;

use actix::fut::wrap_future;
use actix::{AsyncContext, Context, Handler};
use tokio::time::sleep;
use tracing::debug;

use super::catch_up::Progress;
use super::reports::Reports;
use crate::ConsumerHandle;
use crate::backlog::SharedBacklog;
use crate::facade::FacadeActor;
use crate::handle::survey::Survey;

const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// An application that chooses its own commits may make none, so it waits for them only this long. A crashed member's partitions are
/// reassigned by then: this is the default `group.consumer.max.session.timeout.ms`, and the time for a handover.
const MANUAL_COMMIT_WAIT: Duration = Duration::from_secs(75);

/// Why the member is not ready even if its assigned partitions have caught up.
pub(super) fn obstacle(
    consumer: &ConsumerHandle,
    reports: &Reports,
    assigned: &[Progress],
) -> Option<String> {
    let (ports, config) = (&consumer.ports, consumer.config());
    let inputs = ports.status.inputs()?;
    let mut backlog = consumer.history.backlog.get()?.lock();
    backlog.follow(Some(inputs));
    let commits_all = reports.handlers.metrics.is_some()
        || (config.enable_auto_commit()
            && config.enable_auto_offset_store()
            && !config.commits_like_librdkafka());
    let is_overdue =
        (backlog.last_end_found()).is_some_and(|at| reports.now >= at + MANUAL_COMMIT_WAIT);
    if is_overdue && !commits_all {
        return None;
    }
    let own: BTreeSet<_> = assigned.iter().map(Progress::partition).collect();
    backlog.obstacle(|name| own.contains(name))
}

impl ConsumerHandle {
    /// Starts the survey of the backlog, if readiness needs it and it is not running.
    pub(crate) fn survey_for_readiness(&self) {
        let backlog = &self.history.backlog;
        if self.config.ready_when_caught_up() && backlog.set(SharedBacklog::default()).is_ok() {
            self.ports.facade.do_send(SurveyBacklog(self.clone()));
        }
    }
}

/// Handle -> Facade: runs the survey until the consumer has caught up or is closed.
#[derive(Debug, actix::Message)]
#[rtype(result = "()")]
struct SurveyBacklog(ConsumerHandle);

impl Handler<SurveyBacklog> for FacadeActor {
    type Result = ();

    fn handle(&mut self, SurveyBacklog(consumer): SurveyBacklog, ctx: &mut Context<Self>) {
        ctx.spawn(wrap_future(async move {
            let (history, status) = (&consumer.history, &consumer.ports.status);
            let Some(backlog) = history.backlog.get() else {
                return;
            };
            let failed = |error| debug!(%error, "cannot look up the backlog; retrying");
            let needless = async {
                while !history.has_caught_up() && !status.is_closed() {
                    sleep(CHECK_INTERVAL).await;
                }
            };
            tokio::select! {
                biased;
                () = needless => {}
                never = Survey::new(&consumer, backlog).run(|| true, failed) => match never {},
            }
        }));
    }
}
