//! Another core for the steps of nodes. It takes whichever waits longest, and so does the run itself while it waits for one. The run
//! asks for a handful of steps (`world/early.rs`) and takes each back in its turn.
use std::{any::Any, hint, thread};

use bocage_protocol::{
    io::{Input, Output},
    time::Now,
};
use crossbeam_channel::{Receiver, Sender, TryRecvError, bounded};

use crate::{
    alike,
    host::{self, Daemon, Stepped},
    tape::Step,
    trace::FrameMark,
};

/// Whoever has nothing to do looks so often before he leaves his core to others: several steps' time.
const LOOKS: u32 = 2_000;

/// And leaves it so often before he sleeps: a millisecond or two. Waking him costs the run several steps' time.
const YIELDS: u32 = 2_000;

/// So many steps are under way or wait to be taken back; whoever asked for more might wait for ever.
pub(crate) const STEPS_MAX: usize = 8;

/// A node that is to take a step.
pub(crate) struct Work<D> {
    pub(crate) node: u32,
    pub(crate) daemon: Box<D>,
    pub(crate) now: Now,
    pub(crate) step: Step<Input>,
    pub(crate) outputs: Vec<Output>,
}

/// One that has taken it, or panicked.
pub(crate) struct Done<D> {
    node: u32,
    pub(crate) daemon: Box<D>,
    pub(crate) stepped: Result<Stepped<Output>, Box<dyn Any + Send>>,
    /// Of the frames that it sends, in their order: made where these are still in the cache.
    pub(crate) marks: Vec<FrameMark>,
}

impl<D: Daemon> Work<D> {
    fn take_step(self) -> Done<D> {
        let Self { node, mut daemon, now, step, outputs } = self;
        let stepped = host::step(&mut *daemon, now, step, outputs);
        let mark = |output: &Output| match output {
            Output::Send { wire, frame, .. } => Some(FrameMark::of(*wire, frame)),
            _ => None,
        };
        let marks = stepped.iter().flat_map(|stepped| &stepped.outputs).filter_map(mark).collect();
        Done { node, daemon, stepped, marks }
    }
}

/// See the module. The other core's thread ends when this is dropped.
pub(crate) struct Helper<D> {
    ask: Sender<Work<D>>,
    asked: Receiver<Work<D>>,
    told: Receiver<Done<D>>,
    done: Vec<Done<D>>,
}

impl<D: Daemon> Helper<D> {
    pub(crate) fn begin(nodes: u64) -> Self {
        let (ask, asked) = bounded::<Work<D>>(STEPS_MAX);
        let (tell, told) = bounded(STEPS_MAX);
        let waiting = asked.clone();
        thread::spawn(move || {
            let _gathered = alike::gathered(nodes);
            while let Some(work) = next(&waiting) {
                if tell.send(work.take_step()).is_err() {
                    return;
                }
            }
        });
        Self { ask, asked, told, done: Vec::new() }
    }

    /// Has a node take a step, now or while another one is waited for.
    pub(crate) fn ask(&self, work: Work<D>) {
        self.ask.send(work).expect("this holds an end, too");
    }

    /// Gives a node back that was to take a step. Until it has, others are done here.
    pub(crate) fn wait_for(&mut self, node: u32) -> Done<D> {
        let mut looks = 0;
        loop {
            if let Some(place) = self.done.iter().position(|done| done.node == node) {
                return self.done.swap_remove(place);
            }
            if let Ok(done) = self.told.try_recv() {
                self.done.push(done);
            } else if let Ok(work) = self.asked.try_recv() {
                self.done.push(work.take_step());
            } else if looks < LOOKS {
                looks += 1;
                hint::spin_loop();
            } else {
                thread::yield_now();
            }
        }
    }
}

/// What comes next; none if the other side is gone.
fn next<T>(channel: &Receiver<T>) -> Option<T> {
    for looks in 0..LOOKS + YIELDS {
        match channel.try_recv() {
            Ok(it) => return Some(it),
            Err(TryRecvError::Disconnected) => return None,
            Err(TryRecvError::Empty) if looks < LOOKS => hint::spin_loop(),
            Err(TryRecvError::Empty) => thread::yield_now(),
        }
    }
    channel.recv().ok()
}
