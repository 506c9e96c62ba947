//! Another core for the steps of nodes. The run asks for some dozens of steps (`world/early.rs`) and takes each back in its turn. The other
//! core takes whichever waits longest; one that still waits in its turn the run takes itself.
use std::{
    any::Any,
    hint, mem,
    sync::{Arc, Mutex, TryLockError},
    thread,
};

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

/// So many steps wait for the other core; the run takes any more itself.
const WAITING_MAX: usize = 256;

/// A node that is to take a step.
pub(crate) struct Work {
    pub(crate) daemon: Box<dyn Daemon>,
    pub(crate) now: Now,
    pub(crate) step: Step<Input>,
    pub(crate) outputs: Vec<Output>,
}

/// One that has taken it, or panicked.
pub(crate) struct Done {
    pub(crate) daemon: Box<dyn Daemon>,
    pub(crate) stepped: Result<Stepped<Output>, Box<dyn Any + Send>>,
    /// Of the frames that it sends, in their order: made where these are still in the cache.
    pub(crate) marks: Vec<FrameMark>,
}

impl Work {
    fn take_step(self) -> Done {
        let Self { mut daemon, now, step, outputs } = self;
        let stepped = host::step(&mut *daemon, now, step, outputs);
        let mark = |output: &Output| match output {
            Output::Send { wire, frame, .. } => Some(FrameMark::of(*wire, frame)),
            _ => None,
        };
        let marks = stepped.iter().flat_map(|stepped| &stepped.outputs).filter_map(mark).collect();
        Done { daemon, stepped, marks }
    }
}

/// A step that was asked for. Whoever takes it holds its lock meanwhile.
pub(crate) struct Asked(Arc<Mutex<Stage>>);

enum Stage {
    Waits(Work),
    Done(Done),
    GivenBack,
}

impl Stage {
    fn take_step(&mut self) {
        if matches!(self, Self::Waits(_))
            && let Self::Waits(work) = mem::replace(self, Self::GivenBack)
        {
            *self = Self::Done(work.take_step());
        }
    }
}

impl Asked {
    /// Takes the step, unless somebody has or does.
    fn help(&self) {
        if let Ok(mut stage) = self.0.try_lock() {
            stage.take_step();
        }
    }
}

/// See the module. The other core's thread ends when this is dropped.
pub(crate) struct Helper {
    ask: Sender<Asked>,
    asked: Receiver<Asked>,
}

impl Helper {
    pub(crate) fn begin(nodes: u64) -> Self {
        let (ask, asked) = bounded::<Asked>(WAITING_MAX);
        let waiting = asked.clone();
        thread::spawn(move || {
            let _gathered = alike::gathered(nodes);
            while let Some(asked) = next(&waiting) {
                asked.help();
            }
        });
        Self { ask, asked }
    }

    /// Has a node take a step, at the latest when it is waited for.
    pub(crate) fn ask(&self, work: Work) -> Asked {
        let stage = Arc::new(Mutex::new(Stage::Waits(work)));
        let _left_to_its_turn = self.ask.try_send(Asked(Arc::clone(&stage)));
        Asked(stage)
    }

    /// Gives a node back that was to take a step. While the other core is at it, other steps are taken here.
    pub(crate) fn wait_for(&self, Asked(stage): Asked) -> Done {
        let mut looks = 0;
        let mut stage = loop {
            match stage.try_lock() {
                Ok(stage) => break stage,
                Err(TryLockError::Poisoned(_)) => panic!("the other core panicked beside a node's step"),
                Err(TryLockError::WouldBlock) => {}
            }
            if let Ok(other) = self.asked.try_recv() {
                other.help();
            } else if looks < LOOKS {
                looks += 1;
                hint::spin_loop();
            } else {
                thread::yield_now();
            }
        };
        match mem::replace(&mut *stage, Stage::GivenBack) {
            Stage::Waits(work) => work.take_step(),
            Stage::Done(done) => done,
            Stage::GivenBack => unreachable!("a step is waited for once"),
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
