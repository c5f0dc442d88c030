//! Runs the survey of the backlog for `ready.when.caught.up`.

use std::time::Duration;

use actix::fut::wrap_future;
use actix::{AsyncContext, Context, Handler};
use tokio::time::sleep;
use tracing::debug;

use super::ConsumerHandle;
use super::survey::Survey;
use crate::backlog::SharedBacklog;
use crate::facade::FacadeActor;

const CHECK_INTERVAL: Duration = Duration::from_secs(1);

impl ConsumerHandle {
    /// Starts the survey of the backlog, if readiness needs it and it is not running.
    pub(super) fn survey_for_readiness(&self) {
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
            let history = &consumer.history;
            let status = &consumer.ports.status;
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
