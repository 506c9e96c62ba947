//! An instance as this runtime runs it: nothing but its compiled code, its settings and its share, for each request gets
//! a fresh WASM instance.
use std::{
    collections::BTreeMap,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::{Duration, SystemTime, UNIX_EPOCH},
};

use bocage_node_core::runtime::{LogLine, LogSink, RunError, State, Stream};
use bocage_protocol::{
    id::{ContentHash, InstanceId, TenantId},
    io::{Reading, Start},
    time::Timestamp,
};

use super::{
    budget::{Account, Budget},
    handler::Handler,
    keyvalue::OpPool,
    outbound::Leave,
    output::Output,
};

/// A running instance.
pub(super) struct App {
    pub(super) instance: InstanceId,
    pub(super) tenant: TenantId,
    /// Of its lease: fences its writes.
    pub(super) generation: u64,
    release: u64,
    pub(super) content: ContentHash,
    /// Ready to be instantiated. Shared with all instances of the same component.
    pub(super) code: Handler,
    pub(super) memory_bytes_max: u64,
    /// `[env]` and secrets, sorted by name. A secret replaces a variable of the same name.
    pub(super) env: Vec<(String, String)>,
    /// Where its requests may go, and how many.
    pub(super) outbound: Leave,
    pub(super) state: Arc<dyn State>,
    logs: Arc<dyn LogSink>,
    pub(super) account: Arc<Account>,
    pub(super) usage: Usage,
    pub(super) ops: OpPool,
}

/// Counted since the last reading.
#[derive(Default)]
pub(super) struct Usage {
    requests: AtomicU64,
    cpu_nanos: AtomicU64,
    memory_bytes: AtomicU64,
    /// These two count since the instance started.
    total_cpu_nanos: AtomicU64,
    peak_memory_bytes: AtomicU64,
}

impl App {
    pub(super) fn new(
        order: &Start,
        content: ContentHash,
        code: Handler,
        state: Arc<dyn State>,
        logs: Arc<dyn LogSink>,
        bounds: &super::WasmConfig,
        budget: &Arc<Budget>,
    ) -> Self {
        let memory_bytes_max = order.resources.memory_bytes.min(bounds.memory_bytes_max);
        Self {
            instance: order.instance,
            tenant: order.tenant,
            generation: order.generation,
            release: order.release,
            content,
            code,
            memory_bytes_max,
            env: order.env.iter().cloned().collect::<BTreeMap<_, _>>().into_iter().collect(),
            outbound: Leave::new(&order.outbound),
            state,
            logs,
            account: budget.account(memory_bytes_max),
            usage: Usage::default(),
            ops: OpPool::default(),
        }
    }

    pub(super) fn output(self: &Arc<Self>, stream: Stream) -> Output {
        Output::new(self.clone(), stream)
    }

    pub(super) fn variable(&self, name: &str) -> Option<&String> {
        self.env.iter().find(|(key, _)| key == name).map(|(_, value)| value)
    }

    /// Adds text to the app's log, split into lines as its stderr is.
    pub(super) fn report(self: &Arc<Self>, text: &str) {
        self.output(Stream::Stderr).print(text);
    }

    /// Adds to the app's timeline.
    pub(super) fn crashed(&self, error: &RunError) {
        match error {
            RunError::Memory { max_bytes } => self.logs.out_of_memory(self.instance.cell, *max_bytes),
            _ => self.logs.crashed(self.instance.cell, &error.to_string()),
        }
    }

    /// Keeps a line that the guest printed.
    pub(super) fn print(&self, stream: Stream, line: &[u8]) {
        let at = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        let at = Timestamp(u64::try_from(at.as_millis()).unwrap_or(u64::MAX));
        let text = String::from_utf8_lossy(line).into();
        self.logs.line(LogLine { at, instance: self.instance, release: self.release, stream, text });
    }
}

impl Usage {
    /// Some computing time of a request.
    pub(super) fn computed(&self, cpu: Duration) {
        let nanos = u64::try_from(cpu.as_nanos()).unwrap_or(u64::MAX);
        self.cpu_nanos.fetch_add(nanos, Relaxed);
        self.total_cpu_nanos.fetch_add(nanos, Relaxed);
    }

    /// A request ended that held so much memory.
    pub(super) fn ended(&self, memory_bytes: u64) {
        self.requests.fetch_add(1, Relaxed);
        self.memory_bytes.fetch_max(memory_bytes, Relaxed);
        self.peak_memory_bytes.fetch_max(memory_bytes, Relaxed);
    }

    pub(super) fn since_start(&self) -> (Duration, u64) {
        (Duration::from_nanos(self.total_cpu_nanos.load(Relaxed)), self.peak_memory_bytes.load(Relaxed))
    }

    /// What was counted in the last `interval`; counts anew from here.
    pub(super) fn take(&self, instance: InstanceId, interval: Duration) -> Reading {
        Reading {
            instance,
            interval,
            requests: self.requests.swap(0, Relaxed),
            cpu: Duration::from_nanos(self.cpu_nanos.swap(0, Relaxed)),
            memory_bytes: self.memory_bytes.swap(0, Relaxed),
        }
    }
}
