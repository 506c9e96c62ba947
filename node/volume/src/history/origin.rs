//! The oldest state of the history: a second store, which trails the replica's by the window.
use std::{
    io,
    path::Path,
    sync::Arc,
    thread::{self, JoinHandle},
};

use super::{journal::Part, segment::Segment};
use crate::{
    codec::{corrupt, decode},
    replica::control::Control,
    store::{Store, View},
};

/// Returns the next view and its segment.
type Job = JoinHandle<io::Result<(View, Arc<Segment>)>>;

pub(super) struct Origin {
    /// The state at the start of `segment`. Until the first copy is complete, it is a view of the replica's store.
    pub view: Arc<View>,
    pub segment: Arc<Segment>,
    pub store: Arc<Store>,
    job: Option<Job>,
}

impl Origin {
    /// Copies `view` in the background.
    pub(super) fn create(directory: &Path, view: View, segment: Arc<Segment>) -> io::Result<Self> {
        let view = Arc::new(view);
        let mut origin =
            Self { view: view.clone(), segment: segment.clone(), store: Store::create(directory)?, job: None };
        origin.spawn(move |store| {
            for tree in &segment.start.layout.trees {
                view.each_batch(*tree, |batch| store.check().and_then(|()| store.fill(batch)))?;
            }
            save(store, &segment).map(|()| segment)
        })?;
        Ok(origin)
    }

    pub(super) fn open<'a>(directory: &Path, mut parts: impl Iterator<Item = &'a Part>) -> io::Result<Self> {
        let (store, control) = Store::open(directory, Box::new(|_, _| ()))?;
        let part = parts.find(|part| part.segment.number == control.applied);
        let segment = part.ok_or_else(|| corrupt("the journal does not continue the oldest state"))?.segment.clone();
        Ok(Self { view: Arc::new(store.view(control)), segment, store, job: None })
    }

    /// Moves from the start of the first part to that of the last, in the background.
    pub(super) fn advance(&mut self, parts: Vec<Part>) -> io::Result<()> {
        self.spawn(move |store| {
            for (part, next) in parts.iter().zip(&parts[1..]) {
                part.segment.read(part.end, |_, batch| store.apply_unlimited(decode(batch)?))?;
                save(store, &next.segment)?;
            }
            Ok(parts[parts.len() - 1].segment.clone())
        })
    }

    fn spawn(&mut self, work: impl FnOnce(&Arc<Store>) -> io::Result<Arc<Segment>> + Send + 'static) -> io::Result<()> {
        let store = self.store.clone();
        let job = move || work(&store).map(|segment| (store.view(Control::default()), segment));
        self.job = Some(thread::Builder::new().name("volume-history".into()).spawn(job)?);
        Ok(())
    }

    /// Takes the result of a job that has ended.
    pub(super) fn finish(&mut self) -> io::Result<()> {
        let Some(job) = self.job.take_if(|job| job.is_finished()) else { return Ok(()) };
        let (view, segment) = job.join().map_err(|_| io::Error::other("the history's thread panicked"))??;
        (self.view, self.segment) = (Arc::new(view), segment);
        Ok(())
    }

    pub(super) fn is_busy(&self) -> bool {
        self.job.is_some()
    }
}

impl Drop for Origin {
    fn drop(&mut self) {
        // This fails the job at its next step.
        self.store.close();
        let _ = self.job.take().map(JoinHandle::join);
    }
}

/// Records durably that the store is at the start of the segment, and deletes the trees that are not in use there.
pub(super) fn save(store: &Arc<Store>, segment: &Segment) -> io::Result<()> {
    segment.sync()?;
    let (mut control, trees) = (Control::default(), segment.start.layout.trees.iter().map(|tree| (*tree, 0)).collect());
    // This store applies whole segments, not log entries.
    control.applied = segment.number;
    loop {
        let has_more = store.sweep(&trees)?;
        store.checkpoint(&control)()?;
        if !has_more {
            return Ok(());
        }
    }
}
