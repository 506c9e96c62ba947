//! All that the host keeps for one request's instance: it comes with the request and goes with it.
use std::sync::Arc;

use bocage_node_core::runtime::{RunError, Stream};
use wasmtime::{Store, UpdateDeadline, component::ResourceTable};
use wasmtime_wasi::{WasiCtx, WasiCtxView, WasiView};
use wasmtime_wasi_http::{WasiHttpCtx, WasiHttpCtxView, WasiHttpView};

use super::{
    app::App,
    budget::Claim,
    keyvalue::Session,
    limits::Limits,
    outbound::{Gate, Outbound},
};

/// Things that a guest may hold on the host at once: streams, headers, buckets. Each is small; together bounded.
const HANDLES_MAX: usize = 4_096;
/// Bytes that a guest may hand over in one call: a batch of sixteen values of the greatest size, with their keys.
const CALL_BYTES_MAX: usize = 17 << 20;

/// The data of a request's store.
pub(super) struct Guest {
    pub(super) app: Arc<App>,
    pub(super) limits: Limits,
    pub(super) table: ResourceTable,
    pub(super) keyvalue: Session,
    wasi: WasiCtx,
    http: WasiHttpCtx,
    outbound: Outbound,
    /// The handler was called, so the request may have had effects.
    pub(super) has_request: bool,
}

impl Guest {
    /// A store for one request.
    pub(super) fn store(app: &Arc<App>, gate: &Arc<Gate>, keyvalue: Session, claim: Arc<Claim>) -> Store<Self> {
        let mut wasi = WasiCtx::builder();
        // Nothing of the machine: no folder, no argument, no socket, no name. The one way out is `outbound`.
        wasi.stdout(app.output(Stream::Stdout))
            .stderr(app.output(Stream::Stderr))
            .envs(&app.env)
            .allow_tcp(false)
            .allow_udp(false)
            .allow_ip_name_lookup(false);
        let mut table = ResourceTable::new();
        table.set_max_capacity(HANDLES_MAX);
        let guest = Self {
            app: app.clone(),
            limits: Limits::new(app.memory_bytes_max, claim),
            table,
            keyvalue,
            wasi: wasi.build(),
            http: WasiHttpCtx::new(),
            outbound: Outbound::new(app.clone(), gate.clone()),
            has_request: false,
        };
        let mut store = Store::new(app.code.linked().engine(), guest);
        store.limiter_async(|guest| &mut guest.limits);
        store.set_hostcall_fuel(CALL_BYTES_MAX);
        store.set_max_component_handles(HANDLES_MAX);
        store.set_epoch_deadline(1);
        store.epoch_deadline_callback(|_| Ok(UpdateDeadline::YieldCustom(1, Box::pin(tokio::task::yield_now()))));
        store
    }

    /// Why a guest failed, in words for its author.
    pub(super) fn reason(&self, error: &wasmtime::Error) -> RunError {
        let is_pool_full = error.is::<wasmtime::PoolConcurrencyLimitError>();
        match (
            error.downcast_ref::<RunError>().or(is_pool_full.then_some(&RunError::Overloaded)),
            self.limits.refused_at(),
        ) {
            (Some(RunError::Overloaded), _) if !self.has_request => self.app.account.busy(),
            (Some(error), _) => error.clone(),
            (None, Some(max_bytes)) => RunError::Memory { max_bytes },
            (None, None) => RunError::Trapped(failure(error)),
        }
    }
}

/// The cause first, then where it happened; no more than fits on a screen.
fn failure(error: &wasmtime::Error) -> String {
    let mut text = error.root_cause().to_string();
    if let Some(trace) = error.downcast_ref::<wasmtime::WasmBacktrace>() {
        for frame in trace.frames().iter().take(16) {
            text.push_str("\n  in ");
            text.push_str(&frame.func_name().map_or_else(|| format!("function {}", frame.func_index()), str::to_owned));
        }
    }
    text
}

impl WasiView for Guest {
    fn ctx(&mut self) -> WasiCtxView<'_> {
        WasiCtxView { ctx: &mut self.wasi, table: &mut self.table }
    }
}

impl WasiHttpView for Guest {
    fn http(&mut self) -> WasiHttpCtxView<'_> {
        WasiHttpCtxView { hooks: &mut self.outbound, table: &mut self.table, ctx: &mut self.http }
    }
}
