//! From a component's bytes to code that is ready to be instantiated: checked, compiled once, kept on disk, shared in
//! memory by all instances of the same component.
use std::{
    collections::BTreeMap,
    sync::{
        Arc, Mutex,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::Instant,
};

use bocage_node_core::runtime::{Source, StartError};
use bocage_protocol::id::ContentHash;
use bocage_task::try_blocking;
use bytes::Bytes;
use tokio::sync::{OnceCell, Semaphore};
use wasmtime::{
    Engine,
    component::{Component, Linker},
};

use super::{
    OpenError, WasmConfig,
    cache::Cache,
    compiler::{Compiler, words},
    engine,
    guest::Guest,
    handler::Handler,
};

/// Components up to this size compile in seconds. They have their own queue, so they do not wait minutes for others.
const SMALL_BYTES_MAX: u64 = 2 << 20;

/// Compiled code of this daemon.
pub(super) struct Code {
    /// For WASI 0.2, and then for 0.3 if that is enabled.
    kinds: Vec<Arc<Shared>>,
    compiled: AtomicU64,
    /// Each at most once at a time, however many instances want it. Entries without an instance are dropped by `prune`.
    ready: Mutex<BTreeMap<ContentHash, Arc<OnceCell<Handler>>>>,
    compiler: Compiler,
    /// Components that may compile at once: small ones, then large ones.
    compiling: [Semaphore; 2],
}

struct Shared {
    engine: Engine,
    linker: Linker<Guest>,
    cache: Cache,
}

impl Code {
    pub(super) fn open(config: &mut WasmConfig) -> Result<Self, OpenError> {
        let unusable = |error: wasmtime::Error| OpenError::Engine(format!("{error:#}"));
        let engines = engine::fitting(config).map_err(unusable)?;
        let kind = |engine: Engine| {
            let linker = engine::linker(&engine).map_err(unusable)?;
            let path =
                if engine.get_concurrency_support() { config.cache_dir.join("0.3") } else { config.cache_dir.clone() };
            let cache = Cache::open(&path, config.cache_bytes_max, &engine)
                .map_err(|source| OpenError::Cache { path, source })?;
            Ok(Arc::new(Shared { engine, linker, cache }))
        };
        Ok(Self {
            kinds: engines.into_iter().map(kind).collect::<Result<_, _>>()?,
            compiled: AtomicU64::new(0),
            ready: Mutex::default(),
            compiler: config.compiler.clone(),
            compiling: [(); 2].map(|()| Semaphore::new(config.compile_threads)),
        })
    }

    pub(super) fn erase(&self, content: ContentHash) -> std::io::Result<()> {
        self.kinds.iter().try_for_each(|it| it.cache.erase(content))
    }

    pub(super) fn engines(&self) -> impl Iterator<Item = &Engine> {
        self.kinds.iter().map(|it| &it.engine)
    }

    /// How many components this daemon had to compile.
    pub(super) fn compiled(&self) -> u64 {
        self.compiled.load(Relaxed)
    }

    /// The code of a component. Its bytes are read only if they were not compiled before.
    pub(super) async fn ready(
        &self,
        content: ContentHash,
        size_bytes: u64,
        source: Source,
    ) -> Result<Handler, StartError> {
        let cell = self.lock().entry(content).or_default().clone();
        cell.get_or_try_init(|| self.prepare(content, size_bytes, source)).await.cloned()
    }

    /// Forgets code that none of `used` needs; it stays on disk.
    pub(super) fn prune(&self, used: impl Fn(&ContentHash) -> bool) {
        self.lock().retain(|content, cell| used(content) || Arc::strong_count(cell) > 1);
    }

    async fn prepare(&self, content: ContentHash, size_bytes: u64, source: Source) -> Result<Handler, StartError> {
        for shared in self.kinds.clone() {
            if let Some(ready) = try_blocking(move || shared.load(content)).await? {
                return Ok(ready);
            }
        }
        let _turn = self.compiling[usize::from(size_bytes > SMALL_BYTES_MAX)]
            .acquire()
            .await
            .expect("this semaphore is never closed");
        let (component, needs) = try_blocking(move || read(content, source)).await?;
        let Some(shared) = self.kinds.get(usize::from(needs.wasi_0_3)).cloned() else {
            let why =
                "it uses WASI 0.3, which this hoster has not enabled (wasi_0_3 = true under [wasm] in bocage.toml)";
            return Err(StartError::Mismatch(why.into()));
        };
        self.compiled.fetch_add(1, Relaxed);
        let began = Instant::now();
        let code = self.compiler.compile(&shared.engine, component).await?;
        tracing::info!(%content, took_ms = began.elapsed().as_millis(), "compiled");
        try_blocking(move || shared.keep(content, &code)).await
    }

    fn lock(&self) -> std::sync::MutexGuard<'_, BTreeMap<ContentHash, Arc<OnceCell<Handler>>>> {
        bocage_task::lock(&self.ready)
    }
}

impl Shared {
    /// What was compiled before.
    fn load(&self, content: ContentHash) -> Result<Option<Handler>, StartError> {
        let component = self.cache.load(&self.engine, content);
        component.map(|component| self.link(&component)).transpose()
    }

    fn keep(&self, content: ContentHash, code: &[u8]) -> Result<Handler, StartError> {
        let component = self.cache.keep(&self.engine, content, code).map_err(|error| words(&error))?;
        self.link(&component)
    }

    fn link(&self, component: &Component) -> Result<Handler, StartError> {
        let linked = self.linker.instantiate_pre(component).map_err(|error| mismatch(&error))?;
        Handler::new(linked).map_err(|error| mismatch(&error))
    }
}

/// The bytes of a component, if they are what they should be.
fn read(content: ContentHash, source: Source) -> Result<(Bytes, bocage_component::Needs), StartError> {
    let bytes = match source {
        Source::Bytes(bytes) => bytes,
        Source::Path(path) => Bytes::from(std::fs::read(&path).map_err(|error| StartError::Bytes(error.to_string()))?),
    };
    bocage_component::check_bytes(&bytes)?;
    if ContentHash::of(&bytes) != content {
        return Err(StartError::Bytes(format!("stored content does not match hash {content}")));
    }
    bocage_component::check(&bytes).map(|needs| (bytes, needs))
}

fn mismatch(error: &wasmtime::Error) -> StartError {
    StartError::Mismatch(format!("{error:#}"))
}
