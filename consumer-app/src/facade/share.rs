//! Starts the actor of a share consumer, and requests its report.

use actix::Context;
use actor_kit::Inspect;
use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine};
use futures_util::future::OptionFuture;
use share_actor::{Event, ShareActor, ShareConfig, ShareReport};
use tokio::sync::mpsc::UnboundedSender;

use super::wiring::{Direct, Wiring};
use super::{Ports, settings};
use crate::error::Result;

impl Wiring<Direct> {
    pub(super) fn start_share(&self, context: Context<ShareActor>, events: UnboundedSender<Event>) {
        let config = &self.plan.config;
        let ports = self.ports.clone();
        let member_id = BASE64_URL_SAFE_NO_PAD.encode(fastrand::u128(..).to_be_bytes());
        let mut share = ShareConfig::new(
            config.group_id().unwrap_or_default().into(),
            member_id.into(),
        );
        share.rack = Some(config.client_rack())
            .filter(|rack| !rack.is_empty())
            .map(Into::into);
        share.max_partition_bytes = config.max_partition_fetch_bytes().unsigned_abs().into();
        share.max_poll_interval = config.max_poll_interval();
        share.request_timeout = config.request_timeout();
        share.api_timeout = config.default_api_timeout();
        share.retry = settings::retry(config);
        share.reconnect = settings::reconnect(config);
        share.renews_locks = self.plan.membership.renews_locks;
        let actor = ShareActor::new(
            share,
            self.link_options(),
            ports.metadata,
            ports.memory,
            ports.shared,
            events,
            fastrand::u64(..),
        );
        context.run(actor.watched(self.vital("share")));
    }
}

impl Ports {
    pub(crate) fn share_report(
        &self,
    ) -> impl Future<Output = Result<Option<ShareReport>>> + Send + 'static + use<> {
        let status = self.status.clone();
        let report = self
            .share
            .as_ref()
            .map(|share| share.send(Inspect::default()));
        async move {
            OptionFuture::from(report)
                .await
                .transpose()
                .map_err(|_| status.gone())
        }
    }
}
