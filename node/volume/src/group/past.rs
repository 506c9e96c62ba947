//! The calls that read a replica's history, and the bases of backups.
use std::{sync::Arc, time::Duration};

use bocage_task::try_blocking;

use super::{Group, driver::Driver, earlier::Earlier, limits::Allowance, running::Running};
use crate::{
    Error, History, Position, Result, Snapshot, Source, Span,
    history::{Changes, Past},
    host::{show_time, unix_ms},
    replica::{command::Action, control::Control},
    store::{Store, View},
};

impl Running {
    fn span(&self) -> Span {
        self.replica.control().span(unix_ms())
    }

    /// The end of the history. From version 4 on, marks that were set back do not shorten it.
    pub(super) fn known_until_ms(&self) -> u64 {
        let latest = self.replica.disk().history.latest_ms().filter(|_| self.replica.control().is_guarded());
        self.span().until_ms.max(latest.unwrap_or(0).min(unix_ms()))
    }

    fn earlier_at(&self, at_ms: u64) -> Option<&Earlier> {
        self.earlier.iter().find(|it| at_ms <= it.until_ms && it.history.earliest_ms(at_ms).is_some())
    }

    fn history(&self) -> History {
        let (span, history) = (self.span(), &self.replica.disk().history);
        // With a quorum, a barrier extends the range to the present.
        let until_ms = if self.replica.current_at().is_some() { unix_ms() } else { self.known_until_ms() };
        let all = self.earlier.iter().map(|it| &it.history).chain([history]);
        let from_ms = all.filter_map(|history| history.earliest_ms(until_ms)).min();
        History { from_ms, until_ms: from_ms.and(Some(until_ms)), position: span.to, bytes: history.bytes() }
    }
}

impl Group {
    pub(crate) async fn keep_history(&self, window: Duration) -> Result<()> {
        Ok(self.with(move |running| running.ageing.set_window(window).and_then(|()| running.tend_history())).await??)
    }

    pub(crate) async fn history(&self) -> Result<History> {
        self.with(|running| running.history()).await
    }

    pub(crate) async fn changes(&self, after: Position) -> Result<Changes> {
        self.request(Action::Barrier).await?;
        try_blocking(self.with(move |running| running.replica.disk().history.changes(after, running.span())).await??)
            .await
    }

    /// The base consists of the view's listed volumes.
    pub(crate) async fn base(self: &Arc<Self>, source: Source) -> Result<(Span, View)> {
        let view = match source {
            Source::Now => self.current_view().await?,
            Source::Local => self.call(Driver::local_view).await?,
            Source::At(at_ms) => return self.unpack(self.past(at_ms, None).await?).await,
        };
        let mut span = view.control.span(unix_ms());
        if source == Source::Local {
            // The group may have committed other writes at this position.
            span.to.chain = !span.to.chain;
            span.from = span.to;
        }
        Ok((span, view))
    }

    /// A view that holds the volume as it was, and the volume's tree.
    pub(crate) async fn read_at(self: &Arc<Self>, name: &str, at_ms: u64) -> Result<(View, u64)> {
        let past = self.past(at_ms, Some(name)).await?;
        let tree = past.volumes[name].tree;
        Ok((self.unpack(past).await?.1, tree))
    }

    pub(crate) async fn restore_at(self: &Arc<Self>, at_ms: u64, only: Option<String>) -> Result<Snapshot> {
        let past = Arc::new(self.past(at_ms, only.as_deref()).await?);
        if past.volumes.is_empty() {
            return Err(Error::NotFound(format!("the app had no volumes at {}", show_time(at_ms))));
        }
        let sizes = past.volumes.iter().map(|(name, volume)| (name.clone(), volume.size)).collect();
        // `past` is held until the swap, so that a restore which fails for room does not cost the history.
        let source = past.clone();
        self.replace(sizes, move |overlay, staged| {
            Ok(source
                .read(|name, batch| Ok(overlay.push(batch.moved_to(staged[name].tree)).or(Err(Error::Fenced))?))?)
        })
        .await
    }

    async fn past(&self, at_ms: u64, only: Option<&str>) -> Result<Past> {
        // An earlier time needs no quorum.
        let state = self.with(move |running| {
            let is_known = at_ms <= running.known_until_ms() || running.earlier_at(at_ms).is_some();
            (is_known, running.replica.current_at().is_some())
        });
        match state.await? {
            (false, _) => drop(self.request(Action::Barrier).await?),
            (true, true) => drop(self.request(Action::Barrier).await),
            (true, false) => {}
        }
        let find = self.with(move |running| match running.earlier_at(at_ms) {
            Some(earlier) => earlier.history.past(at_ms, earlier.until_ms),
            None => running.replica.disk().history.past(at_ms, running.known_until_ms()),
        });
        let mut past = try_blocking(find.await??).await?;
        only.map_or(Ok(()), |name| past.keep_only(name)).map(|()| past)
    }

    /// Dropping the future cancels the work.
    async fn unpack(self: &Arc<Self>, past: Past) -> Result<(Span, View)> {
        let (scratch, cancelled) = (self.scratch(), self.stop.child_token());
        let mut meter = Allowance::spare(self, "unpacking the history").meter((), cancelled.clone());
        let _wanted = cancelled.drop_guard();
        try_blocking(move || {
            let (store, mut control) = (Store::temporary(&scratch.0)?, Control::default());
            past.read(|_, batch| meter.charge(batch.weight()).and_then(|()| store.fill(batch)))?;
            control.volumes = past.volumes.clone();
            Ok((past.span, store.view(control)))
        })
        .await
    }
}
